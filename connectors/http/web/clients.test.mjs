// The protocol's own clients exchange records with `netchan send` and `netchan recv`.
// NETCHAN_PYTHON names a Python that has requirements.txt; `.ci/http` sets one up.

import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { watch } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { buffer } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { Node } from "./node.mjs";

vi.setConfig({ testTimeout: 600_000, hookTimeout: 120_000 });

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const PYTHON = process.env.NETCHAN_PYTHON ?? "python3";
const KILLS = 30;
const JSON_TYPE = "application/json";
const BYTES_TYPE = "application/octet-stream";
const EVERY_BYTE = Uint8Array.from({ length: 256 }, (_, byte) => byte);
const CHANNEL = "shop/orders";

let node;
let url;

beforeEach(async () => {
  node = await Node.start({ args: ["--http-long-poll", "500ms"] });
  url = `${node.url}/v1/stream/${CHANNEL}`;
});
afterEach(() => node?.stop());

/** Makes numbered records of a little more than `size` bytes. */
function makeRecords(type, count, size = 256) {
  return Array.from({ length: count }, (_, number) =>
    type === JSON_TYPE
      ? Buffer.from(JSON.stringify({ number, list: [null, [1.5]], text: ' "thé" 🍵\r\n],'.padEnd(size, "x") }))
      : Buffer.concat([Buffer.from(`${number}:`), Buffer.alloc(size, EVERY_BYTE)]),
  );
}

/** A channel that `netchan send` creates has bytes, so any other type must be set first. */
async function declare(contentType) {
  if (contentType !== BYTES_TYPE) await DurableStream.create({ url, contentType });
}

function send(records, ...options) {
  const lines = records.map((record) => `${JSON.stringify({ payload_base64: record.toString("base64") })}\n`);
  return node.run(["send", CHANNEL, "--json", ...options], lines.join(""));
}

async function recv(...options) {
  const output = await node.run(["recv", CHANNEL, "--from", "earliest", "--format", "%s{base64}", ...options]);
  return output
    .split("\n")
    .slice(0, -1)
    .map((line) => Buffer.from(line, "base64"));
}

/** Compares without a diff, which would take minutes for megabytes. */
function expectBytes(actual, records) {
  const expected = Buffer.concat(records);
  expect(actual.length).toBe(expected.length);
  expect(actual.equals(expected), "the bytes are the same").toBe(true);
}

async function* python(args, input = "") {
  // An empty environment has no proxy settings.
  const child = spawn(PYTHON, [path("client.py"), ...args], { env: {}, stdio: ["pipe", "pipe", "inherit"] });
  onTestFinished(() => child.kill());
  await once(child, "spawn");
  const exit = once(child, "exit");
  child.stdin.end(input);
  yield* child.stdout;
  expect(await exit).toEqual([0, null]);
}

/** The client's `bodyStream` drops a response that it has fetched ahead, if that one closes the stream. */
async function* followBytes(response, size) {
  const parts = new PassThrough();
  let left = size;
  response.subscribeBytes(({ data }) => parts.write(data));
  for await (const part of parts) {
    yield part;
    left -= part.length;
    if (left <= 0) break;
  }
  await response.closed;
}

// `read` yields the payloads with nothing between them.
const clients = {
  npm: {
    async write(contentType, records) {
      const handle = await DurableStream.create({ url, contentType });
      for (const record of records) await handle.append(record);
    },
    async *read(type, mode, size) {
      const catchUp = mode === "catch-up";
      const response = await stream({ url, offset: "-1", live: !catchUp && mode });
      onTestFinished(() => response.cancel());
      if (type === JSON_TYPE) {
        const values = catchUp ? await response.json() : response.jsonStream();
        for await (const value of values) yield Buffer.from(JSON.stringify(value));
      } else {
        yield* catchUp ? [await response.body()] : followBytes(response, size);
      }
      expect(response.streamClosed).toBe(!catchUp);
    },
  },
  PyPI: {
    write: (type, records) =>
      buffer(python(["write", url, type], records.map((record) => record.toString("base64")).join("\n"))),
    read: (type, mode, size = 0) => python(["read", url, type, mode, `${size}`]),
  },
};

describe.each(Object.entries(clients))("the %s client", (_, client) => {
  describe.each([JSON_TYPE, BYTES_TYPE])("with %s", (type) => {
    test("writes to a native receiver", async () => {
      const records = makeRecords(type, 20);
      const [received] = await Promise.all([recv("--count", "20"), client.write(type, records)]);
      const decode = (record) => (type === JSON_TYPE ? JSON.parse(record) : record);
      expect(received.map(decode)).toEqual(records.map(decode));
    });

    test("catches up with a native sender's backlog of 13 MB", async () => {
      const records = makeRecords(type, 1300, 10_000);
      await declare(type);
      await send(records);
      expectBytes(await buffer(client.read(type, "catch-up")), records);
    });

    test.each(["long-poll", "sse"])("follows a native sender by %s up to the seal", async (mode) => {
      const records = makeRecords(type, 300);
      const size = (count) => Buffer.concat(records.slice(0, count)).length;
      let sent = 100;
      let received = Buffer.alloc(0);
      await declare(type);
      await send(records.slice(0, sent));
      for await (const part of client.read(type, mode, size(records.length))) {
        received = Buffer.concat([received, part]);
        // Records are sent only once the client has all earlier ones, so it cannot get them by catching up.
        if (sent < records.length && received.length >= size(sent)) {
          sent += 100;
          await send(records.slice(sent - 100, sent), ...(sent === records.length ? ["--seal"] : []));
        }
      }
      expectBytes(received, records);
    });
  });
});

test("closing with the npm client ends a native receiver and refuses a native sender", async () => {
  const records = makeRecords(BYTES_TYPE, 2);
  const handle = await DurableStream.create({ url, contentType: BYTES_TYPE, body: records[0] });
  const [received] = await Promise.all([recv(), handle.close({ body: records[1] })]);
  expect(received).toEqual(records);
  await expect(send(records)).rejects.toThrow("sealed");
});

test(`an idempotent producer's 100,000 records arrive once each and in order through ${KILLS} kills`, async () => {
  const records = makeRecords(JSON_TYPE, 100_000, 20);
  const progress = new EventEmitter();
  const counts = { hits: 0, broken: 0, duplicates: 0 };
  const errors = [];
  let restarted;

  // The producer leaves retries after a lost connection to its `fetch`.
  async function fetchWithRetries(target, options) {
    for (let attempt = 1; ; attempt++) {
      await restarted;
      try {
        const response = await fetch(target, { ...options, signal: AbortSignal.timeout(60_000) });
        await response.clone().arrayBuffer();
        if (response.status === 200) progress.emit("answer");
        if (response.status === 204 && options.body) counts.duplicates++;
        return response;
      } catch (error) {
        if (attempt === 100) throw error;
        if (error.cause?.code !== "ECONNREFUSED") counts.broken++;
      }
    }
  }

  const handle = await DurableStream.create({ url, contentType: JSON_TYPE });
  const producer = new IdempotentProducer(handle, "importer", {
    maxBatchBytes: 70_000, // more than the 64 KiB at which a native sender's batches are split
    fetch: fetchWithRetries,
    onError: (error) => errors.push(error),
  });
  const channels = join(node.dataDir, "channels");
  const [log] = await readdir(channels);
  const watcher = watch(join(channels, log), () => progress.emit("write"));
  onTestFinished(() => watcher.close());

  const share = Math.ceil(records.length / KILLS);
  for (let round = 0; round < KILLS; round++) {
    const brokenBefore = counts.broken;
    for (const record of records.slice(round * share, (round + 1) * share)) producer.append(record);
    const flushed = producer.flush();
    // A kill at a write to the log leaves a request stored but unanswered. Kills at random times rarely do.
    await Promise.race([once(progress, round % 3 === 0 ? "answer" : "write"), flushed]);
    restarted = node.restart();
    await Promise.all([restarted, flushed]);
    expect(errors).toEqual([]);
    if (counts.broken > brokenBefore) counts.hits++;
  }
  await producer.close();
  console.log(
    `${counts.hits} of ${KILLS} kills broke ${counts.broken} requests; ${counts.duplicates} retries were duplicates`,
  );

  const received = await recv();
  const firstWrong = records.findIndex((record, index) => !received[index]?.equals(record));
  expect({ count: received.length, firstWrong }).toEqual({ count: records.length, firstWrong: -1 });
  expect(counts.hits).toBeGreaterThan(0);
});
