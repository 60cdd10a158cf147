// Polls the node, and shows the view that the URL names.

import { fetchSnapshot, problemOf, token } from "./api.js";
import { channelView } from "./channel.js";
import { channelsView, queryOf } from "./channels.js";
import { consumersView } from "./consumers.js";
import { h, patch } from "./dom.js";
import { loginForm } from "./login.js";
import { nodeView } from "./node.js";
import { Rates } from "./rates.js";
import { currentRoute, href } from "./route.js";
import { emptyState } from "./widgets.js";

const POLL_MS = 1000;
/** A slow node gets a pause of this many times its response time, up to a limit. */
const POLL_FACTOR = 3;
const MAX_POLL_MS = 10_000;
/** After this wait, the page warns that its figures are old. */
const SLOW_MS = 10_000;
const TABS = [
  { view: "", title: "Channels", open: channelsView },
  { view: "consumers", title: "Consumers", open: consumersView },
  { view: "node", title: "Node", open: nodeView },
];

const rates = new Rates();
const tabs = h("nav");
const forget = h("button", { type: "button", hidden: "" }, "Forget token");
const banner = h("div", { role: "alert" });
const main = h("main", { tabindex: "-1" }, emptyState("Connecting…"));
/** @type {Snapshot | undefined} */
let snapshot;
/** The query that the snapshot answers. */
let answered = "";
/** Ends the pause between two polls. */
let pollNow = () => {};
/** @type {{id: string, view: View} | undefined} */
let shown;

function render() {
  const route = currentRoute();
  const tab = TABS.find(({ view }) => view === route.view) ?? TABS[0];
  document.title = `${route.channel || tab.title} · netchan`;
  patch(
    tabs,
    ...TABS.map(({ view, title }) =>
      h("a", { href: href({ view }), "aria-current": view === tab.view && "page" }, title),
    ),
  );
  if (!snapshot) return;
  if (answered !== queryOf(route)) return pollNow();
  const id = href({ view: tab.view, channel: route.channel });
  if (shown?.id !== id) {
    shown?.view.close?.();
    shown = { id, view: route.channel ? channelView(route.channel, rates) : tab.open(rates) };
    main.replaceChildren(shown.view.element);
    main.focus();
    scrollTo(0, 0);
  }
  shown.view.update(snapshot, route);
}

/** @param {string} [text] */
function warn(text) {
  patch(banner, text && h("p", { class: "notice" }, text, snapshot && " The figures below are out of date."));
}

/** @param {Problem} problem */
function askForToken(problem) {
  shown?.view.close?.();
  [shown, snapshot] = [undefined, undefined];
  warn();
  return new Promise((resolve) => {
    main.replaceChildren(loginForm(problem, () => resolve(undefined)));
    main.querySelector("input")?.focus();
  });
}

async function poll() {
  for (;;) {
    const began = performance.now();
    const slow = setTimeout(warn, SLOW_MS, "The node is slow to answer.");
    const query = queryOf(currentRoute());
    const answer = await fetchSnapshot(query).catch(problemOf);
    clearTimeout(slow);
    forget.hidden = !token.get();
    if ("now" in answer) {
      [snapshot, answered] = [answer, query];
      rates.add(snapshot);
      warn();
      render();
    } else if (answer.error === "token" || answer.error === "forbidden") {
      await askForToken(answer);
      continue;
    } else {
      warn(`${answer.message}. Trying again…`);
    }
    if (query !== queryOf(currentRoute())) continue;
    const pause = Math.min(MAX_POLL_MS, Math.max(POLL_MS, POLL_FACTOR * (performance.now() - began)));
    // A hidden tab gets no animation frames, so it stops polling.
    await new Promise((resolve) => {
      pollNow = () => resolve(0);
      setTimeout(() => requestAnimationFrame(resolve), pause);
    });
  }
}

forget.addEventListener("click", () => {
  token.set("");
  location.reload();
});
addEventListener("hashchange", render);
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target instanceof HTMLInputElement) return;
  event.preventDefault();
  main.querySelector("input")?.focus();
});

const brand = h("strong", {}, h("img", { src: "page/icon.svg", alt: "" }), "netchan");
document.body.append(
  h("header", { class: "top" }, brand, tabs, h("span", { class: "wide" }, location.host), forget),
  banner,
  main,
);
render();
poll();
