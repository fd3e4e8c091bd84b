"""Download of a fresh snapshot from a cluster member, for a backup.

The client sends `GET /cluster` to all members concurrently, ranks them by role and applied index,
and downloads `GET /snapshot?fresh=true` from the first that succeeds. The member first applies the
log up to a read point, so the snapshot contains every write that was acknowledged before the
request. The blocks are written to a new state and verified as on a member (`disk/stream/`).

Note: an interrupted download resumes after its last block, but only on the same member. If the
member no longer knows that block, it sends the first block of a new snapshot.
"""

import asyncio
import json
from collections.abc import Iterable, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any, Literal

import aiohttp

from faunadb.backup.progress import Progress
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import synced_in_steps
from faunadb.disk.stream.blocks import BLOCK_BYTES_MAX, LENGTH, Block, Position, decode
from faunadb.disk.stream.receiver import Receiver
from faunadb.errors import Corrupt, Malformed
from faunadb.net.admin_client import AdminClient
from faunadb.net.tls import RenewingContext, split_name, with_port

Prefer = Literal["follower", "leader", "any"]
ADMIN_PORT = 8444
SURVEY_TIMEOUT_S = 10.0
IDLE_TIMEOUT_S = 60.0  # without data
ATTEMPTS_MAX = 5  # consecutive attempts without progress, per member
RESTARTS_MAX = 5  # restarts after the member has given up the transfer
RETRY_S = 1.0


class NoMemberAvailable(OSError):
    """No member provided a snapshot. The message lists the failure of each."""


class MemberRefused(Exception):
    """A member rejected the request with an error that a retry would not fix."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code, self.message = code, message


@dataclass(frozen=True)
class Candidate:
    """A member and its response to `GET /cluster`."""

    address: str
    report: dict[str, Any]


@dataclass(frozen=True)
class FetchedSnapshot:
    """A snapshot that has been downloaded to `{folder}/data.mdb`."""

    candidate: Candidate
    term: int
    index: int
    size_bytes: int


def admin_address(text: str) -> str:
    """Return `text` as `host:port`, adding the default admin port if it has none."""
    return with_port(text.strip(), split_name(text.strip(), ADMIN_PORT)[1])


def rank_candidates(found: Iterable[Candidate], cluster_id: str, prefer: Prefer) -> list[Candidate]:
    """Return the members that can provide a snapshot, best first.

    Only the latest incarnation is eligible. Members are ordered by preferred role, then by highest
    applied index.
    """
    members = [
        each
        for each in found
        if each.report["state"] == "member" and each.report["cluster_id"] == cluster_id
    ]
    latest = max((each.report["incarnation"] for each in members), default=0)
    members = [each for each in members if each.report["incarnation"] == latest]

    def rank(each: Candidate) -> tuple[bool, int]:
        is_leader = each.report["role"] == "leader"
        unwanted = {"follower": is_leader, "leader": not is_leader, "any": False}[prefer]
        return unwanted, -each.report["applied"]

    return sorted(members, key=rank)


@dataclass(frozen=True)
class MemberSnapshotSource:
    """Downloads snapshots through the admin API of a cluster's members."""

    members: tuple[str, ...]
    tls_dir: Path
    cluster_id: str
    prefer: Prefer
    idle_timeout_s: float = IDLE_TIMEOUT_S

    async def fetch(self, folder: Path, progress: Progress) -> FetchedSnapshot:
        """Download a fresh snapshot into `folder`.

        Raises `NoMemberAvailable`, `MemberRefused` or OSError. Raises `Corrupt` if the member's
        pairs do not match its state hash.
        """
        tls = RenewingContext(self.tls_dir)  # a download can outlast a rotation of the CA
        async with aclosing(AdminClient(tls.current, connect_timeout_s=SURVEY_TIMEOUT_S)) as client:
            addresses = map(admin_address, self.members)
            reports = await client.survey(addresses, timeout_s=SURVEY_TIMEOUT_S)
            found = [
                Candidate(each.address, each.report) for each in reports if each.report is not None
            ]
            failures = [f"{each.address}: {each.error}" for each in reports if each.report is None]
            candidates = rank_candidates(found, self.cluster_id, self.prefer)
            failures += [
                f"{each.address}: {each.report['state']} of cluster {each.report['cluster_id']}"
                for each in found
                if each not in candidates
            ]
            for candidate in candidates:
                download = _Download(client, candidate, folder, progress, self.idle_timeout_s)
                try:
                    return await download.run()
                except NoMemberAvailable as error:
                    failures.append(f"{candidate.address}: {error}")
                finally:
                    download.close()
        raise NoMemberAvailable("; ".join(failures))


class _Download:
    """A resumable download of one snapshot from one member."""

    def __init__(
        self,
        client: AdminClient,
        candidate: Candidate,
        folder: Path,
        progress: Progress,
        idle_timeout_s: float,
    ) -> None:
        self._client, self._candidate, self._progress = client, candidate, progress
        self._folder, self._idle_timeout_s = folder, idle_timeout_s
        self._engine, self._receiver = self._create_state()
        self._restarts = 0

    async def run(self) -> FetchedSnapshot:
        """Download with retries. Raises `NoMemberAvailable`, `MemberRefused` or `Corrupt`."""
        attempts, reason = 0, ""
        while attempts < ATTEMPTS_MAX:
            before = self._receiver.received.position
            try:
                return await self._attempt(before)
            except (aiohttp.ClientError, TimeoutError, ConnectionError, Malformed) as error:
                reason = f"{type(error).__name__}: {error}"
            except _RetryLater as later:
                reason = str(later)
            attempts = attempts + 1 if self._receiver.received.position == before else 0
            self._progress.stage(
                "snapshot_retry", level="warning", error=reason, member=self._candidate.address
            )
            await asyncio.sleep(RETRY_S)
        raise NoMemberAvailable(reason)

    def close(self) -> None:
        self._engine.close()

    async def _attempt(self, after: Position) -> FetchedSnapshot:
        """Request the blocks after `after`, and write them until the snapshot is complete."""
        address, parameters = self._candidate.address, {"fresh": "true"}
        if after.number:
            parameters["after"] = f"{after.transfer.hex()}.{after.resumption}.{after.number}"
        else:
            self._progress.stage("snapshot_request", member=address)
        timeout = aiohttp.ClientTimeout(
            sock_connect=SURVEY_TIMEOUT_S, sock_read=self._idle_timeout_s
        )
        url = f"https://{address}/snapshot"
        async with self._client.stream(url, params=parameters, timeout=timeout) as response:
            if response.status != HTTPStatus.OK:
                await _raise_for_error(response)
            self._check_incarnation(response.headers)
            while (record := self._receiver.record) is None:
                block = await _read_block(response.content)
                if not block.after.number:
                    self._begin(int(response.headers["x-fauna-snapshot-bytes"]))
                self._write(block)
        return FetchedSnapshot(self._candidate, *record.applied, self._engine.data_bytes())

    def _check_incarnation(self, headers: Mapping[str, str]) -> None:
        """Raise `NoMemberAvailable` if the member's incarnation has changed since the survey.

        A backup with the wrong incarnation could not be used for point-in-time restore.
        """
        report = self._candidate.report
        expected = (str(report["incarnation"]), report["incarnation_salt"])
        reported = (headers.get("x-fauna-incarnation"), headers.get("x-fauna-incarnation-salt"))
        if reported != expected:
            raise NoMemberAvailable(
                f"{self._candidate.address} is in incarnation {reported[0]} now; retry the backup"
            )

    def _begin(self, size_bytes: int) -> None:
        """Prepare for the first block of a snapshot, and discard the blocks of an earlier one."""
        if self._receiver.received.position.number:
            self._restarts += 1
            if self._restarts > RESTARTS_MAX:
                raise NoMemberAvailable(f"the member gave up the transfer {self._restarts} times")
            self._engine.close()
            self._engine, self._receiver = self._create_state()
        self._progress.stage("download", size_bytes, member=self._candidate.address)

    def _create_state(self) -> tuple[LmdbEngine, Receiver]:
        for path in self._folder.iterdir():
            path.unlink()
        engine = LmdbEngine(self._folder.parent, self._folder.name)
        return engine, Receiver(engine)

    def _write(self, block: Block) -> None:
        try:
            with synced_in_steps(self._engine):
                self._receiver.add(block)
        except Corrupt as error:
            raise Corrupt("state_hash", f"{self._candidate.address}: {error.detail}") from error
        # The bandwidth limit leaves out the changes, or the writes could outrun the download.
        self._progress.advance(sum(len(key) + len(value) for key, value in block.pairs))


async def _read_block(body: aiohttp.StreamReader) -> Block:
    """Read the next block. Raises `Malformed`, ConnectionError or an error of aiohttp."""
    try:
        (length,) = LENGTH.unpack(await body.readexactly(LENGTH.size))
        if length > BLOCK_BYTES_MAX:
            raise Malformed(f"a snapshot block of {length} bytes exceeds {BLOCK_BYTES_MAX}")
        return decode(await body.readexactly(length), Block)
    except asyncio.IncompleteReadError as error:
        raise ConnectionError("the download ended before its last block") from error


class _RetryLater(Exception):
    """The member is temporarily unable to provide a snapshot."""


async def _raise_for_error(response: aiohttp.ClientResponse) -> None:
    try:
        error = json.loads(await response.text())["error"]
        code, message = str(error["code"]), str(error["message"])
    except (ValueError, KeyError, TypeError):
        code, message = str(response.status), "the response contains no error message"
    if response.status == HTTPStatus.SERVICE_UNAVAILABLE:
        raise _RetryLater(message)
    raise MemberRefused(code, message)
