"""Verification of the archived log entries and the backups that follow one backup.

That backup is loaded into a scratch directory, and the archive is replayed on top of it. At
the index of each later backup, the state hash must equal the one that a live member reported for
that backup. After a gap or damage, the replay starts again from the next backup.

The check after a new backup marks each backup whose hash it has compared. The next one verifies the
objects before such a backup only by their checksums, so an entry is usually replayed once.

Note: entries after the newest backup are replayed, but there is no hash to compare them with.
"""

import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from faunadb.backup import replay
from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.catalog import Backup, Catalog, read_catalog
from faunadb.backup.create import BackupContext, scratch_state
from faunadb.backup.manifest import COMPARED, Manifest, backup_folder
from faunadb.backup.restore import load_backup
from faunadb.backup.stores.object_store import record_damage
from faunadb.backup.verify import (
    base_pairs,
    find_damaged_part,
    find_manifest,
    object_names,
    segment_damage,
)
from faunadb.cli.results import ArchiveVerdict
from faunadb.disk.ports import Engine
from faunadb.errors import Corrupt
from faunadb.model.times import format_micros
from faunadb.state_machine import describe

PROBLEMS_LISTED_MAX = 4  # the result must fit in a container's termination message
# The archive may reach a backup only after its check has ended. Starting two backups earlier lets
# the next check compare that backup's hash.
EARLIER_BACKUPS = 2
ARCHIVER_WAITS_S = (2, 4, 8)  # By default, the archiver uploads a transaction within 5 s.


class _DamageRecorded(Exception):
    """A damage record was written, so the catalog must be read again."""


def verify_archive(
    context: BackupContext, start: Manifest, scratch: Path | None, *, uses_markers: bool = False
) -> dict[str, Any]:
    """Verify the objects from `start` on, record damage, and return counts and `problems`.

    With `uses_markers`, this reads and writes the marker `COMPARED`.
    Raises `StoreFailed`, or `Corrupt` if an object needs another key or version.
    """
    verification = _Verification(context, scratch, uses_markers=uses_markers)
    while True:  # each repetition follows a new damage record, which removes an object
        catalog = read_catalog(context.objects, start.cluster_id)
        backups = tuple(
            b for b in _same_timeline(catalog, start) if b.manifest.index >= start.index
        )
        try:
            verification.check_timeline(backups)
        except _DamageRecorded:
            continue
        problems = [
            f"backup {each.manifest.backup_id} can restore up to"
            f" {format_micros(each.last_ts)}: {each.limit}"
            for each in backups
            if each.limit
        ]
        problems += [
            f"backup {each.backup_id} is {each.problem}"
            for each in catalog.unusable
            if each.last_ts >= max(start.last_ts, 1)
        ]
        return {
            "backups_verified": len(verification.done),
            "hashes_compared": verification.hashes_compared,
            "problems": problems[-PROBLEMS_LISTED_MAX:],
        }


def check_recent(
    context: BackupContext, cluster_id: str, backup_id: str, scratch: Path | None
) -> tuple[ArchiveVerdict, str]:
    """Verify the archive that leads to a new backup, and return a verdict and its explanation.

    The verdict is Intact, Damaged or Incomplete. No error is raised, so the backup is unaffected.
    """
    try:
        new = find_manifest(context.objects, cluster_id, backup_id)
        assert new is not None, "the backup was just committed"
        earlier = _earlier_backups(context, new)
        for wait_s in ARCHIVER_WAITS_S:
            if not earlier or earlier[-1].limit or earlier[-1].last_ts >= new.last_ts:
                break
            time.sleep(wait_s)
            earlier = _earlier_backups(context, new)
        start = earlier[0].manifest if earlier else new
        found = verify_archive(context, start, scratch, uses_markers=True)
    except Exception as error:  # noqa: BLE001 - no failure of this check may fail the backup
        detail = error.detail if isinstance(error, Corrupt) else repr(error)
        return "Incomplete", f"the check stopped early: {detail}"
    if found["problems"]:
        return "Damaged", "; ".join(found["problems"])
    compared = f"state hashes compared: {found['hashes_compared']}"
    return "Intact", f"verified the archive after backup {start.backup_id} ({compared})"


def _earlier_backups(context: BackupContext, new: Manifest) -> list[Backup]:
    backups = _same_timeline(read_catalog(context.objects, new.cluster_id), new)
    return [each for each in backups if each.manifest.backup_id != new.backup_id][-EARLIER_BACKUPS:]


def _same_timeline(catalog: Catalog, manifest: Manifest) -> tuple[Backup, ...]:
    incarnation = manifest.incarnation, manifest.incarnation_salt
    return next((each.backups for each in catalog.timelines if each.incarnation == incarnation), ())


class _Verification:
    def __init__(self, context: BackupContext, scratch: Path | None, *, uses_markers: bool) -> None:
        self._objects = context.objects
        self._progress = context.progress
        self._scratch = scratch
        self._uses_markers = uses_markers
        self._recorded: set[str] = set()
        self.done: set[str] = set()  # backups whose parts and following entries were checked
        self.hashes_compared = 0

    def check_timeline(self, backups: tuple[Backup, ...]) -> None:
        pending = [each for each in backups if each.manifest.backup_id not in self.done]
        while pending:
            last_index = pending[0].last_index
            chain = [each.manifest for each in pending if each.manifest.index <= last_index]
            if pending[0].is_cut_by_damage:  # first, because a record can change the path
                self._record_cut(chain[-1], last_index)
            self._check_chain(chain, last_index)
            pending = pending[len(chain) :]

    def _check_chain(self, chain: list[Manifest], last_index: int) -> None:
        """Replay from the first backup of `chain`, through the others, to `last_index`."""
        self._check_parts(chain[0])
        while len(chain) > 1 and self._is_compared(chain[1]):
            first, *chain = chain
            target = replay.Target(index=chain[0].index)
            self._check_segments(replay.make_plan(self._objects, first, target))
            self.done.add(first.backup_id)
            self._check_parts(chain[0])
        with scratch_state(self._scratch, chain[0]) as engine:
            load_backup(engine, chain[0], base_pairs(self._objects, chain[0], self._progress))
            for start, end in zip(chain, [*chain[1:], None], strict=True):
                self._replay(engine, start, end, last_index)
                self.done.add(start.backup_id)
                if end is not None:
                    self._check_parts(end)

    def _record_cut(self, start: Manifest, last_index: int) -> None:
        """Record the damaged segment after `last_index`, unless it has a record already.

        The catalog reads only the end of the archive, and would overlook it after the next upload.
        """
        target = replay.Target(index=last_index + 1)
        with suppress(TargetUnreachable, Corrupt):  # The catalog reports it even without a record.
            self._check_segments(replay.make_plan(self._objects, start, target))

    def _replay(self, engine: Engine, start: Manifest, end: Manifest | None, last: int) -> None:
        target = replay.Target(index=end.index if end else last)
        plan = replay.make_plan(self._objects, start, target)
        try:
            replay.apply(plan, self._objects, engine, self._progress)
        except Corrupt:
            self._check_segments(plan)
            raise
        if end is None or not plan.path:
            return
        with engine.read() as reader:
            found = describe(reader).state_hash.hex()
        self.hashes_compared += 1
        if found != end.state_hash:
            why = f"the replay has state hash {found}, but backup {end.backup_id} has another"
            self._record(plan.path[0].key, why)  # any of the segments may be the cause
        elif self._uses_markers:
            folder = backup_folder(end.cluster_id, end.backup_id)
            with suppress(OSError):  # Without the marker, the next check repeats the replay.
                self._objects.put(f"{folder}/{COMPARED}", b"\n")

    def _is_compared(self, backup: Manifest) -> bool:
        ids = backup.cluster_id, backup.backup_id
        return self._uses_markers and COMPARED in object_names(self._objects, *ids)

    def _check_segments(self, plan: replay.Plan) -> None:
        for segment in plan.path:
            if why := segment_damage(self._objects, segment):
                self._record(segment.key, why)

    def _check_parts(self, listed: Manifest) -> None:
        # Without a key, the catalog lists a summary, and this read fails with the key's ID.
        manifest = find_manifest(self._objects, listed.cluster_id, listed.backup_id) or listed
        if damage := find_damaged_part(self._objects, manifest):
            self._record(*damage)

    def _record(self, key: str, why: str) -> None:
        if key in self._recorded:
            raise Corrupt("archive", f"{why}; the store does not list its damage record")
        self._recorded.add(key)
        self._progress.stage("damage_found", key=key, error=why)
        try:
            record_damage(self._objects, key, why)
        except OSError as error:  # for example, with read-only access
            raise Corrupt("archive", f"{why}; cannot record the damage: {error}") from error
        raise _DamageRecorded
