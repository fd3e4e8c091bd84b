// The user's edits of the schema files, each with the text that it began from.

import { diffLines } from "diff";

import type { Files } from "../../api/schema";
import { changedDefinitions, definitionsIn, mergeFile } from "./blocks";

export interface Edit {
  base: string;
  text: string;
  /** The text that the user has staged. Other clients may add to it before it is committed. */
  staged?: string;
}

/** The edit of each file that the user has changed or created, by name. */
export type Edits = Map<string, Edit>;

export const textIn = (files: Files, name: string) => files.get(name) ?? "";

/** Return the active files with the edits. */
export function editedFiles(active: Files, edits: Edits): Files {
  return new Map([...active, ...[...edits].map(([name, { text }]) => [name, text] as const)]);
}

export function changedFiles(before: Files, after: Files): string[] {
  const names = new Set([...before.keys(), ...after.keys()]);
  return [...names].filter((name) => textIn(before, name) !== textIn(after, name)).sort();
}

/** Return the lines with a word that `before` has and `after` lacks. */
function removedLines(before: string, after: string): string[] {
  const parts = diffLines(before, after).filter((part) => part.removed);
  return parts.flatMap((part) => part.value.match(/^.*\w.*$/gm) ?? []);
}

/** Return whether `active` has each change from `base` to `staged`, and at most more lines. */
function includesChange(active: string, base: string, staged: string): boolean {
  const definitions = definitionsIn(active);
  const changed = changedDefinitions(base, staged);
  return (
    changed.length > 0 &&
    changed.every(({ name, before, after }) => {
      const current = definitions.get(name) ?? "";
      const extra = removedLines(current, after);
      const isRestored = removedLines(before, after).some((line) => extra.includes(line));
      return current !== before && !isRestored && removedLines(after, current).length === 0;
    })
  );
}

/** Remove the edits that a push or a commit has made active. A push deletes a blank file. */
export function withoutPushed(active: Files, edits: Edits): Edits {
  const rest: Edits = new Map();
  for (const [name, edit] of edits) {
    const { base, text, staged } = edit;
    if (text.trim() ? text === active.get(name) : base !== "" && !active.has(name)) continue;
    const isCommitted = staged !== undefined && includesChange(textIn(active, name), base, staged);
    if (!isCommitted) rest.set(name, edit);
    else if (text !== staged) rest.set(name, { base: staged, text });
  }
  return rest;
}

/** Return the edits of the files that another client has changed since. */
export function staleEdits(active: Files, edits: Edits): Edits {
  return new Map([...edits].filter(([name, { base }]) => base !== textIn(active, name)));
}

/** Apply the edits to the active files, or return undefined if one has a conflict. */
export function rebased(active: Files, edits: Edits): Edits | undefined {
  const result = new Map(edits);
  for (const [name, edit] of staleEdits(active, edits)) {
    const base = textIn(active, name);
    const text = mergeFile(edit.base, edit.text, base);
    if (text === undefined) return undefined;
    result.set(name, { base, text });
  }
  return result;
}
