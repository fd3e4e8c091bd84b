// Tests of feeds, streams and live queries against a scripted cluster.

import assert from "node:assert/strict";
import { test } from "node:test";

import { EventSourceToken, fql, Query } from "faunadb-client";

import { failure, inVirtualTime, json, jwt, Queue, refusal, scripted, streaming } from "./fake.js";

const SOURCE = new EventSourceToken("token");
const added = (data) => ({ type: "add", data, txn_ts: 1, cursor: data });
const failed = (code) => ({ type: "error", error: { code, message: code } });
const page = (cursor, ...events) => json({ events, cursor, has_next: false });
const queries = (response) => response.body.subscriptions.map(({ query }) => query);

/** Return an update. `results` maps the text of a query to the fields of its result. */
function update(response, txn_ts, results) {
  const listed = response.body.subscriptions.filter(({ query }) => query in results);
  const entries = listed.map(({ id, query }) => ({ id, ...results[query] }));
  return { type: "update", txn_ts, results: entries };
}

/** Subscribe to a live query, and return it with the queue of its states. */
function watch(client, query) {
  const [live, states] = [client.live(query), new Queue()];
  const unsubscribe = live.subscribe((state) => states.put(state));
  return { live, unsubscribe, next: () => states.take() };
}

test("a stream drops a partial line, and resumes from its last cursor", async (t) => {
  const opened = new Queue();
  const { client } = scripted(t, [streaming(opened), () => failure(429), streaming(opened)]);
  const connections = [];
  const onConnection = (each) => connections.push(each);
  const events = client.stream(SOURCE, { startTs: 5, onConnection });

  const first = events.next();
  const before = await opened.take();
  const text = `${JSON.stringify(added("é😀"))}\r\n{"type":"add","cursor":"partial"`;
  for (const byte of new TextEncoder().encode(text)) before.write(Uint8Array.of(byte));
  before.end();
  assert.equal((await first).value.data, "é😀");

  const second = events.next();
  const after = await opened.take();
  after.send({ type: "status", cursor: "é😀" }, { type: "new" }, added("b"));
  assert.equal((await second).value.data, "b");
  assert.deepEqual(before.body, { token: "token", start_ts: 5 });
  assert.deepEqual(after.body, { token: "token", cursor: "é😀" });
  assert.deepEqual(connections, [true, false, true]);
  await events.return();
  assert.ok(after.signal.aborted);
});

for (const code of ["stream_replay_volume_exceeded", "stream_overflow"]) {
  test(`a stream catches up with a feed after ${code}`, async (t) => {
    const opened = new Queue();
    const script = [streaming(opened), () => page("end", added("b")), streaming(opened)];
    const { client, requests } = scripted(t, script);
    const received = [];
    const reading = (async () => {
      for await (const event of client.stream(SOURCE)) received.push(event.data);
    })();

    (await opened.take()).send(added("a"), failed(code));
    (await opened.take()).send(added("c"), failed("permission_loss"));

    await assert.rejects(reading, { name: "EventError", code: "permission_loss" });
    assert.deepEqual(received, ["a", "b", "c"]);
    assert.deepEqual(
      requests.map(({ body }) => body.cursor),
      [undefined, "a", "end"],
    );
  });
}

test("a feed throws an error event after the events before it", async (t) => {
  const pages = scripted(t, [() => page("past", added("a"), failed("abort"))]).client.feed(SOURCE);

  assert.equal((await pages.next()).value.events.length, 1);
  await assert.rejects(pages.next(), { code: "abort", cursor: "past" });
});

for (const how of ["abort", "close"]) {
  test(`${how} ends a waiting stream and live query, and their responses`, async (t) => {
    const opened = new Queue();
    const { client } = scripted(t, [streaming(opened)]);
    const controller = new AbortController();
    const iterators = [client.stream(SOURCE, controller), client.live(fql`a`).results(controller)];
    const steps = iterators.map((each) => each.next());
    const responses = [await opened.take(), await opened.take()];

    if (how === "abort") controller.abort();
    else client.close();

    for (const step of steps) assert.ok((await step).done);
    for (const response of responses) assert.ok(response.signal.aborted);
  });
}

test("live queries share a request, and a listener sees whole transactions", async (t) => {
  const opened = new Queue();
  const { client, requests } = scripted(t, [streaming(opened)]);
  const [a, b, seen] = [client.live(fql`a`), client.live(fql`b`), new Queue()];
  a.subscribe(() => seen.put(a.state.data + b.state.data));
  b.subscribe(() => {});
  const response = await opened.take();

  for (const n of [1, 2]) {
    response.send(update(response, n, { a: { data: `a${n}` }, b: { data: `b${n}` } }));
    assert.equal(await seen.take(), `a${n}b${n}`);
  }
  assert.equal(requests.length, 1);
});

test("a live query is stale while it reconnects, and keeps an unchanged result", async (t) => {
  const opened = new Queue();
  const { client } = scripted(t, [streaming(opened)]);
  const a = watch(client, fql`a`);
  const interruptions = [
    (response) => response.end(),
    (response) => response.send({ ...failed("time_out"), status: 503 }),
    (response) => response.send({ type: "start", heartbeat_ms: 1 }), // and then stays silent
  ];
  let response = await opened.take();
  response.send(update(response, 7, { a: { data: ["x"] } }));
  const { data } = await a.next();

  for (const interrupt of interruptions) {
    interrupt(response);
    assert.deepEqual(await a.next(), { data, txnTs: 7, isCurrent: false });
    response = await opened.take();
    assert.equal(response.headers["x-last-txn-ts"], "7");
    response.send({ type: "start", heartbeat_ms: 60_000 });
    response.send(update(response, 7, { a: { data: ["x"] } }));
    assert.ok((await a.next()).isCurrent);
    assert.equal(a.live.state.data, data);
  }
});

test("a live query that fails ends alone, and a revoked secret ends all", async (t) => {
  const opened = new Queue();
  const script = [streaming(opened), () => failure(400, "invalid_request"), streaming(opened)];
  const { client } = scripted(t, script);
  const [a, b] = [watch(client, fql`a`), watch(client, fql`b`)];
  const first = await opened.take();
  first.send(update(first, 1, { a: { data: "a" }, b: { status: 400, error: { code: "abort" } } }));
  assert.equal((await a.next()).data, "a");
  assert.equal((await b.next()).error.code, "abort");

  assert.equal((await watch(client, fql`refused`).next()).error.code, "invalid_request");
  const second = await opened.take();
  assert.deepEqual(queries(second), ["a"]);

  second.send({ ...failed("unauthorized"), status: 401 });
  const { error, data } = await a.next();
  assert.deepEqual([error.name, data], ["Unauthorized", undefined]);
});

test("a query that makes the request invalid does not end those that began with it", async (t) => {
  const serve = (request) => {
    const texts = queries(request);
    if (texts.length > 4 || texts.includes("invalid")) return failure(400, "invalid_request");
    const results = Object.fromEntries(texts.map((data) => [data, { data }]));
    return streaming({ put: (response) => response.send(update(response, 1, results)) })(request);
  };
  const { client } = scripted(t, [serve]);
  const texts = ["invalid", "a", "b", "invalid", "c", "d", "fifth"];

  const states = await Promise.all(texts.map((text) => watch(client, Query.from(text)).next()));

  const outcomes = states.map(({ data, error }) => data ?? error.status);
  assert.deepEqual(outcomes, [400, "a", "b", 400, "c", "d", 400]);
});

test("a subscription that no member serves fails after the reconnect timeout", async (t) => {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const refuse = () => ((now += 25_000), failure(503, "no leader"));
  const { client, requests } = scripted(t, [refuse]);

  for (const iterator of [client.stream(SOURCE), client.live(fql`a`).results()]) {
    await assert.rejects(iterator.next(), { name: "Unavailable", message: /no leader/ });
    assert.equal(requests.splice(0).length, 3);
  }
});

test("unsubscribing removes a query from the request, and the last one ends it", async (t) => {
  const opened = new Queue();
  const { client } = scripted(t, [streaming(opened)]);
  const [a, b] = [watch(client, fql`a`), watch(client, fql`b`)];
  await opened.take();

  a.unsubscribe();
  const response = await opened.take();
  assert.deepEqual(queries(response), ["b"]);
  b.unsubscribe();
  assert.ok(response.signal.aborted);
});

test("a slow consumer receives only the latest result", async (t) => {
  const opened = new Queue();
  const { client } = scripted(t, [streaming(opened)]);
  const a = watch(client, fql`a`);
  const results = a.live.results();
  const response = await opened.take();
  const send = async (n) => {
    response.send(update(response, n, { a: { data: `a${n}` } }));
    await a.next();
  };

  await send(1);
  assert.deepEqual((await results.next()).value, { data: "a1", txnTs: 1 });
  for (const n of [2, 3, 4]) await send(n);
  assert.deepEqual((await results.next()).value, { data: "a4", txnTs: 4 });
});

/** Return a client whose live query `a` has a result. `later` answers the following requests. */
async function withResult(t, later, options) {
  const opened = new Queue();
  const { client, requests } = scripted(t, [streaming(opened), ...later(opened)], options);
  const a = watch(client, fql`a`);
  const response = await opened.take();
  response.send({ type: "start", session: "s" }, update(response, 1, { a: { data: "a" } }));
  await a.next();
  return { client, requests, opened, a, response };
}

test("only an update that confirms a later change ends catchUp", async (t) => {
  const accept = (opened) => [({ body }) => (opened.put(body), json({}))];
  const { client, opened, a, response } = await withResult(t, accept);
  const first = client.catchUp();
  assert.deepEqual(await opened.take(), { session: "s", revision: 1, add: [], remove: [] });
  const second = client.catchUp().then(() => a.live.state.data);

  response.send({ ...update(response, 2, {}), revision: 1 });
  await first;
  assert.equal((await opened.take()).revision, 2);
  response.send({ ...update(response, 3, { a: { data: "early" } }), revision: 1 });
  await a.next();
  response.send({ ...update(response, 4, { a: { data: "late" } }), revision: 2 });
  assert.equal(await second, "late");
  await assert.rejects(client.catchUp({ timeoutMs: 1 }), { name: "Unavailable" });
});

test("a change that reaches another member replaces the response", async (t) => {
  const { client, opened, a } = await withResult(t, (to) => [() => failure(404), streaming(to)]);
  watch(client, fql`b`);

  assert.deepEqual(queries(await opened.take()), ["a", "b"]);
  assert.ok(a.live.state.isCurrent);
});

for (const message of [{ type: "heartbeat" }, { ...failed("unauthorized"), status: 401 }]) {
  for (const [user, data] of Object.entries({ ada: "a", bob: undefined })) {
    test(`a token of ${user} that is noticed at a ${message.type} leaves the data ${data}`, async (t) => {
      let token = jwt("ada", 1);
      const { opened, a, response } = await withResult(t, (to) => [streaming(to)], {
        secret: () => token,
      });
      token = jwt(user, 2);
      response.send(message);

      assert.equal((await opened.take()).headers.authorization, `Bearer ${token}`);
      assert.equal(a.live.state.data, data);
    });
  }
}

test("a token without a subject keeps the data only if it names the same user", async (t) => {
  for (let [token, next, data] of [
    ["old", "new", undefined],
    [jwt(undefined, 1), jwt(undefined, 2), undefined],
    [{ token: "old", user: "ada" }, { token: "new", user: "bob" }, undefined],
    [{ token: "old", user: "ada" }, { token: "new", user: "ada" }, "a"],
  ]) {
    const secret = () => token;
    const { opened, a, response } = await withResult(t, (to) => [streaming(to)], { secret });
    token = next;
    response.send({ type: "heartbeat" });
    await opened.take();

    assert.equal(a.live.state.data, data);
  }
});

test("a renewed secret that is also rejected ends the live queries", async (t) => {
  let serial = 0;
  const { requests, a, response } = await withResult(t, () => [() => failure(401)], {
    secret: () => jwt("ada", serial++),
  });
  response.send({ ...failed("unauthorized"), status: 401 });

  const { error, data } = await a.next();
  assert.deepEqual([error.name, data, requests.length], ["Unauthorized", undefined, 2]);
});

test("live queries retry a secret function that fails after a rejection", async (t) => {
  let [token, failures] = [jwt("ada", 1), 2];
  function secret({ rejected }) {
    if (rejected && failures-- > 0) throw new Error("offline");
    return rejected ? (token = jwt("ada", 2)) : token;
  }
  const { opened, requests, a, response } = await withResult(t, (to) => [streaming(to)], {
    secret,
  });
  response.send({ ...failed("unauthorized"), status: 401 });
  await opened.take();

  assert.equal(requests[1].headers.authorization, `Bearer ${jwt("ada", 2)}`);
  assert.equal(a.live.state.error, undefined);
});

test("a stream continues with a renewed secret", async (t) => {
  let token = "old";
  const expire = streaming({ put: (response) => response.send(failed("permission_loss")) });
  const secret = ({ rejected }) => ({ token: rejected ? (token = "new") : token, user: "ada" });
  const { client, requests } = scripted(t, [expire, () => page("a", added("a"))], { secret });

  assert.equal((await client.stream(SOURCE).next()).value.data, "a");
  assert.equal(requests[1].headers.authorization, "Bearer new");
});

test("live queries keep their data under overload, and spread their reconnections", async (t) => {
  async function reconnect() {
    let refusedAt;
    const refuse = () => ((refusedAt = performance.now()), refusal(3));
    const { client, opened, a, response } = await withResult(t, (to) => [refuse, streaming(to)]);
    await new Promise((resolve) => setTimeout(resolve, 6000));
    response.send({ ...failed("limit_exceeded"), status: 429 });
    await opened.take();
    assert.ok(performance.now() - refusedAt >= 3000);
    assert.equal(a.live.state.data, "a");
    client.close();
    return refusedAt;
  }
  const times = await inVirtualTime(t, () => Promise.all(Array.from({ length: 30 }, reconnect)));

  assert.ok(Math.max(...times) - Math.min(...times) > 1000);
});
