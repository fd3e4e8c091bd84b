"""The decision on how the fields of a plain file are read, from all of its rows.

It precedes the first batch, because an import never corrects a document. A cell such as `1.500` or
`01/02/2024` has two meanings. An option decides, or else the other cells of its column, or else the
other columns. If none does, the import stops. It also stops if a guessed type differs from the one
that the field already has, unless that is `String`, which holds every cell exactly.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, get_args

import msgspec

from faunadb.cli.importer.choices import Choices
from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.sources.columns import NUMBERS, TIMES, Column, Kind
from faunadb.cli.importer.sources.contents import DataFile
from faunadb.cli.importer.sources.formats import RecordReader
from faunadb.cli.importer.sources.tables import Table
from faunadb.cli.importer.spellings import Spellings
from faunadb.fql.importing.conversions import chosen_types, declared_types
from faunadb.fql.importing.messages import (
    CollectionShape,
    ColumnType,
    DateOrder,
    DecimalMark,
    Notation,
)
from faunadb.fql.importing.notations import FIRST_SHORT_YEAR, plain_number
from faunadb.fql.importing.scalars import CUT_OFF

JSON_CHUNK_RECORDS = 200
_MARKS: dict[Kind, DecimalMark] = {Kind.POINT: ".", Kind.COMMA: ","}
_DOUBTFUL_MARKS: dict[Kind, DecimalMark] = {
    Kind.POINT_OR_THOUSANDS: ".",
    Kind.COMMA_OR_THOUSANDS: ",",
}
_ORDERS: dict[Kind, DateOrder] = {Kind.DAY_FIRST: "dmy", Kind.MONTH_FIRST: "mdy"}
_DECIMAL_OPTION = "Pass the decimal mark with --decimal '.' or --decimal ','."
_ORDER_OPTION = "Pass the order of day, month and year with --date-order dmy, mdy or ymd."


@dataclass
class Reading:
    """How one file is read. `columns` and `notations` are those of its batches.

    `fields` have a value in some row. `explained` stay strings, for a reason in `warnings`.
    `variant` is a suffix for the file's digest. It is empty if every line below the first is sent
    as it is, and otherwise differs from that of any other selection of rows.
    """

    columns: dict[str, ColumnType] = field(default_factory=dict)
    notations: dict[str, Notation] = field(default_factory=dict)
    fields: set[str] = field(default_factory=set)
    explained: set[str] = field(default_factory=set)
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    variant: str = ""


class _Undecided(Exception):
    """The file does not show the notation of a column. The message has the cell and the option."""


class _Inconsistent(_Undecided):
    """The cells of a column have different notations."""


def find_reading(
    data: DataFile,
    collections: Mapping[str, CollectionShape],
    choices: Choices,
    known_types: Mapping[str, set[str]],
) -> Reading:
    """Examine a file of plain rows. Raises `ImportFailed` if it is ambiguous.

    `known_types` has the types that the undeclared fields have so far. This file's are added to it.
    """
    return _Examination(data, collections, choices).decide(known_types)


class _Examination:
    def __init__(
        self, data: DataFile, collections: Mapping[str, CollectionShape], choices: Choices
    ) -> None:
        self._data = data
        self._choices = choices
        self._layout = layout = data.format.layout
        # Commas separate cells mostly where the decimal mark is a point.
        self._prefers_point = layout is None or layout.delimiter == ","
        self._reading = Reading()
        types = declared_types(collections[data.collection], collections)
        self._reading.warnings += self._undeclared_columns(types)
        types.update(chosen_types(choices.types_of(data.collection), collections))
        times = choices.times()
        self._columns = {
            name: Column(types.get(name), times, choices.missing)
            for name in (types if layout is None else layout.names)
        }
        for name, lines, cells in self._cells():
            self._columns[name].add(lines, cells)
        self._file_kinds = {
            kind
            for column in self._columns.values()
            if column.expected or column.guessed_type()
            for kind in column.examples
        }

    def _undeclared_columns(self, declared: Collection[str]) -> Iterator[str]:
        """Yield a warning for each column that misses the schema for a usual reason."""
        names = set(self._layout.names if self._layout else ())
        absent = {name.lower(): name for name in declared if name not in names}
        for name in sorted(names.difference(declared)):
            if similar := absent.get(name.lower()):
                yield (
                    f"The column {name} is not the declared field {self._subject(similar)}, "
                    "because names are case-sensitive. Rename the column."
                )
            elif declared and name == "column_1":
                yield (
                    "The first column has no name, and is read as column_1. If it is the index of "
                    "pandas, write the file with index=False."
                )

    def _cells(self) -> Iterator[tuple[str, Sequence[int], Sequence[str]]]:
        """Read the file, and yield parts of columns: the name, the lines and the cells."""
        if (layout := self._layout) is None:
            yield from self._json_strings()
            return
        with self._data.file.open() as (content, _):
            table = Table(content, layout)
            for chunk in table.chunks():
                if rows := [row for row in chunk if not row[2]]:
                    lines, cells, _ = zip(*rows, strict=True)
                    for name, column in zip(layout.names, zip(*cells, strict=True), strict=True):
                        yield name, lines, column
        selection = layout.header_line - 1, layout.skips_spaces, table.omitted_count
        self._reading.variant = f"+{selection}" if any(selection) else ""

    def _json_strings(self) -> Iterator[tuple[str, Sequence[int], Sequence[str]]]:
        names = [name for name, column in self._columns.items() if column.is_examined]
        data = self._data
        with data.file.open() as (content, _):
            lines = RecordReader(data.file, data.format, data.collection).records(content)
            rows = ((line.number, _strings(line.text, names)) for line in lines)
            while names and (chunk := [*islice(rows, JSON_CHUNK_RECORDS)]):
                numbers, strings = zip(*chunk, strict=True)
                for name, column in zip(names, zip(*strings, strict=True), strict=True):
                    yield name, numbers, column

    def decide(self, known_types: Mapping[str, set[str]]) -> Reading:
        reading = self._reading
        doubts = []
        guessed = {
            name: known_types[name]
            for name, column in self._columns.items()
            if name in known_types and column.expected is None and column.has_values
        }
        for name, column in self._columns.items():
            if guessed.get(name) == {"String"} and column.guessed_type():
                reading.notes.append(f"{self._subject(name)} holds strings, as in earlier rows.")
                reading.explained.add(name)
                continue
            try:
                self._require_all_digits(name, column)
                self._decide_column(name, column)
            except _Undecided as error:
                doubts.append(f"{self._subject(name)}: {error}")
                if column.expected is None:
                    doubts[-1] += f" To keep it as text, pass {self._type_option(name, 'String')}."
        if not doubts:
            self._compare_spellings()
            doubts += self._match_known_types(guessed)
        if doubts:
            start = f"{self._data.file.name} can be read in several ways, so no row was imported."
            raise ImportFailed("\n".join([start, *doubts]))
        reading.fields = {name for name, column in self._columns.items() if column.has_values}
        if self._layout and self._layout.titles:
            reading.notes.append(
                f"{self._data.file.name} has its header in line {self._layout.header_line}. The "
                f"lines above it were not imported: {', '.join(self._layout.titles)}."
            )
        return reading

    def _match_known_types(self, known_types: Mapping[str, set[str]]) -> Iterator[str]:
        """Add the type of each column to the known ones, or yield a doubt if it differs."""
        for name, known in known_types.items():
            examples = self._columns[name].examples
            guess = self._reading.columns.get(name, "String")
            if not examples:  # Every cell stands for a missing value, unless it stays a string.
                for kind in get_args(ColumnType):
                    if known == {kind}:
                        self._reading.columns[name] = kind
            elif not known or guess in known:
                known.add(guess)
            else:
                cell = examples.get(Kind.TEXT) or examples.get(Kind.CODE) or min(examples.values())
                yield (
                    f"{self._subject(name)}: {cell} would be a {guess}, but earlier rows have a "
                    f"{min(known)}. Pass {self._type_option(name, min(known))} to convert the "
                    f"column, or {self._type_option(name, guess)}."
                )

    def _require_all_digits(self, name: str, column: Column) -> None:
        cell = column.examples.get(Kind.SHORTENED)
        if cell and column.expected is None and column.guessed_type():
            raise _Undecided(
                f"{cell} may be a long code. {CUT_OFF} If it is a measurement, pass "
                f"{self._type_option(name, 'Double')}."
            )

    def _decide_column(self, name: str, column: Column) -> None:
        """Record the type and the notation of a column. Raises `_Undecided`."""
        examples = column.examples
        guess = None if column.expected else column.guessed_type()
        if column.expected is None and guess is None:
            if Kind.TEXT in examples and column.is_mostly_typed and Kind.CODE not in examples:
                wanted = "Number" if examples.keys() & NUMBERS else "Time"
                wanted = "Date" if examples.keys() & TIMES == {Kind.DATE} else wanted
                self._keep_strings(name, f"{examples[Kind.TEXT]} is not a {wanted}.", wanted)
            return
        if guess and Kind.ROUNDED in examples:
            self._keep_strings(name, f"a Double would round {examples[Kind.ROUNDED]}.")
            return
        try:
            notation = Notation(self._decimal(column), self._date_order(column))
        except _Inconsistent as error:
            if guess is None:
                raise
            self._keep_strings(name, str(error), guess)
            return
        if guess:
            self._reading.columns[name] = guess
        if notation != Notation():
            self._reading.notations[name] = notation
        if notation.decimal and Kind.POINT not in examples and not self._choices.decimal:
            mark = "comma" if notation.decimal == "," else "point"
            self._reading.notes.append(f"{self._subject(name)} is read with a decimal {mark}.")
        if notation.date_order and not self._choices.date_order:
            first = "day" if notation.date_order == "dmy" else "month"
            self._reading.notes.append(f"{self._subject(name)} is read with the {first} first.")

    def _decimal(self, column: Column) -> DecimalMark:
        examples = column.examples
        if not examples.keys() & NUMBERS:
            return ""
        needed = {mark: examples[kind] for kind, mark in _MARKS.items() if kind in examples}
        if chosen := self._choices.decimal:
            if column.expected is None and (others := needed.keys() - {chosen}):
                raise _Inconsistent(f"{needed[others.pop()]} does not fit --decimal '{chosen}'.")
            return chosen
        if len(needed) > 1:
            raise _Inconsistent(f"{needed['.']} contradicts {needed[',']}. {_DECIMAL_OPTION}")
        in_file = {mark for kind, mark in _MARKS.items() if kind in self._file_kinds}
        if "," in needed and "." in in_file and self._prefers_point and column.expected is None:
            raise _Inconsistent(f"{needed[',']} has a comma, but other columns have points.")
        return next(iter(needed), None) or self._doubtful_decimal(column, in_file)

    def _doubtful_decimal(self, column: Column, in_file: set[DecimalMark]) -> DecimalMark:
        """Return the mark of a column in which every separator could be that of thousands."""
        examples = column.examples
        seen = {mark: examples[kind] for kind, mark in _DOUBTFUL_MARKS.items() if kind in examples}
        if not seen:
            return ""
        # A program that pads 1.5 to 1.500 would pad 12 too, so this separates thousands.
        has_thousands = Kind.PADDED in examples and Kind.INTEGER in examples
        likely = in_file or ({"."} if self._prefers_point and "," not in seen else set())
        if len(likely) == len(seen) == 1:
            (mark,) = likely
            if mark in seen:
                is_plausible = not has_thousands
            else:  # In a comma-separated file, cells such as "1,2" can be lists.
                is_plausible = has_thousands or mark == "." or not self._prefers_point
            if is_plausible:
                return mark
        cell = min(seen.values())
        readings = sorted({f"{float(plain_number(cell.text, mark) or 0):g}" for mark in (".", ",")})
        raise _Undecided(f"{cell} can be {' or '.join(readings)}. {_DECIMAL_OPTION}")

    def _date_order(self, column: Column) -> DateOrder:
        examples = column.examples
        if self._choices.date_order:
            return self._choices.date_order
        if cell := examples.get(Kind.SHORT_YEAR):
            raise _Undecided(
                f"{cell} has a year of two digits. {_ORDER_OPTION} The years are then those from "
                f"{FIRST_SHORT_YEAR} to {FIRST_SHORT_YEAR + 99}."
            )
        needed = {order: examples[kind] for kind, order in _ORDERS.items() if kind in examples}
        if len(needed) > 1:
            raise _Inconsistent(f"{needed['dmy']} contradicts {needed['mdy']}. {_ORDER_OPTION}")
        if needed or (cell := examples.get(Kind.DAY_OR_MONTH_FIRST)) is None:
            return next(iter(needed), "")
        in_file = [order for kind, order in _ORDERS.items() if kind in self._file_kinds]
        if len(in_file) == 1:
            return in_file[0]
        raise _Undecided(f"{cell} can begin with the day or the month. {_ORDER_OPTION}")

    def _compare_spellings(self) -> None:
        """Read the file again for the columns in which different cells could be one number."""
        reading = self._reading
        marks = {
            name: reading.notations.get(name, Notation()).decimal
            for name, column in self._columns.items()
            if not column.has_one_notation and (column.expected or name in reading.columns)
        }
        spellings = Spellings()
        for name, _, cells in self._cells() if marks else ():
            if name in marks:
                spellings.add(name, cells, marks[name])
        for name, finding in spellings.findings():
            if reading.columns.pop(name, None):
                self._keep_strings(name, f"as numbers, {finding}.", "Number")
            else:
                reading.warnings.append(
                    f"In {self._subject(name)}, {finding}. If they are codes or versions, set the "
                    "field's type to String."
                )

    def _keep_strings(self, name: str, reason: str, wanted: str = "") -> None:
        remedy = wanted and f" To convert it anyway, pass {self._type_option(name, wanted)}."
        self._reading.warnings.append(f"{self._subject(name)} holds strings: {reason}{remedy}")
        self._reading.explained.add(name)

    def _subject(self, name: str) -> str:
        return f"{self._data.collection}.{name}"

    def _type_option(self, name: str, type_name: str) -> str:
        return f"--type '{self._subject(name)}={type_name}'"


def _strings(line: bytes, names: Sequence[str]) -> list[str]:
    """Return the named fields of a JSON record, with "" for each that is not a string."""
    json: dict[str, Any] = {}
    with suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        json = msgspec.json.decode(line, type=dict[str, Any])
    return [text if type(text := json.get(name)) is str else "" for name in names]
