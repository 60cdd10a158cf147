// The view of all channels.

/** @import { Rates } from "./rates.js" */
import { h, patch } from "./dom.js";
import { ago, count, rate, size } from "./format.js";
import { plot, sparkline } from "./plot.js";
import { table } from "./table.js";
import { badge, channelLink, emptyState, facts, link, searchField } from "./widgets.js";

/** The node's names for the columns by which it sorts. */
const SORTS = new Map([
  ["Records/s", "rate"],
  ["Records", "records"],
  ["Size", "bytes"],
  ["Last record", "last_time"],
]);

/**
 * The query for the channels that a route shows.
 * @param {Route} route
 */
export function queryOf({ channel, search = "", sort = "", page = "" }) {
  if (channel) return `${new URLSearchParams({ page: "1", channel })}`;
  const order = `${sort.startsWith("-") ? "-" : ""}${SORTS.get(sort.replace(/^-/, "")) ?? "name"}`;
  return `${new URLSearchParams({ page: /^\d{1,9}$/.test(page) ? page : "1", search, sort: order })}`;
}

/**
 * @param {Rates} rates
 * @returns {View}
 */
export function channelsView(rates) {
  const [search, content] = [searchField(), h("div")];
  return {
    element: h("div", {}, h("header", {}, h("h1", {}, "Channels"), search.input), content),
    update(snapshot, route) {
      const { channels: rows, matching_channels: total, totals, now } = snapshot;
      search.show(route);
      const [failed, ...others] = snapshot.unreadable;
      if (totals.channels === 0 && !failed) return patch(content, whyEmpty(snapshot));
      const more = others.length > 0 ? ` (and ${count(others.length)} more)` : "";
      const summary = facts({
        "Records/s": rate(rates.total.at(-1)),
        Channels: count(totals.channels),
        Records: count(totals.records),
        Size: size(totals.bytes),
      });
      patch(
        content,
        snapshot.unreadable.length > 0 && h("p", { role: "alert" }, `${failed.error}${more}`),
        h("section", { class: "card summary" }, summary, plot(rates.total, rates.spans)),
        rows.length
          ? table({ rows, total, columns: columns(rates, now), key: ({ name }) => name, route })
          : emptyState("No channel matches this search"),
      );
    },
  };
}

/** @type {(channel: Channel) => number} */
const records = ({ first, next }) => next - first;

/**
 * @param {Rates} rates
 * @param {string} now
 * @returns {Column<Channel>[]}
 */
function columns(rates, now) {
  return [
    { title: "Name", cell: nameCell, order: ({ name }) => name },
    { title: "Activity", class: "activity wide", cell: ({ name }) => sparkline(rates.of(name), rates.spans) },
    {
      title: "Records/s",
      class: "number",
      cell: ({ name }) => rate(rates.of(name).at(-1)),
      order: ({ name }) => rates.of(name).at(-1) ?? 0,
    },
    { title: "Records", class: "number wide", cell: (channel) => count(records(channel)), order: records },
    { title: "Size", class: "number", cell: ({ bytes }) => size(bytes), order: ({ bytes }) => bytes },
    {
      title: "Last record",
      class: "number wide",
      cell: ({ last_time }) => ago(last_time, now),
      order: ({ last_time }) => (last_time ? Date.parse(last_time) : 0),
    },
  ];
}

/** @param {Channel} channel */
function nameCell(channel) {
  const hasDead = channel.name.endsWith(".dead") && records(channel) > 0;
  return h(
    "span",
    {},
    channelLink(channel.name),
    channel.sealed && badge("sealed"),
    hasDead && badge("dead jobs", "bad"),
  );
}

/** @param {Snapshot} snapshot */
function whyEmpty({ bucket, rights }) {
  if (bucket && bucket.role !== "owner") {
    const advice = h("p", {}, `Only the owner of a bucket serves its channels. This node's role is “${bucket.role}”.`);
    return emptyState("This node serves no channels", advice, link({ view: "node" }, "Show the bucket"));
  }
  // Rights for all channels come first, and have no pattern.
  const [first] = rights.split(" ");
  if (first.includes("=") || !first.includes("read")) {
    return emptyState("No channels that this token may read", h("p", {}, "Its rights are:"), h("code", {}, rights));
  }
  const advice = h("p", {}, "Send a record on the node's machine, and its channel appears here:");
  return emptyState("No channels yet", advice, h("code", {}, "echo hello | netchan send greetings"));
}
