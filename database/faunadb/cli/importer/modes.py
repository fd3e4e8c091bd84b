"""The import of a database's `mode`, which is set last because it forbids the import's writes.

Only a database that was empty receives the exported mode, so an import never closes one that is in
use. The field `data.imported_mode` of its `Database` document records that decision, and later its
completion. A repeated import therefore finishes an interrupted one, does not need to enter a
database that it has closed, and does not set a mode again that an administrator has removed.
"""

from enum import Enum, auto

import msgspec

from faunadb.cli.cluster_client import RequestRefused
from faunadb.cli.importer.report import Report
from faunadb.cli.importer.sources.contents import Source
from faunadb.cli.importer.target import Target

_READ = """let database = Database.byName(name)!
let record = database.data?.imported_mode
{
  mode: database.mode, snapshot_ts: record?.snapshot_ts, import_id: record?.import_id,
  pending: record?.pending == true
}"""
_IS_EMPTY = "Collection.all().isEmpty() && Database.all().isEmpty()"
_BEGIN = """let record = { snapshot_ts: snapshot_ts, import_id: import_id, pending: true }
Database.byName(name)!.update({ data: { imported_mode: record } }).name"""
_FINISH = """let database = Database.byName(name)!
let data = { imported_mode: { pending: false } }
database.update({ mode: database.mode ?? mode, data: data }).mode"""


class _Stored(msgspec.Struct):
    """The mode of a database, and the fields of its `data.imported_mode`."""

    mode: str | None = None
    snapshot_ts: object = None
    import_id: object = None
    pending: bool = False


class _Plan(Enum):
    NOTHING = auto()  # The export has no mode, or the database already has it.
    SET = auto()
    CLOSED = auto()  # An earlier run has imported everything and set the mode.
    KEEP = auto()  # The database was in use.
    NO_ACCESS = auto()  # The secret does not reach the parent database.


class ModeImport:
    """The mode of one database. Create it before the first write to that database."""

    def __init__(self, target: Target, source: Source, import_id: str, *, is_dry_run: bool) -> None:
        self._target = target
        self._mode = source.mode
        self._snapshot_ts = source.snapshot_ts
        self._import_id = import_id
        self._is_dry_run = is_dry_run
        self._plan = self._choose_plan()
        if self._plan is _Plan.SET and not is_dry_run:
            self._in_parent(_BEGIN, snapshot_ts=source.snapshot_ts, import_id=import_id)

    @property
    def is_closed(self) -> bool:
        """Whether the database and its descendants are complete, and must not be entered."""
        return self._plan is _Plan.CLOSED

    def finish(self, report: Report, *, is_complete: bool) -> None:
        """Set the mode if the database and its descendants are complete, and report the outcome."""
        exported = f"The exported database had the mode {self._mode}"
        advice = f"To set it, run {self._update(self._mode)} in the parent database."
        match self._plan:
            case _Plan.CLOSED:
                report.warnings.append(
                    "An earlier run has imported and verified this database and its children, and "
                    "has set its mode. They were not checked again."
                )
            case _Plan.KEEP:
                report.warnings.append(f"{exported}. This one keeps its own setting. {advice}")
            case _Plan.NO_ACCESS:
                report.warnings.append(f"{exported}, which this secret cannot set. {advice}")
            case _Plan.SET if self._is_dry_run:
                report.warnings.append(f"{exported}, which this one would get too.")
            case _Plan.SET if not is_complete:
                report.problems.append(
                    f"{exported}. This one stays writable until you correct the other problems and "
                    f"run the import again. {advice}"
                )
            case _Plan.SET:
                self._set(report, exported)

    def _choose_plan(self) -> _Plan:
        if self._mode is None:
            return _Plan.NOTHING
        if not self._target.path:
            return _Plan.NO_ACCESS
        stored = msgspec.convert(self._in_parent(_READ), _Stored)
        is_same_export = stored.snapshot_ts == self._snapshot_ts
        if is_same_export and stored.import_id == self._import_id and not stored.pending:
            return _Plan.CLOSED if stored.mode else _Plan.KEEP
        if stored.mode:
            return _Plan.NOTHING if stored.mode == self._mode else _Plan.KEEP
        is_new = (is_same_export and stored.pending) or self._target.query(_IS_EMPTY, {})["data"]
        return _Plan.SET if is_new else _Plan.KEEP

    def _set(self, report: Report, exported: str) -> None:
        try:
            mode = self._in_parent(_FINISH, mode=self._mode)
        except RequestRefused as error:
            report.problems.append(
                f"{exported}, which could not be set: {error.summary or error.message} Run the "
                "import again when you have corrected that."
            )
        else:
            report.warnings.append(
                f"{exported}, and this one now has the mode {mode}. To allow writes, run "
                f"{self._update(None)} in the parent database."
            )

    def _update(self, mode: str | None) -> str:
        name = self._target.path[-1] if self._target.path else "NAME"
        value = f'"{mode}"' if mode else "null"
        return f'Database.byName("{name}")!.update({{ mode: {value} }})'

    def _in_parent(self, query: str, **arguments: object) -> object:
        *parent, name = self._target.path
        arguments["name"] = name
        return self._target.in_database(tuple(parent)).query(query, arguments)["data"]
