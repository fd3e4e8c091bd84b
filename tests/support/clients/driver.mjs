// The TypeScript client's driver for the cases that all clients share.
//
// It reads one JSON request from each line of its input, and writes one JSON reply for each.

import { createInterface } from "node:readline";

import * as fauna from "faunadb-client";

const KINDS = [
  [fauna.QueryError, "query"],
  [fauna.Unauthorized, "unauthorized"],
  [fauna.Unavailable, "unavailable"],
  [fauna.ResponseNotStored, "response_not_stored"],
  [fauna.OutcomeUnknown, "outcome_unknown"],
];

let client;
const saved = new Map();
/** The functions that return the next reply of each stream and live query. */
const subscriptions = new Map();

function queryOf({ text, values }) {
  const parts = text.split(/\$\{(\w+)\}/);
  const names = parts.filter((_, index) => index % 2 === 1);
  const fragments = parts.filter((_, index) => index % 2 === 0);
  return fauna.fql(
    Object.assign(fragments, { raw: fragments }),
    ...names.map((name) => valueOf(values[name])),
  );
}

function valueOf(value) {
  if ("query" in value) return queryOf(value.query);
  return "saved" in value ? saved.get(value.saved) : value.json;
}

const eventOf = ({ type, data }) => ({ type, data });

const OPERATIONS = {
  connect({ endpoints, secret_file, timeout_ms }) {
    client?.close();
    client = new fauna.Client({ endpoints, secretFile: secret_file, queryTimeoutMs: timeout_ms });
    return client.connect();
  },
  async query({ query, save }) {
    const { data, txnTs, attempts } = await client.run(queryOf(query));
    if (save) saved.set(save, data);
    return { value: save ? null : data, txn_ts: txnTs, attempts };
  },
  derive({ secret }) {
    client = client.withSecret(secret);
  },
  async together({ query, count }) {
    const results = Array.from({ length: count }, () => client.query(queryOf(query)));
    return { value: await Promise.all(results) };
  },
  async paginate({ query }) {
    const pages = await Array.fromAsync(client.pages(queryOf(query)));
    return { value: pages.map((page) => page.data) };
  },
  async feed({ source, cursor, page_size }) {
    const options = { cursor, pageSize: page_size };
    const pages = await Array.fromAsync(client.feed(saved.get(source), options));
    const events = pages.flatMap((page) => page.events);
    return { value: events.map(eventOf), cursor: pages.at(-1).cursor };
  },
  stream({ name, source }) {
    const events = client.stream(saved.get(source));
    subscriptions.set(name, async () => ({ value: eventOf((await events.next()).value) }));
  },
  live({ name, query }) {
    const live = client.live(queryOf(query));
    const results = live.results();
    live.subscribe(() => {}); // The iterator would subscribe only with its first result.
    subscriptions.set(name, async () => {
      const { data, txnTs } = (await results.next()).value;
      return { value: data, txn_ts: txnTs };
    });
  },
  next: ({ name }) => subscriptions.get(name)(),
};

function failureOf(error) {
  const [, kind] = KINDS.find(([type]) => error instanceof type) ?? [];
  if (!kind) throw error;
  const { code, abort, retryAfterMs } = error;
  return { error: kind, code, abort, retry_after: retryAfterMs / 1000 };
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  const reply = await Promise.resolve(request).then(OPERATIONS[request.op]).catch(failureOf);
  console.log(JSON.stringify(reply ?? {}));
}
client?.close();
