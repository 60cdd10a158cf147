// The node's page in Chromium. Speeds are printed, never asserted.

import { once } from "node:events";
import { existsSync, statfsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { launch } from "./browser.mjs";
import { Node } from "./node.mjs";

const PATIENCE = 120_000;
vi.setConfig({ testTimeout: 5 * PATIENCE, hookTimeout: PATIENCE });

let browser;
beforeAll(async () => {
  browser = await launch();
});
afterAll(() => browser?.close());

const eventually = (read) => expect.poll(read, { timeout: PATIENCE, interval: 100 });
const range = (from, to) => Array.from({ length: to - from }, (_, index) => `${from + index}`);
const send = (node, channel, lines, ...options) => node.run(["send", channel, ...options], `${lines.join("\n")}\n`);
const texts = (page, selector) => eventually(() => page.locator(selector).allTextContents());
const sees = (page, text) => page.getByText(text).first().waitFor();
const press = (page, name) => page.getByRole("button", { name, exact: true }).press("Enter");
const follow = (page, name) => page.getByRole("link", { name, exact: true }).first().press("Enter");
const NAMES = "td:first-child a";

async function start(options) {
  const node = await Node.start(options);
  onTestFinished(() => node.stop());
  return node;
}

/** Opens a tab. The test fails if it throws, violates its policy, or requests anything of another origin. */
async function open(url, otherOrigins = []) {
  const page = await browser.newPage();
  const [origins, faults] = [[new URL(url).origin, ...otherOrigins], []];
  page.setDefaultTimeout(PATIENCE);
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("console", (message) => /Content Security Policy/.test(message.text()) && faults.push(message.text()));
  page.on("request", (request) => origins.includes(new URL(request.url()).origin) || faults.push(request.url()));
  onTestFinished(async () => {
    await page.close();
    expect(faults).toEqual([]);
  });
  await page.goto(url, { waitUntil: "commit" });
  return page;
}

/** Starts another web server, and returns its origin. */
async function site(respond) {
  const server = createServer(respond).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

async function submit(page, label, value) {
  await page.getByLabel(label, { exact: true }).fill(value);
  await page.keyboard.press("Enter");
}

async function timed(what, action) {
  const began = performance.now();
  await action();
  console.log(`${what}: ${Math.round(performance.now() - began)} ms`);
}

/** A directory in memory, if there is one with room. */
function memory() {
  const volume = existsSync("/dev/shm") && statfsSync("/dev/shm");
  return volume && volume.bavail * volume.bsize > 4e9 ? "/dev/shm" : undefined;
}

test("an empty node says how to begin, and then shows its first channel", async () => {
  const node = await start();
  const page = await open(node.url);
  await sees(page, "No channels yet");
  await send(node, "greetings", ["hello"]);
  await texts(page, NAMES).toEqual(["greetings"]);
});

test("the live view and an EventSource get each record once over a kill of the node", async () => {
  const node = await start();
  await send(node, "app", range(0, 20));
  const page = await open(`${node.url}/#channel=app`);
  await sees(page, "Newest first");
  await page.evaluate(() => {
    window.received = [];
    const source = new EventSource("v1/stream/app?live=sse&format=lines&offset=-1");
    source.addEventListener("data", ({ data }) => window.received.push(...data.trim().split("\n")));
  });
  const bothHave = async (end) => {
    await texts(page, ".payload").toEqual(range(0, end).reverse());
    await eventually(() => page.evaluate(() => window.received)).toEqual(range(0, end));
  };
  await send(node, "app", range(20, 40));
  await bothHave(40);
  await node.kill();
  await sees(page, "The node does not answer");
  await send(node, "app", range(40, 170)); // more than a new live view would start with
  await node.restart();
  await send(node, "app", range(170, 190));
  await bothHave(190);
  await texts(page, ".notice").toEqual([]);
});

test("a gap and a recreated channel are shown as rows", async () => {
  const node = await start();
  await send(node, "app", ["0"]);
  const page = await open(`${node.url}/#channel=app`);
  await texts(page, ".payload").toEqual(["0"]);
  await press(page, "Pause");
  await send(node, "app", range(1, 6));
  await node.run(["truncate", "app", "--before", "5", "--yes"]);
  await press(page, "Resume");
  const rows = ["5", "Gap: offsets 1 to 4 were deleted.", "0"];
  await texts(page, ".payload, li.notice").toEqual(rows);
  await node.run(["rm", "app", "--yes"]);
  await sees(page, "This channel does not exist");
  await send(node, "app", ["new"]);
  await texts(page, ".payload, li.notice").toEqual(["new", expect.stringContaining("created again"), ...rows]);
});

test("a hidden tab closes its stream, and continues when it is shown", async () => {
  const node = await start();
  await send(node, "app", ["a"]);
  const page = await open(`${node.url}/#channel=app`);
  await texts(page, ".payload").toEqual(["a"]);
  // A headless browser never hides a tab.
  const hide = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  await Promise.all([page.waitForEvent("requestfailed"), page.evaluate(hide, true)]);
  await send(node, "app", ["b"]);
  await page.evaluate(hide, false);
  await texts(page, ".payload").toEqual(["b", "a"]);
});

test("markup in names, records and reasons stays text", async () => {
  const node = await start();
  const markup = "<img/src=x/onerror=alert(1)><b>\"'&amp;?%";
  const record = { key: markup, headers: { [markup]: markup, reason: markup }, payload: markup };
  await send(node, `${markup}.dead`, [JSON.stringify(record)], "--json");
  const page = await open(node.url);
  await follow(page, `${markup}.dead`);
  await texts(page, "h1, .reason, .key, .payload").toEqual([`${markup}.dead`, markup, markup, markup]);
  await page.locator("summary").press("Enter");
  await sees(page, `${markup}: ${markup}`);
  expect(await page.locator("main img, main b").count()).toBe(0);
});

test("a channel of HTML runs no script", async () => {
  const url = `${(await start()).url}/v1/stream/html`;
  const body = "<title>inert</title><script>document.title = 'ran'</script><p>end</p>";
  await fetch(url, { method: "PUT", headers: { "content-type": "text/html" }, body });
  const page = await browser.newPage();
  onTestFinished(() => page.close());
  await page.goto(url, { timeout: PATIENCE });
  expect(await page.title()).toBe("inert");
});

test("details show exact JSON, binary payloads, and the beginning of long ones", async () => {
  const node = await start();
  const records = [
    { payload: '{"id":12345678901234567891,"a":["{,"]}' },
    { payload_base64: "/wA=" },
    { payload: "x".repeat(500_000) },
  ];
  await send(
    node,
    "app",
    records.map((record) => JSON.stringify(record)),
    "--json",
    "--seal",
  );
  const page = await open(`${node.url}/#channel=app&offset=-1`);
  await sees(page, "No more records will come");
  for (const row of await page.locator("summary").all()) await row.press("Enter");
  await texts(page, "details dl > :last-child dd").toEqual([
    '{\n  "id": 12345678901234567891,\n  "a": [\n    "{,"\n  ]\n}',
    "(binary) ff 00",
    expect.stringMatching(/^x{65536} … \(cut here/),
  ]);
});

test("a link holds the filter and the time, and history comes in pages", async () => {
  const node = await start();
  await send(node, "logs/app", range(0, 400));
  const page = await open(`${node.url}/#channel=logs/app`);
  await submit(page, "Filter", "nonsense == 1");
  await sees(page, "invalid filter");
  await page.getByLabel("Filter").fill("payload >= 100");
  await submit(page, "Since", "1h");
  await sees(page, "Oldest first");
  const shared = await open(await page.evaluate(() => location.href));
  await texts(shared, ".payload").toEqual(range(100, 300));
  await press(shared, "More");
  await texts(shared, ".payload").toEqual(range(100, 400));
});

test("consumers have their lag, and lead to dead jobs with their reasons", async () => {
  const node = await start();
  await send(node, "jobs", ["good", "bad"], "--key", "k", "--partitions", "2");
  await node.run(["work", "jobs", "--no-follow", "--retries", "0", "--", "grep", "good"]);
  await send(node, "app", ["read"]);
  await node.run(["recv", "app", "--cursor", "audit", "--from", "earliest", "--no-follow"]);
  await send(node, "app", range(0, 7));
  const page = await open(`${node.url}/#view=consumers`);
  await texts(page, "tr:has-text('audit') .number").toEqual(["7 records"]);
  await page.setViewportSize({ width: 375, height: 667 });
  await follow(page, "1 dead job");
  await texts(page, ".reason, .payload").toEqual([expect.stringContaining("exit code 1"), "bad"]);
  await page.goto(`${node.url}/#channel=jobs`);
  await follow(page, "Show its 2 partitions");
  await texts(page, NAMES).toEqual(["jobs@0", "jobs@1"]);
});

test("a channel shows its settings, counts a worker once, and does not list the page", async () => {
  const node = await start();
  await send(node, "jobs", ["one"], "--keep-age", "7d");
  const page = await open(`${node.url}/#channel=jobs`);
  await texts(page, "[aria-label=Settings] dd").toEqual(["sync", "7 days"]);
  await sees(page, "Newest first");
  node.spawn(["work", "jobs", "--", "cat"]);
  await sees(page, "1 worker");
  node.spawn(["recv", "jobs"]);
  await eventually(async () => (await (await fetch(`${node.url}/v1/node`)).json()).readers.length).toBe(3);
  await page.reload();
  await texts(page, "td .badge").toSatisfy((kinds) => `${kinds.sort()}` === "group,receiver");
});

test("a channel shows what it does with keys", async () => {
  const node = await start();
  await node.run(["create", "seats", "--keys", "latest"]);
  const page = await open(`${node.url}/#channel=seats`);
  await texts(page, "[aria-label=Settings] dd").toEqual(["sync", "keeps the latest record of each key", "latest"]);
});

test("plain words are a search, which can go further back", async () => {
  const node = await start();
  await send(node, "app", ["Can't find C:\\Temp", ...range(0, 20_000), "caf\\u00e9"]);
  const page = await open(`${node.url}/#channel=app`);
  await submit(page, "Filter", '"café"');
  await texts(page, ".payload").toEqual(["caf\\u00e9"]);
  await submit(page, "Filter", "can't find c:\\temp");
  await sees(page, "No matching records");
  await follow(page, "Search further back");
  await texts(page, ".payload").toEqual(["Can't find C:\\Temp"]);
});

test("the keyboard reaches a channel, and focus and selection survive a new order", async () => {
  const node = await start();
  await send(node, "app/a", range(0, 2));
  await send(node, "app/b", ["first"]);
  await send(node, "other", ["x"]);
  const page = await open(`${node.url}/#sort=Records`);
  await sees(page, "other");
  await page.keyboard.type("/app/");
  await texts(page, NAMES).toEqual(["app/a", "app/b"]);
  await eventually(async () => {
    await page.keyboard.press("Tab");
    return page.evaluate(() => document.activeElement.textContent);
  }).toBe("app/b");
  await page.evaluate(() => getSelection().selectAllChildren(document.activeElement));
  await send(node, "app/b", range(0, 5));
  await texts(page, NAMES).toEqual(["app/b", "app/a"]);
  expect(await page.evaluate(() => `${getSelection()}`)).toBe("app/b");
  await page.keyboard.press("Enter");
  await texts(page, ".payload").toContain("first");
});

test("the page asks for a token, and explains a wrong one and missing rights", async () => {
  const other = await start();
  const [token, limited] = [(await other.run(["token"])).trim(), (await other.run(["token"])).trim()];
  const file = join(other.directory, "limited");
  await writeFile(file, limited, { mode: 0o600 });
  const node = await start({ token, args: ["--grant", `read=public/*=${file}`] });
  await send(node, "app", ["secret"]);
  const page = await open(`${node.url}/#channel=app`);
  await submit(page, "Token", "wrong ✓");
  await sees(page, "does not accept this token");
  await submit(page, "Token", token);
  await texts(page, ".payload").toEqual(["secret"]);
  await page.reload();
  await texts(page, ".payload").toEqual(["secret"]);
  expect(page.url()).toBe(`${node.url}/#channel=app`);
  await press(page, "Forget token");
  await submit(page, "Token", limited);
  await texts(page, "[role=status]").toEqual([expect.stringMatching(/^Error.*read/)]);
  await follow(page, "Channels");
  await sees(page, "No channels that this token may read");
});

test("a follower of a bucket says why it has no channels", async () => {
  const bucket = await mkdtemp(join(tmpdir(), "netchan-bucket-"));
  onTestFinished(() => rm(bucket, { recursive: true }));
  const args = ["--bucket", `file://${bucket}`, "--bucket-mode", "safe", "--takeover-after", "10m"];
  const owner = await start({ args });
  await eventually(async () => (await (await fetch(`${owner.url}/v1/node`)).json()).bucket?.role).toBe("owner");
  const page = await open((await start({ args })).url);
  await sees(page, "This node serves no channels");
  await follow(page, "Show the bucket");
  await texts(page, "dd").toContain("follower");
});

test("the page works below a prefix, also without the final slash", async () => {
  const node = await start();
  await send(node, "app", ["hello"]);
  const origin = await site((request, response) => {
    if (!request.url.startsWith("/admin")) return response.writeHead(404).end();
    const relay = (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    get(node.url + request.url.slice("/admin".length), relay).on("error", () => response.destroy());
  });
  await sees(await open(`${origin}/admin#channel=app`), "hello");
});

test.for([
  ["can neither read nor write", false],
  ["can read and write with --http-origin", true],
])("a page of another origin %s", async ([, isAllowed]) => {
  const origin = await site((_, response) => response.end("another site"));
  const node = await start({ args: isAllowed ? ["--http-origin", origin] : [] });
  const url = `${node.url}/v1/stream/app`;
  await fetch(url, { method: "PUT", headers: { "content-type": "text/plain" }, body: "own" });
  const page = await open(origin, [node.url]);
  await sees(page, "another site");
  const read = await page.evaluate(async (url) => {
    const attempt = (options) =>
      fetch(url, options).then(
        (response) => response.text(),
        () => "refused",
      );
    await attempt({ method: "POST", body: " plain" }); // sent without a preflight
    await attempt({ method: "POST", body: " preflighted", headers: { "stream-seq": "1" } });
    return attempt();
  }, url);
  const stored = await (await fetch(url)).text();
  expect(stored).toBe(isAllowed ? "own plain preflighted" : "own");
  expect(read).toBe(isAllowed ? stored : "refused");
  const withCookies = async (url) => (await fetch(url, { credentials: "include" })).headers.get("stream-next-offset");
  if (isAllowed) expect(await page.evaluate(withCookies, url)).toHaveLength(64);
});

test("10,000 channels can be paged, sorted and searched", async () => {
  const node = await start({ parent: memory(), args: ["--durability", "os"] });
  for (const name of range(0, 40)) await node.run(["create", `shard${name}`, "--partitions", "250"]);
  const page = await open(node.url);
  await timed("first view", () => sees(page, "1–100 of 10,000"));
  expect((await (await fetch(`${node.url}/v1/node?page=2`)).json()).channels).toHaveLength(100);
  await timed("next page", () => follow(page, "Next").then(() => sees(page, "101–200 of 10,000")));
  await timed("sort", () => follow(page, "Name").then(() => sees(page, "shard39@249")));
  await timed("search", () => submit(page, "Search", "shard7@123").then(() => sees(page, "shard7@123")));
  await texts(page, NAMES).toEqual(["shard7@123"]);
});

test("at 100,000 records a second the page responds, keeps up, and says what it passes over", async () => {
  const node = await start({ parent: memory(), args: ["--durability", "os"] });
  await send(node, "flood", ["first"]);
  const page = await open(`${node.url}/#channel=flood`);
  await texts(page, ".payload").toEqual(["first"]);

  const sender = node.spawn(["send", "flood"], { stdio: ["pipe", "ignore", "inherit"] });
  const [exited, began, batch] = [once(sender, "exit"), performance.now(), '{"level":"info","ms":12}\n'.repeat(1000)];
  const seconds = () => (performance.now() - began) / 1000;
  let sent = 0;
  const pacer = setInterval(() => {
    for (; sent < seconds() * 100_000 && sender.stdin.writableLength < 1 << 20; sent += 1000) sender.stdin.write(batch);
  }, 10);
  onTestFinished(() => clearInterval(pacer));

  await sees(page, "some are passed over");
  await eventually(seconds).toBeGreaterThan(5);
  await timed("pause", () => press(page, "Pause").then(() => sees(page, "Paused")));
  await timed("resume", () => press(page, "Resume").then(() => sees(page, /^Live$/)));
  await eventually(seconds).toBeGreaterThan(8);
  clearInterval(pacer);
  sender.stdin.end("last\n");
  expect(await exited).toEqual([0, null]);
  console.log(`stored ${Math.round(sent / seconds())} records/s`);
  await timed("last record shown after", () => texts(page, "li:first-child .payload").toEqual(["last"]));

  // Neighbouring records have consecutive offsets, unless a notice is between them.
  const rows = (await page.locator(".offset, li.notice").allTextContents()).map(Number);
  expect(rows.length).toBeLessThanOrEqual(500);
  expect(rows.filter((offset, index) => Math.abs(offset - 1 - rows[index + 1]) > 0)).toEqual([]);
});

test("records that were passed over can be read", async () => {
  const node = await start();
  await send(node, "app", ["0"]);
  const page = await open(`${node.url}/#channel=app`);
  await texts(page, ".payload").toEqual(["0"]);
  await press(page, "Pause");
  await send(node, "app", range(1, 1000));
  await press(page, "Resume");
  await texts(page, ".payload").toContain("999");
  const next = Number(await page.locator("li.notice + li .offset").first().textContent()) + 1;
  await follow(page, "Read them");
  await texts(page, ".payload").toEqual(range(next, next + 200));
});
