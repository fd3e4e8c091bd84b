// The earlier versions of a document, and the events of a collection.

import { EventSourceToken, QueryError, type StreamOptions } from "faunadb-client";

import { fieldsOf, itemsOf, textOf, time, type Value } from "../values/value";
import type { Client } from "./client";
import type { Address } from "./documents";
import { isForbidden, STORED_FUNCTIONS, versionOf, type Version } from "./stored";

const HORIZON_MARGIN_US = 5e6; // The oldest retained time advances while it is sought.
const EVENTS_PER_PAGE = 1000;

const micros = (count: number): Value => ({ kind: "long", text: String(count) });

/** Return the result of `body` at the time `when`, or undefined if that is before the history. */
async function readAt(
  client: Client,
  address: Address,
  when: string,
  ts: Value,
  body: string,
  signal?: AbortSignal,
) {
  const query = `${STORED_FUNCTIONS} at (${when}) { let doc = Collection(collection).byId(id); ${body} }`;
  return client.read(query, { ...address, ts }, { signal }).catch((error) => {
    if (error instanceof QueryError && error.code === "invalid_request") return undefined;
    throw error;
  });
}

/**
 * Return the version that `version` replaced. The result is "created" if there was none, "expired"
 * if that time is older than the collection's history, and "forbidden" if the caller may not know.
 */
export async function previousVersion(client: Client, address: Address, version: Version) {
  const when = 'ts.subtract(1, "microseconds")';
  const found = await readAt(client, address, when, time(version.ts), "versionOf(doc)");
  if (found === undefined) return "expired";
  const previous = versionOf(found);
  if (typeof previous === "string") return isForbidden(previous) ? "forbidden" : "created";
  // An imported document shows its original ts, which is older than its first version here.
  return previous.ts === version.ts ? "created" : previous;
}

/**
 * Return the last version of a missing document, or undefined if the history has none. `deletedUs`
 * is undefined if the document has expired.
 */
export async function lastVersion(client: Client, address: Address, signal: AbortSignal) {
  const query =
    "[Time.now().toMicros(), Set.single(Collection(collection).byId(id)).map(.id).eventSource()]";
  const [now, token] = itemsOf(await client.read(query, { ...address }, { signal })).map(textOf);
  const read = (us: number, body: string) =>
    readAt(client, address, 'Time.epoch(ts, "microseconds")', micros(us), body, signal);

  // A role cannot read `history_days`, and the history is shorter if that was raised lately.
  let [lostUs, keptUs] = [0, Number(now)];
  while (keptUs - lostUs > HORIZON_MARGIN_US) {
    const middleUs = Math.round((lostUs + keptUs) / 2);
    if ((await read(middleUs, "doc.exists()")) === undefined) lostUs = middleUs;
    else keptUs = middleUs;
  }
  let existedUs = keptUs + HORIZON_MARGIN_US;
  let deletedUs: number | undefined;
  const options = { startTs: existedUs, pageSize: EVENTS_PER_PAGE, signal };
  for await (const { events } of client.feed(new EventSourceToken(token!), options)) {
    for (const { type, txnTs } of events) {
      deletedUs = type === "remove" ? txnTs : undefined;
      existedUs = deletedUs ? txnTs - 1 : txnTs;
    }
  }
  const found = await read(existedUs, "versionOf(doc)");
  const version = found && versionOf(found);
  return version && typeof version === "object" ? { version, deletedUs } : undefined;
}

/** A write to a document. A version is undefined if there is none, or if the caller may not read it. */
export interface Change {
  type: "add" | "update" | "remove";
  id: string;
  txnTs: number;
  cursor: string;
  before?: Version;
  after?: Version;
}

/** Return the token with which `watch` gets the changes to a collection from now on. */
export async function changeSource(client: Client, collection: string): Promise<string> {
  const query = `${STORED_FUNCTIONS} Collection(collection).all().map(doc => [
    versionOf(doc),
    at (Time.now().subtract(1, "microseconds")) { versionOf(doc.coll.byId(doc.id)) },
  ]).eventSource()`;
  return textOf(await client.read(query, { collection }));
}

export async function* watch(
  client: Client,
  token: string,
  options: StreamOptions,
): AsyncGenerator<Change> {
  for await (const { data, ...event } of client.stream(new EventSourceToken(token), options)) {
    const [version, previous] = itemsOf(data)
      .map(versionOf)
      .map((each) => (typeof each === "object" ? each : undefined));
    const id = textOf(fieldsOf(itemsOf(data)[0]).get("id"));
    if (event.type === "remove") yield { ...event, id, before: version };
    else
      yield {
        ...event,
        id,
        before: event.type === "update" ? previous : undefined,
        after: version,
      };
  }
}
