"""Verification of a backup, and of the archived log entries and the backups that follow it.

That backup is loaded into a scratch directory, and the archive is replayed on top of it. At
the index of each later backup, the state hash must equal the one that a live member reported for
that backup. After a gap or damage, the replay starts again from the next backup.

Damage makes the recoverable times depend on other objects, such as an earlier backup. A
verification that finds any therefore compares the checksums of all objects of the cluster ID, and
then begins again. It reports the same findings whether or not it can record them in the store.

The check after a new backup marks each backup whose hash it has compared. The next one verifies the
objects before such a backup only by their checksums, so an entry is usually replayed once.

Note: entries after the newest backup are replayed, but there is no hash to compare them with.
"""

import errno
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from faunadb.backup import replay
from faunadb.backup.archive_format import Segment, parse_listing
from faunadb.backup.catalog import Backup, Catalog, read_catalog
from faunadb.backup.create import BackupContext, Verify, scratch_state, verify_backup
from faunadb.backup.damage import KnownDamage
from faunadb.backup.manifest import COMPARED, LOG, MANIFEST, Manifest, backup_folder
from faunadb.backup.restore import load_backup
from faunadb.backup.restore_point import describe_times
from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import ObjectMissing, StoreFailed
from faunadb.backup.verify import (
    base_pairs,
    find_damaged_part,
    find_manifest,
    missing_part,
    object_names,
    segment_damage,
)
from faunadb.backup.work import Work
from faunadb.cli.results import ArchiveVerdict
from faunadb.disk.ports import Engine
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.model.times import format_micros
from faunadb.state_machine import describe

PROBLEMS_LISTED_MAX = 4  # the result must fit in a container's termination message
# The archive may reach a backup only after its check has ended. Starting two backups earlier lets
# the next check compare that backup's hash.
EARLIER_BACKUPS = 2
ARCHIVER_WAITS_S = (2, 4, 8)  # By default, the archiver uploads a transaction within 5 s.


class Findings(NamedTuple):
    """The outcome of `Verification.check_archive`."""

    backups_verified: int
    hashes_compared: int
    problems: list[str]


class _Restart(Exception):
    """A step has failed, so the replay must begin again with a new catalog."""


class Verification:
    """One run of checks on the objects of a cluster ID.

    With `uses_markers`, it reads and writes the marker `COMPARED`. Its methods raise OSError, or
    `Corrupt` if an object needs another key or version.
    """

    def __init__(
        self,
        context: BackupContext,
        cluster_id: str,
        scratch: Path | None,
        *,
        uses_markers: bool = False,
    ) -> None:
        self._objects = KnownDamage(context.objects)
        self._context = replace(context, objects=self._objects)
        self._progress = context.progress
        self._cluster_id = cluster_id
        self._scratch = scratch
        self._uses_markers = uses_markers
        self._intact_backups: set[str] = set()  # the IDs of those whose parts were read
        self._suspects: set[str] = set()  # objects that have failed once in spite of their checksum
        self._has_read_everything = False
        self._lacks_keys = False
        self._hashes_compared = 0

    def check_backup(self, manifest: Manifest, mode: Verify) -> Corrupt | None:
        """Verify one backup, and return the error if it is damaged."""
        while True:
            try:
                verify_backup(manifest, mode, self._scratch, self._context)
            except Corrupt as error:
                if missing_part(self._objects, manifest) or self._has_damaged_part(manifest):
                    return error
                if self._has_failed_twice(_manifest_key(manifest), error):
                    return error
            else:
                return None

    def check_archive(self, start: Manifest) -> Findings:
        """Verify the objects from `start` on."""
        while True:  # An object causes at most two repetitions, and is left out after that.
            if self._objects.reasons:
                self.read_everything()
            catalog = read_catalog(self._objects, self._cluster_id)
            backups = [b for b in _same_timeline(catalog, start) if b.manifest.index >= start.index]
            listed = {each.manifest.backup_id for each in backups}
            listed |= {each.backup_id for each in catalog.unusable if not each.is_incomplete}
            if start.backup_id not in listed:
                advice = "try again, or recover it with faunadb backup keep if it has expired"
                raise StoreFailed(f"the store does not list backup {start.backup_id}; {advice}")
            with suppress(_Restart):
                self._check_timeline(backups)
                problems = self._problems(catalog, backups, start)
                return Findings(len(backups), self._hashes_compared, problems)

    def check_recent(self, backup_id: str) -> tuple[ArchiveVerdict, str]:
        """Verify the archive that leads to a new backup, and return a verdict and its explanation.

        No error is raised, so the backup is unaffected.
        """
        try:
            start = self._await_start(backup_id)
            found = self.check_archive(start)
        except Exception as error:  # noqa: BLE001 - no failure of this check may fail the backup
            detail = error.detail if isinstance(error, Corrupt) else repr(error)
            return self.unfinished(f"the check stopped early: {detail}")
        if found.problems:
            return "Damaged", "; ".join([*self._unrecorded(), *found.problems])
        compared = f"state hashes compared: {found.hashes_compared}"
        return "Intact", f"verified the archive after backup {start.backup_id} ({compared})"

    def unfinished(self, cause: str) -> tuple[ArchiveVerdict, str]:
        """Return the verdict of a check that `cause` has ended. Any thread can call this."""
        damage = list(self._objects.reasons.values())[:1]
        return "Damaged" if damage else "Incomplete", "; ".join([*damage, cause])

    def read_everything(self) -> None:
        """Compare the checksums of all objects that are not known to be damaged, newest first."""
        if self._has_read_everything:
            return
        self._has_read_everything = True
        self._progress.stage("verify_all_objects")
        sizes = dict(self._objects.list(f"{self._cluster_id}/{LOG}"))
        listing = parse_listing(sizes)
        # A refused segment needs a record too, or it can count in place of one that it overlaps.
        for segment in sorted((*listing.segments, *listing.refused_segments), reverse=True):
            if segment.key not in listing.damaged:
                with self._skipping_unreadable():
                    self._has_damaged_segment([segment])
                self._progress.advance(sizes.get(segment.key, 0))
        timelines = read_catalog(self._objects, self._cluster_id).timelines
        for backup in reversed([each for timeline in timelines for each in timeline.backups]):
            with self._skipping_unreadable():
                self._has_damaged_part(backup.manifest)
            self._progress.advance(backup.manifest.stored_bytes())

    def consequences(self) -> list[str]:
        """Return what the user must know after a failure, as the clauses of a message."""
        if not self._has_read_everything:
            return self._unrecorded()
        if self._lacks_keys:
            return [*self._unrecorded(), "objects that need another key were not verified"]
        timelines = read_catalog(self._objects, self._cluster_id).timelines
        # Without a record, a restore can select a damaged object although it has an alternative.
        condition = "once the damage is recorded, " if self._objects.write_errors else ""
        times = [condition + describe_times(timelines)] if timelines else []
        return [*self._unrecorded(), *times, "take a new backup"]

    # ------------------------------------------------------------ the replay

    def _await_start(self, backup_id: str) -> Manifest:
        """Wait briefly for the archive to reach a new backup, and return where its check starts."""
        new = find_manifest(self._objects, self._cluster_id, backup_id)
        assert new is not None, "the backup was just committed"
        earlier = self._earlier_backups(new)
        for wait_s in ARCHIVER_WAITS_S:
            if not earlier or earlier[-1].limit or earlier[-1].last_ts >= new.last_ts:
                break
            time.sleep(wait_s)
            earlier = self._earlier_backups(new)
        return earlier[0].manifest if earlier else new

    def _earlier_backups(self, new: Manifest) -> list[Backup]:
        backups = _same_timeline(read_catalog(self._objects, self._cluster_id), new)
        return [b for b in backups if b.manifest.backup_id != new.backup_id][-EARLIER_BACKUPS:]

    def _check_timeline(self, pending: list[Backup]) -> None:
        self._hashes_compared = 0
        while pending:
            first = pending[0]
            chain = [each.manifest for each in pending if each.manifest.index <= first.last_index]
            if first.is_cut_by_damage or first.refusal:
                self._check_end(first)
            self._check_chain(chain, first.last_index)
            pending = pending[len(chain) :]

    def _check_end(self, backup: Backup) -> None:
        """Report the damaged segments after a window, unless they have a record already.

        The catalog reads only the end of the archive, and would overlook them after an upload.
        """
        segments = replay.available_segments(self._objects, backup.manifest)
        if self._has_damaged_segment(s for s in segments if s.last >= backup.last_index):
            raise _Restart

    def _check_chain(self, chain: list[Manifest], last_index: int) -> None:
        """Replay from the first backup of `chain`, through the others, to `last_index`."""
        if any(map(self._has_damaged_part, chain)):
            raise _Restart
        while len(chain) > 1 and self._is_compared(chain[1]):
            first, *chain = chain
            plan = replay.make_plan(self._objects, first, replay.Target(index=chain[0].index))
            if self._has_damaged_segment(plan.path):
                raise _Restart
        with scratch_state(self._scratch, chain[0].size_bytes()) as engine:
            self._load(engine, chain[0])
            for start, end in zip(chain, [*chain[1:], None], strict=True):
                target = replay.Target(index=end.index if end else last_index)
                plan = replay.make_plan(self._objects, start, target)
                self._replay(engine, plan)
                if end is not None and plan.path:
                    self._compare(engine, plan, end)

    def _load(self, engine: Engine, manifest: Manifest) -> None:
        began_s = self._progress.busy_s()
        try:
            load_backup(engine, manifest, base_pairs(self._objects, manifest, self._progress))
            self._progress.measure("load", Work.of_backup(manifest), began_s)
        except Corrupt as error:
            self._has_failed_twice(_manifest_key(manifest), error)
            raise _Restart from error

    def _replay(self, engine: Engine, plan: replay.Plan) -> None:
        try:
            replay.apply(plan, self._objects, engine, self._progress)
        except Corrupt as error:
            if not self._has_damaged_segment(plan.path):
                with engine.read() as reader:
                    _, index = describe(reader).applied
                failed = next((each for each in plan.path if each.last > index), None)
                if failed is None:
                    raise
                self._has_failed_twice(failed.key, error)
            raise _Restart from error

    def _compare(self, engine: Engine, plan: replay.Plan, end: Manifest) -> None:
        with engine.read() as reader:
            found = describe(reader).state_hash.hex()
        if found != end.state_hash:
            why = f"the replay has state hash {found}, but backup {end.backup_id} has another"
            self._report(plan.path[0].key, why)  # any of the segments may be the cause
            raise _Restart
        self._hashes_compared += 1
        if self._uses_markers:
            folder = backup_folder(end.cluster_id, end.backup_id)
            with suppress(OSError):  # Without the marker, the next check repeats the replay.
                self._objects.put(f"{folder}/{COMPARED}", b"\n")

    def _is_compared(self, backup: Manifest) -> bool:
        ids = backup.cluster_id, backup.backup_id
        return self._uses_markers and COMPARED in object_names(self._objects, *ids)

    # ------------------------------------------------------------ damage

    def _has_damaged_segment(self, segments: Iterable[Segment]) -> bool:
        """Read the segments up to the first damaged one, and report that."""
        for segment in segments:
            if why := segment_damage(self._objects, segment):
                self._report(segment.key, why)
                return True
        return False

    def _has_damaged_part(self, listed: Manifest) -> bool:
        """Read the parts of a backup up to the first damaged one, and report that."""
        if listed.backup_id in self._intact_backups:
            return False
        # Without a key, the catalog lists a summary, and this read fails with the key's ID.
        manifest = find_manifest(self._objects, listed.cluster_id, listed.backup_id) or listed
        if damage := find_damaged_part(self._objects, manifest):
            self._report(*damage)
            return True
        self._intact_backups.add(listed.backup_id)
        return False

    def _has_failed_twice(self, key: str, error: Corrupt) -> bool:
        """Note a failure that no checksum explains, and report the object at the second one.

        The first may be due to a download. Raises `error` if the object only needs another key or
        version, and OSError if the scratch directory has not kept what was written to it.
        """
        if error.reason == "state":
            why = f"the copy in the scratch directory is corrupt ({error.detail}); check its disk"
            raise OSError(errno.EIO, why) from error
        if isinstance(error, Refused | UnsupportedFormat):
            raise error
        if key in self._suspects:
            self._report(key, error.detail)
            return True
        self._suspects.add(key)
        return False

    @contextmanager
    def _skipping_unreadable(self) -> Iterator[None]:
        try:
            with suppress(ObjectMissing):  # Retention has deleted it since the listing.
                yield
        except Refused:
            self._lacks_keys = True

    def _report(self, key: str, why: str) -> None:
        self._progress.note("damage_found", key=key, error=why)
        self._objects.report(key, why)

    def _problems(self, catalog: Catalog, backups: list[Backup], start: Manifest) -> list[str]:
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
        return (problems or list(self._objects.reasons.values()))[-PROBLEMS_LISTED_MAX:]

    def _unrecorded(self) -> list[str]:
        """Return a clause about the damage that the store has no record of, if there is any."""
        errors = list(self._objects.write_errors.values())
        if not errors:
            return []
        clause = (
            "cannot record the damage, so the status and `faunadb backup list` can still show"
            " damaged times until you verify with credentials that can write"
            f" ({errors[0]}; objects without a record: {len(errors)})"
        )
        return [clause]


def _manifest_key(manifest: Manifest) -> str:
    return f"{backup_folder(manifest.cluster_id, manifest.backup_id)}/{MANIFEST}"


def _same_timeline(catalog: Catalog, manifest: Manifest) -> tuple[Backup, ...]:
    incarnation = manifest.incarnation, manifest.incarnation_salt
    return next((each.backups for each in catalog.timelines if each.incarnation == incarnation), ())
