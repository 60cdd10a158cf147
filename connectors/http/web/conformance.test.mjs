// The protocol's own conformance suite. `.ci/http` checks the number of tests that pass.

import { existsSync } from "node:fs";
import { runConformanceTests } from "@durable-streams/server-conformance-tests";
import { afterAll, beforeAll, beforeEach, describe } from "vitest";
import { Node } from "./node.mjs";

// Tests of expiry and events allow only fractions of a second, which a busy machine or a slow sync can take.
// So they are retried, and the data is kept in memory.
describe("conformance", { timeout: 120_000, retry: { count: 8, delay: 1000 } }, () => {
  const options = { baseUrl: "", subscriptions: false };
  let node;

  beforeAll(async () => {
    node = await Node.start({
      args: ["--http-origin", "*", "--http-long-poll", "500ms"],
      parent: existsSync("/dev/shm") ? "/dev/shm" : undefined,
    });
    options.baseUrl = node.url;
  }, 120_000);
  afterAll(() => node?.stop(), 120_000);
  beforeEach(({ task, skip }) => skip(task.fullName.includes("Fork - "), "netchan has no forks"));

  runConformanceTests(options);
});
