// Small elements that several views show.

import { h } from "./dom.js";
import { visible } from "./format.js";
import { currentRoute, href } from "./route.js";

/** @type {(route: Route, ...content: Child[]) => HTMLElement} */
export const link = (route, ...content) => h("a", { href: href(route) }, ...content);

/** @type {(channel: string) => HTMLElement} */
export const channelLink = (channel) => link({ channel }, visible(channel));

/** @type {(text: string, tone?: "good" | "bad" | "") => HTMLElement} */
export const badge = (text, tone = "") => h("span", { class: `badge ${tone}` }, text);

/** @type {(title: string, ...advice: Child[]) => HTMLElement} */
export const emptyState = (title, ...advice) => h("div", { class: "card empty" }, h("h2", {}, title), ...advice);

/** @param {Record<string, Child>} values Those that are missing are left out. */
export function facts(values) {
  const given = Object.entries(values).filter(([, value]) => value);
  return h("dl", {}, ...given.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

/** A field that keeps the route's `search` up to date. */
export function searchField() {
  const input = h("input", {
    type: "search",
    "aria-label": "Search",
    placeholder: "Search (press /)",
    maxlength: "255",
  });
  input.addEventListener("input", () => location.replace(href({ ...currentRoute(), search: input.value, page: "" })));
  return {
    input,
    /**
     * Shows the route's search.
     * @param {Route} route
     */
    show({ search = "" }) {
      if (input.value !== search) input.value = search;
    },
  };
}
