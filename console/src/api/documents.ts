// The queries that list, read and change collections and documents.

import { QueryError } from "faunadb-client";

import { RESERVED } from "../browse/fields";
import { formatLine } from "../values/format";
import { changes, merge } from "../values/merge";
import { pageOf, tagged, textOf, time, type Fields, type Page, type Value } from "../values/value";
import type { Arguments, Client } from "./client";
import { changeSchema, readActive } from "./schema";
import { STORED_FUNCTIONS, versionOf, type Missing, type Version } from "./stored";

const CHANGED = "changed";
// The part of a write that guards against overwriting a change that the user has not seen.
const UNCHANGED_DOCUMENT = `
  let doc = Collection(collection).byId(id)
  if (!doc.exists() || doc.ts != ts) abort("${CHANGED}")`;
const EXPIRED = "expired";
const TOO_OLD =
  "This result is too old to continue, because its snapshot is no longer retained. Run the query again.";
const SAVE_ATTEMPTS_MAX = 5;
const METADATA_RULES = {
  id: "A document's ID cannot be changed.",
  ttl: "To change a document's ttl, use a query.",
  coll: "The database sets it.",
  ts: "The database sets it.",
};
const VALUE_RULES: Record<string, string> = {
  time: 'Write a time as in Time("2025-03-01T12:00:00Z").',
  date: 'Write a date as in Date("2025-03-01").',
  bytes: 'Write bytes in Base64, as in Bytes("aGk=").',
  long: "A whole number has at most 64 bits. Write a larger one as text.",
  mod: "Write text in double quotes.",
  ref: 'A reference needs an existing collection and a numeric ID, as in Customer.byId("123").',
};

export interface Address {
  collection: string;
  id: string;
}

/** Throw the error of a request for a cursor's page. */
export function failPage(error: unknown): never {
  throw error instanceof QueryError && error.code === "invalid_request"
    ? new Error(TOO_OLD)
    : error;
}

export function nextPage(client: Client, after: string): Promise<Page> {
  return client.read("Set.paginate(after)", { after }).then((value) => pageOf(value)!, failPage);
}

/** Return every element of a set, given a query for its first page. */
export async function readAll(client: Client, query: string): Promise<Value[]> {
  let page = pageOf(await client.read(query))!;
  const items = [...page.items];
  while (page.after) {
    page = await nextPage(client, page.after);
    items.push(...page.items);
  }
  return items;
}

/** Return the text of each collection's definition, in the order of their names. */
export async function readCollections(client: Client): Promise<Map<string, string>> {
  const definitions = await readActive(client, "collections");
  const entries = definitions.map((each) => [textOf(each.get("name")), formatLine(each)] as const);
  return new Map(entries.sort(([one], [other]) => (one < other ? -1 : 1)));
}

export function createCollection(client: Client, name: string) {
  return changeSchema(client, "Collection.create({ name: name }).name", { name });
}

export async function readDocument(client: Client, address: Address): Promise<Version | Missing> {
  const query = `${STORED_FUNCTIONS} versionOf(Collection(collection).byId(id))`;
  return versionOf(await client.read(query, { ...address }));
}

/** Throw if `data` adds a field that would look like the document's own, but have no effect. */
function refuseMetadata(data: Fields, allowed: string[]): void {
  for (const [name, rule] of Object.entries(METADATA_RULES)) {
    if (data.has(name) && !allowed.includes(name)) {
      throw new Error(`The field name ${name} is reserved. ${rule}`);
    }
  }
}

/** Describe the first value inside `value` that the server refuses, or return "". */
async function describeInvalid(client: Client, value: Value, path: string): Promise<string> {
  const rule = VALUE_RULES[tagged(value)?.kind ?? ""];
  const parts = value instanceof Map || Array.isArray(value) ? [...value.entries()] : [];
  if (!rule && parts.length === 0) return "";
  const isValid = await client.read("null", { value }).then(
    () => true,
    (error) => !(error instanceof QueryError && error.code === "invalid_request"),
  );
  if (isValid) return "";
  for (const [step, part] of parts) {
    const inner = typeof step === "number" ? `${path}[${step}]` : `${path}${path && "."}${step}`;
    const found = await describeInvalid(client, part, inner);
    if (found) return found;
  }
  return rule ? `The field ${path} cannot be ${formatLine(value)}. ${rule}` : "";
}

/** Write `args.data`. The server's refusal of a value names no field, so this searches for it. */
async function writeData(client: Client, query: string, args: Arguments & { data: Fields }) {
  try {
    return await client.write(query, args);
  } catch (error) {
    const isInvalid = error instanceof QueryError && error.code === "invalid_request";
    const found = isInvalid && (await describeInvalid(client, args.data, ""));
    throw found ? new Error(found) : error;
  }
}

/** Create a document and return its ID. The fields `id` and `ttl` set its ID and its expiry. */
export async function createDocument(client: Client, collection: string, data: Fields) {
  refuseMetadata(data, ["id", "ttl"]);
  const method = data.has("id") || data.has("ttl") ? "create" : "createData";
  const query = `Collection(collection).${method}(data).id`;
  return textOf(await writeData(client, query, { collection, data }));
}

/** Create a deleted document again, with the ID and the expiry of `last`. A new `ttl` sets another. */
export async function recreateDocument(
  client: Client,
  address: Address,
  last: Version,
  own: Fields,
) {
  const stored = [...last.data.keys()];
  refuseMetadata(own, ["ttl", ...stored]);
  // `create` would take a stored field with a reserved name for the document's own.
  const late = new Map(
    [...own].filter(([name]) => RESERVED.includes(name) && stored.includes(name)),
  );
  const data = new Map([...own].filter(([name]) => !late.has(name))).set("id", address.id);
  if (!data.has("ttl")) data.set("ttl", last.ttl ? time(last.ttl) : null);
  const query = `${STORED_FUNCTIONS}
    if (data["ttl"] isa Time && data["ttl"] <= Time.now()) abort("${EXPIRED}")
    let doc = Collection(collection).create(data)
    ${late.size ? "doc.updateData(late)" : ""}
    versionOf(doc)`;
  try {
    return versionOf(await writeData(client, query, { ...address, data, late }));
  } catch (error) {
    if (!(error instanceof QueryError && error.abort === EXPIRED)) throw error;
    throw new Error("The document's ttl has passed. Add the field ttl, with a later time or null.");
  }
}

/**
 * Apply the user's edit from `base` to `own`, and return the new version. Only its changes are sent.
 *
 * Other clients' changes are kept. Throws if one of them concerns a field of the edit.
 */
export async function saveDocument(client: Client, address: Address, base: Fields, own: Fields) {
  refuseMetadata(own, [...base.keys()]);
  const query = `${STORED_FUNCTIONS} ${UNCHANGED_DOCUMENT}
    doc.updateData(data)
    versionOf(doc)`;
  for (let attempt = 0; attempt < SAVE_ATTEMPTS_MAX; attempt++) {
    const current = await readDocument(client, address); // A migration changes its fields, but not its ts.
    if (typeof current === "string") break;
    const { merged, conflicts } = merge(base, own, current.data);
    if (conflicts.length) break;
    const args = { ...address, ts: time(current.ts), data: changes(current.data, merged) };
    try {
      return versionOf(await writeData(client, query, args));
    } catch (error) {
      if (!isConflict(error)) throw error;
    }
  }
  throw new Error("Nothing was saved, because another client has changed the document.");
}

/** Delete a document, unless it has changed since `version`. */
export async function deleteDocument(client: Client, address: Address, version: Version) {
  const query = `${UNCHANGED_DOCUMENT}
    doc.delete()
    null`;
  await client.write(query, { ...address, ts: time(version.ts) }).catch((error) => {
    if (!isConflict(error)) throw error;
    throw new Error("Nothing was deleted, because another client has changed the document.");
  });
}

const isConflict = (error: unknown) => error instanceof QueryError && error.abort === CHANGED;
