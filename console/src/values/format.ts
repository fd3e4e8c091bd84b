// Values as text: in FQL's notation, which keeps every type, and as plain JSON.
//
// `parse.ts` reads the FQL notation back. It differs from FQL in NaN and Infinity, for which FQL has
// no literals.

import { tagged, type Identity, type Value } from "./value";

const LINE_CHARACTERS_MAX = 64;
export const IDENTIFIER = /^[A-Za-z_][A-Za-z0-9_]*$/;
const LITERAL_WORDS = new Set(["null", "true", "false", "NaN", "Infinity"]);
// "#{" would begin an interpolation. The others are invisible or change the direction of text.
const ALSO_ESCAPED = /#(?=\{)|[\u007f-\u009f\u2000-\u200f\u2028-\u202f\u2060-\u206f\ufeff]/g;
const CONSTRUCTORS = { time: "Time", date: "Date", bytes: "Bytes", stream: "EventSource" };

interface Notation {
  name(name: string): string;
  leaf(value: Value): string;
}

export const isIdentifier = (name: string) => IDENTIFIER.test(name);
export const nameText = (name: string) => (isIdentifier(name) ? name : quote(name));

export function quote(text: string): string {
  const escape = (found: string) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(text).replace(ALSO_ESCAPED, escape);
}

export function moduleText(name: string): string {
  return IDENTIFIER.test(name) && !LITERAL_WORDS.has(name) ? name : `Collection(${quote(name)})`;
}

function referenceText({ collection, by, key }: Identity): string {
  return `${moduleText(collection)}.${by === "id" ? "byId" : "byName"}(${quote(key)})`;
}

const FQL: Notation = {
  name: nameText,
  leaf(value) {
    const special = tagged(value);
    if (!special) return typeof value === "string" ? quote(value) : String(value);
    switch (special.kind) {
      case "set":
        return formatLine(special.page);
      case "doc":
      case "ref":
        return referenceText(special.identity);
      case "mod":
        return moduleText(special.text);
      case "failure":
      case "int":
      case "long":
      case "double":
        return special.text;
      default:
        return `${CONSTRUCTORS[special.kind]}(${quote(special.text)})`;
    }
  },
};

/** FQL's notation, with the reason after a reference to a document that cannot be read. */
const CELL: Notation = {
  name: nameText,
  leaf(value) {
    const special = tagged(value);
    const missing = special?.kind === "ref" && special.missing;
    return missing ? `${FQL.leaf(value)} (${missing})` : FQL.leaf(value);
  },
};

const JSON_NOTATION: Notation = {
  name: (name) => JSON.stringify(name),
  leaf(value) {
    const special = tagged(value);
    if (special && "identity" in special) {
      const { collection, by, key } = special.identity;
      const missing = special.kind === "ref" && special.missing;
      const cause = missing ? `, "exists": false, "cause": ${JSON.stringify(missing)}` : "";
      return `{ "${by}": ${JSON.stringify(key)}, "coll": ${JSON.stringify(collection)}${cause} }`;
    }
    if (!special || !("text" in special)) return JSON.stringify(value);
    const isNumber = ["int", "long", "double"].includes(special.kind) && /\d/.test(special.text);
    return isNumber ? special.text : JSON.stringify(special.text);
  },
};

/** `indent` is null for a single line. A nested document is written in full only in JSON. */
function write(value: Value, notation: Notation, indent: string | null, isTop = false): string {
  const special = tagged(value);
  if (special?.kind === "set") value = special.page;
  if (special?.kind === "doc" && notation === JSON_NOTATION) value = special.fields;
  if (!Array.isArray(value) && !(value instanceof Map)) return notation.leaf(value);

  const inner = indent === null ? null : `${indent}  `;
  const parts = Array.isArray(value)
    ? value.map((item) => write(item, notation, inner))
    : [...value].map(([name, each]) => `${notation.name(name)}: ${write(each, notation, inner)}`);
  const [open, close, space] = Array.isArray(value) ? ["[", "]", ""] : ["{", "}", " "];
  if (parts.length === 0) return open + close;
  const line = parts.join(", ");
  const isShort = !isTop && line.length <= LINE_CHARACTERS_MAX && !line.includes("\n");
  if (inner === null || isShort) return open + space + line + space + close;
  return `${open}\n${inner}${parts.join(`,\n${inner}`)}\n${indent}${close}`;
}

export const formatFql = (value: Value) => write(value, FQL, "", true);
export const formatLine = (value: Value) => write(value, FQL, null);
export const formatCell = (value: Value) => write(value, CELL, null);
export const formatJson = (value: Value) => write(value, JSON_NOTATION, "", true);
export const formatJsonLine = (value: Value) => write(value, JSON_NOTATION, null);

export const countText = (count: number, noun: string) =>
  `${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;

/** Write an ISO 8601 time in UTC as in "2025-03-01 12:00:00.250", without losing precision. */
export const timeText = (text: string) => text.replace("T", " ").replace(/Z$/, "");

/** Shorten an ISO 8601 time to whole seconds. */
export const shortTime = (text: string) => timeText(text).replace(/\.\d+$/, "");

export const clockText = (time: Date) => `${time.toISOString().slice(11, 19)} UTC`;

export const isoTime = (microseconds: number) => new Date(microseconds / 1000).toISOString();
