// Line-by-line differences, with added lines in green and removed lines in red.

import { structuredPatch } from "diff";

const COMPARISON_MS_MAX = 1000;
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

function Lines({ lines, markOf }: { lines: string[]; markOf(line: string): string | undefined }) {
  return (
    <pre class="diff">
      {lines.map((line) => (
        <div class={CLASSES[markOf(line) ?? ""]}>{line || " "}</div>
      ))}
    </pre>
  );
}
