// The queries behind the document browser.
//
// A `set` is the FQL that the user is shown. It is type checked as it would be in the editor.

import { FaunaError } from "faunadb-client";

import { exampleDocument, fieldsIn, pathText, storedDocument } from "../browse/fields";
import type { IndexShape, Outline } from "../browse/selection";
import { fieldsOf, int, itemsOf, textOf, type Fields, type Value } from "../values/value";
import { isTransient, type Client, type ReadOptions } from "./client";
import { readIndexes, type IndexedField } from "./schema";

export const PAGE_SIZE = 50;
const SAMPLE_SIZE = 20; // from each end of a collection
const SAMPLE_TIMEOUT_MS = 10_000;

/** Return a handler that replaces a refusal or a timeout with `fallback`. */
const otherwise =
  <T>(fallback: T) =>
  (error: unknown) => {
    if (error instanceof FaunaError && !isTransient(error)) return fallback;
    throw error;
  };

/** Return the definitions of the stored and the computed fields, if the caller may read them. */
export async function readDefinitions(client: Client, name: string) {
  const query = "Collection.byName(name) { fields, computed_fields }";
  const found = fieldsOf(await client.read(query, { name }).catch(otherwise(null)));
  return {
    stored: fieldsOf(found.get("fields")),
    computed: fieldsOf(found.get("computed_fields")),
  };
}

export async function readOutline(client: Client, name: string): Promise<Outline> {
  // A whole document would include its computed fields, each of which can run a subquery.
  const query = `let all = Collection(name).all()
    all.reverse().take(size).toArray().concat(all.take(size).toArray()) { ts, ttl, data }`;
  const args = { name, size: int(SAMPLE_SIZE) };
  const [{ stored, computed }, indexes, sample] = await Promise.all([
    readDefinitions(client, name),
    readIndexes(client, name).catch(otherwise([])),
    client.read(query, args, { timeoutMs: SAMPLE_TIMEOUT_MS }).catch(otherwise([])),
  ]);
  const names = [...computed.keys()];
  const documents = itemsOf(sample).map((each) => storedDocument(fieldsOf(each), names));
  const fields = fieldsIn([exampleDocument(stored), ...documents, exampleDocument(computed)]);
  return { name, fields, computed: names, indexes };
}

/**
 * Return a page of documents, and the first document of the next page.
 *
 * A cursor would keep showing the time of the first page, and so hide the user's own changes.
 */
export async function readPage(client: Client, set: string, page: number, signal: AbortSignal) {
  const skipped = page ? `.drop(${page * PAGE_SIZE})` : "";
  const query = `${set}${skipped}.take(${PAGE_SIZE + 1}).toArray()`;
  return itemsOf(await client.read(query, {}, { signal, isChecked: true }));
}

export async function readCount(client: Client, set: string, options: ReadOptions) {
  return Number(textOf(await client.read(`${set}.count()`, {}, options)));
}

export function createIndex(client: Client, collection: string, index: IndexShape) {
  const fieldOf = ({ path, mva, descending }: IndexedField) => {
    const field: Fields = new Map([["field", pathText(path)]]);
    if (mva) field.set("mva", true);
    return descending ? field.set("order", "desc") : field;
  };
  const parts = (["terms", "values", "text"] as const).filter((part) => index[part].length);
  const definition: Value = new Map(parts.map((part) => [part, index[part].map(fieldOf)]));
  const indexes = new Map([[index.name, definition]]);
  const query = "Collection.byName(collection)!.update({ indexes: indexes }).name";
  return client.write(query, { collection, indexes });
}
