// Runs the program that NETCHAN names: a node with a temporary data directory, and commands that use it.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

export const PROGRAM = process.env.NETCHAN ?? fileURLToPath(new URL("../../../target/debug/netchan", import.meta.url));

export async function freeHost() {
  const free = createServer().listen(0, "127.0.0.1");
  await once(free, "listening");
  const host = `127.0.0.1:${free.address().port}`;
  await once(free.close(), "close");
  return host;
}

export class Node {
  /** Such as `http://127.0.0.1:41234`. It stays the same over restarts. */
  url = "";
  /** All that the node has written to stderr. */
  log = "";
  #args;
  #server;
  #children = new Set();

  /** Makes the directory, and starts nothing. */
  static async prepare(args = [], parent = tmpdir()) {
    return new Node(await mkdtemp(join(parent, "netchan-")), [...args]);
  }

  /** Starts a node. `args` are further options of `serve`, and `parent` is where its directory is made. */
  static async start({ args = [], token, jwtKey, parent } = {}) {
    const node = await Node.prepare(args, parent);
    try {
      if (token) {
        const file = join(node.directory, "token");
        await writeFile(file, token, { mode: 0o600 });
        node.#args.push("--token-file", file);
      }
      if (jwtKey) {
        await writeFile(node.keyFile, `${jwtKey}\n`, { mode: 0o600 });
        node.#args.push("--http-jwt-file", node.keyFile);
      }
      await node.#serve("127.0.0.1:0");
      return node;
    } catch (error) {
      await node.stop();
      throw error;
    }
  }

  constructor(directory, args) {
    this.directory = directory;
    this.dataDir = join(directory, "data");
    this.keyFile = join(directory, "jwt.key");
    this.#args = args;
    this.env = { PATH: process.env.PATH, HOME: directory, NETCHAN_CONFIG: "none", NETCHAN_DATA_DIR: this.dataDir };
  }

  /** Starts a command for the node's data directory. `stop` kills it. */
  spawn(args, options = {}) {
    const child = spawn(PROGRAM, args, { env: this.env, cwd: this.directory, ...options });
    this.#children.add(child);
    for (const event of ["exit", "error"]) child.on(event, () => this.#children.delete(child));
    child.stdin?.on("error", () => {}); // a command can end before it has read its input
    return child;
  }

  /** Runs a command to its end, and returns its output. Throws if it fails. */
  async run(args, input = "") {
    const child = this.spawn(args);
    child.stdin.end(input);
    const [output, errors, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
    if (code !== 0) throw new Error(`netchan ${args.join(" ")} ended with ${code}: ${errors}`);
    return output;
  }

  /** Has the node read its files again, in its own time. */
  reload() {
    this.#server.kill("SIGHUP");
  }

  /** Kills the node, and keeps its data. */
  kill(signal = "SIGKILL") {
    return this.#end(this.#server, signal);
  }

  /** Kills the node if it runs, and starts it at the same address. */
  async restart() {
    await this.kill();
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#serve(new URL(this.url).host);
      } catch (error) {
        // Another program's outgoing connection can have the port for a while.
        if (attempt === 300 || !error.message.includes("in use")) throw error;
        await sleep(250);
      }
    }
  }

  /** Kills the node and its commands, and deletes its data. */
  async stop() {
    await Promise.all([...this.#children].map((child) => this.#end(child, "SIGKILL")));
    await rm(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }

  async #end(child, signal) {
    if (this.#children.has(child) && child.kill(signal)) await once(child, "exit");
  }

  async #serve(address) {
    const listen = this.#args.includes("--listen") ? [] : ["--listen", "none"];
    const server = this.spawn(["serve", "--data-dir", this.dataDir, ...listen, "--http", address, ...this.#args]);
    this.#server = server;
    this.url = await new Promise((resolve, reject) => {
      let log = "";
      server.stdout.resume();
      server.stderr.setEncoding("utf8").on("data", (part) => {
        this.log += part;
        log = log.slice(-10_000) + part;
        const found = log.match(/the node's page is at (https?:\/\/[^/\s]+)\//);
        if (found) resolve(found[1]);
      });
      server.on("error", reject).on("close", (code) => reject(new Error(`the node ended with ${code}: ${log}`)));
    });
  }
}
