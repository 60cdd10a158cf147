// Tokens that PyJWT and jose have signed, on every route that needs one.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { SignJWT, UnsecuredJWT } from "jose";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Node } from "./node.mjs";

vi.setConfig({ testTimeout: 300_000, hookTimeout: 120_000 });

const KEY = randomBytes(32).toString("hex");
const ALL = "read,status,create,publish,delete";
const PYJWT = "import json, sys, jwt; print(jwt.encode(*json.load(sys.stdin)), end='')";
const SIGNERS = {
  jose: (claims, key, alg = "HS256") =>
    key ? new SignJWT(claims).setProtectedHeader({ alg }).sign(Buffer.from(key)) : new UnsecuredJWT(claims).encode(),
  PyJWT: (claims, key, alg = "HS256") =>
    execFileSync(process.env.NETCHAN_PYTHON ?? "python3", ["-c", PYJWT], {
      input: JSON.stringify([claims, key, alg]),
      encoding: "utf8",
    }),
};
/** With the status for a token that has all rights. A look-up fails without a cluster. */
const ROUTES = [
  ["PUT", "/v1/stream/chat/ann?", 201],
  ["POST", "/v1/stream/chat/ann?", 204],
  ["HEAD", "/v1/stream/chat/ann?", 200],
  ["GET", "/v1/stream/chat/ann?", 200],
  ["GET", "/v1/stream/chat/ann?live=sse&offset=-1", 200],
  ["GET", "/v1/stream/chat/ann?live=long-poll&offset=-1", 200],
  ["GET", "/v1/node?channel=chat/ann", 200],
  ["GET", "/channels/chat/ann?", 503],
  ["GET", "/metrics?", 200],
  ["DELETE", "/v1/stream/chat/ann?", 204],
];

let node;
beforeEach(async () => {
  node = await Node.start({ jwtKey: KEY, args: ["-vvv"] });
});
afterEach(() => node?.stop());

const claims = (rights, pattern, seconds = 3600) => ({
  exp: Math.floor(Date.now() / 1000) + seconds,
  netchan: { [rights]: [pattern] },
});

async function status(method, path, token) {
  const [headers, body] = [token && { authorization: `Bearer ${token}` }, method.startsWith("P") ? "text" : undefined];
  const response = await fetch(node.url + path, { method, headers, body });
  await response.body?.cancel();
  return response.status;
}

test.for(Object.entries(SIGNERS))("only valid tokens of %s pass, and none is logged", async ([, sign]) => {
  const flawed = async (rights) => {
    const [good, other] = [await sign(claims(rights, "**"), KEY), await sign(claims(rights, "chat/bob"), KEY)];
    return Object.entries({
      other,
      expired: await sign(claims(rights, "**", -1), KEY),
      altered: other.split(".").with(1, good.split(".")[1]).join("."),
      stripped: good.replace(/[^.]+$/, ""),
      unsigned: await sign(claims(rights, "**"), null, "none"),
      algorithm: good.split(".").with(0, Buffer.from('{"alg":"RS256"}').toString("base64url")).join("."),
      key: await sign(claims(rights, "**"), `${KEY}x`),
    });
  };
  const [inHeader, inUrl, good] = [await flawed(ALL), await flawed("read"), await sign(claims(ALL, "**"), KEY)];
  const refusal = (flaw) => (flaw === "other" ? 403 : 401);
  for (const [method, path, success] of ROUTES) {
    for (const [flaw, token] of inHeader) expect(await status(method, path, token), flaw + path).toBe(refusal(flaw));
    for (const [flaw, token] of inUrl)
      expect(await status(method, `${path}&token=${token}`), flaw + path).toBe(refusal(flaw));
    expect(await status(method, path), path).toBe(401);
    expect(await status(method, path, good), path).toBe(success);
  }

  for (const name of ["ann", "bob"]) await status("PUT", `/v1/stream/chat/${name}`, good);
  expect(await status("HEAD", "/v1/stream/chat/ann", await sign(claims(ALL, "**"), KEY, "HS512"))).toBe(200);
  const list = async (token) => (await fetch(`${node.url}/v1/node?token=${token}`)).text();
  await expect.poll(() => list(inUrl[0][1]), { timeout: 60_000 }).toContain("chat/bob");
  for (const [, token] of inUrl) expect(await list(token)).not.toContain("chat/ann");
  await node.kill("SIGTERM");
  expect(node.log).not.toMatch(new RegExp(`eyJ|${KEY}`));
});

test("a key is replaced as the manual says", async () => {
  await node.run(["token", "--file", node.keyFile]);
  const keys = (await readFile(node.keyFile, "utf8")).trim().split("\n");
  const ask = async (key) => status("GET", "/v1/node", await SIGNERS.jose(claims("read", "a"), key));
  const statuses = () => expect.poll(() => Promise.all(keys.map(ask)), { timeout: 60_000 });
  await statuses().toEqual([200, 200]);
  await writeFile(node.keyFile, `# a comment that is as long as a key must be\r\n${keys[1]}\r\n`);
  node.reload();
  await statuses().toEqual([401, 200]);
  await writeFile(node.keyFile, "");
  node.reload();
  await expect.poll(() => node.log, { timeout: 60_000 }).toContain("no signed token is valid");
  await statuses().toEqual([401, 401]);
});
