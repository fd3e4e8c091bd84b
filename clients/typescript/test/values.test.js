// Tests of templates, values and settings, without a server.

import assert from "node:assert/strict";
import { test } from "node:test";

import { CalendarDate, Client, Doc, Double, fql, Query, Ref, Time } from "faunadb-client";

import { scripted, success } from "./fake.js";

async function sent(t, query) {
  const { client, requests } = scripted(t, [() => success(null)]);
  await client.query(query);
  return requests[0].body.query;
}

const received = (t, data) => scripted(t, [() => success(data)]).client.query(fql`x`);

test("a number is sent as the narrowest type that holds it", async (t) => {
  for (const [value, expected] of [
    [2 ** 31 - 1, { "@int": "2147483647" }],
    [-(2 ** 31), { "@int": "-2147483648" }],
    [2 ** 31, { "@long": "2147483648" }],
    [2 ** 53, { "@double": "9007199254740992" }],
    [1n, { "@long": "1" }],
    [-0, { "@double": "-0.0" }],
    [new Double(1), { "@double": "1" }],
  ]) {
    assert.deepEqual(await sent(t, fql`${value}`), { fql: [{ value: expected }] });
  }
});

test("a value without an FQL equivalent is refused before anything is sent", async (t) => {
  const { client, requests } = scripted(t, [() => success(null)]);
  const values = [undefined, [undefined], Array(1), 2n ** 63n, new Map(), () => {}, Symbol()];
  for (const value of [...values, new Date(NaN), new (class Pet {})(), Promise.resolve()]) {
    await assert.rejects(client.query(fql`${value}`), /TypeError|RangeError/);
  }
  assert.equal(requests.length, 0);
});

test("data that looks like a template or a tagged value stays data", async (t) => {
  const data = JSON.parse(JSON.stringify({ query: fql`abort(1)`, tag: { "@mod": "Key" } }));
  const query = { fragments: ["abort(1)"], values: [], variables: {} };

  assert.deepEqual(await sent(t, fql`${data}`), {
    fql: [{ value: { query, tag: { "@object": { "@mod": "Key" } } } }],
  });
});

test("a string is not accepted as a query", async (t) => {
  assert.throws(() => fql("1"), /template tag/);
  assert.throws(() => fql(["1"]), /template tag/);
  await assert.rejects(sent(t, "1"), /must be a template/);
  await assert.rejects(sent(t, { fragments: ["1"], values: [], variables: {} }), TypeError);
  await assert.rejects(sent(t, fql`${Query.from("1", { "a = abort(1); let b": 1 })}`), TypeError);
});

test("backslashes reach FQL as they are written", async (t) => {
  assert.equal(await sent(t, fql`"\n \" \\ \` \${ \\\` $1"`), '"\\n \\" \\\\ ` ${ \\\\` $1"');
});

test("a field cannot replace the prototype of its object", async (t) => {
  const fields = '"__proto__": { "admin": true }, "constructor": "x"';
  const identity = '"id": "1", "coll": { "@mod": "User" }';
  const text = `[{ ${fields} }, { "@doc": { ${identity}, ${fields} } }]`;
  const [object, document] = await received(t, JSON.parse(text));

  assert.ok(document instanceof Doc && document instanceof Ref);
  for (const each of [object, document]) {
    assert.equal(each.admin, undefined);
    assert.deepEqual(Object.getOwnPropertyDescriptor(each, "__proto__").value, { admin: true });
  }
});

test("a response that cannot be decoded has an unknown outcome", async (t) => {
  await assert.rejects(received(t, { "@new": "1" }), { name: "OutcomeUnknown" });
  await assert.rejects(received(t, undefined), { name: "OutcomeUnknown" });
});

test("a time agrees with Date in every era", () => {
  for (let ms = -8.6e15; ms < 8.6e15; ms += 8.6e12 + 12_345_677) {
    assert.equal(new Time(new Date(ms)).epochNanoseconds, BigInt(ms) * 1_000_000n);
    assert.equal(new Time(new Date(ms)).toDate().getTime(), ms);
  }
  assert.equal(new Time("1969-12-31T23:59:59.999999999Z").epochNanoseconds, -1n);
  assert.equal(new Time("1969-12-31T23:59:59.999999999Z").toDate().getTime(), -1);
  assert.throws(() => new Time("tomorrow"), RangeError);
  assert.throws(() => new CalendarDate("31.01.2030"), RangeError);
});

test("times are ordered by their instant, not by their text", () => {
  const texts = ["00Z", "00.000001Z", "00.5Z", "00.500001Z", "01Z"];
  const times = texts.map((seconds) => new Time(`2030-01-31T12:00:${seconds}`));

  for (const [i, a] of times.entries()) {
    for (const [j, b] of times.entries()) assert.equal(a < b, i < j, `${a} < ${b}`);
  }
  assert.ok(times[0] < new Date("2031-01-01"));
  assert.equal(times[4] - times[0], 1000);
  assert.equal("" + times[0], times[0].text);
});

test("a page yields its elements", async (t) => {
  const page = await received(t, { "@set": { data: ["a", "b"], after: "next" } });

  assert.deepEqual(Array.from(page), ["a", "b"]);
  assert.equal(JSON.stringify(page), '{"data":["a","b"],"after":"next"}');
  await assert.rejects(sent(t, fql`${page}`), /Send its data/);
});

test("a document keeps every field through a spread, a clone and JSON", async (t) => {
  const names = ["name", "cause", "data", "then", "toJSON", "toString", "constructor", "length"];
  const fields = Object.fromEntries(names.map((name) => [name, "x"]));
  const document = await received(t, { "@doc": { id: "1", coll: { "@mod": "User" }, ...fields } });
  const expected = { id: "1", coll: { name: "User" }, ...fields };

  for (const copy of [document, { ...document }, structuredClone(document)]) {
    assert.deepEqual(JSON.parse(JSON.stringify(copy)), expected);
  }
  assert.deepEqual(await sent(t, fql`${document}`), await sent(t, fql`${new Ref("User", "1")}`));
  assert.equal(JSON.stringify(new Double(1)), "1");
});

test("an invalid setting is refused without showing the secret", async () => {
  for (const options of [
    { endpoint: "http://host:8443" },
    { endpoints: [] },
    { endpoints: "localhost:8443" },
    { queryTimeoutMs: 0 },
    { queryTimeoutMs: Infinity },
    { connections: NaN },
    { secret: "" },
    { secret: undefined },
    { secret: null },
    { secret: "hidden\nx: y" },
    { ca: "x", fetch },
  ]) {
    assert.throws(
      () => new Client(options),
      (error) => /TypeError|RangeError/.test(error.name) && !error.message.includes("hidden"),
    );
  }
  assert.throws(() => new Client().withSecret(undefined), TypeError);
  await assert.rejects(new Client().query(fql`1`, { tags: { a: "b\n" } }), TypeError);
});
