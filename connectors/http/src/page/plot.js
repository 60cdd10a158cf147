// Plots of rates. Each sample is an average, so it is a step as wide as the time that it covers.

import { h } from "./dom.js";
import { duration, rate } from "./format.js";

const SVG = "http://www.w3.org/2000/svg";
const MIN_SECONDS = 30;

/** @type {(spans: number[]) => number} */
const seconds = (spans) =>
  Math.max(
    MIN_SECONDS,
    spans.reduce((sum, span) => sum + span, 0),
  );

/**
 * @param {number[]} series
 * @param {number[]} spans
 */
export function sparkline(series, spans) {
  const peak = Math.max(0, ...series) || 1;
  const heights = series.map((value) => (1 - value / peak).toFixed(3)).reverse();
  const steps = heights.map((y, age) => `V${y}h-${spans.at(-1 - age)}`).join("");
  const width = seconds(spans);
  const line = `M${width} ${heights[0] ?? 1}${steps}`;
  const svg = document.createElementNS(SVG, "svg");
  svg.setAttribute("viewBox", `0 0 ${width} 1`);
  svg.setAttribute("preserveAspectRatio", "none");
  svg.setAttribute("aria-hidden", "true");
  for (const shape of [`${line}V1H${width}`, line]) {
    svg.appendChild(document.createElementNS(SVG, "path")).setAttribute("d", shape);
  }
  return svg;
}

/**
 * A larger plot, with its scales.
 * @param {number[]} series
 * @param {number[]} spans
 */
export function plot(series, spans) {
  const peak = series.length ? `peak ${rate(Math.max(...series))}/s` : "measuring…";
  const caption = h("figcaption", {}, h("span", {}, `Last ${duration(seconds(spans))}`), peak);
  return h("figure", {}, caption, sparkline(series, spans));
}
