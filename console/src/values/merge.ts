// The differences between versions of a document, and the merge of two edits of one version.

import { formatLine } from "./format";
import type { Fields, Value } from "./value";

export const isSame = (one: Value, other: Value) => formatLine(one) === formatLine(other);
export const namesIn = (...all: Fields[]) => new Set(all.flatMap((fields) => [...fields.keys()]));

/** Return the argument of `update()` that turns `before` into `after`. Null removes a field. */
export function changes(before: Fields, after: Fields): Fields {
  const patch: Fields = new Map();
  for (const name of namesIn(before, after)) {
    const [old = null, value = null] = [before.get(name), after.get(name)];
    if (old instanceof Map && value instanceof Map) {
      const inner = changes(old, value);
      if (inner.size) patch.set(name, inner);
    } else if (!isSame(old, value)) patch.set(name, value);
  }
  return patch;
}

/**
 * Combine two edits of `base`, field by field. An array counts as one value.
 *
 * `conflicts` names the fields that they changed differently. Those get the `preferred` value.
 */
export function merge(base: Fields, preferred: Fields, other: Fields) {
  const merged: Fields = new Map();
  const conflicts: string[] = [];
  for (const name of namesIn(preferred, other)) {
    const [old = null, own = null, their = null] = [base, preferred, other].map((f) => f.get(name));
    let value = isSame(old, own) ? their : own;
    if (own instanceof Map && their instanceof Map) {
      const inner = merge(old instanceof Map ? old : new Map(), own, their);
      value = inner.merged;
      conflicts.push(...inner.conflicts.map((path) => `${name}.${path}`));
    } else if (!isSame(old, own) && !isSame(old, their) && !isSame(own, their)) {
      conflicts.push(name);
    }
    if (value !== null) merged.set(name, value);
  }
  return { merged, conflicts };
}
