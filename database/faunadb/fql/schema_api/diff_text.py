"""The `textual` schema diff, which lists the changed lines of each file in Fauna's format.

    main.fsl
    @ line 1 to 4
      collection A {
    -   a: Int
    +   a: String
      }

Note: as in Fauna's output, each removed line is directly followed by the line that replaces it.
"""

from collections.abc import Iterator, Mapping
from difflib import SequenceMatcher
from itertools import accumulate, pairwise, zip_longest

CONTEXT_LINES = 3
HUNK_GAP_LINES = 7  # This many unchanged lines separate two hunks.
_Row = tuple[str | None, str | None]  # The old and the new line. None means absent.


def textual_diff(before: Mapping[str, str], after: Mapping[str, str]) -> str:
    """Return the changed lines of each file, with three lines of context."""
    sections = []
    for name in sorted({*before, *after}):
        old = before.get(name, "")
        new = after.get(name, "")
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
    """Yield the lines of each hunk: changes fewer than `HUNK_GAP_LINES` unchanged lines apart."""
    changed = [number for number, (old, new) in enumerate(rows) if old != new]
    hunk_starts = [
        at
        for at, (previous, current) in enumerate(pairwise(changed), 1)
        if current - previous > HUNK_GAP_LINES
    ]
    counts = [0, *(int(new is not None) for _, new in rows)]
    lines = list(accumulate(counts))  # The number of lines of the new text before each row.
    for first, stop in pairwise([0, *hunk_starts, len(changed)] if changed else []):
        start = max(0, changed[first] - CONTEXT_LINES)
        end = min(len(rows), changed[stop - 1] + CONTEXT_LINES + 1)
        # As in Fauna's output, the last line number counts some removed lines if they are at the
        # end of the file.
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
