"""The rejects file and the summary of an import."""

import json
import os
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from functools import partial
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any, TextIO

from faunadb.cli.importer.duplicates import Duplicates
from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.fields import FieldSurvey
from faunadb.cli.importer.sources.contents import DataFile, Source
from faunadb.cli.importer.sources.splitting import Line
from faunadb.cli.output import aligned, echo, erase_line
from faunadb.fql.importing.messages import EXAMPLES_MAX, BatchResult, Note, NoteKind

REJECTS_SHOWN_MAX = 20
SUBJECTS_MAX = 1000  # Further notes are merged by collection and kind.
_WARNINGS = (NoteKind.ROUNDED_NUMBER, NoteKind.DEFINITION_KEPT)
_NOTES = {
    NoteKind.COLLECTION_CREATED: "The collection {subject} has no schema and starts without one.",
    NoteKind.DEFINITION_KEPT: "The {subject} exists with another definition, which is kept.",
    NoteKind.LEGACY_NAME: "The {subject} keeps its legacy name, which FQL must pass as a string.",
    NoteKind.STALE_MIGRATIONS: "The {subject} has a stale migrations block, which is not applied.",
    NoteKind.SCHEMA_PROBLEM: "Accepted, but to be fixed in the {subject}",
    NoteKind.EXPIRED: "{count} expired (ttl has passed), not imported",
    NoteKind.DUPLICATE: "{count} duplicate in the unique constraint {subject}, imported",
    NoteKind.WRONG_TYPE: "{count} with a field {subject} that contradicts the schema, imported",
    NoteKind.DELETED_COLLECTION: "{count} in {subject} referring to a deleted collection, kept as "
    "a dangling reference",
    NoteKind.MISSING_DEFINITION: "{count} in {subject} referring to a schema item other than an "
    "existing collection or function, kept as an object with its name",
    NoteKind.COMPUTED_DROPPED: "{count} of the computed field {subject}, not stored",
    NoteKind.GUESSED_REFERENCE: "{count} in {subject} guessed to be a reference",
    NoteKind.GUESSED_TYPE: "{count} with a guessed type: {subject}",
    NoteKind.KEPT_STRING: "{count} in {subject} kept as a string, although it resembles a time or "
    "date, because the schema declares no type",
    NoteKind.KEPT_OBJECT: "{count} in {subject} kept as an object, although it resembles a "
    "reference, because its collection is unknown",
    NoteKind.INEXACT_NUMBER: "{count} in {subject} above 2^53, which JavaScript may have rounded",
    NoteKind.ROUNDED_NUMBER: "{count} in {subject} rounded to the 15 to 17 digits of a Double. To "
    "keep every digit, quote the numbers in the file",
    NoteKind.NOT_METADATA: "{count} with a value that cannot be the document's {subject}, stored "
    "as data.{subject}",
    NoteKind.MISSING_VALUE: "{count} in {subject} read as a missing value",
}


@dataclass
class Counts:
    """The outcomes of the records of one collection, as in `BatchResult`."""

    read: int = 0
    imported: int = 0
    repeated: int = 0
    existing: int = 0
    expired: int = 0
    rejected: int = 0
    deleted: int = 0
    unchecked: int = 0
    dangling: int = 0
    expiring: int = 0
    first_expiry_us: int = 2**63
    stored: int | None = None  # the number of documents after the import


@dataclass
class _Occurrences:
    count: int = 0
    places: list[tuple[str, int]] = field(default_factory=list)  # file names and lines


class RejectsFile:
    """The rejected records of all databases. `resources` closes the file, if there is one."""

    def __init__(self, path: Path, resources: ExitStack) -> None:
        self.path = path
        self.count = 0
        self._resources = resources
        self._file: TextIO | None = None

    def add(self, data: DataFile, line: Line, reason: str) -> None:
        self.count += 1
        if self.count <= REJECTS_SHOWN_MAX:
            erase_line()
            echo(_printable(f"{data.file.name}:{line.number}: rejected: {reason}"), err=True)
        entry = {"file": data.file.name, "line": line.number, "reason": reason}
        entry["text"] = (line.original or line.text).decode(errors="backslashreplace")
        try:
            if self._file is None:
                opener = partial(os.open, mode=0o600)  # It can hold password hashes.
                self._file = self._resources.enter_context(
                    open(self.path, "w", buffering=1, opener=opener)  # noqa: SIM115
                )
            self._file.write(json.dumps(entry) + "\n")
        except OSError as error:
            raise ImportFailed(
                f"cannot write the rejects file {self.path}: {error.strerror}. "
                "Choose another with --rejects."
            ) from None


class Report:
    """The results for one database. That of the topmost has all others in `databases`, by path."""

    def __init__(self, rejects: RejectsFile, source: Source, *, is_dry_run: bool) -> None:
        self.rejects = rejects
        self._is_dry_run = is_dry_run
        self._notes = defaultdict[tuple[str, NoteKind, str], _Occurrences](_Occurrences)
        self._began_s = time.monotonic()
        self.counts = defaultdict[str, Counts](Counts)
        self.duplicates = Duplicates()
        self.definitions_count = 0
        self.ignored = source.ignored
        self.problems = list(source.problems)
        self.notes: list[str] = []
        self.warnings = list(source.warnings)
        self.databases: dict[str, Report] = {}
        self.surveys: dict[str, FieldSurvey] = {}

    @property
    def is_complete(self) -> bool:
        """Whether no database has a rejected record or another problem."""
        return not any(each.has_problems for each in (self, *self.databases.values()))

    @property
    def has_problems(self) -> bool:
        """Whether this database has a rejected record or another problem."""
        return bool(self.problems) or any(counts.rejected for counts in self.counts.values())

    def rate_text(self) -> str:
        count = sum(counts.read for counts in self.counts.values())
        rate = count / max(time.monotonic() - self._began_s, 1e-3)
        return f"{count:,} records, {rate:,.0f}/s"

    def add_access_rules(self, names: Sequence[str]) -> None:
        verb = "would create" if self._is_dry_run else "created"
        self.notes += [f"The import {verb} the {name}." for name in names]

    def add_schema_notes(self, notes: Sequence[Note]) -> None:
        for note in notes:
            self._notes["", note.kind, note.subject].count += note.count

    def add(self, data: DataFile, lines: Sequence[Line], result: BatchResult) -> None:
        """Record the result for `lines`, the records that a batch consumed."""
        counts = self.counts[data.collection]
        counts.read += len(lines) - len(result.rejects)
        counts.imported += result.imported
        counts.repeated += result.repeated
        counts.existing += result.existing
        counts.expired += result.expired
        counts.deleted += result.deleted
        counts.unchecked += result.unchecked
        counts.dangling += result.dangling
        counts.expiring += result.expiring
        counts.first_expiry_us = min(counts.first_expiry_us, result.first_expiry_us or 2**63)
        self.duplicates.add(data.collection, result)
        for position, reason in sorted(result.rejects.items()):
            self.reject(data, lines[position], reason)
        for note in result.notes:
            key = data.collection, note.kind, note.subject
            if key not in self._notes and len(self._notes) >= SUBJECTS_MAX:
                key = data.collection, note.kind, "..."
            found = self._notes[key]
            found.count += note.count
            places = [(data.file.base_name, lines[at].number) for at in note.positions]
            found.places = [*dict.fromkeys([*found.places, *places])][:EXAMPLES_MAX]

    def reject(self, data: DataFile, line: Line, reason: str) -> None:
        self.counts[data.collection].read += 1
        self.counts[data.collection].rejected += 1
        self.rejects.add(data, line, reason)

    def result(self) -> dict[str, Any]:
        """Return the facts of the summary for JSON output."""
        notes, warnings = self.notes_and_warnings()
        collections = {name: asdict(each) for name, each in sorted(self.counts.items())}
        for counts in collections.values():
            del counts["expiring"], counts["first_expiry_us"]  # Only the verification needs them.
        return {
            "dry_run": self._is_dry_run,
            "collections": collections,
            "schema_items": self.definitions_count,
            "ignored_files": list(self.ignored),
            "rejects_file": str(self.rejects.path) if self.rejects.count else None,
            "notes": notes,
            "warnings": warnings,
            "problems": self.problems,
            "duplicates": self.duplicates.result(),
            "databases": {path: each.result() for path, each in self.databases.items()},
        }

    def notes_and_warnings(self) -> tuple[list[str], list[str]]:
        notes = [*self.notes]
        warnings = [*self.warnings]
        for (collection, kind, subject), found in sorted(self._notes.items()):
            text = _NOTES[kind].format(count=f"{found.count:,}", subject=subject)
            more = ", ..." if found.count > len(found.places) else ""
            place = f" ({_places_text(found.places)}{more})" if found.places else ""
            text = f"{collection}{': ' if collection else ''}{text}{place}"
            (warnings if kind in _WARNINGS else notes).append(text)
        return notes, warnings

    def details(self) -> Iterator[str]:
        """Yield the lines of the summary that concern only this database."""
        yield from self._table()
        yield from self._fields()
        notes, warnings = self.notes_and_warnings()
        yield from (_printable(f"Note: {note}") for note in notes)
        yield from self._advice()
        for name in self.ignored:
            yield _printable(f"Note: The file {name} is not part of the import and was ignored.")
        for warning in warnings:
            yield _printable(f"Warning: {warning}")
        for problem in self.problems:
            yield _printable(f"Problem: {problem}")

    def summary(self) -> Iterator[str]:
        """Yield the lines of the summary."""
        yield from self.details()
        for path, report in self.databases.items():
            yield f"\nChild database {path}:"
            yield from report.details()
        if self.rejects.count:
            yield f"Problem: {self.rejects.count:,} rejected; see {self.rejects.path}"
        elif self.rejects.path.is_file():
            yield f"Note: Nothing was rejected. {self.rejects.path} is from an earlier import."
        reports = self, *self.databases.values()
        imported = sum(counts.imported for each in reports for counts in each.counts.values())
        repeated = sum(counts.repeated for each in reports for counts in each.counts.values())
        definitions = sum(each.definitions_count for each in reports)
        has_warnings = any(each.notes_and_warnings()[1] for each in reports)
        what = " and ".join(
            f"{count:,} {noun}{'' if count == 1 else 's'}"
            for count, noun in ((imported, "document"), (definitions, "schema item"))
        )
        advice = " Read the warnings before you use the data." if has_warnings else ""
        if self._is_dry_run:
            yield f"Dry run: would import {what}. Nothing was written.{advice}"
            return
        earlier = f" An earlier attempt had written {repeated:,} of them." if repeated else ""
        verdict = " The counts were verified." if self.is_complete else " The import is incomplete."
        if any(counts.unchecked for each in reports for counts in each.counts.values()):
            verdict = "" if self.is_complete else verdict
            if repeated == imported and not definitions:
                documents = f"{repeated:,} document{'' if repeated == 1 else 's'}"
                yield f"An earlier run imported {documents}. This run wrote none.{verdict}{advice}"
                return
        elapsed_s = time.monotonic() - self._began_s
        yield f"Imported {what} in {elapsed_s:.1f} s.{earlier}{verdict}{advice}"

    def _advice(self) -> Iterator[str]:
        kinds = {kind for _, kind, _ in self._notes}
        if NoteKind.COLLECTION_CREATED in kinds:
            yield (
                "Note: Without field definitions, a misspelled field reads as null, even in a "
                "query that deletes. To generate them before you import, pass --write-schema FILE."
            )
        if NoteKind.SCHEMA_PROBLEM in kinds:
            yield (
                "Note: The faulty schema items fail only when they run. Type checking rejects "
                f"queries and schema changes with such errors. {typechecked_advice(wanted=False)}"
            )

    def _fields(self) -> Iterator[str]:
        for name, survey in sorted(self.surveys.items()):
            if found := [[*map(_printable, row)] for row in survey.rows()]:
                count = survey.documents_count
                read = self.counts[name].read
                yield ""
                yield _printable(f"Fields of {name}, in {count:,} of {read:,} records:")
                rows = [["FIELD", "TYPE", "VALUES", "SAMPLE"], *found]
                yield from (f"  {line}" for line in aligned(rows))
        yield ""

    def _table(self) -> Iterator[str]:
        rows = [["COLLECTION", "READ", "IMPORTED", "EXISTING", "EXPIRED", "REJECTED", "STORED"]]
        for name, each in sorted(self.counts.items()):
            numbers = each.read, each.imported, each.existing, each.expired, each.rejected
            stored = "-" if each.stored is None else f"{each.stored:,}"
            rows.append([_printable(name), *(f"{number:,}" for number in numbers), stored])
        yield from aligned(rows, right=range(1, len(rows[0])))


def typechecked_advice(*, wanted: bool) -> str:
    """Return the sentences that explain how to turn type checking on or off."""
    state, value, start = ("on", "true", "without") if wanted else ("off", "false", "with")
    return (
        f'To turn it {state}, run Database.byName("NAME")!.update({{ typechecked: {value} }}) in '
        f"the parent database. For the root database, start the server {start} --no-typecheck."
    )


def _places_text(places: Sequence[tuple[str, int]]) -> str:
    return "; ".join(
        f"{name}:{', '.join(str(line) for _, line in group)}"
        for name, group in groupby(places, itemgetter(0))
    )


def _printable(text: str) -> str:
    """Escape control characters, which a file could use to manipulate the terminal."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
