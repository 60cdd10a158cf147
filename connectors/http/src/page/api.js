// Requests to the node. URLs are relative, because a program can mount the service below a prefix.

const TOKEN_KEY = `netchan token ${location.pathname}`;
const SNAPSHOT_SILENCE_MS = 60_000;
/** The node sends an event at least every 10 seconds. */
const SILENCE_MS = 30_000;

/** The token lasts as long as the tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN_KEY),
  set: (/** @type {string} */ value) => sessionStorage.setItem(TOKEN_KEY, value),
};

class Refusal extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.message);
    this.problem = problem;
  }
}

/**
 * Describes an error that a function of this module has thrown.
 * @param {unknown} error
 * @returns {Problem}
 */
export function problemOf(error) {
  return error instanceof Refusal ? error.problem : { error: "connection", message: "The node does not answer" };
}

/**
 * @param {string} query
 * @returns {Promise<Snapshot>}
 */
export async function fetchSnapshot(query) {
  const own = new AbortController();
  const watch = () => setTimeout(() => own.abort(), SNAPSHOT_SILENCE_MS);
  let watchdog = watch();
  const watching = new TransformStream({
    transform(part, next) {
      clearTimeout(watchdog);
      watchdog = watch();
      next.enqueue(part);
    },
  });
  try {
    const { body } = await get(`v1/node?${query}`, own.signal);
    return await new Response(body?.pipeThrough(watching)).json();
  } finally {
    clearTimeout(watchdog);
  }
}

/**
 * The server-sent events of a channel. `EventSource` could neither send a token nor read a refusal.
 * @param {string} channel
 * @param {Record<string, string>} parameters
 * @param {AbortSignal} signal
 */
export async function* events(channel, parameters, signal) {
  const query = new URLSearchParams({ live: "sse", format: "records", ...parameters });
  const own = new AbortController();
  const watch = () => setTimeout(() => own.abort(), SILENCE_MS);
  const blank = () => ({ kind: "", id: "", lines: /** @type {string[]} */ ([]) });
  let [watchdog, event, unfinished] = [watch(), blank(), ""];
  try {
    const { body } = await get(
      `v1/stream/${encodeURIComponent(channel)}?${query}`,
      AbortSignal.any([signal, own.signal]),
    );
    if (!body) return;
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = watch();
      const lines = part.value.split("\n");
      lines[0] = unfinished + lines[0];
      unfinished = lines.pop() ?? "";
      for (const line of lines) {
        const value = line.slice(line.indexOf(":") + 1).trimStart();
        if (line.startsWith("data:") && value) event.lines.push(value);
        else if (line.startsWith("event:")) event.kind = value;
        else if (line.startsWith("id:")) event.id = value;
        else if (line === "") {
          if (event.kind === "error") throw new Refusal(JSON.parse(event.lines[0]));
          if (event.id) yield event;
          event = blank();
        }
      }
    }
  } finally {
    clearTimeout(watchdog);
    own.abort();
  }
}

/**
 * @param {string} url
 * @param {AbortSignal} signal
 */
async function get(url, signal) {
  // A header takes one character for each byte.
  const secret = String.fromCharCode(...new TextEncoder().encode(token.get() ?? ""));
  const response = await fetch(url, {
    signal,
    cache: "no-store",
    headers: { "Netchan-Page": "1", ...(secret && { Authorization: `Bearer ${secret}` }) },
  });
  if (!response.ok) throw new Refusal(await response.json());
  return response;
}
