// The manual's worker behind nginx, Varnish and HAProxy, each before an owner and its follower. It takes some minutes, and so runs
// only with a number of jobs in NETCHAN_PROXIED_JOBS.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "vitest";
import { freeHost, Node } from "./node.mjs";

const JOBS = Number(process.env.NETCHAN_PROXIED_JOBS ?? 0);
const [WORKERS, TAKEOVERS, POISON, SLOW] = [8, 3, 10, 10];
const lines = (text) => text.split("\n").filter(Boolean);

/** None checks the health of the nodes, so the follower gets half of all requests. */
const PROXIES = {
  nginx: (host, nodes, file) => [
    `daemon off; master_process off; pid nginx.pid; events {} http { access_log off;
     upstream nodes { ${nodes.map((node) => `server ${node} max_fails=0;`).join(" ")} }
     server { listen ${host}; location / { proxy_pass http://nodes; proxy_set_header Host $http_host;
     proxy_next_upstream error http_503 non_idempotent; } } }`,
    ["nginx", "-p", ".", "-e", "stderr", "-c", file],
  ],
  varnish: (host, nodes, file) => [
    `vcl 4.1; import directors;
     ${nodes.map((node, at) => `backend node${at} { .host = "${node}"; }`).join("\n")}
     sub vcl_init { new nodes = directors.round_robin(); nodes.add_backend(node0); nodes.add_backend(node1); }
     sub vcl_recv { set req.backend_hint = nodes.backend(); }`,
    ["varnishd", "-F", "-j", "none", "-n", `${file}.work`, "-a", host, "-T", "none", "-s", "malloc,16m", "-f", file],
  ],
  haproxy: (host, nodes, file) => [
    `defaults\n mode http\n timeout connect 5s\n timeout client 60s\n timeout server 60s
     listen nodes\n bind ${host}\n${nodes.map((node, at) => ` server node${at} ${node}\n`).join("")}`,
    ["haproxy", "-db", "-f", file],
  ],
};

const HANDLE = `async function handle({ payload }) {
  if (payload.startsWith("throws")) throw new Error("poison");
  if (payload.startsWith("crashes")) process.exit(9);
  if (payload.startsWith("slow")) await new Promise((resolve) => setTimeout(resolve, 45_000));
  return payload;
}`;

/** Makes each request of a worker give up after 5 s. */
const IMPATIENT = `const patient = fetch;
globalThis.fetch = (url, request) => patient(url, { ...request, signal: AbortSignal.timeout(5000) });`;

function payloadOf(number) {
  const every = (count, at) => number % Math.floor(JOBS / count) === at;
  if (every(POISON / 2, 1)) return `throws ${number}`;
  if (every(POISON / 2, 33)) return `crashes ${number}`;
  return `${every(SLOW, 66) ? "slow" : "quick"} ${number}`;
}

test.runIf(JOBS).concurrent.for(Object.keys(PROXIES))(
  "behind %s, exactly the poison jobs are dead",
  { timeout: 1_800_000 },
  async (proxy, { expect, onTestFinished }) => {
    // Tests that run at the same time each need their own `expect`.
    const eventually = (read) => expect.poll(read, { timeout: 1_200_000, interval: 250 });
    const home = await Node.prepare();
    const args = ["--bucket", `file://${home.directory}/bucket`, "--bucket-mode", "safe"];
    const [nodes, children] = [[], new Set()];
    let isOver = false;
    onTestFinished(async () => {
      isOver = true;
      for (const child of children) child.kill();
      await Promise.all(nodes.map((node) => node.stop()));
      await home.stop();
    });
    const start = ([program, ...words]) => {
      const child = spawn(program, words, { cwd: home.directory, stdio: "ignore" });
      children.add(child.on("exit", () => children.delete(child)));
      return child;
    };
    const isReady = (node) => fetch(`${node.url}/v1/stream/mails`, { method: "HEAD" }).then(({ ok }) => ok, String);
    nodes.push(await Node.start({ args }));
    await nodes[0].run(["create", "mails", "--queue"]);
    nodes.push(await Node.start({ args }));
    await eventually(() => nodes[1].log).toContain("follower");

    const [host, file] = [await freeHost(), join(home.directory, "proxy.conf")];
    const hosts = nodes.map((node) => new URL(node.url).host);
    const [config, command] = PROXIES[proxy](host, hosts, file);
    await writeFile(file, config);
    start(command);
    await eventually(() => fetch(`http://${host}/healthz`).then(({ status }) => status, String)).toBe(200);

    const page = await readFile(new URL("../../../docs/http-workers.md", import.meta.url), "utf8");
    const worker = page.split("```js\n")[1].split("```")[0].replace("127.0.0.1:4437", host);
    await writeFile(join(home.directory, "worker.mjs"), worker.replace(/async function handle.*?\n}/s, HANDLE));
    await writeFile(join(home.directory, "impatient.mjs"), IMPATIENT);
    const supervise = async (_, number) => {
      const words = ["node", ...(number % 2 ? ["--import", "./impatient.mjs"] : []), "worker.mjs"];
      while (!isOver && (await once(start(words), "exit"))[0] === 9);
    };
    const working = Promise.all(Array.from({ length: WORKERS }, supervise));

    const payloads = Array.from({ length: JOBS }, (_, number) => payloadOf(number));
    const part = Math.ceil(JOBS / (TAKEOVERS + 1));
    const owner = () => nodes[0];
    const done = async () => JSON.parse(await owner().run(["info", "mails", "--json"])).groups[0].done;
    for (let round = 0; round <= TAKEOVERS; round++) {
      await owner().run(["send", "mails"], payloads.slice(round * part, (round + 1) * part).join("\n"));
      if (round === TAKEOVERS) break;
      await eventually(done).toBeGreaterThan((round + 0.5) * part);
      await owner().kill(round % 2 ? "SIGTERM" : "SIGKILL");
      nodes.reverse();
      await eventually(() => isReady(owner())).toBe(true);
      await nodes[1].restart();
    }
    await owner().run(["seal", "mails"]);
    await working;

    const all = async (name) => lines(await owner().run(["recv", name, "--from", "earliest", "--no-follow"]));
    const isPoison = (payload) => /^(throws|crashes)/.test(payload);
    const [dead, results] = [await all("mails.dead"), await all("mails.results")];
    expect(dead.sort()).toEqual(payloads.filter(isPoison).sort());
    expect(new Set(results)).toEqual(new Set(payloads.filter((payload) => !isPoison(payload))));
    console.log(`${proxy}: ${JOBS} jobs have left ${results.length} results and ${dead.length} dead jobs`);
  },
);
