// Reads a channel over any number of connections, each record once.

import { events, problemOf } from "./api.js";

const RETRY_MS = 1000;
/** Errors that another attempt would only repeat. */
const FINAL = ["invalid", "forbidden", "partitioned"];

/**
 * @typedef {"connecting" | "reading" | "current" | "sealed" | Problem} FeedState
 * @typedef {object} Listener
 * @property {(lines: string[]) => void} records Gets a line of JSON for each record, not parsed yet.
 * @property {(problem: Problem) => void} interruption Gets a gap, a rollback or a new log. The feed continues after it.
 */

export class Feed {
  /** The position after the last event. While it is empty, the parameters choose the start. */
  position = "";
  /** @type {FeedState} */
  state = "connecting";
  #running = new AbortController();

  /**
   * @param {string} channel
   * @param {Record<string, string>} parameters
   * @param {Listener} listener
   */
  constructor(channel, parameters, listener) {
    this.channel = channel;
    this.parameters = parameters;
    this.listener = listener;
  }

  /** Closes the connection. The listener gets nothing more until the next `start`. */
  stop() {
    this.#running.abort();
  }

  async start() {
    this.stop();
    this.#running = new AbortController();
    const { signal } = this.#running;
    while (!signal.aborted) {
      try {
        await this.#read(signal);
      } catch (error) {
        if (signal.aborted) return;
        const problem = problemOf(error);
        if (problem.next) {
          this.position = problem.next;
          this.listener.interruption(problem);
          continue;
        }
        this.state = problem;
        if (FINAL.includes(problem.error)) return;
      }
      if (this.state === "sealed") return;
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /**
   * The number of records between the feed and the end of `channel`. Undefined unless both have the same log.
   * @param {Channel} channel
   */
  lag(channel) {
    const [log, , offset] = this.position.split(/[_:]/);
    return log === channel.log ? channel.next - Number(offset) : undefined;
  }

  /** @param {AbortSignal} signal */
  async #read(signal) {
    const parameters = { ...this.parameters, ...(this.position && { offset: this.position }) };
    for await (const { kind, id, lines } of events(this.channel, parameters, signal)) {
      signal.throwIfAborted();
      this.position = id;
      if (kind === "data") {
        this.listener.records(lines);
      } else {
        const { streamClosed, upToDate } = JSON.parse(lines[0]);
        if (streamClosed) this.state = "sealed";
        else this.state = upToDate ? "current" : "reading";
      }
    }
  }
}
