// Receivers, cursors and groups of workers, with their lag.

import { h, patch } from "./dom.js";
import { ago, count, duration, plural, visible } from "./format.js";
import { table } from "./table.js";
import { badge, channelLink, emptyState, link, searchField } from "./widgets.js";

/** @typedef {{id?: number, channel: string, kind: string, name: string, lag: number | null, state(): Child[], alert?(): Child}} Consumer */

/** @type {Column<Consumer>[]} */
const COLUMNS = [
  { title: "Channel", cell: ({ channel }) => channelLink(channel), order: ({ channel }) => channel },
  { title: "Consumer", cell: ({ name, alert }) => h("span", {}, visible(name), alert?.()), order: ({ name }) => name },
  { title: "Kind", class: "wide", cell: ({ kind }) => badge(kind), order: ({ kind }) => kind },
  { title: "State", class: "state wide", cell: ({ state }) => h("span", {}, ...state()) },
  {
    title: "Lag",
    class: "number",
    cell: ({ lag }) => (lag === null ? "unknown" : plural(lag, "record")),
    order: ({ lag }) => lag ?? -1,
  },
];

/** @type {(consumer: Consumer) => string} */
const key = ({ channel, kind, id, name }) => `${channel} ${kind} ${id ?? name}`;

/** @returns {View} */
export function consumersView() {
  const [search, content] = [searchField(), h("div")];
  return {
    element: h("div", {}, h("header", {}, h("h1", {}, "Consumers"), search.input), content),
    update(snapshot, route) {
      search.show(route);
      const [rows, omitted] = [consumers(snapshot), snapshot.omitted_consumers];
      const notice = omitted > 0 && h("p", {}, `Search to see the ${plural(omitted, "consumer")} with less lag.`);
      if (rows.length) patch(content, table({ rows, columns: COLUMNS, key, route: { sort: "Lag", ...route } }), notice);
      else if (route.search) patch(content, emptyState("No consumer matches this search"));
      else patch(content, emptyState("No consumers", "Receivers, cursors and groups of workers appear here."));
    },
  };
}

/**
 * The consumers of the route's channel, if it has any.
 * @param {Snapshot} snapshot
 * @param {Route} route
 */
export function consumersOfChannel(snapshot, route) {
  const rows = consumers(snapshot);
  return rows.length > 0 && table({ rows, columns: COLUMNS.slice(1), key, route, pageSize: 6 });
}

/**
 * @param {Snapshot} snapshot
 * @returns {Consumer[]}
 */
function consumers({ groups, cursors, readers, now }) {
  // A worker counts in the row of its group.
  const receivers = readers.filter(
    ({ kind, worker, peer }) => kind === "receiver" && !worker && peer !== "the web page",
  );
  return [
    ...groups.map((group) => ({
      ...group,
      kind: "group",
      lag: group.open + group.waiting,
      state: () => groupState(group, now),
      alert: () =>
        group.failed > 0 &&
        link({ channel: deadChannel(group.channel) }, badge(plural(group.failed, "dead job"), "bad")),
    })),
    ...cursors.map((cursor) => ({
      ...cursor,
      kind: "cursor",
      state: () => [`moved ${ago(cursor.moved, now)}`],
      alert: () => !!cursor.missed && badge(`${count(cursor.missed)} missed`, "bad"),
    })),
    ...receivers.map((reader) => ({
      ...reader,
      name: reader.peer === "this program" ? "HTTP or in-process" : reader.peer,
      state: () => [
        `connected ${ago(reader.since, now)}`,
        !!reader.lag_seconds && ` · ${duration(reader.lag_seconds)} behind`,
      ],
    })),
  ];
}

/**
 * @param {Group} group
 * @param {string} now
 */
function groupState({ workers, open, waiting, delayed, done, oldest }, now) {
  return [
    `${plural(workers, "worker")} · ${count(open)} open · ${count(waiting)} waiting · ${count(done)} done`,
    delayed > 0 && ` · ${count(delayed)} delayed`,
    oldest && ` · oldest sent ${ago(oldest, now)}`,
  ];
}

/** @type {(channel: string) => string} */
const deadChannel = (channel) => `${channel.replace(/@\d+$/, "")}.dead`;
