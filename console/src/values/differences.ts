// The differences between two versions of a document, by field and by element of an array.

import { diffArrays } from "diff";

import { formatLine, nameText } from "./format";
import { isSame, namesIn } from "./merge";
import type { Value } from "./value";

const DIFFERING_ELEMENTS_MAX = 200; // Beyond it, elements are compared by their positions.

/** The value at a path such as `tags[2]`, in FQL's notation. It is undefined where it is absent. */
export interface Difference {
  path: string;
  before?: string;
  after?: string;
}

function inArrays(before: Value[], after: Value[], path: string): Difference[] {
  const at = (place: number, old?: Value, value?: Value) =>
    differences(old, value, `${path}[${place}]`);
  const parts =
    before.length !== after.length &&
    diffArrays(before.map(formatLine), after.map(formatLine), {
      maxEditLength: DIFFERING_ELEMENTS_MAX,
    });
  if (!parts) {
    const longer = before.length > after.length ? before : after;
    return longer.flatMap((_, place) => at(place, before[place], after[place]));
  }
  let [oldAt, newAt] = [0, 0];
  return parts.flatMap(({ value, added, removed, count }) => {
    if (removed) return value.flatMap(() => at(oldAt, before[oldAt++], undefined));
    if (added) return value.flatMap(() => at(newAt, undefined, after[newAt++]));
    [oldAt, newAt] = [oldAt + count, newAt + count];
    return [];
  });
}

export function differences(before?: Value, after?: Value, path = ""): Difference[] {
  if (before instanceof Map && after instanceof Map) {
    return [...namesIn(before, after)].flatMap((name) =>
      differences(before.get(name), after.get(name), `${path}${path && "."}${nameText(name)}`),
    );
  }
  if (before !== undefined && after !== undefined && isSame(before, after)) return [];
  if (Array.isArray(before) && Array.isArray(after)) return inArrays(before, after, path);
  const text = (value?: Value) => (value === undefined ? undefined : formatLine(value));
  return [{ path, before: text(before), after: text(after) }];
}
