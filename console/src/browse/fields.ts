// The fields of a collection and their types, from its definitions and from sample documents.

import { formatLine, isIdentifier, nameText, quote } from "../values/format";
import { fieldsOf, int, tagged, textOf, time, type Fields, type Value } from "../values/value";

const FIELDS_MAX = 200;
const DEPTH_MAX = 4;
export const RESERVED =
  "id coll ts ttl data update replace delete exists updateData replaceData".split(" ");

export const KINDS = ["text", "number", "boolean", "time", "date", "reference", "ID"] as const;
export type Kind = (typeof KINDS)[number];
export type Path = (string | number)[];

export interface Field {
  path: Path;
  /** The type of the value, or of the elements of a list. Undefined if none was seen. */
  kind?: Kind;
  isList?: boolean;
  /** The collection to which a reference points. */
  collection?: string;
}

const KIND_OF_TAG: Record<string, Kind> = {
  int: "number",
  long: "number",
  double: "number",
  time: "time",
  date: "date",
};

export const labelOf = (path: Path) => path.join(".");

/** Write a path as in `.address["post code"]`. If `isOptional`, a missing object gives null. */
export function pathText(path: Path, isOptional = false): string {
  const steps = path.map((part, depth) => {
    const dot = depth > 0 && isOptional ? "?." : ".";
    if (typeof part === "string" && isIdentifier(part)) return dot + part;
    const key = typeof part === "string" ? quote(part) : part;
    return `${depth === 0 || isOptional ? dot : ""}[${key}]`;
  });
  return steps.join("");
}

function typeOf(value: Value): Omit<Field, "path"> {
  if (Array.isArray(value)) return { ...typeOf(value[0] ?? null), isList: true };
  if (typeof value === "string") return { kind: "text" };
  if (typeof value === "boolean") return { kind: "boolean" };
  const special = tagged(value);
  if (special && "identity" in special) {
    return { kind: "reference", collection: special.identity.collection };
  }
  return { kind: special && KIND_OF_TAG[special.kind] };
}

/** Return the fields of `documents`, including nested ones. The first value decides the type. */
export function fieldsIn(documents: Value[]): Field[] {
  const found = new Map<string, Field>([[".id", { path: ["id"], kind: "ID" }]]);
  function visit(fields: Fields, parent: Path) {
    for (const [name, value] of fields) {
      const path = [...parent, name];
      const key = pathText(path);
      if (key === ".coll" || found.size >= FIELDS_MAX) continue;
      if (value instanceof Map && path.length < DEPTH_MAX) visit(value, path);
      else if (!found.get(key)?.kind) found.set(key, { path, ...typeOf(value) });
    }
  }
  for (const document of documents) visit(fieldsOf(document), []);
  return [...found.values()];
}

/**
 * Return the fields of a projection `{ ts, ttl, data }` as the document has them.
 *
 * A stored field with a reserved or a `computed` name can only be read through `data`.
 */
export function storedDocument(projection: Fields, computed: string[]): Fields {
  const document = new Map([...projection].filter(([, value]) => value !== null));
  const hidden: Fields = new Map();
  for (const [name, value] of fieldsOf(projection.get("data"))) {
    (RESERVED.includes(name) || computed.includes(name) ? hidden : document).set(name, value);
  }
  return document.set("data", hidden);
}

/** Return the field that the user means. In an unknown name, a dot selects a nested field. */
export function fieldNamed(label: string, fields: Field[]): Field {
  return fields.find(({ path }) => labelOf(path) === label) ?? { path: label.split(".") };
}

/** Split a type at each `separator` that is outside brackets and strings. */
function split(signature: string, separator: string): string[] {
  const parts = [""];
  let depth = 0;
  for (const [token] of signature.matchAll(/"(?:\\.|[^"\\])*"|=>|[^]/g)) {
    depth += Number(/^[<{[(]$/.test(token)) - Number(/^[>}\])]$/.test(token));
    if (depth === 0 && token === separator) parts.push("");
    else parts[parts.length - 1] += token;
  }
  return parts.map((part) => part.trim()).filter(Boolean);
}

const unquote = (text: string) => text.replace(/^"([^]*)"$/, "$1").replace(/\\(["\\])/g, "$1");

/** Return a value of the type `signature`, or null if the type is not known. */
function exampleOf(signature: string): Value {
  const type = (split(signature, "|").find((each) => each !== "Null") ?? "").replace(/\?$/, "");
  const inner = type.slice(1, -1);
  const collection = /^Ref<(\w+)>$/.exec(type)?.[1];
  if (collection) return { kind: "ref", identity: { collection, by: "id", key: "" } };
  if (type.startsWith("(")) return exampleOf(inner);
  if (type.startsWith("[")) return split(inner, ",").map(exampleOf);
  if (type.startsWith("{")) {
    const members = split(inner, ",").map((member) => split(member, ":"));
    const named = members.filter(([name]) => name !== "*");
    return new Map(named.map(([name = "", each = ""]) => [unquote(name), exampleOf(each)]));
  }
  if (type.startsWith("Array<")) return [];
  if (type.startsWith('"')) return unquote(type);
  if (/^-?\d+$/.test(type)) return int(Number(type));
  const now = new Date().toISOString().replace(/\.\d+/, "");
  const examples = new Map<string, Value>([
    ["String", ""],
    ["Boolean", false],
    ["true", true],
    ["false", false],
    ["Int", int(0)],
    ["Number", int(0)],
    ["Long", int(0)],
    ["Double", { kind: "double", text: "0.0" }],
    ["Time", time(now)],
    ["Date", { kind: "date", text: now.slice(0, 10) }],
    ["Bytes", { kind: "bytes", text: "" }],
  ]);
  return examples.get(type) ?? null;
}

const signatureOf = (definition: Value) => textOf(fieldsOf(definition).get("signature"));

/** Return a document with every field in the `fields` or `computed_fields` of a collection's definition. */
export function exampleDocument(definitions: Fields): Fields {
  return new Map([...definitions].map(([name, each]) => [name, exampleOf(signatureOf(each))]));
}

/** Return the text of a new document. The fields that it may omit are comments. */
export function documentTemplate(definitions: Fields): string {
  const lines = [...definitions].map(([name, definition]) => {
    const signature = signatureOf(definition);
    const fallback = textOf(fieldsOf(definition).get("default"));
    const isNullable = split(signature, "|").some((each) => /^(Null|Any)$|\?$/.test(each));
    const note = (fallback ? `${signature} = ${fallback}` : signature).replace(/\s+/g, " ");
    const line = `${nameText(name)}: ${formatLine(exampleOf(signature))}, // ${note}`;
    return fallback || isNullable ? `// ${line}` : line;
  });
  return `{\n  ${lines.join("\n  ")}\n}`;
}
