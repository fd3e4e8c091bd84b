"""Which lines of the files would a push change? The textual difference.

    main.fsl
    @ line 1 to 4
      collection A {
    -   a: Int
    +   a: String
      }

Trap: lines that take each other's place stand in pairs, as the original has them.
"""

from collections.abc import Iterator, Mapping
from difflib import SequenceMatcher
from itertools import accumulate, pairwise, zip_longest

CONTEXT_LINES = 3
HUNK_GAP_LINES = 7  # so many equal lines divide two changes
_Row = tuple[str | None, str | None]  # a line before and after; the same one when nothing changed


def textual_diff(before: Mapping[str, str], after: Mapping[str, str]) -> str:
    """Return the changed lines of each file with three lines around them."""
    sections = []
    for name in sorted({*before, *after}):
        old, new = before.get(name, ""), after.get(name, "")
        if old != new:
            lines = [name, *_hunks(list(_rows(old.splitlines(), new.splitlines())))]
            sections.append("".join(f"{line}\n" for line in lines))
    return "\n".join(sections)


def _rows(old: list[str], new: list[str]) -> Iterator[_Row]:
    matcher = SequenceMatcher(None, old, new, autojunk=False)
    for opcode, start, end, new_start, new_end in matcher.get_opcodes():
        if opcode == "equal":
            yield from ((line, line) for line in old[start:end])
        else:
            yield from zip_longest(old[start:end], new[new_start:new_end])


def _hunks(rows: list[_Row]) -> Iterator[str]:
    """A hunk is changes with fewer than `APART_LINES` equal lines between them."""
    changed = [number for number, (old, new) in enumerate(rows) if old != new]
    hunk_starts = [
        at
        for at, (previous, current) in enumerate(pairwise(changed), 1)
        if current - previous > HUNK_GAP_LINES
    ]
    counts = [0, *(int(new is not None) for _, new in rows)]
    lines = list(accumulate(counts))  # of the new text, before a row
    for first, stop in pairwise([0, *hunk_starts, len(changed)] if changed else []):
        start = max(0, changed[first] - CONTEXT_LINES)
        end = min(len(rows), changed[stop - 1] + CONTEXT_LINES + 1)
        # the original's end: where a text ends in lines that are gone, it counts some of them
        last = min(lines[changed[stop - 1] + 1] + CONTEXT_LINES, len(rows))
        yield f"@ line {lines[start] + 1} to {last}"
        for old, new in rows[start:end]:
            yield from _format_row(old, new)


def _format_row(old: str | None, new: str | None) -> Iterator[str]:
    if old == new:
        yield f"  {old}" if old else ""
        return
    if old is not None:
        yield f"- {old}" if old else "-"
    if new is not None:
        yield f"+ {new}" if new else "+"
