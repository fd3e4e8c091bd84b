// FQL values, and their conversion from and to the tagged wire format.
//
// Numbers stay text, because a JavaScript number cannot hold every Long or tell 1 from 1.0. Fields
// are kept in a Map, in which a name such as __proto__ has no special meaning.

export type Fields = Map<string, Value>;
export type ScalarKind = "int" | "long" | "double" | "time" | "date" | "bytes" | "mod" | "stream";

/** The identity of a document. Definitions such as roles have a name as their `key`. */
export interface Identity {
  collection: string;
  by: "id" | "name";
  key: string;
}

export type Value =
  | null
  | boolean
  | string
  | Value[]
  | Fields
  | { kind: ScalarKind; text: string }
  // `missing` is the reason that a query could not read the document, such as "not found".
  | { kind: "ref"; identity: Identity; missing?: string }
  | { kind: "doc"; identity: Identity; fields: Fields }
  | { kind: "set"; page: Fields }
  // A computed field that cannot be evaluated. `text` is the error.
  | { kind: "failure"; text: string };

const SCALAR_TAGS = /^@(int|long|double|time|date|bytes|mod|stream)$/;

export const int = (number: number): Value => ({ kind: "int", text: String(number) });
export const time = (text: string): Value => ({ kind: "time", text });

export function decode(json: unknown): Value {
  if (json === null || typeof json === "boolean" || typeof json === "string") return json;
  if (Array.isArray(json)) return json.map(decode);
  const entries = Object.entries(json as object);
  const [tag, content] = entries.length === 1 ? entries[0]! : [""];
  // The result of `referencesOnly` in api/stored.ts. No stored object can contain a module.
  if (tag === "$ref" && content?.coll?.["@mod"]) return decode({ "@ref": content });
  if (SCALAR_TAGS.test(tag)) return { kind: tag.slice(1) as ScalarKind, text: content };
  switch (tag) {
    case "@object":
      return decodeFields(content);
    case "@set":
      return {
        kind: "set",
        page: decodeFields(typeof content === "string" ? { after: content } : content),
      };
    case "@ref": {
      const fields = fieldsOf(decode(content));
      const cause = textOf(fields.get("cause")) || "not found";
      const missing = fields.get("exists") === false ? cause : undefined;
      return { kind: "ref", identity: identityOf(fields), missing };
    }
    case "@doc": {
      const fields = fieldsOf(decode(content));
      return { kind: "doc", identity: identityOf(fields), fields };
    }
    default:
      return decodeFields(json as object);
  }
}

function decodeFields(json: object): Fields {
  return new Map(Object.entries(json).map(([name, value]) => [name, decode(value)]));
}

function identityOf(fields: Fields): Identity {
  const by = fields.has("id") ? "id" : "name";
  return { collection: textOf(fields.get("coll")), by, key: textOf(fields.get(by)) };
}

export function encode(value: Value): unknown {
  if (value === null || typeof value !== "object") return value;
  if (Array.isArray(value)) return value.map(encode);
  if (value instanceof Map) {
    const fields = Object.fromEntries([...value].map(([name, each]) => [name, encode(each)]));
    return [...value.keys()].some((name) => name.startsWith("@")) ? { "@object": fields } : fields;
  }
  switch (value.kind) {
    case "doc":
    case "ref": {
      const { collection, by, key } = value.identity;
      return { "@ref": { coll: { "@mod": collection }, [by]: key } };
    }
    case "set":
      return encode(value.page);
    default:
      return { [`@${value.kind}`]: value.text };
  }
}

/** Return the kind of a value that JSON cannot express, or undefined for any other. */
export function tagged(value: Value | undefined) {
  return value && typeof value === "object" && "kind" in value ? value : undefined;
}

/** Return the fields of an object, a document or a page. Other values have none. */
export function fieldsOf(value: Value | undefined): Fields {
  if (value instanceof Map) return value;
  const special = tagged(value);
  if (special?.kind === "doc") return special.fields;
  return special?.kind === "set" ? special.page : new Map();
}

/** Return the rows of a table. A value without fields is in the field `value`, unless it is null. */
export function asRecords(values: Value[]): Value[] {
  const isRecord = (value: Value) => value instanceof Map || tagged(value)?.kind === "doc";
  const hasRecords = values.some(isRecord);
  return values.map((each) => {
    if (isRecord(each)) return each;
    return new Map(each === null && hasRecords ? [] : [["value", each]]);
  });
}

export function itemsOf(value: Value | undefined): Value[] {
  return Array.isArray(value) ? value : [];
}

/** Return the text of a string or of a tagged scalar, or "" for any other value. */
export function textOf(value: Value | undefined): string {
  if (typeof value === "string") return value;
  const special = tagged(value);
  return special && "text" in special ? special.text : "";
}

/** A page of a set. `after` is the cursor of the next page, or "" on the last one. */
export interface Page {
  items: Value[];
  after: string;
}

/** Return the page that a set or the result of `paginate` holds, or undefined for other values. */
export function pageOf(value: Value): Page | undefined {
  if (tagged(value)?.kind === "doc") return undefined;
  const fields = fieldsOf(value);
  const [items, after = ""] = [fields.get("data"), fields.get("after")];
  const hasOtherFields = [...fields.keys()].some((name) => name !== "data" && name !== "after");
  if (!Array.isArray(items) || typeof after !== "string" || hasOtherFields) return undefined;
  return { items, after };
}
