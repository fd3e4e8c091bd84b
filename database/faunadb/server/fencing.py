"""The server's part of fencing: the requests to the record's store, and the LEASE file.

The file holds the end of the lease together with the kernel's boot ID, so that a restart does not
cost the lease while the store is unreachable (safety rule 38 in `docs/internals/safety.md`).

Note: the file is useless after a reboot, so it is never synced. A missing or damaged file is not an
error.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from faunadb.disk.marker_files import overwrite_volatile, read_volatile
from faunadb.model.fencing import Record
from faunadb.node.admin.fencing import fencing_report
from faunadb.node.admin.models import FencingReport
from faunadb.node.cluster.write_permit import WriteLease
from faunadb.node.driver import MemberDriver
from faunadb.ports import Files, RecordProblem, RecordRead
from faunadb.server.process.exit_codes import USAGE, fail
from faunadb.server.process.log import Logger
from faunadb.server.settings import FencingSettings
from faunadb.server.time_keeper import current_boot_id
lazy from faunadb.backup.stores.record_store import open_record_store

if TYPE_CHECKING:
    from faunadb.backup.stores.record_store import RecordObjects

LEASE_FILE = "LEASE"
_MAGIC = b"FAUNALSE"


class _SavedLease(msgspec.Struct, frozen=True, array_like=True):
    boot_id: str
    salt: str
    lease: WriteLease


class ThreadedRecordStore:
    """Implements `ports.RecordStore`. `act` delivers a result to the member."""

    def __init__(self, objects: RecordObjects, act: Callable[[Callable[[], None]], object]) -> None:
        self._objects = objects
        self._act = act

    def read(self, group: str, done: Callable[[RecordRead], None]) -> None:
        self._start(partial(self._objects.read, group), done)

    def write(
        self,
        group: str,
        record: Record,
        replaced: RecordRead,
        done: Callable[[RecordProblem | None], None],
    ) -> None:
        self._start(partial(self._objects.write, group, record, replaced), done)

    def probe(self, group: str, done: Callable[[RecordProblem | None], None]) -> None:
        self._start(partial(self._objects.probe, group), done)

    def _start[T](self, request: Callable[[], T], done: Callable[[T], None]) -> None:
        future = asyncio.get_running_loop().run_in_executor(None, request)
        future.add_done_callback(lambda _: self._act(lambda: done(future.result())))


class FencingService:
    """Connects a member to the store of the record. Exits if the settings are invalid."""

    def __init__(self, settings: FencingSettings, logger: Logger) -> None:
        # The client library takes memory that members without fencing do not need.
        self._site = settings.site
        self._logger = logger
        self._logged: tuple[str, bool, str, str] | None = None
        try:
            self._objects = open_record_store(
                settings.store, settings.key_dir, settings.credentials_dir, settings.ca_file
            )
        except (ValueError, OSError) as error:
            fail(USAGE, "usage", f"--fencing-store: {error}")

    async def run(self, driver: MemberDriver, files: Files) -> None:
        """Restore and save the member's lease, and log its status, until cancelled."""
        enforcer = driver.member.fencing
        boot_id = current_boot_id()
        enforcer.connect(ThreadedRecordStore(self._objects, driver.act), self._site)
        permit = enforcer.permit
        salt = enforcer.own.salt
        saved = read_volatile(files, LEASE_FILE, _MAGIC, _SavedLease)
        if saved is not None and (saved.boot_id, saved.salt) == (boot_id, salt):
            permit.renew(saved.lease)
        lease = permit.lease
        while True:
            await driver.next_poll()
            if lease != permit.lease:
                saved = _SavedLease(boot_id, salt, lease := permit.lease)
                await asyncio.to_thread(overwrite_volatile, files, LEASE_FILE, _MAGIC, saved)
            self._log_change(fencing_report(driver.member))

    def _log_change(self, report: FencingReport | None) -> None:
        if report is None:
            return
        facts = report.access, report.is_holder, report.obstacle, report.warning
        if facts == self._logged:
            return
        self._logged = facts
        is_fine = report.access in ("ok", "starting") or not report.is_required
        self._logger.event(
            "fencing_changed",
            level="info" if is_fine and not (report.obstacle or report.warning) else "warning",
            access=report.access,
            is_holder=report.is_holder,
            obstacle=report.obstacle,
            message=report.message or report.warning,
        )
