// The documents whose computed fields fail, and the reading of everything around those fields.
//
// FQL cannot catch an error, and an error does not name its document. So a list of documents whose
// field fails is halved until single ones remain. Later queries skip that field of those documents.

import type { QueryError } from "faunadb-client";

import { RESERVED, storedDocument } from "../browse/fields";
import { guardText, type Failure } from "../browse/failures";
import type { Outline } from "../browse/selection";
import { quote } from "../values/format";
import { fieldsOf, itemsOf, pageOf, textOf, type Value } from "../values/value";
import { failingFieldOf, isEvaluationError, type Client } from "./client";
import { STORED_FUNCTIONS } from "./stored";

const FAILED_DOCUMENTS_MAX = 60; // of one field. It exceeds the rows of a page.
const IDS_PER_PAGE = 1000;

/** Yield the result of `read` for parts of `items`, and the error of each item that fails alone. */
export async function* inParts<T>(
  items: Value[],
  read: (part: Value[]) => Promise<T>,
): AsyncGenerator<{ result: T } | { item: Value; error: Error }> {
  try {
    yield { result: await read(items) };
  } catch (error) {
    if (!isEvaluationError(error)) throw error;
    if (items.length < 2) return yield { item: items[0]!, error };
    const half = items.length >> 1;
    yield* inParts(items.slice(0, half), read);
    yield* inParts(items.slice(half), read);
  }
}

/** Yield the IDs of the documents in the FQL `set`, a page at a time. */
export async function* idsIn(client: Client, set: string, signal: AbortSignal) {
  const read = async (query: string, args = {}) =>
    pageOf(await client.read(query, args, { signal }))!;
  let page = await read(`${set}.map(.id).paginate(${IDS_PER_PAGE})`);
  for (;;) {
    if (page.items.length) yield page.items;
    if (!page.after) return;
    page = await read("Set.paginate(after)", { after: page.after });
  }
}

/** Add the computed fields of `error` and of a readable document, whose definitions a role cannot read. */
export async function withComputed(
  client: Client,
  outline: Outline,
  error: QueryError,
  signal: AbortSignal,
): Promise<Outline> {
  if (outline.computed.length) return outline;
  const { name } = outline;
  const query = `ids.take(1).map(id => Collection(name).byId(id)!)
    .flatMap(doc => Object.keys(doc).where(key => !Object.keys(doc.data).includes(key)))`;
  const failing = failingFieldOf(error);
  const names = failing?.collection === name ? [failing.field] : [];
  const ids = await client.read(
    "Collection(name).all().take(20).map(.id).toArray()",
    { name },
    { signal },
  );
  for await (const part of inParts(itemsOf(ids), (some) =>
    client.read(query, { name, ids: some }, { signal }),
  )) {
    if ("error" in part) continue;
    names.unshift(...itemsOf(part.result).map(textOf));
    break;
  }
  return { ...outline, computed: [...new Set(names)].filter((each) => !RESERVED.includes(each)) };
}

/** Return the computed fields that fail for any of the documents with the IDs in `pages`. */
export async function findFailures(
  client: Client,
  { name, computed }: Outline,
  pages: AsyncIterable<Value[]> | Value[][],
  signal: AbortSignal,
): Promise<Failure[]> {
  const query = `${STORED_FUNCTIONS} ids.map(id => referencesOnly(Collection(name).byId(id)?.[field]))`;
  const all: Failure[] = computed.map((field) => ({
    field,
    errors: new Map(),
    isEverywhere: false,
  }));
  for await (const page of pages) {
    for (const failure of all.filter(({ isEverywhere }) => !isEverywhere)) {
      const read = (ids: Value[]) =>
        client.read(query, { name, ids, field: failure.field }, { signal });
      for await (const part of inParts(page, read)) {
        if ("error" in part) failure.errors.set(textOf(part.item), part.error.message);
        if ((failure.isEverywhere = failure.errors.size > FAILED_DOCUMENTS_MAX)) break;
      }
    }
    if (all.every(({ isEverywhere }) => isEverywhere)) break;
  }
  return all.filter(({ errors }) => errors.size > 0);
}

/** Return the FQL that maps the set or array `documents` to the values that `documentOf` takes. */
export function withoutFailures(documents: string, { computed }: Outline, failures: Failure[]) {
  const values = computed.map(
    (field) => `if (${guardText(field, failures) || "true"}) doc[${quote(field)}]`,
  );
  return `${STORED_FUNCTIONS} ${documents}.map(doc => [versionOf(doc), referencesOnly([${values.join(", ")}])])`;
}

/** Return a document with the error in place of each field that fails. */
export function documentOf(row: Value, outline: Outline, failures: Failure[]): Value {
  const [version, values] = itemsOf(row);
  const key = textOf(fieldsOf(version).get("id"));
  const coll: Value = { kind: "mod", text: outline.name };
  const fields = storedDocument(
    new Map([["id", key], ["coll", coll], ...fieldsOf(version)]),
    outline.computed,
  );
  if (fieldsOf(fields.get("data")).size === 0) fields.delete("data");
  outline.computed.forEach((name, place) => {
    const failure = failures.find(({ field }) => field === name);
    const error = failure?.errors.get(key) ?? (failure?.isEverywhere ? "Not computed." : "");
    fields.set(
      name,
      error ? { kind: "failure", text: `Error: ${error}` } : (itemsOf(values)[place] ?? null),
    );
  });
  return { kind: "doc", identity: { collection: outline.name, by: "id", key }, fields };
}
