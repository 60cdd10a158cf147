// The view of one channel: its rate, its consumers, and a form that chooses its records.

/** @import { Rates } from "./rates.js" */
import { consumersOfChannel } from "./consumers.js";
import { h, patch } from "./dom.js";
import { ago, count, duration, plural, rate, size, visible } from "./format.js";
import { plot } from "./plot.js";
import { RecordList } from "./records.js";
import { href } from "./route.js";
import { badge, facts } from "./widgets.js";

/**
 * @param {string} name
 * @param {Rates} rates
 * @returns {View}
 */
export function channelView(name, rates) {
  const [overview, records] = [h("div", { class: "overview" }), h("div")];
  const filter = h("input", {
    type: "search",
    placeholder: "A word, or a filter such as json.ms > 100",
    spellcheck: "false",
  });
  const since = h("input", { placeholder: "10m, or 2026-01-05T08:00:00Z", spellcheck: "false" });
  const form = h(
    "form",
    {},
    h("label", { class: "grow" }, "Filter", filter),
    h("label", {}, "Since", since),
    h("button", {}, "Show"),
  );
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = href({ channel: name, filter: filter.value.trim(), since: since.value.trim() });
  });
  /** @type {RecordList | undefined} */
  let list;
  return {
    element: h("div", {}, overview, h("section", { class: "card", "aria-label": "Records" }, form, records)),
    update(snapshot, route) {
      const channel = snapshot.channels.find((channel) => channel.name === name);
      // Rows must not move up while somebody reads them.
      overview.style.minHeight = records.matches(":focus-within") ? `${overview.offsetHeight}px` : "";
      patch(
        overview,
        h("header", {}, h("h1", {}, visible(name)), channel?.sealed && badge("sealed")),
        channel && summary(channel, rates, snapshot.now),
        snapshot.settings && settingsCard(snapshot.settings),
        consumersOfChannel(snapshot, route),
      );
      const query = {
        channel: name,
        filter: route.filter ?? "",
        since: route.since ?? "",
        offset: route.offset ?? "",
        last: route.last ?? "",
      };
      if (!list || href(list.query) !== href(query)) {
        list?.close();
        list = new RecordList(query, channel);
        records.replaceChildren(list.element);
        [filter.value, since.value] = [query.filter, query.since];
      }
      if (channel) list.keepUp(channel);
    },
    close: () => list?.close(),
  };
}

/**
 * @param {Channel} channel
 * @param {Rates} rates
 * @param {string} now
 */
function summary({ name, first, next, bytes, last_time }, rates, now) {
  const series = rates.of(name);
  const values = facts({
    "Records/s": rate(series.at(-1)),
    Records: count(next - first),
    Size: size(bytes),
    "Last record": ago(last_time, now),
  });
  return h("section", { class: "card summary" }, values, plot(series, rates.spans));
}

/** @param {Settings} settings */
function settingsCard(settings) {
  const { max_age, max_bytes, max_records, min_free, keep_bytes, keep_records, hold_cursors, ceiling } = settings;
  const { content, durability, compression, queue, unsealable, when_full, expire_idle, expire_at } = settings;
  const { keys } = settings;
  const unlimited = keys === "latest" ? "keeps the latest record of each key" : "keeps everything";
  const list = (/** @type {(string | false | null)[]} */ ...parts) => parts.filter(Boolean).join(", ");
  const limits = list(
    max_age !== null && duration(max_age),
    max_bytes !== null && size(max_bytes),
    max_records !== null && plural(max_records, "record"),
    min_free !== null && `leaves ${size(min_free)} free`,
  );
  const values = facts({
    Durability: durability,
    Retention: limits || (queue ? "deletes finished jobs" : unlimited),
    Keys: keys !== "none" && keys,
    "Keeps at least": list(!!keep_bytes && size(keep_bytes), !!keep_records && plural(keep_records, "record")),
    "Holds for cursors": !!hold_cursors && !queue && size(hold_cursors),
    Ceiling: ceiling !== null && `${size(ceiling)}, then ${when_full}`,
    Expires: list(expire_idle !== null && `after ${duration(expire_idle)} without use`, expire_at),
    Compression: compression !== "none" && compression,
    Content: content,
    Seal: unsealable && "never",
  });
  return h("section", { class: "card properties", "aria-label": "Settings" }, values);
}
