// Tests the unmodified official JavaScript driver. Arguments: ENDPOINT COLLECTION.
// Prints the name of each group of checks that passes.
const assert = require("node:assert/strict");
const {
  AbortError, Client, ConstraintFailureError, DocumentReference, NullDocument, Page,
  QueryCheckError, QueryRuntimeError, TimeStub, AuthenticationError, fql,
} = require("fauna");

const [endpoint, name] = process.argv.slice(2);
const client = new Client({ endpoint: new URL(endpoint), secret: process.env.FAUNA_SECRET, long_type: "bigint" });
const run = async (query) => (await client.query(query)).data;
const items = fql([name]);

async function documents() {
  await run(fql`Collection.create({
    name: ${name},
    indexes: { byKind: { terms: [{ field: "kind" }], values: [{ field: "rank" }] } },
    constraints: [{ unique: ["code"] }],
  })`);
  const created = await run(fql`${items}.create({ id: "7", kind: "a", rank: 3, code: "x" })`);
  assert.equal(created.id, "7");
  assert.ok(created.ts instanceof TimeStub);
  assert.equal((await run(fql`${items}.byId("7")`)).code, "x");
  assert.equal((await run(fql`${items}.byId("7")!.update({ rank: 4 })`)).rank, 4);
  const replaced = await run(fql`${items}.byId("7")!.replace({ kind: "b", code: "y" })`);
  assert.deepEqual([replaced.rank, replaced.kind], [undefined, "b"]);
  const duplicate = run(fql`${items}.create({ kind: "a", code: "y" })`);
  await assert.rejects(duplicate, (error) => {
    assert.ok(error instanceof ConstraintFailureError);
    assert.deepEqual(error.constraint_failures[0].paths, [["code"]]);
    return true;
  });
  assert.ok((await run(fql`${items}.byId("7")!.delete()`)) instanceof NullDocument);
  assert.ok((await run(fql`${items}.byId("7")`)) instanceof NullDocument);
}

async function sets() {
  const rows = Array.from({ length: 25 }, (_, n) => ({
    kind: n % 2 ? "odd" : "even", rank: 25 - n, code: `c${n}`,
  }));
  await run(fql`${rows}.forEach((row) => ${items}.create(row))`);
  assert.equal(await run(fql`${items}.all().count()`), 25);
  assert.equal(await run(fql`${items}.where(.rank > 20).count()`), 5);
  const odd = await run(fql`${items}.byKind("odd").map(.rank)`);
  assert.ok(odd instanceof Page);
  assert.deepEqual(odd.data, Array.from({ length: 12 }, (_, n) => 2 + 2 * n));
  const top = await run(fql`${items}.all().order(desc(.rank)).pageSize(2).map(.rank)`);
  assert.deepEqual(top.data, [25, 24]);
  const codes = [];
  for await (const page of client.paginate(fql`${items}.all().pageSize(10)`)) {
    codes.push(...page.map((item) => item.code));
  }
  assert.equal(new Set(codes).size, 25);
  const reference = await run(fql`{ it: ${items}.all().first() }`);
  assert.equal(reference.it.coll.name, name);
  assert.ok(new DocumentReference({ coll: name, id: "1" }));
}

async function language() {
  assert.equal(await run(fql`let a = 2; let b = 3; if (a < b) a * b + 1 else 0`), 7);
  assert.equal(await run(fql`"ab".toUpperCase() + "c".length.toString()`), "AB1");
  assert.deepEqual(await run(fql`[3, 1, 2].order().map((n) => n * 2)`), [2, 4, 6]);
  assert.deepEqual(await run(fql`Object.assign({ a: 1 }, { b: [true, null] })`), { a: 1, b: [true, null] });
  assert.equal(await run(fql`${9007199254740993n} + 1`), 9007199254740994n);
  const time = await run(fql`Time.fromString("2026-01-02T03:04:05Z").add(1, "day")`);
  assert.equal(time.isoString, "2026-01-03T03:04:05Z");
  await assert.rejects(run(fql`abort({ why: "not today" })`), (error) => {
    assert.ok(error instanceof AbortError);
    assert.deepEqual(error.abort, { why: "not today" });
    return true;
  });
  await assert.rejects(run(fql`1 +`), QueryCheckError);
  await assert.rejects(run(fql`1 / 0`), QueryRuntimeError);
  const unauthorized = new Client({ endpoint: new URL(endpoint), secret: "wrong" });
  await assert.rejects(unauthorized.query(fql`1`), AuthenticationError);
  unauthorized.close();
}

(async () => {
  for (const part of [documents, sets, language]) {
    await part();
    console.log(part.name);
  }
  client.close();
})().catch((error) => {
  console.error(error);
  process.exit(1);
});
