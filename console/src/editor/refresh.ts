// The replacement of an editor's text that keeps the cursor, the selection, the folds and the view.

import { EditorSelection, MapMode, type EditorState } from "@codemirror/state";
import { diffArrays } from "diff";

const DIFFERING_LINES_MAX = 1000; // Beyond it, a comparison takes long and keeps little.
// Lines correspond if they differ only in a final comma, or else if they have the same field name.
const LINE_KEYS = [/,?\n?$/, /:[^]*/];

interface Change {
  from: number;
  to: number;
  insert: string;
}

/** Return the change of `old`, which begins at `from`, without what both texts start and end with. */
function trimmed(from: number, old: string, text: string): Change[] {
  if (old === text) return [];
  const length = Math.min(old.length, text.length);
  let [start, end] = [0, 0];
  while (start < length && old[start] === text[start]) start++;
  while (start + end < length && old.at(-1 - end) === text.at(-1 - end)) end++;
  const insert = text.slice(start, text.length - end);
  return [{ from: from + start, to: from + old.length - end, insert }];
}

function changesOf(from: number, old: string[], lines: string[], pass = 0): Change[] {
  const keys = (all: string[]) => all.map((line) => line.replace(LINE_KEYS[pass]!, ""));
  const parts =
    pass < LINE_KEYS.length &&
    diffArrays(keys(old), keys(lines), { maxEditLength: DIFFERING_LINES_MAX });
  if (!parts) return [{ from, to: from + old.join("").length, insert: lines.join("") }];
  const changes: Change[] = [];
  let [removed, added, oldAt, newAt] = [0, 0, 0, 0];
  function replace() {
    const gone = old.slice(oldAt, (oldAt += removed));
    if (removed || added)
      changes.push(...changesOf(from, gone, lines.slice(newAt, (newAt += added)), pass + 1));
    from += gone.join("").length;
    removed = added = 0;
  }
  for (const part of parts) {
    if (part.removed) removed += part.count;
    else if (part.added) added += part.count;
    else {
      replace();
      for (const line of old.slice(oldAt, (oldAt += part.count))) {
        changes.push(...trimmed(from, line, lines[newAt++]!));
        from += line.length;
      }
    }
  }
  replace();
  return changes;
}

/** Return the transaction that shows `text`. A selection never grows over text that replaced it. */
export function refresh(state: EditorState, text: string) {
  const [old, lines] = [state.doc, state.toText(text)].map((doc) => `${doc}`.split(/(?<=\n)/));
  const changes = state.changes(changesOf(0, old!, lines!));
  const { main } = state.selection;
  const isLost = [main.from, main.to].some(
    (end) => changes.mapPos(end, 1, MapMode.TrackDel) === null,
  );
  return {
    changes,
    selection: isLost ? EditorSelection.cursor(changes.mapPos(main.from)) : undefined,
  };
}
