// The queries behind the document browser.
//
// A `set` is the FQL that the user is shown. It is type checked as it would be in the editor.

import { FaunaError, QueryError } from "faunadb-client";

import { exampleDocument, fieldsIn, pathText, storedDocument } from "../browse/fields";
import type { Failure } from "../browse/failures";
import { setText, type IndexShape, type Outline, type Selection } from "../browse/selection";
import { moduleText } from "../values/format";
import { fieldsOf, int, itemsOf, textOf, type Fields, type Value } from "../values/value";
import { isEvaluationError, isTransient, type Client, type ReadOptions } from "./client";
import {
  documentOf,
  findFailures,
  idsIn,
  inParts,
  withComputed,
  withoutFailures,
} from "./failures";
import { changeSchema, readActive, readIndexes, type IndexedField } from "./schema";
import { STORED_FUNCTIONS } from "./stored";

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
  const all = await readActive(client, "collections").catch(otherwise([]));
  const found = fieldsOf(all.find((each) => each.get("name") === name));
  return {
    stored: fieldsOf(found.get("fields")),
    computed: fieldsOf(found.get("computed_fields")),
  };
}

export async function readOutline(client: Client, name: string): Promise<Outline> {
  // A whole document would include its computed fields, each of which can run a subquery.
  const query = `${STORED_FUNCTIONS} let all = Collection(name).all()
    all.reverse().take(size).toArray().concat(all.take(size).toArray()).map(versionOf)`;
  const args = { name, size: int(SAMPLE_SIZE) };
  const [{ stored, computed }, indexes, sample] = await Promise.all([
    readDefinitions(client, name),
    readIndexes(client, name).catch(otherwise([])),
    client.read(query, args, { timeoutMs: SAMPLE_TIMEOUT_MS }).catch(otherwise([])),
    requireCollection(client, name),
  ]);
  const names = [...computed.keys()];
  const documents = itemsOf(sample).map((each) => storedDocument(fieldsOf(each), names));
  const fields = fieldsIn([exampleDocument(stored), ...documents, exampleDocument(computed)]);
  return { name, fields, computed: names, indexes };
}

async function requireCollection(client: Client, name: string) {
  await client.read("Collection(name); null", { name }).catch((error) => {
    if (!isEvaluationError(error)) throw error;
    throw new Error(
      `This database has no collection named ${name}. It may have been deleted or renamed.`,
    );
  });
}

export interface DocumentPage {
  /** The documents of a page, and the first document of the next page. */
  documents: Value[];
  /** The failing computed fields that the selection must avoid. */
  avoided: Failure[];
  /** Those and the failing fields of the page. */
  failures: Failure[];
}

/** Read one page. A cursor would keep showing the time of the first, and hide the user's changes. */
export async function readPage(
  client: Client,
  known: Outline,
  selection: Selection,
  page: number,
  signal: AbortSignal,
): Promise<DocumentPage> {
  const { name } = known;
  const skipped = page ? `.drop(${page * PAGE_SIZE})` : "";
  const read = async (avoided: Failure[], step: string) => {
    const query = `${setText(selection, known, avoided)}${skipped}.take(${PAGE_SIZE + 1})${step}.toArray()`;
    return itemsOf(await client.read(query, {}, { signal, isChecked: true }));
  };
  let outline: Outline;
  try {
    return { documents: await read([], ""), avoided: [], failures: [] };
  } catch (error) {
    if (error instanceof QueryError && error.status === 400) await requireCollection(client, name);
    if (!isEvaluationError(error)) throw error;
    outline = await withComputed(client, known, error, signal);
  }

  let avoided: Failure[] = [];
  const ids = await read([], ".map(.id)").catch(async (error) => {
    if (!isEvaluationError(error)) throw error;
    const all = idsIn(client, `${moduleText(name)}.all()`, signal);
    avoided = await findFailures(client, outline, all, signal);
    return read(avoided, ".map(.id)");
  });
  const failures = await findFailures(client, outline, [ids], signal);
  const found = "ids.map(id => Collection(name).byId(id)).where(.exists())";
  const query = withoutFailures(found, outline, failures);
  const documents: Value[] = [];
  // The documents may also be too large for one response.
  for await (const part of inParts(ids, (some) =>
    client.read(query, { name, ids: some }, { signal }),
  )) {
    if ("error" in part) throw part.error;
    documents.push(...itemsOf(part.result).map((row) => documentOf(row, outline, failures)));
  }
  return { documents, avoided, failures: avoided.length ? avoided : failures };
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
  return changeSchema(client, query, { collection, indexes });
}
