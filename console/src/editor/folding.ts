// The folding of the lines between two brackets. It follows the indentation.

import { codeFolding, foldEffect, foldGutter, foldKeymap, foldService } from "@codemirror/language";
import type { EditorState, Line } from "@codemirror/state";
import { keymap } from "@codemirror/view";

import { countText } from "../values/format";

const UNFOLDED_LINES_MAX = 20; // of an array

/** Return the range between the bracket that ends `line` and its partner, or null. */
function rangeAfter({ doc }: EditorState, line: Line) {
  if (!/[[{(]$/.test(line.text)) return null;
  const indent = line.text.search(/\S/);
  for (let number = line.number + 1; number <= doc.lines; number++) {
    const { text, from } = doc.line(number);
    const start = text.search(/\S/);
    if (start < 0 || start > indent) continue;
    return "]})".includes(text[start]!) ? { from: line.to, to: from + start } : null;
  }
  return null;
}

/** Return the effects that fold the long arrays. */
export function foldLongArrays(state: EditorState) {
  const effects = [];
  for (let number = 1; number <= state.doc.lines; number++) {
    const line = state.doc.line(number);
    const range = line.text.endsWith("[") && rangeAfter(state, line);
    if (range && linesIn(state, range) > UNFOLDED_LINES_MAX) effects.push(foldEffect.of(range));
  }
  return effects;
}

const linesIn = ({ doc }: EditorState, { from, to }: { from: number; to: number }) =>
  doc.lineAt(to).number - doc.lineAt(from).number - 1;

export const folding = [
  foldService.of((state, from) => rangeAfter(state, state.doc.lineAt(from))),
  codeFolding({
    preparePlaceholder: linesIn,
    placeholderDOM: (_view, onclick, count: number) =>
      Object.assign(document.createElement("span"), {
        className: "cm-foldPlaceholder",
        title: "Unfold",
        textContent: countText(count, "line"),
        onclick,
      }),
  }),
  foldGutter(),
  keymap.of(foldKeymap),
];
