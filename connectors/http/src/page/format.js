// Numbers, times and payloads as text for people.

const UNKNOWN = "–";
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const MAX_INDENT = 20;

/** @type {(value: number | null | undefined) => string} */
export const count = (value) => (typeof value === "number" ? WHOLE.format(value) : UNKNOWN);

/** @type {(value: number, noun: string) => string} */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @type {(value: number | undefined) => string} */
export const rate = (value) => (value && value < 10 ? value.toFixed(1) : count(value));

/** @param {number | null} bytes */
export function size(bytes) {
  if (bytes === null) return UNKNOWN;
  if (bytes < 1024) return `${bytes} B`;
  const power = Math.floor(Math.log2(bytes) / 10);
  return `${(bytes / 1024 ** power).toFixed(1)} ${"KMGTPE"[power - 1]}iB`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 2 * 3600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${count(seconds / (24 * 3600))} days`;
}

/**
 * @param {string | null} time
 * @param {string} now The node's clock, which can differ from the browser's.
 */
export function ago(time, now) {
  if (!time) return UNKNOWN;
  const seconds = (Date.parse(now) - Date.parse(time)) / 1000;
  return seconds < 2 ? "just now" : `${duration(seconds)} ago`;
}

/**
 * Escapes characters that are invisible, or that would reorder the text around them.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(/(?![\t\n])[\p{Cc}\p{Bidi_Control}]/gu, (found) => `\\u{${found.charCodeAt(0).toString(16)}}`);
}

/** @param {string} base64 */
export function hex(base64) {
  return Array.from(atob(base64), (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
}

/**
 * Indents JSON, and leaves other text as it is. `JSON.stringify` would round large numbers and drop repeated fields.
 * @param {string} text
 */
export function pretty(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if ("{[".includes(token)) depth++;
    if ("}]".includes(token)) depth--;
    if ("{[,".includes(token)) return token + newline();
    if ("}]".includes(token)) return newline() + token;
    return token === ":" ? ": " : token.trim();
  });
}
