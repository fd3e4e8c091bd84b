// A scripted cluster behind the client's `fetch` option.

import { Client } from "faunadb-client";

export const ENDPOINTS = ["http://a", "http://b", "http://c"];

export const json = (body, status = 200) => Response.json(body, { status });
export const failure = (status, code = "") => json({ error: { code, message: code } }, status);
export const success = (data, { txnTs = 1, writes = 0 } = {}) =>
  json({ data, txn_ts: txnTs, summary: "", schema_version: 0, stats: { write_ops: writes } });
export const refusal = (seconds) =>
  Response.json({}, { status: 429, headers: { "retry-after": String(seconds) } });
export const jwt = (sub, serial) => `e30.${btoa(JSON.stringify({ iss: "i", sub }))}.${serial}`;
export const lost = () => Promise.reject(new TypeError("the connection broke"));

/** Never respond, as a frozen member does. */
export const silent = ({ signal }) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

export const members = (fields = {}) =>
  json({ cluster_id: "", voters: 3, learners: 0, members: [], ...fields });

/** A queue whose `take` waits for the next `put`. */
export class Queue {
  #items = [];
  #takers = [];

  put(item) {
    if (this.#takers.length > 0) this.#takers.shift()(item);
    else this.#items.push(item);
  }

  take() {
    if (this.#items.length > 0) return Promise.resolve(this.#items.shift());
    return new Promise((resolve) => this.#takers.push(resolve));
  }
}

/**
 * Return a client that is closed after the test, and the requests other than probes that it sends.
 *
 * The requests are answered by the functions in `script` in turn. The last one answers the rest.
 */
export function scripted(
  test,
  script,
  { probe = () => members(), ping = () => json({}), ...options } = {},
) {
  const requests = [];
  async function fetch(url, { headers, body, signal }) {
    const { origin, pathname } = new URL(url);
    const parsed = typeof body === "string" ? JSON.parse(body) : body;
    const request = { origin, path: pathname, headers, body: parsed, signal };
    if (pathname === "/cluster/1") return probe(request);
    if (pathname === "/ping") return ping(request);
    requests.push(request);
    return script[Math.min(requests.length, script.length) - 1](request);
  }
  const timeouts = { queryTimeoutMs: 60_000, connectTimeoutMs: 60_000 };
  const client = new Client({ endpoints: ENDPOINTS, ...timeouts, fetch, ...options });
  test.after(() => client.close());
  return { client, requests };
}

/** Return a script step that opens a response, and puts the means to write to it in `opened`. */
export const streaming = (opened) => (request) => {
  const start = (controller) => {
    request.signal.addEventListener("abort", () => controller.error(request.signal.reason));
    const write = (bytes) => controller.enqueue(bytes);
    const encode = (line) => new TextEncoder().encode(`${JSON.stringify(line)}\r\n`);
    const send = (...lines) => lines.map(encode).forEach(write);
    opened.put({ ...request, write, send, end: () => controller.close() });
  };
  return new Response(new ReadableStream({ start }));
};

/** Return the result of `work`, with timers and a clock that run in virtual time. */
export async function inVirtualTime(t, work) {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  let [isDone, now] = [false, Math.ceil(performance.now())];
  performance.now = () => now; // A mock would record every call.
  t.after(() => delete performance.now);
  const result = work();
  Promise.allSettled([result]).then(() => (isDone = true));
  while (!isDone) {
    await new Promise(setImmediate);
    now += 50;
    t.mock.timers.tick(50);
  }
  return result;
}
