// The view of the node itself, its bucket and its cluster.

import { h, patch } from "./dom.js";
import { ago, duration, size, visible } from "./format.js";
import { table } from "./table.js";
import { badge, facts } from "./widgets.js";

/** @returns {View} */
export function nodeView() {
  const element = h("div");
  return {
    element,
    update(snapshot, route) {
      const { node, version, started, now, volume_free, volume_total, rights, bucket, members } = snapshot;
      const about = facts({
        ID: node,
        Version: version,
        Started: ago(started, now),
        Disk: volume_total !== null && `${size(volume_free)} free of ${size(volume_total)}`,
        "Your rights": rights.replaceAll(",", ", "),
      });
      patch(
        element,
        h("header", {}, h("h1", {}, "Node")),
        card(about),
        h("h2", {}, "Bucket"),
        card(
          bucket
            ? bucketFacts(bucket)
            : "No bucket to show. A node gets one with --bucket; seeing it needs the right “status”.",
        ),
        h("h2", {}, "Members"),
        members.length ? memberTable(snapshot, route) : card("No members to show. A node joins a cluster with --join."),
      );
    },
  };
}

/** @type {(content: Child) => HTMLElement} */
const card = (content) => h("section", { class: "card properties" }, content);

/** @param {Bucket} bucket */
function bucketFacts(bucket) {
  const lag = bucket.lag_bytes ? `${size(bucket.lag_bytes)}, waiting for ${duration(bucket.lag_seconds)}` : "nothing";
  return facts({
    URL: bucket.url,
    Role: bucket.role,
    Mode: bucket.mode,
    [bucket.role === "owner" ? "To upload" : "To fetch"]: lag,
    "On disk": size(bucket.local_bytes),
    "Only in the bucket": size(bucket.evicted_bytes),
    Error: bucket.error && h("span", { class: "bad" }, bucket.error),
  });
}

/**
 * @param {Snapshot} snapshot
 * @param {Route} route
 */
function memberTable({ members, node: own, now }, route) {
  return table({
    rows: members,
    key: ({ node }) => node,
    route,
    columns: [
      {
        title: "Name",
        cell: ({ name, node }) => h("span", {}, visible(name), node === own && badge("this node")),
        order: ({ name }) => name,
      },
      {
        title: "State",
        cell: ({ state }) => badge(state, state === "failed" ? "bad" : ""),
        order: ({ state }) => state,
      },
      { title: "Addresses", cell: ({ addresses }) => addresses.join(", ") },
      { title: "ID", class: "wide", cell: ({ node }) => node },
      { title: "Since", class: "number wide", cell: ({ since }) => ago(since, now) },
    ],
  });
}
