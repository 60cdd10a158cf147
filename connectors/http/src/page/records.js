// A list of records: live with the newest first, or from a given start, a page at a time.
//
// A live list stays near the present in two ways. Of too many records for one drawing, it parses only the newest. If
// even receiving them is too slow, it starts again at the channel's end. Both leave a row that links to the rest.

import { h, patch } from "./dom.js";
import { Feed } from "./feed.js";
import { count, plural } from "./format.js";
import { interruptionRow, noticeRow, recordRow } from "./rows.js";
import { badge, link } from "./widgets.js";

const DRAW_MS = 200;
/** Records that one drawing or one page adds at most. */
const PAGE = 200;
/** Records that a drawing adds when there are more than that. */
const SAMPLE = 25;
const MAX_LIVE_ROWS = 500;
/** A live list begins with fewer records if they would have more bytes than this. */
const INITIAL_BYTES = 16 << 20;
/** How far before the end a live list starts, and the lag at which it does so again. Filtering is faster than sending. */
const REACH = { all: { start: 100, maxLag: 20_000 }, filtered: { start: 10_000, maxLag: 500_000 } };
/** How long the status says that records were passed over. */
const WARNING_MS = 5000;

export class RecordList {
  #rows = h("ol", { class: "records" });
  #status = h("span", { role: "status", class: "grow" });
  #button = h("button", { type: "button" });
  #timer = setInterval(() => this.#draw(), DRAW_MS);
  #feed;
  #isLive;
  #reach;
  #isPaused = false;
  /** @type {string[]} Records that are not drawn yet. */
  #pending = [];
  /** The position before those records. */
  #drawn = "";
  /** Records that the current page still takes. */
  #room = PAGE;
  #warnsUntil = 0;
  /** @type {Route | undefined} The same search over more records, if there are any. */
  #further;

  /**
   * @param {{channel: string, filter: string, since: string, offset: string, last: string}} query
   * @param {Channel} [info]
   */
  constructor(query, info) {
    const { channel, filter, since, offset } = query;
    this.query = query;
    this.#isLive = !since && !offset;
    this.#reach = filter ? REACH.filtered : REACH.all;
    const recordSize = info ? info.bytes / Math.max(1, info.next - info.first) : 1;
    const usual = Math.min(this.#reach.start, Math.ceil(INITIAL_BYTES / recordSize));
    const last = /^[1-9]\d{0,14}$/.test(query.last) ? Number(query.last) : usual;
    if (filter && info && info.next - info.first > last) this.#further = { channel, filter, last: `${10 * last}` };
    const parameters = { filter: asFilter(filter), ...(since && { since }), ...(this.#isLive && { last: `${last}` }) };
    this.#feed = new Feed(channel, parameters, {
      records: (lines) => this.#receive(lines),
      interruption: (problem) => {
        this.#draw();
        this.#add([interruptionRow(problem)]);
      },
    });
    this.#feed.position = offset;

    const bar = h("div", { class: "bar" }, this.#status);
    const head = h(
      "div",
      { class: "line head" },
      ...["Offset", "Time (UTC)", "Record"].map((text) => h("span", {}, text)),
    );
    const footer = h("footer");
    if (this.#isLive) {
      bar.append(link({ channel, filter, offset: "-1" }, "From the beginning"), this.#button);
      footer.append(
        `The live view starts up to ${plural(last, "record")} before the end, and keeps ${count(MAX_LIVE_ROWS)} rows.`,
      );
      // A row must not move away while somebody reads it.
      this.#rows.addEventListener("focusin", () => this.#setPaused(true));
    } else {
      bar.append(link({ channel, filter }, "Go live"));
      footer.append(this.#button);
    }
    this.element = h("div", {}, bar, head, this.#rows, footer);
    this.#button.addEventListener("click", () => this.#setPaused(this.#isLive && !this.#isPaused));
    document.addEventListener("visibilitychange", this.#connect);
    this.#setPaused(false);
  }

  close() {
    document.removeEventListener("visibilitychange", this.#connect);
    clearInterval(this.#timer);
    this.#feed.stop();
  }

  /** @param {Channel} channel The channel in the latest snapshot. */
  keepUp(channel) {
    // A search that goes further back is meant to lag.
    if (!this.#isLive || this.#isPaused || this.query.last) return;
    const lag = this.#feed.lag(channel);
    if (lag === undefined) {
      if (this.#feed.state === "sealed") this.#connect(); // the channel was created again
    } else if (lag > this.#reach.maxLag) {
      this.#draw();
      this.#passOver(`About ${plural(lag, "record")}`);
      this.#feed.position = "";
      this.#connect();
    }
  }

  /** A browser has six connections for all tabs of a host, so only a visible list that runs holds one. */
  #connect = () => (this.#isPaused || document.hidden ? this.#feed.stop() : this.#feed.start());

  /** @param {boolean} isPaused */
  #setPaused(isPaused) {
    this.#isPaused = isPaused;
    this.#room = PAGE;
    this.#connect();
    this.#draw();
  }

  /** @param {string[]} lines */
  #receive(lines) {
    const taken = this.#isLive ? lines : lines.slice(0, this.#room);
    this.#pending.push(...taken);
    if (this.#isLive) return;
    this.#room -= taken.length;
    if (this.#room === 0) {
      this.#feed.position = JSON.parse(taken[taken.length - 1]).position;
      this.#setPaused(true);
    }
  }

  #draw() {
    if (!this.#isLive || !this.#isPaused) this.#drawPending();
    patch(this.#status, ...this.#describe());
    if (this.#isLive) {
      patch(this.#button, this.#isPaused ? "Resume" : "Pause");
    } else {
      patch(this.#button, "More");
      this.#button.ariaDisabled = `${!this.#isPaused}`; // `disabled` would drop the focus
    }
  }

  #drawPending() {
    let lines = this.#pending.splice(0);
    if (this.#isLive && lines.length > PAGE) {
      const kept = this.#drawn ? SAMPLE : PAGE;
      this.#drawn ||= positionBefore(JSON.parse(lines[0]));
      this.#passOver(plural(lines.length - kept, "record"));
      lines = lines.slice(-kept);
    }
    this.#add(lines.map((line) => recordRow(JSON.parse(line), this.query.channel)));
    this.#drawn = this.#feed.position;
  }

  /** @param {string} amount */
  #passOver(amount) {
    const rest = link({ ...this.query, offset: this.#drawn }, "Read them");
    this.#add([noticeRow(`${amount} passed over to stay near the present. `, rest)]);
    this.#warnsUntil = performance.now() + WARNING_MS;
  }

  /** @param {HTMLElement[]} rows The oldest comes first. */
  #add(rows) {
    if (!this.#isLive) return this.#rows.append(...rows);
    this.#rows.prepend(...rows.reverse());
    for (const row of [...this.#rows.children].slice(MAX_LIVE_ROWS)) row.remove();
  }

  /** @returns {Child[]} */
  #describe() {
    const { state } = this.#feed;
    const none = !this.#rows.firstChild && (this.query.filter ? "No matching records." : "No records.");
    const further = this.#isLive && this.#further && link(this.#further, "Search further back");
    if (this.#isPaused && this.#isLive) return [badge("Paused"), "It will resume where it stopped."];
    if (this.#isPaused) return [badge("History"), "Oldest first."];
    if (typeof state === "object") return explain(state, this.query.channel);
    if (state === "connecting") return [badge("Connecting")];
    if (state === "sealed") return [badge("Sealed"), none || "No more records will come.", further];
    if (!this.#isLive)
      return [badge("History"), state === "reading" ? "Reading…" : none || "Oldest first, up to the present."];
    if (state === "reading" && none) return [badge("Live", "good"), "Reading…"];
    const warning = performance.now() < this.#warnsUntil && "Too many records to show: some are passed over.";
    return [badge("Live", "good"), warning || none || "Newest first.", further];
  }
}

/**
 * Text without an operator of the filters is a search for that text.
 * @param {string} text
 */
function asFilter(text) {
  const term =
    /(^|[\s(])(key|payload|value|size|offset|time|header\.\S+|json\S*)(\s+(i?contains|i?matches|in|exists|is)\b|\s*[*^$!]?[=<>~])/;
  if (!text || term.test(text) || /[=!<>]=|\b(json|header)\.['"]/.test(text)) return text;
  const words = text.replace(/^"([^"]+)"$/, "$1");
  // Many programs write JSON with only ASCII in it.
  const escaped = words.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return [...new Set([words, escaped])]
    .map((form) => `payload icontains '${form.replace(/['\\]/g, "\\$&")}'`)
    .join(" or ");
}

/** @type {(record: LogRecord) => string} */
const positionBefore = ({ position, offset }) => position.replace(/\d+$/, `${offset}`);

/**
 * @param {Problem} problem
 * @param {string} channel
 */
function explain({ error, message, partitions = 0 }, channel) {
  switch (error) {
    case "connection":
      return [badge("Reconnecting", "bad"), "It will resume where it stopped."];
    case "not_found":
      return [badge("Waiting"), "This channel does not exist. Its records will appear when it does."];
    case "partitioned":
      return [badge("Partitioned"), link({ search: `${channel}@` }, `Show its ${plural(partitions, "partition")}`)];
    default:
      return [badge("Error", "bad"), h("span", { class: "bad" }, message)];
  }
}
