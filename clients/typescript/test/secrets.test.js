// Tests of a secret that comes from a file.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { Client, fql } from "faunadb-client";

import { failure, members, scripted, success } from "./fake.js";

const header = (requests, name) => requests.map((request) => request.headers[name]);

function mount(t, content) {
  const folder = mkdtempSync(join(tmpdir(), "fauna-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "secret"), content);
  return join(folder, "secret");
}

test("options precede the environment, and a file precedes a variable", async (t) => {
  Object.assign(process.env, { FAUNA_SECRET: "wrong", FAUNA_SECRET_FILE: mount(t, "ada\n") });
  t.after(() => ["FAUNA_SECRET", "FAUNA_SECRET_FILE"].forEach((name) => delete process.env[name]));
  const secretFile = mount(t, "bob");
  for (const [options, expected] of [
    [{}, "ada"],
    [{ secret: "eve" }, "eve"],
    [{ secretFile }, "bob"],
  ]) {
    const { client, requests } = scripted(t, [() => success(1)], options);
    await client.query(fql`x`);
    assert.deepEqual(header(requests, "authorization"), [`Bearer ${expected}`]);
  }
  assert.throws(() => new Client({ secret: "eve", secretFile }), /either secret or secretFile/);
});

test("a rejected query is repeated once with its ID, and only with a new secret", async (t) => {
  const secretFile = mount(t, "old");
  const script = ["old", "new", "newer"].map((content) => () => {
    writeFileSync(secretFile, content);
    return failure(401);
  });
  const { client, requests } = scripted(t, script, { secretFile });
  await assert.rejects(client.query(fql`x`), { name: "Unauthorized" });
  await assert.rejects(client.query(fql`x`), { name: "Unauthorized" });

  const [, rejectedId, repeatedId] = header(requests, "x-fauna-request-id");
  assert.deepEqual(header(requests, "authorization"), ["Bearer old", "Bearer old", "Bearer new"]);
  assert.equal(repeatedId, rejectedId);
});

test("discovery reads the file again", async (t) => {
  const secretFile = mount(t, "old");
  const probe = ({ headers }) =>
    headers.authorization === "Bearer new" ? members() : failure(401);
  const { client } = scripted(t, [], { secretFile, probe });
  writeFileSync(secretFile, "new");

  await client.connect();
});

test("an unusable file is named without its content", async (t) => {
  for (const content of [undefined, "", " \n", "s3cret\ns3cret", "s3cret\xff"]) {
    const secretFile = mount(t, "old");
    const { client } = scripted(t, [() => failure(401)], { secretFile });
    if (content === undefined) rmSync(secretFile);
    else writeFileSync(secretFile, content);
    const isClear = (expected) => (error) =>
      error.name === expected && error.message.includes(secretFile) && !/s3cret/.test(error.stack);

    await assert.rejects(client.query(fql`x`), isClear("Unauthorized"));
    await assert.rejects(
      client
        .live(fql`x`)
        .results()
        .next(),
      isClear("Unauthorized"),
    );
    assert.throws(() => new Client({ secretFile }), isClear("TypeError"));
  }
});
