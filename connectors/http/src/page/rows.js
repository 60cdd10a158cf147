// The rows of a list of records.

import { h } from "./dom.js";
import { count, hex, pretty, visible } from "./format.js";
import { facts } from "./widgets.js";

// Characters in a row, and in its details. Multiples of four keep base64 valid.
const BRIEF = 240;
const FULL = 64 << 10;

/**
 * @param {LogRecord} record
 * @param {string} channel
 */
export function recordRow(record, channel) {
  const { offset, time, position, key, key_base64, headers = [] } = record;
  const reason = channel.endsWith(".dead") && headers.find(({ name }) => name === "reason");
  const hasKey = key !== undefined || key_base64 !== undefined;
  const isDeletion = hasKey && headers.some(({ name }) => name === "netchan-deleted");
  const briefKey = text(key, key_base64, BRIEF);
  const content = h(
    "span",
    {},
    reason && h("span", { class: "reason bad" }, text(reason.value, reason.value_base64, BRIEF)),
    briefKey && h("span", { class: "key" }, briefKey),
    isDeletion && h("span", { class: "reason" }, "deleted"),
    h("span", { class: "payload" }, text(record.payload, record.payload_base64, BRIEF)),
  );
  const when = h("time", {}, h("span", { class: "wide" }, `${time.slice(0, 10)} `), time.slice(11, 23));
  const details = h(
    "details",
    {},
    h("summary", { class: "line" }, h("span", { class: "offset" }, `${offset}`), when, content),
  );
  // A slice of a string keeps all of it in memory, and a copy does not.
  const [payload, binary] = structuredClone([
    record.payload?.slice(0, FULL + 1),
    record.payload_base64?.slice(0, FULL + 1),
  ]);
  const expand = () => {
    const values = facts({
      Time: time,
      "Next position": position,
      Key: text(key, key_base64, FULL),
      Headers: headers
        .map((header) => `${visible(header.name)}: ${text(header.value, header.value_base64, FULL)}`)
        .join("\n"),
      Payload: text(payload, binary, FULL, pretty) || "(empty)",
    });
    details.append(h("div", { class: "properties" }, values));
  };
  details.addEventListener("toggle", expand, { once: true });
  return h("li", {}, details);
}

/** @type {(...content: Child[]) => HTMLElement} */
export const noticeRow = (...content) => h("li", { class: "notice" }, ...content);

/** @param {Problem} problem */
export function interruptionRow({ error, message, from = 0, to = 0, reason }) {
  switch (error) {
    case "gap":
      return noticeRow(
        `Gap: offsets ${count(from)} to ${count(to - 1)} ${reason === "retention" ? "were deleted" : "are damaged"}.`,
      );
    case "rollback":
      return noticeRow(`Rollback: the node no longer has the records that it sent from offset ${count(from)} on.`);
    case "other_log":
      return noticeRow("The channel was created again, or restored from a copy.");
    default:
      return noticeRow(message);
  }
}

/**
 * A field that is either text or binary, cut to `limit` characters.
 * @param {string | undefined} plain
 * @param {string | undefined} base64
 * @param {number} limit
 * @param {(text: string) => string} layout
 */
function text(plain, base64, limit, layout = String) {
  const whole = plain ?? base64 ?? "";
  const part = whole.slice(0, limit);
  const shown = base64 ? `(binary) ${hex(part)}` : visible(layout(part));
  return whole.length > limit ? `${shown} … (cut here; netchan recv prints all of it)` : shown;
}
