// The structure of a schema file, and the three-way merge that follows it.
//
// A merge of plain lines can align one definition with a similar one, and so move an edit. Here two
// blocks are merged only if they have the same head, such as `role clerk {`, and no other block
// beside them has it. Every other block is merged as a whole.

import { diff3Merge } from "node-diff3";

/** A line, or the lines up to the end of the brackets that it opens. */
interface Block {
  text: string;
  /** The text without its comments and strings. */
  code: string;
  /** The text around and between its brackets, if they are one pair on lines of their own. */
  parts?: { head: string; body: string; tail: string };
}

const TOKEN = /\/\/.*|\/\*[^]*?(?:\*\/|$)|"(?:\\[^]|[^"\\])*"|'(?:\\[^]|[^'\\])*'|[^]/g;
const DEFINITION = /\b(collection|function|role|access\s+provider)\s+(\w+)/;

/** Split `text` without loss. In a file, a block also has the annotations of its definition. */
function blocksOf(text: string, isFile: boolean): Block[] {
  const blocks: Block[] = [];
  let [start, depth, code] = [0, 0, ""];
  // The end of each line inside the brackets, and how often the block has returned to its own level.
  let [ends, returns] = [[] as number[], 0];
  function finish(end: number) {
    const [first, last] = [ends[0], ends.at(-1)];
    const parts =
      depth === 0 && returns === 1
        ? {
            head: text.slice(start, first),
            body: text.slice(first, last),
            tail: text.slice(last, end),
          }
        : undefined;
    blocks.push({ text: text.slice(start, end), code, parts });
    [start, code, ends, returns] = [end, "", [], 0];
  }
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    code += token.length === 1 ? token : " ";
    if ("([{".includes(token)) depth += 1;
    if (")]}".includes(token) && --depth === 0 && ends.length) returns += 1;
    if (token !== "\n") continue;
    if (depth > 0) ends.push(index + 1);
    else if (isFile ? /^\s*$|\}[\s;]*$/.test(code) : !/^\s*\{/.test(text.slice(index)))
      finish(index + 1);
  }
  if (start < text.length) finish(text.length);
  return blocks;
}

/** Return the text of each definition, with the comments before it, by a name such as "role a". */
export function definitionsIn(text: string): Map<string, string> {
  const found = new Map<string, string>();
  let lead = "";
  for (const block of blocksOf(text, true)) {
    lead += block.text;
    const name = DEFINITION.exec(block.code)?.slice(1).join(" ");
    if (!name) continue;
    found.set(name, (found.get(name) ?? "") + lead.trim() + "\n");
    lead = "";
  }
  return lead.trim() ? found.set("end of the file", `${lead.trim()}\n`) : found;
}

/** Return the definitions that differ. One that a text does not have is "". */
export function changedDefinitions(before: string, after: string) {
  const [old, current] = [definitionsIn(before), definitionsIn(after)];
  return [...new Set([...old.keys(), ...current.keys()])]
    .map((name) => ({ name, before: old.get(name) ?? "", after: current.get(name) ?? "" }))
    .filter((each) => each.before !== each.after);
}

function mergeBlocks(versions: string[], isFile: boolean): string | undefined {
  const [own, base, other] = versions;
  if (own === base || own === other) return other;
  if (other === base) return own;
  const lists = versions.map((text) => blocksOf(text, isFile));
  const byHead = lists.map((blocks) => Map.groupBy(blocks, ({ parts }) => parts?.head));
  for (const head of byHead[0]!.keys()) {
    const found = byHead.map((groups) => groups.get(head));
    if (head === undefined || found.some((group) => group?.length !== 1)) continue;
    const same = found.map((group) => group![0]!);
    const { tail } = same[0]!.parts!;
    if (same.some(({ parts }) => parts!.tail !== tail)) continue;
    const body = mergeBlocks(
      same.map(({ parts }) => parts!.body),
      false,
    );
    if (body === undefined) return undefined;
    for (const block of same) block.text = head + body + tail;
  }
  const texts = lists.map((blocks) => blocks.map(({ text }) => text));
  const regions = diff3Merge(texts[0]!, texts[1]!, texts[2]!);
  if (regions.some((region) => region.conflict)) return undefined;
  return regions.flatMap((region) => region.ok).join("");
}

/** Return a file with both edits of `base`, or undefined if they conflict. */
export function mergeFile(base: string, own: string, other: string): string | undefined {
  const ended = (text: string) => (text === "" || text.endsWith("\n") ? text : `${text}\n`);
  return mergeBlocks([own, base, other].map(ended), true);
}
