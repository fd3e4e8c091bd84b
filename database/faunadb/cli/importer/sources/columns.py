"""The guessing of the encoding and the column types of a CSV file, from all of its content."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress

import msgspec

from faunadb.cli.importer.sources.files import DAMAGE, SourceFile
from faunadb.cli.importer.sources.splitting import RECORD_BYTES_MAX, Line
from faunadb.fql.importing.messages import ColumnType
from faunadb.fql.importing.notations import BOOLEAN_PAIRS, MISSING, TimeReader
from faunadb.model.values import Date

NUMBER = re.compile(r"-?((0|[1-9][0-9]{0,17})(\.[0-9]+)?|\.[0-9]+)([eE][+-]?[0-9]{1,2})?")
_BOOLEAN_WORDS = frozenset(word for pair in BOOLEAN_PAIRS for word in pair)
_NOT_ASCII = re.compile(rb"[\x80-\xff]+")


def guess_columns(
    rows: Iterator[Line], times: TimeReader, missing: Collection[str]
) -> dict[str, ColumnType]:
    """Return the columns in which all cells with a value have one type other than a string.

    A number with a leading zero, such as a postal code, makes its column a string.
    """
    seen = defaultdict[str, set[str]](set)  # types, and the words for Booleans
    for row in rows:
        for name, cell in () if row.problem else msgspec.json.decode(row.text).items():
            kinds = seen[name]
            if "String" not in kinds and cell not in missing and (kind := _kind(cell, times)):
                kinds.add(kind)
    return {name: found for name, kinds in seen.items() if (found := _column_type(kinds))}


def _kind(cell: str, times: TimeReader) -> str | None:
    text = cell.strip()
    if (word := text.lower()) in MISSING:
        return None
    if word in _BOOLEAN_WORDS:
        return word
    if NUMBER.fullmatch(text):
        return "Number"
    found = times.read(text)
    return "String" if found is None else "Date" if isinstance(found, Date) else "Time"


def _column_type(kinds: set[str]) -> ColumnType | None:
    # A column of only "F" or "NO" is more likely to hold codes.
    if kinds in ({"true"}, {"false"}, *map(set, BOOLEAN_PAIRS)):
        return "Boolean"
    if kinds in ({"Time"}, {"Time", "Date"}):
        return "Time"
    return "Number" if kinds == {"Number"} else "Date" if kinds == {"Date"} else None


def is_western_text(file: SourceFile) -> bool:
    """Return whether a file is not UTF-8, and has single accented letters as Windows-1252 has.

    Other alphabets fill whole words with such bytes, and need `--encoding`.
    """
    balance = 0
    with suppress(*DAMAGE), file.open() as (content, _):
        while line := content.readline(RECORD_BYTES_MAX):
            for run in () if line.isascii() else _NOT_ASCII.finditer(line):
                with suppress(UnicodeDecodeError):
                    run[0].decode()
                    return False
                around = line[max(run.start() - 1, 0) : run.end() + 1]
                balance += 1 if len(run[0]) <= 2 and re.search(rb"\w", around) else -1
    return balance > 0
