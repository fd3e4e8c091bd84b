// Tests against a member that serves TLS. The FAUNA_ variables hold its endpoint, secret and CA.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";

import * as fauna from "faunadb-client";
import { CalendarDate, Client, Double, fql, Module, Query, Ref, Time } from "faunadb-client";

const ca = readFileSync(process.env.FAUNA_CA_FILE);
const client = new Client({ queryTimeoutMs: 60_000, connectTimeoutMs: 60_000 });
after(() => client.close());
await client.query(fql`Collection.create({ name: "Thing" })`);

test("every value survives a round trip", async () => {
  const values = [
    ...[null, true, "", "é😀\0", '"}); abort(1); #{abort(1)} \\', 0, -(2 ** 31), 0.1, -0, 1e300],
    ...[
      5e-324,
      NaN,
      Infinity,
      -Infinity,
      Date.now(),
      2 ** 53 - 1,
      1 - 2 ** 53,
      2n ** 53n,
      -(2n ** 53n),
      2n ** 63n - 1n,
      -(2n ** 63n),
    ],
    Uint8Array.from({ length: 20_000 }, (_, index) => index),
    new Time("2030-01-31T12:00:00.123456789Z"),
    new Time("+999999999-12-31T23:59:59Z"),
    new Time("-0001-01-01T00:00:00Z"),
    new CalendarDate("-999999999-01-01"),
    new Module("Thing"),
    [[], {}, { "@int": "1" }, { "@ref": null, other: 1 }, JSON.parse('{ "__proto__": 1 }')],
  ];
  assert.deepEqual(await client.query(fql`${values}`), values);
  assert.deepEqual(await client.query(Query.from("values", { values })), values);
});

test("a value has the FQL type that the manual gives", async () => {
  const check = fql`[${1} isa Int, ${2 ** 40} isa Long, ${new Double(1)} isa Double,
    ${new Date(1500)} == Time.epoch(1500, "milliseconds"), ${{ a: undefined }} == {}]`;
  assert.deepEqual(await client.query(check), Array(5).fill(true));
});

test("a document has its fields, and is sent as a reference", async () => {
  const fields = { name: "x", "@tag": 1, other: new Ref("Thing", "404") };
  const thing = await client.query(fql`Thing.create(${fields})`);
  const definition = await client.query(fql`Thing.definition`);
  const missing = await client.query(fql`Thing.byId("404")`);

  assert.ok(thing instanceof fauna.Doc && thing.ts instanceof Time);
  assert.deepEqual([thing.coll.name, thing.name, thing["@tag"]], ["Thing", "x", 1]);
  assert.equal(thing.other.id, "404");
  assert.ok(definition instanceof fauna.NamedDoc);
  assert.ok(missing instanceof fauna.MissingDoc);
  assert.deepEqual([missing.id, missing.cause], ["404", "not found"]);
  assert.deepEqual(
    await client.query(fql`[${thing}.name, ${definition}.name, ${missing}.exists()]`),
    ["x", "Thing", false],
  );
});

test("queries nest in text, in containers and with their own variables", async () => {
  const inner = Query.from("[a, a] // a comment", { a: 2 });
  const query = fql`let a = 1; [${inner}.length, a, ${{ sum: [fql`a + ${2}`], b: "b" }}]`;

  assert.deepEqual(await client.query(query), [2, 1, { sum: [3], b: "b" }]);
});

test("pagination starts from a query, an explicit page or a nested page", async () => {
  const set = fql`Set.sequence(0, 5)`;
  const { nested } = await client.query(fql`{ nested: ${set}.pageSize(2) }`);
  for (const start of [fql`${set}.pageSize(2)`, fql`${set}.paginate(2)`, nested]) {
    assert.deepEqual(await Array.fromAsync(client.items(start)), [0, 1, 2, 3, 4]);
  }
  await assert.rejects(client.items(fql`1`).next(), /must return a set/);
});

test("a stream delivers more past events than a member replays", async () => {
  const source = await client.query(fql`Thing.where(.n != null).map(.n).eventSource()`);
  await client.query(fql`Set.sequence(0, 200).forEach(n => Thing.create({ n: n }))`);
  await client.query(fql`Thing.create({ n: 200 })`);
  const received = [];
  for await (const { data } of client.stream(source)) {
    received.push(data);
    if (data === 200) await client.query(fql`Thing.create({ n: 201 })`);
    if (data === 201) break;
  }

  assert.deepEqual(
    received.sort((a, b) => a - b),
    [...Array(202).keys()],
  );
});

test("many concurrent queries share the connections", async () => {
  const numbers = [...Array(100).keys()];
  assert.deepEqual(await Promise.all(numbers.map((n) => client.query(fql`${n}`))), numbers);
});

test("another endpoint accepts a form", async () => {
  const body = new FormData();
  body.append("main.fsl", new Blob(["collection Other {}"]));
  const { diff } = await client.request("schema/1/diff", { body, isReadOnly: true });

  assert.match(diff, /Other/);
});

test("a connection that is refused or not trusted has certainly applied nothing", async () => {
  await new Client({ ca, connectTimeoutMs: 60_000 }).connect();
  const { rootCertificates } = await import("node:tls");
  for (const [options, message] of [
    [{ ca: rootCertificates[0] }, /certificate/],
    [{ endpoints: "http://127.0.0.1:1" }, /ECONNREFUSED/],
  ]) {
    const once = { body: "{}", attemptsMax: 1, timeoutMs: 60_000 };
    const request = new Client(options).request("query/1", once);
    await assert.rejects(request, { name: "Unavailable", message });
  }
});

test("connect reports a wrong secret", async () => {
  const wrong = new Client({ secret: "wrong", connectTimeoutMs: 60_000 });
  await assert.rejects(wrong.connect(), fauna.Unauthorized);
});

test("connections share their TLS context", async (t) => {
  const created = t.mock.method(process.getBuiltinModule("node:tls"), "createSecureContext");
  const client = new Client({ connections: 10 });
  t.after(() => client.close());
  await Promise.all(Array.from({ length: 10 }, () => client.query(fql`1`)));

  assert.ok([1, 2].includes(created.mock.callCount())); // Health checks have their own.
});
