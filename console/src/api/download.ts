// The reading of everything that a download contains, within its limits.

import { QueryError } from "faunadb-client";

import type { Failure } from "../browse/failures";
import type { Outline } from "../browse/selection";
import { formatJsonLine } from "../values/format";
import { fieldsOf, int, itemsOf, pageOf, tagged, textOf } from "../values/value";
import type { Fields, Page, Value } from "../values/value";
import { isEvaluationError, type Client } from "./client";
import { failPage } from "./documents";
import { documentOf, findFailures, idsIn, withComputed, withoutFailures } from "./failures";

export const ROWS_MAX = 100_000;
export const MEGABYTES_MAX = 100;
const PAGE_SIZE_MAX = 5000;

/** The FQL of a set of documents that is still unread, or the rows that a query has returned so far. */
export type Rows = { set: string; outline: Outline } | Page;

class LimitReached extends Error {}

/**
 * Return the rows up to the limits, all from one snapshot. `onProgress` gets their number.
 *
 * Each row is complete, including the sets inside it. As in the table, a document inside a row is
 * only a reference. A computed field that fails has its error as its value.
 */
export async function readRows(
  client: Client,
  source: Rows,
  onProgress: (count: number) => void,
  signal: AbortSignal,
): Promise<{ rows: Value[]; isComplete: boolean; failures?: Failure[] }> {
  if (!("set" in source)) return readComplete(client, source, onProgress, signal);
  const { set } = source;
  try {
    return await readComplete(client, set, onProgress, signal);
  } catch (error) {
    if (!isEvaluationError(error)) throw error;
    const outline = await withComputed(client, source.outline, error, signal);
    const failures = await findFailures(client, outline, idsIn(client, set, signal), signal);
    const rest = withoutFailures(set, outline, failures);
    const convert = (row: Value) => documentOf(row, outline, failures);
    return { ...(await readComplete(client, rest, onProgress, signal, convert)), failures };
  }
}

async function readComplete(
  client: Client,
  source: string | Page,
  onProgress: (count: number) => void,
  signal: AbortSignal,
  convert = (row: Value) => row,
) {
  let size = PAGE_SIZE_MAX;
  let characters = 0;

  async function read(query: string, args = {}): Promise<Page> {
    try {
      return pageOf(await client.read(query, { ...args, _size: int(size) }, { signal }))!;
    } catch (error) {
      const isTooLarge = error instanceof QueryError && error.code === "value_too_large";
      if (!isTooLarge || size === 1) throw error;
      size = Math.ceil(size / 8);
      return read(query, args);
    }
  }

  async function* elements(page: Page): AsyncGenerator<Value> {
    for (;;) {
      yield* page.items;
      if (!page.after) return;
      onProgress(rows.length);
      page = await read("Set.paginate(after, _size)", { after: page.after }).catch(failPage);
    }
  }

  async function completeFields(fields: Fields): Promise<Fields> {
    const result: Fields = new Map();
    for (const [name, each] of fields) {
      characters += name.length;
      result.set(name, await complete(each));
    }
    return result;
  }

  async function completeItems(page: Page): Promise<Value[]> {
    const items: Value[] = [];
    for await (const each of elements(page)) items.push(await complete(each));
    return items;
  }

  async function complete(value: Value): Promise<Value> {
    const special = tagged(value);
    if (special?.kind === "set") {
      const [items, after] = [itemsOf(special.page.get("data")), textOf(special.page.get("after"))];
      return new Map([["data", await completeItems({ items, after })]]);
    }
    if (Array.isArray(value)) return completeItems({ items: value, after: "" });
    if (value instanceof Map) return completeFields(value);
    const leaf: Value =
      special?.kind === "doc" ? { kind: "ref", identity: special.identity } : value;
    characters += formatJsonLine(leaf).length;
    if (characters > MEGABYTES_MAX * 1e6) throw new LimitReached();
    return leaf;
  }

  const rows: Value[] = [];
  const first = typeof source === "string" ? await read(`${source}.paginate(_size)`) : source;
  try {
    for await (const element of elements(first)) {
      const row = convert(element);
      if (rows.length === ROWS_MAX) throw new LimitReached();
      rows.push(await complete(tagged(row)?.kind === "doc" ? fieldsOf(row) : row));
    }
  } catch (error) {
    if (!(error instanceof LimitReached)) throw error;
    return { rows, isComplete: false };
  }
  return { rows, isComplete: true };
}
