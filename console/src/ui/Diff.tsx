// Line-by-line differences, with added lines in green and removed lines in red.

import { structuredPatch } from "diff";
import { useMemo, useState } from "preact/hooks";

import { differences, type Difference } from "../values/differences";
import { countText } from "../values/format";
import type { Fields } from "../values/value";

const COMPARISON_MS_MAX = 1000;
const BRIEF = { differences: 8, characters: 120, context: 20 };
const CLASSES: Record<string, string> = { "+": "added", "-": "removed", "*": "heading" };

/** Show text in which a line's first visible character marks it, as in the server's diffs. */
export function MarkedLines({ text }: { text: string }) {
  return <Lines lines={text.trimEnd().split("\n")} markOf={(line) => line.trimStart()[0]} />;
}

export function Diff({ before, after }: { before: string; after: string }) {
  const ended = (text: string) => (text === "" || text.endsWith("\n") ? text : `${text}\n`);
  const options = { context: 3, timeout: COMPARISON_MS_MAX };
  const patch = structuredPatch("", "", ended(before), ended(after), "", "", options);
  if (!patch) return <p class="muted">The difference is too large to show.</p>;
  if (patch.hunks.length === 0) return <p class="muted">The content did not change.</p>;
  const lines = patch.hunks.flatMap((hunk, index) => [...(index ? [" ⋯"] : []), ...hunk.lines]);
  return <Lines lines={lines} markOf={(line) => line[0]} />;
}

/** Shorten both values to the part in which they begin to differ. */
function shortened({ path, before, after }: Difference): Difference {
  let same = 0;
  while (before?.[same] !== undefined && before[same] === after?.[same]) same++;
  const start = same + BRIEF.context > BRIEF.characters ? same - BRIEF.context : 0;
  const end = start + BRIEF.characters;
  const cut = (text?: string) =>
    text && `${start ? "…" : ""}${text.slice(start, end)}${text.length > end ? "…" : ""}`;
  return { path, before: cut(before), after: cut(after) };
}

/** The fields that differ between two versions of a document. It is brief until the user expands it. */
export function FieldChanges({ before, after }: { before: Fields; after: Fields }) {
  const [isExpanded, setExpanded] = useState(false);
  const all = useMemo(() => differences(before, after), [before, after]);
  if (all.length === 0) return <p class="muted">No field changed.</p>;
  const brief = all.slice(0, BRIEF.differences).map(shortened);
  const isCut = all.some(
    (each, place) => each.before !== brief[place]?.before || each.after !== brief[place]?.after,
  );
  const lines = (isExpanded ? all : brief).flatMap(({ path, before, after }) => [
    ...(before ? [`-${path}: ${before}`] : []),
    ...(after ? [`+${path}: ${after}`] : []),
  ]);
  return (
    <div>
      <Lines lines={lines} markOf={(line) => line[0]} />
      {isCut && (
        <button type="button" class="link" onClick={() => setExpanded(!isExpanded)}>
          {isExpanded ? "Show less" : `Show ${countText(all.length, "change")} in full`}
        </button>
      )}
    </div>
  );
}

function Lines({ lines, markOf }: { lines: string[]; markOf(line: string): string | undefined }) {
  return (
    <pre class="diff">
      {lines.map((line) => (
        <div class={CLASSES[markOf(line) ?? ""]}>{line || " "}</div>
      ))}
    </pre>
  );
}
