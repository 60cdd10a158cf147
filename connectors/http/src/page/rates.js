// Records per second, from the differences between snapshots. The node keeps no history, so it begins with the page.

const MAX_SAMPLES = 120;

export class Rates {
  /**
   * The seconds that each sample covers. All series end with the latest snapshot; a new channel has a shorter one.
   * @type {number[]}
   */
  spans = [];
  /** @type {number[]} */
  total = [];
  /** @type {Map<string, {log: string, next: number, series: number[]}>} */
  #channels = new Map();
  #time = Number.NaN;

  /** @param {Snapshot} snapshot */
  add({ now, channels, totals }) {
    const span = (Date.parse(now) - this.#time) / 1000;
    if (span === 0) return; // the node has answered from its cache
    const before = this.#channels;
    this.#time = Date.parse(now);
    this.#channels = new Map();
    for (const { name, log, next } of channels) {
      const old = before.get(name);
      const series = span > 0 && old?.log === log ? push(old.series, Math.max(0, next - old.next) / span) : [];
      this.#channels.set(name, { log, next, series });
    }
    if (span > 0) {
      push(this.spans, span);
      push(this.total, totals.rate);
    }
  }

  /** @param {string} channel */
  of(channel) {
    return this.#channels.get(channel)?.series ?? [];
  }
}

/**
 * @param {number[]} series
 * @param {number} sample
 */
function push(series, sample) {
  if (series.push(sample) > MAX_SAMPLES) series.shift();
  return series;
}
