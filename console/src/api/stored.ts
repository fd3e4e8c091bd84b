// The reading of a document's stored fields, which evaluates no computed field.
//
// The server expands a document in a result, unless it is inside another document. So `doc.data`
// would evaluate the computed fields of each document that it refers to, and fail with any of them.

import { fieldsOf, tagged, textOf, time, type Fields, type Value } from "../values/value";

/**
 * The FQL functions `referencesOnly(value)`, whose result `decode` understands, and
 * `versionOf(doc)`. A query with them cannot be type checked, because a lambda gets itself.
 */
export const STORED_FUNCTIONS = `let walk = (next, v) =>
    if (v isa Doc) { { "$ref": { id: v.id, coll: v.coll } } }
    else if (v isa Array || v isa Set) v.map(each => next(next, each))
    else if (v isa Struct) Object.fromEntries(Object.entries(v).map(e => [e[0], next(next, e[1])]))
    else v
  let referencesOnly = v => walk(walk, v)
  let versionOf = doc =>
    if (doc.exists()) { { id: doc.id, ts: doc.ts, ttl: doc.ttl, data: referencesOnly(doc.data) } }
    else doc
`;

/** One version of a document. `data` has the stored fields, without the computed ones. */
export interface Version {
  ts: string;
  ttl: string;
  data: Fields;
}

/** The server's reason that a document cannot be read, such as "not found". */
export type Missing = string;

export const isForbidden = (cause: Missing) => cause === "permission denied";

/** Convert the result of `versionOf`. */
export function versionOf(value: Value | undefined): Version | Missing {
  const special = tagged(value);
  if (special?.kind === "ref") return special.missing ?? "not found";
  const fields = fieldsOf(value);
  const [ts, ttl] = [textOf(fields.get("ts")), textOf(fields.get("ttl"))];
  return { ts, ttl, data: fieldsOf(fields.get("data")) };
}

/** Return the fields by which versions are compared, which include the expiry. */
export function contentOf(version?: Version): Fields {
  const fields = new Map(version?.data);
  return version?.ttl
    ? fields.set(fields.has("ttl") ? "ttl (expiry)" : "ttl", time(version.ttl))
    : fields;
}
