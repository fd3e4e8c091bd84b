"""An upper bound on the work of a regular expression, which decides where it may run.

`re` backtracks at each choice: an alternation, or the end of a repetition. If the next character
can continue only one side of a choice, the other side fails without consuming anything. A pattern
with only such choices has one path through a text, and tries each of its nodes about once for each
character. Every other choice multiplies the number of paths.

Invariants: each approximation makes the bound larger, and an unknown construct makes it infinite.
"""

import importlib
import math
import re
import string
from typing import Any, NamedTuple

from faunadb.cache import memoized, text_bytes
from faunadb.errors import QueryError
from faunadb.fql.stdlib.regex.java import needs_unicode_tables, translate

# Each of these limits allows a few milliseconds.
PATTERN_CHARS_MAX = 256
TRANSLATED_CHARS_MAX = 1024
CLASS_CHARS_MAX = 30_000  # The compiler visits each character of each range.
VISITS_MAX = 500_000
WIDE_CLASS_CHARS = 2_000  # The cost of the table for a class with characters beyond Latin-1.
STACK_BYTES_MAX = 2 * 1024 * 1024
CHOICE_BYTES, GROUP_BYTES = 128, 16  # A pending choice saves the position of every group.

# A set of characters has a bit for each ASCII character, and one for all others.
_OTHER, _END_OF_PATTERN = 1 << 128, 1 << 129
_ANY = _END_OF_PATTERN - 1
_CASED = sum(1 << ord(letter) for letter in string.ascii_letters) | _OTHER
_parse = importlib.import_module("re._parser").parse  # It has no type declarations.


def is_quick(pattern: str, text_chars: int, later_letters: str = "") -> bool:
    """Return whether compiling a Java pattern and searching any text of this length are short."""
    rounded_up = text_chars | (15 if text_chars < 256 else 255)  # for fewer entries in the cache
    return len(pattern) <= PATTERN_CHARS_MAX and _is_quick(pattern, rounded_up, later_letters)


@memoized(lambda pattern, *_: text_bytes(pattern))
def _is_quick(pattern: str, text_chars: int, later_letters: str) -> bool:
    if needs_unicode_tables(pattern):
        return False
    try:
        if len(translated := translate(pattern, later_letters).text) > TRANSLATED_CHARS_MAX:
            return False
        tree = _parse(translated, re.ASCII)
        analysis = _Analysis(text_chars, ignores_case="(?i" in translated)
        visits = analysis.visits(tree)
    except QueryError, re.error, OverflowError:
        return False
    is_anchored = len(tree) and str(tree[0]) == "(AT, AT_BEGINNING_STRING)"
    starts = 1 if is_anchored else text_chars + 1
    choice_bytes: int = CHOICE_BYTES + GROUP_BYTES * tree.state.groups
    return (
        analysis.class_chars <= CLASS_CHARS_MAX
        and starts * visits * choice_bytes / CHOICE_BYTES <= VISITS_MAX
        and text_chars * analysis.choices * choice_bytes <= STACK_BYTES_MAX
    )


class _Cost(NamedTuple):
    first: int  # The characters with which a match can continue from the start of this part.
    paths: float = 1.0
    nodes: float = 1.0


class _Analysis:
    """A walk of a parsed pattern from right to left. `after` is `_Cost.first` of what follows."""

    def __init__(self, text_chars: int, *, ignores_case: bool) -> None:
        self._text_chars = text_chars
        self._ignores_case = ignores_case
        self.class_chars = self.choices = 0

    def visits(self, tree: Any) -> float:
        """Return the most nodes that a match from one position can visit."""
        _, paths, nodes = self._sequence(tree, _END_OF_PATTERN)
        longest: int = min(tree.getwidth()[1], self._text_chars)
        return paths * nodes * (longest + 1)

    def _sequence(self, tree: Any, after: int) -> _Cost:
        paths = 1.0
        nodes = 0.0
        for kind, value in reversed(tree.data):
            cost = self._node(kind.name, value, after)
            after = cost.first
            paths = paths * cost.paths
            nodes = nodes + cost.nodes
        return _Cost(after, paths, nodes + 1)

    def _node(self, kind: str, value: Any, after: int) -> _Cost:
        match kind:
            case "LITERAL" | "NOT_LITERAL" | "IN":
                ranges = _ranges(kind, value)
                self.class_chars += sum(high - low for low, high in ranges)
                if kind == "IN" and (self._ignores_case or any(high > 255 for _, high in ranges)):
                    self.class_chars += WIDE_CLASS_CHARS
                return _Cost(self._characters(kind, value), nodes=1 + len(ranges) / 4)
            case "AT":
                return _Cost(after)
            case "ASSERT" | "ASSERT_NOT":
                return _Cost(after, nodes=self.visits(value[1]))
            case "SUBPATTERN":
                return self._sequence(value[3], after)
            case "BRANCH":
                return self._alternation([self._sequence(one, after) for one in value[1]])
            case "MAX_REPEAT" | "MIN_REPEAT":
                return self._repetition(value[2], value[0], value[1], after)
        return _Cost(_ANY, math.inf)

    def _alternation(self, sides: list[_Cost]) -> _Cost:
        self.choices += 1
        first = shared = 0
        for side in sides:
            first, shared = first | side.first, shared | first & side.first
        paths = [side.paths for side in sides]
        return _Cost(first, sum(paths) if shared else max(paths), sum(side.nodes for side in sides))

    def _repetition(self, body: Any, least: int, most: int, after: int) -> _Cost:
        self.choices += 1
        if not body.getwidth()[0] and most > 1:
            return _Cost(_ANY, math.inf)
        first, paths, nodes = self._sequence(body, after | (self._start(body) if most > 1 else 0))
        rounds = min(most, self._text_chars + 1) or 1  # The body of `{0}` is still compiled.
        exits = max(0, rounds - least) + 1 if first & after else 1
        return _Cost(first if least else first | after, exits * paths**rounds, nodes + 1)

    def _start(self, tree: Any) -> int:
        """Return the characters with which `tree` can start, or all if that is not obvious."""
        if not tree.data:
            return _ANY
        kind, value = tree[0]
        if kind.name == "SUBPATTERN" or (kind.name == "MAX_REPEAT" and value[0]):
            return self._start(value[-1])
        return self._characters(kind.name, value)

    def _characters(self, kind: str, value: Any) -> int:
        members = [member.name for member, _ in value] if kind == "IN" else [kind]
        if not {"LITERAL", "NOT_LITERAL", "RANGE", "NEGATE"}.issuperset(members):
            return _ANY
        found = 0
        for low, high in _ranges(kind, value):
            found |= (2 << min(high, 128)) - (1 << min(low, 128))
        if members[0] in ("NOT_LITERAL", "NEGATE"):
            found = _ANY & ~found | _OTHER
        return found | _CASED if self._ignores_case and found & _CASED else found


def _ranges(kind: str, value: Any) -> list[tuple[int, int]]:
    """Return the inclusive ranges of code points that a literal or a class names."""
    if kind == "IN":
        return [one for member, content in value for one in _ranges(member.name, content)]
    return [value] if kind == "RANGE" else [(value, value)] if "LITERAL" in kind else []
