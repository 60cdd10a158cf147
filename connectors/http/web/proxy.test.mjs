// The chat example and the protocol's client behind nginx and Caddy.

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { open, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { stream } from "@durable-streams/client";
import { expect, onTestFinished, test, vi } from "vitest";
import { launch } from "./browser.mjs";
import { freeHost, Node } from "./node.mjs";

vi.setConfig({ testTimeout: 600_000 });

const example = (name) => fileURLToPath(new URL(`../examples/chat/${name}`, import.meta.url));
const eventually = (read) => expect.poll(read, { timeout: 120_000, interval: 100 });
const CONFIG = await readFile(example("nginx.conf"), "utf8");

async function start(options) {
  const node = await Node.start(options);
  onTestFinished(() => node.stop());
  return node;
}

/** Returns its origin. */
async function caddy(node, more = "") {
  const [origin, file] = [`http://${await freeHost()}`, join(node.directory, "Caddyfile")];
  await writeFile(
    file,
    `{\nadmin off\nauto_https off\n}\n${origin} {\nbind 127.0.0.1\n${more}reverse_proxy ${node.url}\n}\n`,
  );
  const env = { PATH: process.env.PATH, HOME: node.directory };
  const child = spawn("caddy", ["run", "--config", file, "--adapter", "caddyfile"], { env, stdio: "ignore" });
  onTestFinished(() => child.kill());
  await eventually(() => fetch(`${origin}/ready`).then(({ status }) => status, String)).toBe(200);
  return origin;
}

/** Returns its origin, and a function that returns all that it has logged. */
async function nginx(node, config) {
  const host = await freeHost();
  const hosts = { 8080: host, 4437: new URL(node.url).host };
  await writeFile(
    join(node.directory, "nginx.conf"),
    config.replace(/127.0.0.1:(8080|4437)\b/g, (_, port) => hosts[port]),
  );
  // The workers of root's nginx are another user, who could not enter the directory.
  const child = spawn("nginx", ["-p", node.directory, "-e", "stderr", "-c", "nginx.conf", "-g", "master_process off;"]);
  onTestFinished(() => child.kill());
  let errors = "";
  child.stderr.on("data", (part) => {
    errors += part;
  });
  await eventually(() =>
    fetch(`http://${host}/v1/stream/none`).then(
      () => "up",
      () => errors,
    ),
  ).toBe("up");
  return [`http://${host}`, async () => errors + (await readFile(join(node.directory, "access.log")))];
}

test("the manual shows the code of the example", async () => {
  const manual = await readFile(new URL("../../../docs/web-apps.md", import.meta.url), "utf8");
  const block = (language) => manual.split(`\`\`\`${language}\n`)[1].split("```")[0];
  expect(await readFile(example("index.html"), "utf8")).toContain(block("js"));
  expect(CONFIG.replace(/^ {4}/gm, "")).toContain(block("nginx"));
});

test("two users each get exactly their own text, through restarts of 10 s and expired tokens", async () => {
  const node = await start({ jwtKey: randomBytes(32).toString("hex") });
  const args = [example("backend.py"), node.keyFile, "--node", node.url, "--port", "0", "--token-seconds", "5"];
  const backend = spawn(process.env.NETCHAN_PYTHON ?? "python3", args, {
    env: {},
    stdio: ["ignore", "pipe", "ignore"],
  });
  onTestFinished(() => backend.kill());
  const address = `${await once(backend.stdout, "data")}`.trim().split(" ").at(-1);
  const [origin, logged] = await nginx(node, CONFIG.replace("127.0.0.1:8000", address));
  const browser = await launch();
  onTestFinished(() => browser.close());

  const users = [];
  for (const name of ["Ánn🍵", "<b>茶"]) {
    const [page, words] = [await browser.newPage(), Array.from({ length: 150 }, (_, index) => name + index)];
    const [question, urls] = [words.join(" "), []];
    page.on(
      "response",
      (response) => response.ok() && response.url().includes("token=") && urls.push(new URL(response.url())),
    );
    await page.goto(origin);
    await page.getByLabel("Question").fill(question);
    users.push({
      page,
      urls,
      text: () => page.getByRole("log").textContent(),
      all: `\n> ${question}\n${words.reverse().join(" ")} `,
    });
  }
  const [ann, bob] = users;
  const network = await bob.page.context().newCDPSession(bob.page);
  await network.send("Network.enable");
  await network.send("Network.emulateNetworkConditions", {
    offline: false,
    latency: 400,
    downloadThroughput: 5000,
    uploadThroughput: 5000,
  });
  for (const { page } of users) await page.keyboard.press("Enter");

  for (const [signal, part] of [
    ["SIGTERM", 0.55],
    ["SIGKILL", 0.7],
  ]) {
    await eventually(async () => (await ann.text()).length / ann.all.length).toBeGreaterThan(part);
    await node.kill(signal);
    await sleep(10_000);
    await node.restart();
  }
  for (const { text, all } of users) await eventually(text).toBe(all);

  // Only an expiry ends a stream now. The proxy's own 502 is what stops a plain EventSource.
  await ann.page.route(/token=/, (route) => route.fulfill({ status: 502, body: "<html>" }), { times: 2 });
  const streams = ann.urls.length;
  await eventually(() => ann.urls.length).toBeGreaterThan(streams);
  expect((await fetch(ann.urls[0])).status).toBe(401);
  await eventually(async () => (await fetch(origin + bob.urls[0].pathname + ann.urls.at(-1).search)).status).toBe(403);
  await bob.page.reload();
  for (const { page, text, all } of users) {
    await page.getByLabel("Question").fill("one more");
    await page.keyboard.press("Enter");
    await eventually(text).toBe(`${all}\n> one more\nmore one `);
  }

  await node.run(["rm", ann.urls[0].pathname.replace("/v1/stream/", ""), "--yes"]);
  await eventually(ann.text).toContain("deleted and created again");
  await node.kill();
  expect((await fetch(ann.urls[0])).status).toBe(502);
  await eventually(logged).toContain(" 502 ");
  expect(await logged()).not.toContain("eyJ");
});

test("clients read all of a long channel through the defaults of nginx", async () => {
  const node = await start();
  const [origin] = await nginx(
    node,
    CONFIG.replace(/^ *(proxy_http_version|proxy_set_header|keepalive).*\n/gm, "").replace("http://netchan", node.url),
  );
  const [url, values] = [
    `${origin}/v1/stream/long`,
    Array.from({ length: 4000 }, (_, index) => `${index}`.padEnd(200)),
  ];
  for (const method of ["PUT", "POST"])
    await fetch(url, { method, headers: { "content-type": "application/json" }, body: JSON.stringify(values) });
  for (const response of [await stream({ url, live: false }), await fetch(url)])
    expect(await response.json()).toEqual([...values, ...values]);
});

test("behind Caddy, a read that meets a damaged record does not look complete", async () => {
  const node = await start();
  await node.run(["send", "log", "--seal"], `${"x".repeat(1000)}\n`.repeat(20_000));
  await node.kill();
  const files = await readdir(join(node.dataDir, "channels"), { recursive: true });
  const segment = files.filter((name) => name.endsWith(".log")).sort()[0];
  const file = await open(join(node.dataDir, "channels", segment), "r+");
  await file.write("damaged!", 3_000_000);
  await file.close();
  await node.restart();
  const url = `${await caddy(node)}/v1/stream/log`;

  const first = await fetch(`${url}?offset=-1`);
  const [next, count] = [first.headers.get("Stream-Next-Offset"), (await first.text()).length / 1000];
  expect([Number(next.split("_").at(-1)), first.headers.get("Stream-Closed")]).toEqual([count, null]);
  expect((await fetch(`${url}?offset=${next}`)).status).toBe(410);
  expect((await fetch(url)).status).toBe(400);
});

test("behind nginx, a refused upload has its status", async () => {
  const [origin] = await nginx(await start({ jwtKey: randomBytes(32).toString("hex") }), CONFIG);
  for (const size of [20_000, 1_000_000]) {
    for (let count = 0; count < 50; count++) {
      expect((await fetch(`${origin}/v1/stream/x`, { method: "PUT", body: new Uint8Array(size) })).status).toBe(401);
    }
  }
});

test("HEAD has the expiry behind a cache that turns it into GET", async () => {
  const node = await start();
  await fetch(`${node.url}/v1/stream/x`, { method: "PUT", headers: { "Stream-TTL": "600" } });
  const cached = CONFIG.replace("http {", "http { proxy_cache_path cache keys_zone=all:1m; proxy_cache all;");
  const [origin] = await nginx(node, cached);
  expect((await fetch(`${origin}/v1/stream/x`, { method: "HEAD" })).headers.get("Stream-TTL")).toBe("600");
});

// NC-HTP-034
test("the ETag of a value that Caddy has compressed works as a condition", async () => {
  const node = await start();
  await node.run(["create", "seats", "--keys", "latest"]);
  const [origin, headers] = [await caddy(node, "encode gzip\n"), { "content-type": "application/json" }];
  await fetch(`${origin}/v1/stream/seats`, { method: "PUT", headers });
  const [seat, body] = [`${origin}/v1/key/seats?key=7A`, JSON.stringify("x".repeat(600))];
  await fetch(seat, { method: "PUT", headers, body });
  // Older versions of Caddy leave the tag as it is.
  const tag = (await fetch(seat)).headers.get("etag").replace(/(-gzip)?"$/, '-gzip"');
  const put = async () => (await fetch(seat, { method: "PUT", headers: { ...headers, "if-match": tag }, body })).status;
  expect([await put(), await put()]).toEqual([204, 412]);
});
