"""The kinds of value that the cells of one column have, each with its first example."""

import re
from collections.abc import Collection, Sequence
from enum import Enum, auto
from itertools import filterfalse
from typing import NamedTuple

from faunadb.fql.importing.expected import Expected
from faunadb.fql.importing.messages import ColumnType, DateOrder
from faunadb.fql.importing.notations import (
    BOOLEAN_PAIRS,
    MISSING,
    TimeReader,
    is_rounded,
    is_shortened,
    plain_number,
)
from faunadb.model.values import Date
from faunadb.text import shortened

CELL_CHARACTERS_MAX = 64  # in a message
NUMBER = re.compile(r"-?((0|[1-9][0-9]{0,17})(\.[0-9]+)?|\.[0-9]+)([eE][+-]?[0-9]{1,3})?|-?inf")
_BOOLEAN_WORDS = frozenset(word for pair in BOOLEAN_PAIRS for word in pair)
# An IP address or a telephone number, which resembles a number with thousands
_CODE = re.compile(r"\d+(\.\d{3}){3}|\d+( \d+)+")
_LOCAL_DATE = re.compile(
    r"\d\d?(\.|[-/]|\. )\d\d?\1\d{4}\b|\d\d?/\d\d?/\d\d\b|\d\d([-.])\d\d\2\d\d\b"
)
_SHORT_YEAR = re.compile(r"\d+\D+\d+\D+\d\d\b")
_ORDERS: tuple[DateOrder, ...] = ("dmy", "mdy", "ymd")


class Kind(Enum):
    """What a cell shows about its column. A cell can have several kinds."""

    INTEGER = auto()
    POINT = auto()  # a number that needs a decimal point, such as 1.5 or 1,234,567
    COMMA = auto()  # a number that needs a decimal comma
    POINT_OR_THOUSANDS = auto()  # 1.234
    COMMA_OR_THOUSANDS = auto()  # 1,234
    PADDED = auto()  # one of the last two that ends in a zero
    ROUNDED = auto()  # a number with more digits than a double
    SHORTENED = auto()  # 4.00638E+12
    DATE = auto()
    TIME = auto()
    DAY_FIRST = auto()
    MONTH_FIRST = auto()
    DAY_OR_MONTH_FIRST = auto()
    SHORT_YEAR = auto()
    BOOLEAN = auto()
    CODE = auto()  # digits that must stay text, such as 01234
    TEXT = auto()


NUMBERS = frozenset(
    {Kind.INTEGER, Kind.POINT, Kind.COMMA, Kind.POINT_OR_THOUSANDS, Kind.COMMA_OR_THOUSANDS}
)
TIMES = frozenset({Kind.DATE, Kind.TIME})
# The usual cells of a kind. Once a column has the kind, they are skipped without a call in Python.
_USUAL = {
    Kind.INTEGER: r"-?(?:0|[1-9]\d{0,14})",
    Kind.POINT: r"-?(?:0|[1-9]\d{0,6})\.\d{1,7}",
    Kind.COMMA: r"-?(?:0|[1-9]\d{0,6}),\d{1,7}",
}
_YEAR_FIRST = r"\d{4}-.*"
# The notations in which different cells are different numbers. `\D*` is a missing value.
_SHORTEST = re.compile(r"-?(0|[1-9]\d*)([.,]\d*[1-9])?|\D*")
_FIXED = r"-?(0|[1-9]\d*)[.,]\d{%d}|\D*"


class Cell(NamedTuple):
    line: int
    text: str

    def __str__(self) -> str:
        return f'"{shortened(self.text, CELL_CHARACTERS_MAX)}" in line {self.line}'


class Column:
    """The examined cells of a column. `expected` is its type, or None if that must be guessed."""

    def __init__(
        self, expected: Expected | None, times: TimeReader, missing: Collection[str]
    ) -> None:
        self.expected = expected
        self._times = times
        self._missing = missing
        self._local_times = {order: TimeReader(order=order) for order in _ORDERS}
        self._words: set[str] = set()
        self._notations: list[re.Pattern[str]] | None = None
        self._balance = 0  # the cells with a type, less the others
        self.examples: dict[Kind, Cell] = {}
        self.has_values = False

    @property
    def is_examined(self) -> bool:
        """Whether further cells can change how the column is read."""
        if (expected := self.expected) is None:
            return self.examples.keys().isdisjoint({Kind.TEXT, Kind.CODE})
        is_affected = expected.has_numbers or expected.has_times or bool(expected.collections)
        return is_affected and not expected.has_strings

    @property
    def is_mostly_typed(self) -> bool:
        """Whether most of the examined cells are numbers or times."""
        return self._balance > 0

    @property
    def has_one_notation(self) -> bool:
        """Whether different cells are certainly different numbers."""
        return self._notations != []

    def add(self, lines: Sequence[int], cells: Sequence[str]) -> None:
        self.has_values = self.has_values or any(cells)
        if not self.is_examined:
            return
        distinct = dict.fromkeys(cells)
        distinct.pop("", None)
        usual = [pattern for kind, pattern in _USUAL.items() if kind in self.examples]
        usual += [] if self.expected is None else [_YEAR_FIRST]
        unusual = [*filterfalse(re.compile("|".join(usual), re.ASCII).fullmatch, distinct)]
        self._balance += len(distinct) - len(unusual)
        for cell in unusual:
            kinds = () if cell in self._missing else self._kinds(cell.strip())
            for kind in kinds:
                if kind not in self.examples:
                    self.examples[kind] = Cell(lines[cells.index(cell)], cell.strip())
            self._balance += -1 if Kind.TEXT in kinds or Kind.BOOLEAN in kinds else bool(kinds)
        if not NUMBERS.isdisjoint(self.examples):
            self._narrow_notations(distinct)

    def _narrow_notations(self, cells: Collection[str]) -> None:
        if self._notations is None:
            first = min(cell for kind, cell in self.examples.items() if kind in NUMBERS)
            decimals = len(re.split("[.,]", first.text)[-1])
            self._notations = [_SHORTEST, re.compile(_FIXED % decimals)]
        self._notations = [each for each in self._notations if all(map(each.fullmatch, cells))]

    def _kinds(self, text: str) -> tuple[Kind, ...]:
        if (word := text.lower()) in MISSING:
            return ()
        if word in _BOOLEAN_WORDS:
            self._words.add(word)
            return (Kind.BOOLEAN,)
        expected = self.expected
        if expected is None or not expected.has_times:
            kinds = self._number_kinds(text)
            if kinds or expected is not None:
                return (*kinds, Kind.SHORTENED) if is_shortened(text) else kinds
        return self._time_kinds(text) or (Kind.TEXT,)

    def _number_kinds(self, text: str) -> tuple[Kind, ...]:
        point, comma = plain_number(text, "."), plain_number(text, ",")
        if (plain := point or comma) is None:
            return ()
        if self.expected is None:
            if not NUMBER.fullmatch(plain) or _CODE.fullmatch(text):
                return (Kind.CODE,)
            if not plain.lstrip("-").isdecimal() and is_rounded(plain):
                return Kind.ROUNDED, Kind.POINT if point else Kind.COMMA
        if point is None or comma is None:
            return (Kind.POINT if point else Kind.COMMA,)
        if point == comma:
            return (Kind.INTEGER,)
        kind = Kind.POINT_OR_THOUSANDS if "." in text else Kind.COMMA_OR_THOUSANDS
        return (kind, Kind.PADDED) if text.endswith("0") else (kind,)

    def _time_kinds(self, text: str) -> tuple[Kind, ...]:
        if (found := self._times.read(text)) is not None:
            return (Kind.DATE if isinstance(found, Date) else Kind.TIME,)
        if not _LOCAL_DATE.match(text):
            return ()
        day_first, month_first, year_first = (
            each.read(text) for each in self._local_times.values()
        )
        if (found := day_first or month_first or year_first) is None:
            return ()
        kind = Kind.DATE if isinstance(found, Date) else Kind.TIME
        if _SHORT_YEAR.match(text):
            return kind, Kind.SHORT_YEAR
        # No country writes dots after a month that comes first.
        if day_first and (not month_first or "." in text[:3]):
            return kind, Kind.DAY_FIRST
        return kind, Kind.DAY_OR_MONTH_FIRST if day_first else Kind.MONTH_FIRST

    def guessed_type(self) -> ColumnType | None:
        """Return the type that all cells with a value have, or None for strings."""
        kinds = self.examples.keys()
        families = [each for each in (NUMBERS, TIMES, {Kind.BOOLEAN}) if kinds & each]
        if len(families) != 1 or kinds & {Kind.TEXT, Kind.CODE}:
            return None
        if Kind.BOOLEAN in kinds:  # A column of only "F" or "NO" is more likely to hold codes.
            is_boolean = self._words in ({"true"}, {"false"}, *map(set, BOOLEAN_PAIRS))
            return "Boolean" if is_boolean else None
        return "Number" if kinds & NUMBERS else "Time" if Kind.TIME in kinds else "Date"
