// Conversion between JavaScript values and the tagged JSON format.
//
// Note: fields are created with `Object.fromEntries` or `Object.defineProperty`. An assignment would
// let a field named __proto__ replace the prototype of its object.

import {
  CalendarDate,
  Doc,
  Double,
  EventSourceToken,
  MissingDoc,
  Module,
  NamedDoc,
  NamedRef,
  Page,
  Ref,
  SetCursor,
  Time,
  type Value,
} from "./values.js";

/** The conversion of arguments to the tagged format, and of results from it. */
export interface Codec {
  encode(value: unknown): unknown;
  decode(json: unknown): unknown;
}

type Fields = Record<string, Value>;

const BASE64_CHUNK_BYTES = 8192; // Each byte is an argument of one call.

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Convert each field of an object. Fields that are undefined are omitted, as in JSON. */
export function mapFields<T>(fields: object, convert: (value: unknown) => T): Record<string, T> {
  const defined = Object.entries(fields).filter(([, value]) => value !== undefined);
  return Object.fromEntries(defined.map(([name, value]) => [name, convert(value)]));
}

/** Return the tagged form of a value. Throws `TypeError` or `RangeError` if FQL has none. */
export function encode(value: unknown): unknown {
  if (value === null || typeof value === "string" || typeof value === "boolean") return value;
  if (typeof value === "number") return encodeNumber(value);
  if (typeof value === "bigint") return encodeLong(value);
  if (Array.isArray(value)) return Array.from(value, encode);
  if (isPlainObject(value)) {
    const fields = mapFields(value, encode);
    const looksTagged = Object.keys(fields).some((name) => name.startsWith("@"));
    return looksTagged ? { "@object": fields } : fields;
  }
  if (value instanceof Double) return encodeDouble(value.value);
  if (value instanceof Time) return { "@time": value.text };
  if (value instanceof Date) return { "@time": value.toISOString() };
  if (value instanceof CalendarDate) return { "@date": value.text };
  if (value instanceof Uint8Array) return { "@bytes": encodeBase64(value) };
  if (value instanceof Module) return { "@mod": value.name };
  if (value instanceof Ref) return { "@ref": { id: value.id, coll: encode(value.coll) } };
  if (value instanceof NamedRef) return { "@ref": { name: value.name, coll: encode(value.coll) } };
  if (value instanceof MissingDoc) {
    return { "@ref": encode({ id: value.id, name: value.name, coll: value.coll }) };
  }
  if (value instanceof Page) throw new TypeError("A Page cannot be sent. Send its data.");
  if (value === undefined) throw new TypeError("undefined cannot be sent. Use null instead.");
  const kind = typeof value === "object" ? value.constructor?.name : typeof value;
  throw new TypeError(`A ${kind} cannot be sent. Convert it to a plain object or an FQL value.`);
}

function encodeNumber(value: number): unknown {
  if (!Number.isSafeInteger(value) || Object.is(value, -0)) return encodeDouble(value);
  return { [value === (value | 0) ? "@int" : "@long"]: String(value) };
}

function encodeDouble(value: number): unknown {
  return { "@double": Object.is(value, -0) ? "-0.0" : String(value) };
}

function encodeLong(value: bigint): unknown {
  if (BigInt.asIntN(64, value) !== value) throw new RangeError(`${value} does not fit in 64 bits.`);
  return { "@long": String(value) };
}

function encodeBase64(bytes: Uint8Array): string {
  let text = "";
  for (let start = 0; start < bytes.length; start += BASE64_CHUNK_BYTES) {
    text += String.fromCharCode(...bytes.subarray(start, start + BASE64_CHUNK_BYTES));
  }
  return btoa(text);
}

/** Return the value of a tagged form. Throws `TypeError` for an unknown tag. */
export function decode(json: unknown): Value {
  if (typeof json !== "object" || json === null) return json as Value;
  if (Array.isArray(json)) return json.map(decode);
  const [tag = "", ...others] = Object.keys(json);
  if (others.length > 0 || !tag.startsWith("@")) return mapFields(json, decode);
  const decoder = DECODERS[tag];
  if (!decoder) throw new TypeError(`The response contains the unknown type tag ${tag}.`);
  return decoder((json as Record<string, never>)[tag]!);
}

function decodeDocument(content: unknown): Doc | NamedDoc {
  const { coll, ...fields } = decode(content) as Fields & { coll: Module };
  const document =
    typeof fields.id === "string"
      ? new Doc(coll.name, fields.id)
      : new NamedDoc(coll.name, fields.name as string);
  return Object.defineProperties(document, Object.getOwnPropertyDescriptors(fields));
}

function decodeReference(content: unknown): Ref | NamedRef | MissingDoc {
  const { coll, id, name, exists, cause } = decode(content) as Fields & { coll: Module };
  const reference =
    typeof id === "string" ? new Ref(coll.name, id) : new NamedRef(coll.name, name as string);
  return exists === false ? new MissingDoc(reference, cause as string) : reference;
}

function decodeSet(content: string | { data: unknown[]; after?: string }): Page | SetCursor {
  if (typeof content === "string") return new SetCursor(content);
  return new Page(content.data.map(decode), content.after);
}

const DECODERS: Record<string, (content: never) => Value> = {
  "@int": Number,
  "@long": (text: string) => (Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text)),
  "@double": Number,
  "@time": (text: string) => new Time(text),
  "@date": (text: string) => new CalendarDate(text),
  "@bytes": (text: string) => Uint8Array.from(atob(text), (each) => each.charCodeAt(0)),
  "@uuid": String,
  "@mod": (name: string) => new Module(name),
  "@object": (fields: object) => mapFields(fields, decode),
  "@doc": decodeDocument,
  "@ref": decodeReference,
  "@set": decodeSet,
  "@stream": (token: string) => new EventSourceToken(token),
};
