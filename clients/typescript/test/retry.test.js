// Tests of retries, failover, discovery and cancellation against a scripted cluster.

import assert from "node:assert/strict";
import { test } from "node:test";

import { fql } from "faunadb-client";

import {
  failure,
  inVirtualTime,
  jwt,
  lost,
  members,
  Queue,
  refusal,
  scripted,
  silent,
  streaming,
  success,
} from "./fake.js";

const status = (number) => () => failure(number);
const header = (requests, name) => requests.map((request) => request.headers[name]);

const RETRIED = { lost, 409: status(409), 429: status(429), 502: status(502), 503: status(503) };
const notStored = () =>
  Response.json({ error: { code: "response_not_stored", message: "applied" } }, { status: 503 });
const MAY_APPLY = ["lost", "502", "503"];

for (const first of Object.keys(RETRIED)) {
  for (const second of Object.keys(RETRIED)) {
    test(`a query keeps its request ID after ${first} and ${second}`, async (t) => {
      const script = [RETRIED[first], RETRIED[second], () => success("done")];
      const { client, requests } = scripted(t, script);
      const result = await client.run(fql`x`);

      const unknown = [[], [first], [first, second]].map((earlier) =>
        earlier.some((each) => MAY_APPLY.includes(each)),
      );
      assert.deepEqual([result.data, result.attempts, result.certain], ["done", 3, !unknown[2]]);
      assert.equal(new Set(header(requests, "x-fauna-request-id")).size, 1);
      assert.deepEqual(
        header(requests, "x-fauna-request-attempt"),
        unknown.map((each) => (each ? "2" : "1")),
      );
    });
  }
}

test("a final error has its class, and is certain only without an unanswered attempt", async (t) => {
  for (const [script, expected] of [
    [[status(400)], { name: "QueryError", certain: true }],
    [[lost, status(400)], { name: "QueryError", certain: false }],
    [[status(401)], { name: "Unauthorized", certain: true }],
    [[lost, status(401)], { name: "Unauthorized", certain: false }],
    [[status(440)], { name: "DeadlineExceeded", certain: true }],
    [[lost, status(440)], { name: "OutcomeUnknown" }],
    [[lost, notStored], { name: "ResponseNotStored" }],
    [[status(500)], { name: "ServerError", certain: false }],
    [[() => new Response("<html>", { status: 404 })], { name: "QueryError", status: 404 }],
    [[() => new Response("<html>")], { name: "OutcomeUnknown" }],
  ]) {
    const { client, requests } = scripted(t, script);
    await assert.rejects(client.query(fql`x`), expected);
    assert.equal(requests.length, script.length);
  }
});

test("the error after the timeout tells whether anything may have been applied", async (t) => {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const expected = { lost: "OutcomeUnknown", 409: "Contended", 429: "Unavailable" };
  for (const [fault, name] of Object.entries(expected)) {
    const { client, requests } = scripted(t, [() => ((now += 25_000), RETRIED[fault]())]);
    await assert.rejects(client.query(fql`x`), { name });
    assert.equal(requests.length, 3);
  }
});

test("an expiring request ID is replaced only if no attempt can have been applied", async (t) => {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const slowly = (step) => () => ((now += 101_000), step());
  const options = { timeoutMs: 500_000 };

  const refused = scripted(t, [slowly(status(429)), () => success(null)]);
  await refused.client.query(fql`x`, options);
  assert.equal(new Set(header(refused.requests, "x-fauna-request-id")).size, 2);

  const unanswered = scripted(t, [slowly(lost), () => success(null)]);
  await assert.rejects(unanswered.client.query(fql`x`, options), { name: "OutcomeUnknown" });
});

const after = (ms) => () => new Promise((resolve) => setTimeout(() => resolve(success(ms)), ms));
const truncated = streaming(new Queue());

for (const [state, ping] of Object.entries({ frozen: silent, lost, isolated: status(503) })) {
  for (const [response, first] of Object.entries({ silent, truncated })) {
    test(`a ${response} response is retried elsewhere if its member is ${state}`, async (t) => {
      const script = [first, () => success("done", { writes: 1 })];
      const { client, requests } = scripted(t, script, { ping });
      const result = await inVirtualTime(t, () => client.run(fql`x`, { timeoutMs: 4000 }));

      assert.deepEqual([result.data, result.certain], ["done", true]);
      assert.notEqual(requests[0].origin, requests[1].origin);
      assert.equal(new Set(header(requests, "x-fauna-request-id")).size, 1);
      assert.doesNotMatch(requests[0].signal.reason.message, /no response/);
    });
  }
}

for (const [ms, pingsMax] of [
  [500, 0],
  [20_000, 22],
]) {
  test(`queries of ${ms} ms run once, share their checks and outlast an election`, async (t) => {
    const pings = [];
    const ping = (request) => (pings.push(request) <= 2 ? failure(503) : success(null));
    const { client, requests } = scripted(t, [after(ms)], { ping });
    await client.connect();
    await inVirtualTime(t, () => Promise.all(Array.from({ length: 16 }, () => client.run(fql`x`))));

    assert.equal(requests.length, 16);
    assert.ok(pings.length <= pingsMax, `${pings.length} health requests`);
    for (const { headers } of pings) assert.deepEqual(headers, {});
  });
}

test("the first success counts if a load balancer sends a check to a frozen member", async (t) => {
  const options = { ping: silent, endpoints: "http://service" };
  const { client, requests } = scripted(t, [after(5000), after(4000)], options);

  assert.equal(await inVirtualTime(t, () => client.query(fql`x`)), 5000);
  assert.equal(requests.length, 2);
});

test("a stall of the client does not fail a health check", async (t) => {
  const checked = new Queue();
  async function ping({ signal }) {
    await null; // The timer that began the check must return first.
    t.mock.timers.tick(7000);
    await new Promise(setImmediate);
    setTimeout(() => checked.put(), 500);
    signal.throwIfAborted();
    return success(null);
  }
  const slow = () => checked.take().then(() => success(1));
  const { client, requests } = scripted(t, [slow], { ping });

  assert.equal(await inVirtualTime(t, () => client.query(fql`x`)), 1);
  assert.equal(requests.length, 1);
});

test("an abandoned attempt supplies the response that the cluster does not store", async (t) => {
  const retried = new Queue();
  const slow = async ({ signal }) => {
    await retried.take();
    signal.throwIfAborted();
    return success("a secret", { writes: 1 });
  };
  const { client } = scripted(t, [slow, () => (retried.put(), notStored())], { ping: silent });
  const result = await inVirtualTime(t, () => client.run(fql`x`, { timeoutMs: 20_000 }));

  assert.deepEqual([result.data, result.certain], ["a secret", true]);
});

test("a change without a request ID is repeated only if it was refused", async (t) => {
  const { client, requests } = scripted(t, [status(429), lost, () => success(null)]);

  await assert.rejects(client.request("schema/1/update", { body: "{}" }), {
    name: "OutcomeUnknown",
  });
  assert.equal(requests.length, 2);
});

test("a request ID has the cluster's time, and the transaction time never goes back", async (t) => {
  const probe = () => members({ time_us: 4e15 });
  const script = [7, 5, 5].map((txnTs) => () => success(null, { txnTs }));
  const { client, requests } = scripted(t, script, { probe });
  for (const each of [client, client.withSecret("other"), client]) await each.query(fql`x`);

  assert.ok(Math.abs(parseInt(requests[0].headers["x-fauna-request-id"]) - 4e15) < 1e9);
  assert.deepEqual(header(requests, "x-last-txn-ts"), [undefined, "7", "7"]);
  assert.equal(requests[1].headers.authorization, "Bearer other");
});

test("only members that respond for this cluster over TLS receive queries", async (t) => {
  const listed = ["https://good", "https://unresolvable", "https://foreign", "http://plain"];
  const probed = new Set();
  function probe({ origin }) {
    probed.add(origin);
    if (origin === "https://unresolvable") return lost();
    const cluster_id = origin === "https://foreign" ? "theirs" : "ours";
    return members({ cluster_id, members: listed.map((endpoint) => ({ endpoint, leader: true })) });
  }
  const script = [lost, lost, lost, lost, () => success(null)];
  const { client, requests } = scripted(t, script, { probe, endpoints: "https://service" });
  await client.connect();
  await client.query(fql`x`);

  const used = new Set(requests.map((request) => request.origin));
  assert.deepEqual(used, new Set(["https://service", "https://good"]));
  assert.ok(!probed.has("http://plain"));
});

test("a cancelled query tells whether it was sent, and frees its connection", async (t) => {
  const arrived = new Queue();
  const script = [(request) => (arrived.put(), silent(request)), () => success("done")];
  const { client } = scripted(t, script, { connections: 1, endpoints: "http://a" });
  const [first, second] = [new AbortController(), new AbortController()];
  const running = client.query(fql`x`, first);
  await arrived.take();
  const waiting = client.query(fql`x`, second);

  second.abort("why");
  await assert.rejects(waiting, { name: "Cancelled", certain: true, cause: "why" });
  first.abort();
  await assert.rejects(running, { name: "Cancelled", certain: false });
  assert.equal(await client.query(fql`x`), "done");
});

test("closing lets a running query finish, and rejects later ones", async (t) => {
  const { client } = scripted(t, [lost, () => success("done")]);
  const running = client.query(fql`x`);
  client.close();

  assert.equal(await running, "done");
  await assert.rejects(client.query(fql`x`), /closed/);
});

test("a secret among the options of a request is refused and not ignored", async (t) => {
  const { client, requests } = scripted(t, [() => success(null)]);
  for (const secret of ["token", "", undefined, null]) {
    await assert.rejects(client.query(fql`x`, { secret }), /withSecret/);
    await assert.rejects(client.request("schema/1/files", { secret }), /withSecret/);
    for (const method of ["items", "feed", "stream"]) {
      await assert.rejects(client[method](fql`x`, { secret }).next(), /withSecret/);
    }
  }
  assert.deepEqual(requests, []);
});

const many = (client, count) =>
  Promise.allSettled(
    Array.from({ length: count }, () => client.query(fql`x`, { timeoutMs: 10_000 })),
  );

test("retries wait for Retry-After, and not all for the same time", async (t) => {
  const times = [];
  const serve = () => (times.push(performance.now()) <= 16 ? refusal(3) : success(null));
  const { client } = scripted(t, [serve], { endpoints: "http://a" });
  await inVirtualTime(t, () => many(client, 16));

  assert.ok(times[16] - times[0] >= 3000);
  assert.ok(new Set(times.slice(16)).size > 3);
});

test("the retries of an overloaded cluster stay within the budget", async (t) => {
  const { client, requests } = scripted(t, [() => refusal(1)], { connections: 1 });
  const outcomes = await inVirtualTime(t, () => many(client, 100));

  for (const { reason } of outcomes) assert.equal(reason.name, "Unavailable");
  assert.ok(requests.length <= 100 + 10 + 2 * 10, `${requests.length} requests`);
});

test("the refusals of one secret do not delay the retry of another", async (t) => {
  const sentAt = [];
  const respond = ({ headers }) => {
    const isUser = headers.authorization === "Bearer user";
    return isUser && sentAt.push(performance.now()) === 3 ? success(1) : refusal(1);
  };
  const { client } = scripted(t, [respond]);
  await inVirtualTime(t, async () => {
    const visits = many(client, 100);
    await new Promise((resolve) => setTimeout(resolve, 3000));
    await client.withSecret("user").query(fql`x`);
    await visits;
  });

  assert.ok(sentAt[2] - sentAt[0] < 250, `${sentAt}`);
});

test("the budget fails no query during a long election", async (t) => {
  const electedAt = performance.now() + 7000;
  const { client } = scripted(t, [() => (performance.now() < electedAt ? refusal(1) : success(1))]);

  for (const { value } of await inVirtualTime(t, () => many(client, 200))) assert.equal(value, 1);
});

test("a refusal does not resolve an unknown outcome", async (t) => {
  const { client } = scripted(t, [lost, () => refusal(1)]);

  assert.equal((await inVirtualTime(t, () => many(client, 1)))[0].reason.name, "OutcomeUnknown");
});

test("a query is repeated once with a renewed secret, if that is safe", async (t) => {
  for (const [script, renewed, expected] of [
    [[status(401), () => success("done")], jwt("ada", 2), "done"],
    [[status(401), status(401)], jwt("ada", 2), "Unauthorized"],
    [[lost, status(401)], jwt("ada", 2), "Unauthorized"],
    [[status(401)], jwt("bob", 2), "Unauthorized"],
    [[status(401)], null, "Unauthorized"],
  ]) {
    const secret = async ({ rejected }) => (rejected ? renewed : jwt("ada", 1));
    const { client, requests } = scripted(t, script, { secret });
    assert.equal(await client.query(fql`x`).catch(({ name }) => name), expected);
    assert.equal(requests.length, script.length);
  }
});

test("a query is not repeated with a token whose user is unknown", async (t) => {
  const secret = ({ rejected }) => (rejected ? "new" : "old");
  const { client } = scripted(t, [status(401), () => success("done")], { secret });

  await assert.rejects(client.query(fql`x`), { name: "Unauthorized" });
});

test("a secret function without a result never falls back to another secret", async (t) => {
  const { client, requests } = scripted(t, [() => success(null)]);

  await assert.rejects(client.withSecret(() => null).query(fql`x`), { name: "Unauthorized" });
  await assert.rejects(client.withSecret(lost).query(fql`x`), { name: "Unavailable" });
  assert.deepEqual(requests, []);
});

for (const [weight, leaves] of [
  ["0", true],
  ["1", false],
  ["invalid", false],
]) {
  test(`a client ${leaves ? "leaves" : "keeps"} a leader with the weight ${weight}`, async (t) => {
    const weighted = () => {
      const response = success(1);
      response.headers.set("x-fauna-leader-weight", weight);
      return response;
    };
    const { client, requests } = scripted(t, [() => success(1), weighted, () => success(1)]);
    await inVirtualTime(t, async () => {
      for (let count = 0; count < 4; count += 1) await client.run(fql`x`);
    });

    const [, leader, next, last] = requests.map((request) => request.origin);
    assert.equal(next !== leader, leaves);
    assert.equal(last, next);
  });
}
