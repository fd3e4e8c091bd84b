// A filter as a condition in FQL.
//
// Invariants: text from the user or from a document becomes FQL only through `quote`, or after it
// has matched a pattern that admits no code.

import { moduleText, quote } from "../values/format";
import { labelOf, pathText, type Field, type Kind } from "./fields";

const COMPARISONS = {
  is: "==",
  "is not": "!=",
  "is less than": "<",
  "is at most": "<=",
  "is more than": ">",
  "is at least": ">=",
};
export const OPERATORS = [
  ...(Object.keys(COMPARISONS) as (keyof typeof COMPARISONS)[]),
  ...(["contains", "starts with", "has the element", "is missing", "is present"] as const),
];
export type Operator = (typeof OPERATORS)[number];

export interface Filter extends Field {
  kind: Kind;
  operator: Operator;
  /** The value as the user typed it. */
  text: string;
}

export const EXAMPLES: Record<Kind, string> = {
  text: "Value",
  number: "42 or 1.5",
  boolean: "true or false",
  time: "2025-03-01 12:00",
  date: "2025-03-01",
  reference: "Customer 123",
  ID: "123",
};
const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)?(Z|[+-]\d\d:\d\d)?)?$/;

export const hasValue = (operator: Operator) => !["is missing", "is present"].includes(operator);
export const isTextual = (operator: Operator) => ["contains", "starts with"].includes(operator);
export const isRange = (operator: Operator) => /^is (less|more|at) /.test(operator);

function literalOf({ kind, text: typed, collection }: Filter): string | undefined {
  const text = typed.trim();
  switch (kind) {
    case "text":
      return quote(typed);
    case "number":
      return /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.exec(text)?.[0].replace(/^(-?)0+(?=\d)/, "$1");
    case "boolean":
      return /^(true|false)$/.exec(text.toLowerCase())?.[0];
    case "ID":
      return /^-?\d{1,19}$/.test(text) ? quote(text) : undefined;
    case "date":
      return /^\d{4}-\d\d-\d\d$/.test(text) ? `Date(${quote(text)})` : undefined;
    case "time": {
      const [, day, minute = "00:00", second = ":00", zone = "Z"] = TIME.exec(text) ?? [];
      return day && `Time(${quote(`${day}T${minute}${second}${zone}`)})`;
    }
    case "reference": {
      const [, name = collection, id] = /^(?:(\w+) +)?(-?\d{1,19})$/.exec(text) ?? [];
      return name && id && `${moduleText(name)}.byId(${quote(id)})`;
    }
  }
}

/** Return the filter's value as FQL. Throws if the text is not a value of the filter's type. */
export function valueText(filter: Filter): string {
  const literal = literalOf(filter);
  if (literal) return literal;
  const { path, kind, text } = filter;
  throw new Error(
    `${quote(text)} is not a valid ${kind} for ${labelOf(path)}. ` +
      `Enter a value such as ${EXAMPLES[kind]}, or select another type.`,
  );
}

/** Return the condition. It is false, and not an error, where the field has another type. */
export function conditionText(filter: Filter): string {
  const field = pathText(filter.path, true);
  if (filter.operator === "is" && filter.kind === "reference") {
    // A document that does not exist equals null, and so would match every missing field.
    return `${field} == ${valueText(filter)} && ${field} != null`;
  }
  switch (filter.operator) {
    case "is missing":
      return `${field} == null`;
    case "is present":
      return `${field} != null`;
    case "has the element":
      return `${field} isa Array && ${field}.includes(${valueText(filter)})`;
    case "contains":
    case "starts with": {
      const method = filter.operator === "contains" ? "includes" : "startsWith";
      const text = quote(filter.text.toLowerCase());
      return `${field} isa String && ${field}.toLowerCase().${method}(${text})`;
    }
    default:
      return `${field} ${COMPARISONS[filter.operator]} ${valueText(filter)}`;
  }
}
