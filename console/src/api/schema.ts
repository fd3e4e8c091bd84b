// The schema endpoints. Each change names the version that it is based on, so the server refuses
// it if the schema has changed in the meantime.

import { QueryError } from "faunadb-client";

import { decode, fieldsOf, itemsOf, type Fields } from "../values/value";
import type { Arguments, Client } from "./client";

const CHANGED = "The schema has changed since you reviewed this. Review it again.";
const IS_STAGED =
  "A schema is staged, so no definition can be changed. First commit or abandon it on the Schema page.";
const LISTINGS = {
  collections: "Collection.all().toArray()",
  roles: "Role.all().toArray()",
};

/** The text of each schema file, by name. */
export type Files = Map<string, string>;

export interface Schema {
  version: number;
  files: Files;
}

export interface Duplicates {
  collection: string;
  constraint: string;
  count: number;
  staged: boolean;
  examples?: string;
}

/** The server's decision on a push or a commit. The console presents it, and adds nothing. */
export interface Decision {
  version: number;
  diff: string;
  /** The effects that need consent. */
  confirm: string[];
  warnings: string[];
  duplicates?: Duplicates[];
}

export interface Review extends Decision {
  /** The indexes that would be built in the background. */
  builds: string[];
  /** "other" means that a push would discard the staged schema. */
  staged_schema: "none" | "same" | "other";
}

export interface Staged extends Decision {
  status: "none" | "pending" | "ready" | "failed";
  pending_summary: string;
}

export interface IndexedField {
  path: (string | number)[];
  mva?: boolean;
  descending?: boolean;
}

/** An index, or a unique constraint, whose name is "". */
export interface Index {
  collection: string;
  name: string;
  definition: string;
  terms: IndexedField[];
  values: IndexedField[];
  text: IndexedField[];
  status: "building" | "complete" | "failed";
  staged: boolean;
  queryable: boolean;
  documents_indexed: number | null;
  failure: string;
  duplicates: number | null;
  searching: boolean;
}

export const isInProgress = (index: Index) => index.status === "building" || index.searching;

export function readAllIndexes(client: Client): Promise<{ version: number; indexes: Index[] }> {
  return client.get("schema/1/indexes");
}

export async function readIndexes(client: Client, collection: string): Promise<Index[]> {
  const { indexes } = await readAllIndexes(client);
  return indexes.filter((index) => index.collection === collection);
}

/** Return the active definitions. A user-defined role can list them only with a query. */
export async function readActive(client: Client, kind: keyof typeof LISTINGS): Promise<Fields[]> {
  const listed = await client.get<{ definitions: unknown }>(`schema/1/items/${kind}`).then(
    ({ definitions }) => decode(definitions),
    (error) => {
      if (!(error instanceof QueryError && error.status === 403)) throw error;
      return client.read(LISTINGS[kind]);
    },
  );
  return itemsOf(listed).map(fieldsOf);
}

/** Run a query that changes the schema, unless one is staged, which a member of 0.6.0 would change. */
export async function changeSchema(client: Client, query: string, args: Arguments) {
  // A user-defined role may change definitions, but cannot read the status.
  const staged = await client.get<Staged>("schema/1/staged/status").catch(() => undefined);
  if (staged && staged.status !== "none") throw new Error(IS_STAGED);
  await client.write(query, args);
}

/** Return the active or the staged files. Only an admin gets them whole, and may change them. */
export async function readSchema(client: Client, isStaged = false) {
  type Listing = { version: number; contents: Record<string, string>; omits_access_rules: boolean };
  const found = await client.get<Listing>(`schema/1/files?details=true&staged=${isStaged}`);
  const files: Files = new Map(Object.entries(found.contents));
  return { version: found.version, files, mayChange: !found.omits_access_rules };
}

function form(files: Files): FormData {
  const body = new FormData();
  // A Blob keeps its line endings, whereas those of a string would become CRLF.
  for (const [name, text] of files) body.append(name, new Blob([text]));
  return body;
}

function explainConflict(error: unknown): never {
  throw error instanceof QueryError && error.status === 409 ? new Error(CHANGED) : error;
}

/** Validate the files and compare them with the active schema. */
export function reviewSchema(client: Client, { version, files }: Schema): Promise<Review> {
  const endpoint = `schema/1/diff?details=true&version=${version}`;
  return client.get<Review>(endpoint, { body: form(files) }).catch(explainConflict);
}

export async function pushSchema(client: Client, { version, files }: Schema, isStaged: boolean) {
  const endpoint = `schema/1/update?staged=${isStaged}&version=${version}`;
  await client.post(endpoint, form(files)).catch(explainConflict);
}

export function readStaged(client: Client): Promise<Staged> {
  return client.get("schema/1/staged/status?details=true&diff=semantic");
}

export async function finishStaged(client: Client, staged: Staged, action: "commit" | "abandon") {
  await client.post(`schema/1/staged/${action}?version=${staged.version}`).catch(explainConflict);
}
