// Workers over HTTP and public channels: the examples of the manual, and workers in three languages through kills.
// NETCHAN_JOBS=10000 NETCHAN_KILLS=20 makes a long run.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { freeHost, Node, PROGRAM } from "./node.mjs";

vi.setConfig({ testTimeout: 900_000 });

const PYTHON = process.env.NETCHAN_PYTHON ?? "python3";
const path = (name) => fileURLToPath(new URL(`../../../${name}`, import.meta.url));
const eventually = (read) => expect.poll(read, { timeout: 300_000, interval: 100 });
const lines = (text) => text.split("\n").filter(Boolean);

/** Runs the code of a page in a directory of its own, with free ports in place of the page's. */
async function manual(page) {
  const node = await Node.prepare();
  const hosts = { 4437: await freeHost(), 8080: await freeHost() };
  const text = (await readFile(path(page), "utf8")).replace(/127.0.0.1:(4437|8080)/g, (_, port) => hosts[port]);
  const blocks = (language) =>
    [...text.matchAll(new RegExp(`\`\`\`${language}\n([^]*?)\`\`\``, "g"))].map((it) => it[1]);
  const env = { ...node.env, NETCHAN_LISTEN: "none", PATH: `${dirname(PROGRAM)}:${process.env.PATH}` };
  const groups = [];
  onTestFinished(async () => {
    for (const group of groups) await promisify(execFile)("kill", ["-KILL", "--", `-${group}`]).catch(() => {});
    await node.stop();
  });
  /** Returns when the script has ended, and leaves its servers running. */
  const run = async (script) => {
    const output = join(node.directory, `${groups.length}.out`);
    const options = { env, cwd: node.directory, detached: true, stdio: "ignore" };
    const child = spawn("bash", ["-ec", `exec >${output} 2>${output}.err; ${script}`], options);
    groups.push(child.pid);
    const [code] = await once(child, "exit");
    expect(code, await readFile(`${output}.err`, "utf8")).toBe(0);
    return readFile(output, "utf8");
  };
  await writeFile(join(node.directory, "example.mjs"), blocks("js").join(""));
  return { sh: blocks("sh"), run, hosts };
}

test("the workers of the manual do its jobs", async () => {
  const { sh, run } = await manual("docs/http-workers.md");
  await run(sh[0]);
  expect(await run(sh[1])).toContain('"status":"ok"');
  await run("netchan seal mails && node example.mjs");
  const results = await run("netchan recv mails.results --from earliest --no-follow");
  expect(lines(results).sort()).toEqual(["sent to ann", "sent to bob", "sent to eve"]);
});

test("the worker of the manual goes on after results that it cannot send", async () => {
  const { sh, run } = await manual("docs/http-workers.md");
  await run(sh[0]);
  const result = `{ ann: 1n, bob: "x".repeat(2 ** 26), eve: "sent" }[job.payload]`;
  await run(`sed -i '2c return ${result};' example.mjs; sed -i 's/max=10/attempts=1/' example.mjs`);
  await run("netchan seal mails && node example.mjs");
  expect(lines(await run("netchan recv mails.dead --from earliest --no-follow"))).toEqual(["ann", "bob"]);
  expect(await run("netchan recv mails.results --from earliest --no-follow")).toBe("sent\n");
});

test("dead jobs are put back as the manual says, each once", async () => {
  const { run } = await manual("docs/workers.md");
  const [putBack] = (await readFile(path("docs/workers.md"), "utf8")).match(/netchan copy NAME.dead NAME[^`]*/);
  const work = (command) => `netchan work NAME --no-follow --retries 0 -- ${command} || true`;
  await run("netchan create NAME --queue; echo ann | netchan send NAME");
  await run([work("false"), putBack, work("false"), putBack, putBack, work("cat")].join("\n"));
  expect(await run("netchan recv NAME.results --from earliest --no-follow")).toBe("ann\n");
});

test("the manual writes a whole record, and commits a cursor only after a complete read", async () => {
  const { sh, run, hosts } = await manual("docs/http.md");
  const read = () => run(`URL=http://${hosts[4437]}/v1/stream/orders\n${sh[2]}cat orders.json`);
  await run(sh[0] + sh[1]);
  expect(await read()).toBe('[{"item":"coffee"},{"item":"tea"},{"item":"cake"}]');
  expect(await read()).toBe("[]");
  // A record that is no JSON breaks the response off. Results are stored unchecked, and a copy passes them on.
  await run("netchan copy orders jobs; netchan work jobs --no-follow -- sed 's/.*tea.*/no JSON/'");
  await run("netchan copy jobs.results orders --append");
  await read();
  expect(JSON.parse(await run("netchan cursor ls orders --json")).offset).toBe(3);
});

test("the reader of the manual follows a public channel through Varnish", async () => {
  const { sh, run, hosts } = await manual("docs/caches.md");
  // Root's Varnish would change to a user who cannot enter the directory.
  await run(sh[0].replace("varnishd", "varnishd -j none"));
  const stream = `http://${hosts[4437]}/v1/stream/scores/final`;
  const reading = run("node example.mjs | tee seen");
  await run("until grep -q home seen; do sleep 0.1; done");
  const authorization = `Bearer ${(await run("cat token")).trim()}`;
  const headers = { authorization, "content-type": "application/json", "stream-closed": "true" };
  await fetch(stream, { method: "POST", headers, body: '{"home":2,"away":0}' });
  expect(lines(await reading)).toEqual(["{ home: 1, away: 0 }", "{ home: 2, away: 0 }"]);
});

test("Varnish joins readers, through a kill and a channel that is created again", async () => {
  const { stdout } = await promisify(execFile)(PYTHON, [path("benches/behind-cache"), PROGRAM, "40", "10"]);
  expect(stdout).toContain("Each reader got all 54 records once");
});

// NC-HTP-054
test("a kill of the node makes no job dead, and keeps no client from working", async () => {
  const node = await Node.start();
  onTestFinished(() => node.stop());
  const take = async (query) => (await (await fetch(`${node.url}/v1/jobs/a?${query}`, { method: "POST" })).json()).jobs;
  await node.run(["send", "a"], "open\n");
  expect(await take("attempts=1")).toHaveLength(1);
  await node.restart();
  await node.run(["send", "a"], "new\n");
  const jobs = [...(await take("attempts=1&lease=600")), ...(await take("attempts=1&lease=600"))];
  expect(jobs.map((job) => job.payload).sort()).toEqual(["new", "open"]);
});

const JAVASCRIPT = `
import { appendFileSync } from "node:fs";
const post = async (path, body) =>
  (await fetch(process.argv[1] + path, { method: "POST", body: JSON.stringify(body) })).json();
for (;;) {
  try {
    const { jobs, finished } = await post("/v1/jobs/jobs?assign=by_key&max=10&lease=10");
    if (finished) break;
    for (const job of jobs) appendFileSync("runs", job.payload + " " + process.argv[2] + "\\n");
    await new Promise((resolve) => setTimeout(resolve, 50));
    const done = ({ receipt, payload }) => ({ receipt, action: "done", result: { payload } });
    await post("/v1/answers/jobs", { answers: jobs.map(done) });
  } catch {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}`;

const PYTHON_WORKER = `
import sys, time, netchan
def handle(job):
    with open("runs", "ab") as runs:
        runs.write(job.payload + b" python\\n")
    time.sleep(0.01)
    return job.payload
netchan.Worker(sys.argv[1], assign="by_key").run(handle, concurrency=2)`;

test("workers in three languages do each job through kills, and those of a key in order", async () => {
  const [count, kills] = [Number(process.env.NETCHAN_JOBS ?? 1000), Number(process.env.NETCHAN_KILLS ?? 5)];
  const address = await freeHost();
  const node = await Node.start({ args: ["--listen", address] });
  onTestFinished(() => node.stop());
  await node.run(["create", "jobs", "--queue"]);
  const jobs = Array.from({ length: count }, (_, number) => `${number % 97} ${number}`);
  const send = async (part) => {
    const body = JSON.stringify(part.map((payload) => ({ key: payload.split(" ")[0], payload })));
    expect((await fetch(`${node.url}/v1/records/jobs`, { method: "POST", body })).status).toBe(204);
  };

  const options = { cwd: node.directory, stdio: ["ignore", "ignore", "inherit"] };
  const script = (name) => spawn("node", ["--input-type=module", "-e", JAVASCRIPT, node.url, name], options);
  const env = { PYTHONPATH: path("clients/python/src"), PYTHONDONTWRITEBYTECODE: "1" };
  const command = 'job=$(cat); echo "$job rust" >>runs; printf %s "$job"';
  const starts = [
    () => script("javascript-1"),
    () => spawn(PYTHON, ["-c", PYTHON_WORKER, `${address}/jobs`], { ...options, env }),
    () => script("javascript-2"),
    () => node.spawn(["work", `${address}/jobs`, "--by-key", "--quiet", "-j", "2", "--", "sh", "-c", command], options),
  ];
  const workers = starts.map((start) => start());
  onTestFinished(() => workers.map((worker) => worker.kill("SIGKILL")));
  await writeFile(join(node.directory, "runs"), "", { flag: "a" });
  const runs = async () => lines(await readFile(join(node.directory, "runs"), "utf8")).map((line) => line.split(" "));

  // Each kill comes while a new part of the jobs is under way.
  const part = Math.ceil(count / (kills + 1));
  for (let kill = 0; kill <= kills; kill++) {
    await send(jobs.slice(kill * part, (kill + 1) * part));
    if (kill === kills) break;
    await eventually(async () => new Set((await runs()).map((run) => run[1])).size).toBeGreaterThan(
      (kill + 0.3) * part,
    );
    const victim = kill % (starts.length + 1);
    if (victim === starts.length) {
      await node.restart();
    } else {
      workers[victim].kill("SIGKILL");
      await sleep(100);
      workers[victim] = starts[victim]();
    }
  }
  await node.run(["seal", "jobs"]);
  await eventually(() => workers.map((worker) => worker.exitCode)).toEqual([0, 0, 0, 0]);

  const [all, last, shares] = [await runs(), new Map(), {}];
  for (const [key, number, worker] of all) {
    const before = last.get(key) ?? key - 97;
    expect([before, before + 97], `the job after ${before} is ${number}`).toContain(Number(number));
    last.set(key, Number(number));
    shares[worker] = (shares[worker] ?? 0) + 1;
  }
  const results = lines(await node.run(["recv", "jobs.results", "--from", "earliest", "--no-follow"]));
  expect(new Set(results)).toEqual(new Set(jobs));
  expect(Object.keys(shares)).toHaveLength(4);
  console.log(`${count} jobs ran ${all.length} times through ${kills} kills:`, shares);
});
