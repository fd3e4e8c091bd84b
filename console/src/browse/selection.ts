// The user's search, filters and sort as an FQL set, and the index that would make it fast.
//
// The server's planner chooses the index for `where` and `order`. An index is called by name only
// where the planner cannot use one: to search, to sort by strings, and for computed fields.

import type { Index, IndexedField } from "../api/schema";
import { moduleText, quote } from "../values/format";
import { guardText, type Failure } from "./failures";
import { pathText, type Field, type Path } from "./fields";
import { conditionText, isRange, isTextual, valueText, type Filter } from "./filters";
import { searchOf } from "./search";

/** What the caller can find out about a collection. A limited role sees only sampled fields. */
export interface Outline {
  name: string;
  fields: Field[];
  computed: string[];
  indexes: Index[];
}

export interface Selection {
  search: string;
  /** The name of the text index to search, or `ALL_FIELDS`. The default is the first index. */
  searchIndex?: string;
  filters: Filter[];
  sort?: Field & { descending: boolean };
}

export const ALL_FIELDS = "All fields";
export const EVERYTHING: Selection = { search: "", filters: [] };

const isSame = (one: { path: Path }, other?: { path: Path }) =>
  other !== undefined && pathText(one.path) === pathText(other.path);
const isId = (field: Field) => pathText(field.path) === ".id";
const isComputed = ({ path }: Field, outline: Outline) => outline.computed.includes(`${path[0]}`);
const isBuilt = (index: Index) => index.status === "complete" && !index.staged;

export const textIndexes = ({ indexes }: Outline) =>
  indexes.filter((index) => index.text.length && isBuilt(index) && index.queryable);

/** Return the text index that a search uses, or undefined if it scans all fields. */
export function searchedIndex({ searchIndex }: Selection, outline: Outline): Index | undefined {
  const indexes = searchIndex === ALL_FIELDS ? [] : textIndexes(outline);
  return indexes.find(({ name }) => name === searchIndex) ?? indexes[0];
}

const textFields = ({ fields }: Outline) =>
  fields.filter((field) => field.kind === "text" && !field.isList);

function filterFor(term: IndexedField, filters: Filter[]): Filter | undefined {
  const operator = term.mva ? "has the element" : "is";
  return filters.find((filter) => filter.operator === operator && isSame(term, filter));
}

/** Return the set from which the documents are taken, and whether it is in the requested order. */
function sourceOf(selection: Selection, outline: Outline) {
  const { search, filters, sort } = selection;
  const collection = moduleText(outline.name);
  const words = searchedIndex(selection, outline);
  if (search && words) {
    const text = `${collection}.${words.name}(${quote(search)}, { prefix: true })`;
    return { text, isSorted: false };
  }

  const lookups = outline.indexes
    .filter((index) => isBuilt(index) && !index.text.length)
    .map((index) => ({ ...index, fixed: index.terms.map((term) => filterFor(term, filters)!) }))
    .filter(({ fixed }) => fixed.every(Boolean));
  const termsMax = Math.max(...lookups.map(({ terms }) => terms.length));
  // A lookup of 1 does not find 1.0, and an index with `mva` can return a document twice.
  const callable = lookups.filter(
    ({ queryable, fixed, values }) =>
      queryable &&
      fixed.length === termsMax &&
      !fixed.some(({ kind }) => kind === "number") &&
      !values.some(({ mva }) => mva),
  );
  const isUnplanned = sort && (sort.kind === "text" || isComputed(sort, outline));
  const sorted = callable.find(({ values }) => isUnplanned && isSame(sort, values[0]));
  const index = sorted ?? callable.find(({ fixed }) => fixed.some((f) => isComputed(f, outline)));
  const reverse = (isReversed: boolean) => (isReversed ? ".reverse()" : "");
  if (index) {
    const call = `${collection}.${index.name}(${index.fixed.map(valueText).join(", ")})`;
    const isReversed = !!sorted && sorted.values[0]!.descending !== sort!.descending;
    return { text: call + reverse(isReversed), isSorted: !!sorted };
  }
  const isSorted = !!sort && isId(sort);
  return { text: `${collection}.all()${reverse(isSorted && sort.descending)}`, isSorted };
}

/**
 * Return the FQL of the selected set. Throws if a filter's value is not valid.
 *
 * A field with one of the `failures` matches nothing, and is sorted like a missing one.
 */
export function setText(selection: Selection, outline: Outline, failures: Failure[] = []): string {
  const { search, filters, sort } = selection;
  const source = sourceOf(selection, outline);
  const conditions = filters.map(conditionText);
  const steps = conditions.length ? [`.where(${conditions.join("\n    && ")})`] : [];
  const guards = filters.map(({ path }) => guardText(path[0], failures)).filter(Boolean);
  steps.unshift(...guards.map((guard) => `.where(doc => ${guard})`));
  const isScan = search && !searchedIndex(selection, outline);
  const scan = isScan ? searchOf(search, outline.computed, failures) : undefined;
  if (scan) steps.push(scan.step);
  if (sort && !source.isSorted) {
    const [path, guard] = [pathText(sort.path, true), guardText(sort.path[0], failures)];
    const field = guard ? `doc => if (${guard}) doc${path.replace(/^\.\[/, "[")} else null` : path;
    steps.push(`.order(${sort.descending ? `desc(${field})` : field})`);
  }
  return (scan?.statements ?? "") + [source.text, ...steps].join("\n  ");
}

export type IndexShape = Pick<Index, "name" | "terms" | "values" | "text">;

function shapeFor({ search, filters, sort }: Selection, outline: Outline) {
  const none = { terms: [], values: [], text: [] };
  if (search) return textIndexes(outline).length ? none : { ...none, text: textFields(outline) };
  const terms = filters
    .filter((filter) => ["is", "has the element"].includes(filter.operator) && !isId(filter))
    .filter((filter, place, all) => all.findIndex((each) => isSame(filter, each)) === place)
    .map(({ path, operator }) => ({ path, mva: operator !== "is" }));
  const range = filters.find(
    (filter) =>
      isRange(filter.operator) &&
      ["number", "time", "date"].includes(filter.kind) &&
      !isComputed(filter, outline),
  );
  const values: IndexedField[] = sort && !isId(sort) ? [sort] : range ? [range] : [];
  if (terms.length || values.length) return { ...none, terms, values };
  return { ...none, text: filters.filter(({ operator }) => isTextual(operator)) };
}

/** Return the index that serves the selection best, which may exist, or undefined if none can. */
export function idealIndex(selection: Selection, outline: Outline): Index | IndexShape | undefined {
  const shape = shapeFor(selection, outline);
  const fields = [...shape.terms, ...shape.values];
  if (!fields.length && !shape.text.length) return undefined;
  const key = ({ terms, values, text }: Omit<IndexShape, "name">) =>
    JSON.stringify([terms.map(({ path }) => path).sort(), values[0]?.path, text.length > 0]);
  const existing = outline.indexes.find((index) => key(index) === key(shape));
  if (existing) return existing;
  const words = fields.flatMap(({ path }) => `${path.at(-1)}`.match(/[A-Za-z0-9]+/g) ?? "Field");
  const title = words.map((word) => word[0]!.toUpperCase() + word.slice(1)).join("");
  let name = title ? `by${title}` : "search";
  while (name === "byId" || outline.indexes.some((index) => index.name === name)) name += "2";
  return { name, ...shape };
}
