// The search of every field that the table shows, for a collection without a suitable text index.
//
// Invariant: the user's text becomes FQL only through `quote`.

import { quote } from "../values/format";
import { guardText, type Failure } from "./failures";
import { pathText } from "./fields";

const DEPTH_MAX = 6; // of the values that are searched, where a field of the document has 1

/** Return the conditions under which the table shows `text` for a value `v` that is no string. */
function conditionsFor(text: string): string[] {
  const conditions: string[] = [];
  if (/^-?\d[\d.]*$/.test(text)) conditions.push(`v isa Number && "#{v}".includes(${quote(text)})`);
  if (/^(true|false)$/i.test(text)) conditions.push(`v == ${text.toLowerCase()}`);
  if (/^\d{4}-\d|^\d\d:\d\d/.test(text)) {
    const part = quote(text.replace(" ", "T"));
    conditions.push(`(v isa Time || v isa Date) && "#{v}".includes(${part})`);
  }
  const [, collection, id] = /^(?:(\w+) )?(-?\d{1,19})$/.exec(text) ?? [];
  if (id) {
    const shown = collection ? '"#{v.coll} #{v.id}"' : '"#{v.id}"';
    conditions.push(`v isa Object && ${shown} == ${quote(text)}`); // a document or a reference
  }
  return conditions;
}

/**
 * Return a `where` step that accepts the documents with `text` in any stored or computed field, and
 * the statements that must precede its set. FQL has no recursive lambdas, so those nest one instead.
 */
export function searchOf(text: string, computed: string[], failures: Failure[]) {
  const conditions = conditionsFor(text);
  const metadata = conditions.length ? ["", ".ts", ".ttl"] : [];
  const step = (name: string) => pathText([name]).replace(/^\.\[/, "[");
  const tests = [
    "Object.values(doc.data).any(has)",
    ...metadata.map((field) => `has(doc${field})`),
    ...computed.map((name) =>
      [guardText(name, failures), `has(doc${step(name)})`].filter(Boolean).join(" && "),
    ),
  ];
  const statements = `let inside = next => v =>
  if (v isa String) v.toLowerCase().includes(${quote(text.toLowerCase())})
  else if (v isa Array) v.any(next)
  else if (v isa Struct) Object.values(v).any(next)
  else ${conditions.join(" || ") || "false"}
let has = ${"inside(".repeat(DEPTH_MAX)}_ => false${")".repeat(DEPTH_MAX)}
`;
  return { statements, step: `.where(doc => ${tests.join(" || ")})` };
}
