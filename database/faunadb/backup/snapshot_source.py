"""Download of a fresh snapshot from a cluster member, for a backup.

The client sends `GET /cluster` to all members concurrently, ranks them by role and applied index,
and downloads `GET /snapshot?fresh=true` from the first that succeeds. The member first applies the
log up to a read point, so the snapshot contains every write that was acknowledged before the
request. The blocks are written to a scratch copy and verified as on a member (`disk/stream/`),
except that the caller computes the state hash, from the pairs that it uploads.

Note: an interrupted download resumes after its last block, on the same member or on the next one. A
member that no longer has the log after that block sends the first block of a new snapshot. Once the
download has begun, the members are surveyed and tried again, so it outlasts a rolling restart.
If the pairs do not match the sizes or the state hash, the download begins again at another member.
"""

import asyncio
import json
import math
import time
from collections.abc import Iterable, Mapping
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Any, Literal

import aiohttp

from faunadb.backup.progress import Progress
from faunadb.backup.scratch_copy import ScratchCopy
from faunadb.backup.space import require_reservation, require_scratch_space
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import synced_in_steps
from faunadb.disk.stream.blocks import BLOCK_BYTES_MAX, LENGTH, Block, Position, decode, encode
from faunadb.disk.stream.outgoing import RESUMABLE_S
from faunadb.disk.stream.outrun import OutrunWatch
from faunadb.disk.stream.receiver import Receiver
from faunadb.errors import Corrupt, Malformed
from faunadb.net.admin_client import (
    OTHER_CLUSTER_HINT,
    REJECTED_HINT,
    UNREACHABLE_HINT,
    AdminClient,
    error_message,
)
from faunadb.net.tls import RenewingContext, split_name, with_port

Prefer = Literal["follower", "leader", "any"]
ADMIN_PORT = 8444
SURVEY_TIMEOUT_S = 10.0
IDLE_TIMEOUT_S = 60.0  # without data
ATTEMPTS_MAX = 5  # consecutive attempts without progress, per member
RETRY_S = 1.0
OUTAGE_S_MAX = RESUMABLE_S  # without a block from any member; the members keep the log that long
# A network plugin refuses the connections of a new pod until it has applied the NetworkPolicies.
# After a restart of the members, a DNS cache returns their old addresses for up to 30 s.
FIRST_RESPONSE_S_MAX = 40.0


class NoMemberAvailable(OSError):
    """No member provided a snapshot. The message lists the failure of each."""


class MemberRefused(Exception):
    """A member rejected the request with an error that a retry would not fix."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True)
class Candidate:
    """A member and its response to `GET /cluster`."""

    address: str
    report: dict[str, Any]


@dataclass(frozen=True)
class FetchedSnapshot:
    """A snapshot that has been downloaded to a `ScratchCopy` in a folder."""

    candidate: Candidate
    term: int
    index: int
    size_bytes: int
    senders: frozenset[str] = frozenset()  # the addresses from which it has blocks
    damaged: Mapping[str, str] = field(default_factory=dict)  # see `_Download.damaged`


@dataclass(frozen=True)
class Rejection:
    """A snapshot whose pairs did not match its state hash."""

    snapshot: FetchedSnapshot
    error: Corrupt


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

    async def fetch(
        self, folder: Path, progress: Progress, rejection: Rejection | None = None
    ) -> FetchedSnapshot:
        """Download a fresh snapshot into `folder`, where it replaces that of `rejection`.

        Raises `NoMemberAvailable`, `MemberRefused`, `CopyOutrun` or OSError. Raises `Corrupt` if
        a member's pairs do not match its state hash, and no other member provides a snapshot.
        """
        tls = RenewingContext(self.tls_dir)  # a download can outlast a rotation of the CA
        async with aclosing(AdminClient(tls.current, connect_timeout_s=SURVEY_TIMEOUT_S)) as client:
            with closing(_Download(client, folder, progress, self.idle_timeout_s)) as download:
                if rejection is not None:
                    await download.take_over(rejection)
                deadline_s = time.monotonic() + FIRST_RESPONSE_S_MAX
                while True:
                    candidates, failures = await self._survey(client, progress, deadline_s)
                    for candidate in candidates:
                        if candidate.address in download.damaged:
                            continue
                        try:
                            return await download.run(candidate)
                        except NoMemberAvailable as error:
                            failures.append(f"{candidate.address}: {error}")
                        except Corrupt as error:
                            await download.discard(candidate, error)
                    if not download.is_resumable:
                        reasons = "; ".join([*download.damaged.values(), *failures])
                        if download.damaged:
                            raise Corrupt("state_hash", reasons)
                        raise NoMemberAvailable(reasons)
                    await asyncio.sleep(RETRY_S)

    async def _survey(
        self, client: AdminClient, progress: Progress, deadline_s: float
    ) -> tuple[list[Candidate], list[str]]:
        """Return the members that can provide a snapshot, best first, and why the others cannot.

        If no member responds, they are asked again until the monotonic time `deadline_s`.
        """
        addresses = list(map(admin_address, self.members))
        while True:
            reports = await client.survey(addresses, timeout_s=SURVEY_TIMEOUT_S)
            found = [
                Candidate(each.address, each.report) for each in reports if each.report is not None
            ]
            failures = [f"{each.address}: {each.error}" for each in reports if each.report is None]
            if found or time.monotonic() >= deadline_s:
                break
            progress.note("snapshot_retry", level="warning", error="; ".join(failures))
            await asyncio.sleep(RETRY_S)
        candidates = rank_candidates(found, self.cluster_id, self.prefer)
        failures += [
            f"{each.address}: {each.report['state']} of cluster {each.report['cluster_id']}"
            for each in found
            if each not in candidates
        ]
        if not found:
            is_rejected = any(each.is_rejected for each in reports)
            failures.append(REJECTED_HINT if is_rejected else UNREACHABLE_HINT)
        elif not candidates:
            failures.append(OTHER_CLUSTER_HINT)
        return candidates, failures


class _Download:
    """A download of one snapshot, which any member of its incarnation can continue."""

    def __init__(
        self, client: AdminClient, folder: Path, progress: Progress, idle_timeout_s: float
    ) -> None:
        self._client = client
        self._progress = progress
        self._folder, self._idle_timeout_s = folder, idle_timeout_s
        self._engine, self._receiver = self._create_state()
        self._origin: Candidate | None = None  # the member that sent the first block
        self._advanced_s = -math.inf
        self._senders: set[str] = set()  # the addresses from which the state has blocks
        self.damaged: dict[str, str] = {}  # the finding for each address that is no longer used

    @property
    def is_resumable(self) -> bool:
        """Whether a block has arrived so recently that it is worth waiting for a member."""
        return time.monotonic() - self._advanced_s < OUTAGE_S_MAX

    async def run(self, source: Candidate) -> FetchedSnapshot:
        """Download from one member, with retries. See `MemberSnapshotSource.fetch` for errors."""
        attempts = 0
        reason = ""
        refusal = ""
        while attempts < ATTEMPTS_MAX:
            before = self._receiver.received.position
            try:
                return await self._attempt(source, before)
            except (aiohttp.ClientError, TimeoutError, ConnectionError, Malformed) as error:
                reason = f"{type(error).__name__}: {error_message(error)}"
                if isinstance(error, TimeoutError) and self._origin is not None:
                    break  # The other members release the log while a frozen one is retried.
            except _RetryLater as later:
                reason = refusal = str(later)
            attempts = attempts + 1 if self._receiver.received.position == before else 0
            self._progress.note(
                "snapshot_retry", level="warning", error=reason, member=source.address
            )
            await asyncio.sleep(RETRY_S)
        raise NoMemberAvailable(refusal or reason)  # A broken download carries no reason.

    async def take_over(self, rejection: Rejection) -> None:
        """Continue after the download of a rejected snapshot, with its findings."""
        self.damaged.update(rejection.snapshot.damaged)
        self._senders.update(rejection.snapshot.senders)
        await self.discard(rejection.snapshot.candidate, rejection.error)

    async def discard(self, source: Candidate, error: Corrupt) -> None:
        """Discard a state that failed its check, and blame `source` if it sent every block."""
        senders = ", ".join(sorted(self._senders))
        self._progress.note("snapshot_damaged", level="warning", error=error.detail, member=senders)
        if self._senders == {source.address}:
            self.damaged[source.address] = f"{source.address}: {error.detail}"
            self._advanced_s = -math.inf
            with suppress(OSError, ValueError):  # The member's scrub also finds the damage, later.
                url = f"https://{source.address}/snapshot/mismatch"
                await self._client.post(url, {}, timeout_s=SURVEY_TIMEOUT_S)
        self._origin = None
        self._clear_state()

    def close(self) -> None:
        self._engine.close()

    async def _attempt(self, source: Candidate, after: Position) -> FetchedSnapshot:
        """Request the blocks after `after`, and write them until the snapshot is complete."""
        parameters = {"fresh": "true"}
        watch = OutrunWatch(after)
        if after.is_started:
            parameters["after"] = encode(after).hex()
        else:
            self._progress.stage("snapshot_request", member=source.address)
        timeout = aiohttp.ClientTimeout(
            sock_connect=SURVEY_TIMEOUT_S, sock_read=self._idle_timeout_s
        )
        url = f"https://{source.address}/snapshot"
        async with self._client.stream(url, params=parameters, timeout=timeout) as response:
            if response.status != HTTPStatus.OK:
                await _raise_for_error(response)
            _check_incarnation(source, self._origin or source, response.headers)
            while (record := self._receiver.record) is None:
                block = await _read_block(response.content)
                if not block.after.is_started:
                    self._begin(source, block.position)
                self._write(source, block)
                if self._receiver.record is None:
                    watch.observe(block, self._receiver.received.parked_bytes, time.monotonic())
        size_bytes = self._engine.data_bytes()
        senders = frozenset(self._senders)
        return FetchedSnapshot(source, *record.applied, size_bytes, senders, self.damaged)

    def _begin(self, source: Candidate, first: Position) -> None:
        """Prepare for the first block of a snapshot, and discard the blocks of an earlier one."""
        self._origin = source
        if self._receiver.received.position.is_started:
            self._clear_state()
        require_reservation(first.total_bytes)
        require_scratch_space(first.total_bytes, self._folder)
        self._progress.stage(
            "download", first.total_bytes, member=source.address, restarts=first.restarts
        )

    def _clear_state(self) -> None:
        self._engine.close()
        self._engine, self._receiver = self._create_state()
        self._senders.clear()

    def _create_state(self) -> tuple[LmdbEngine, Receiver]:
        for path in self._folder.iterdir():
            path.unlink()
        engine = LmdbEngine(self._folder.parent, self._folder.name)
        return engine, Receiver(ScratchCopy(engine), is_hashed=False)

    def _write(self, source: Candidate, block: Block) -> None:
        self._senders.add(source.address)
        with synced_in_steps(self._engine):
            self._receiver.add(block)
        if block.position != block.after:
            self._advanced_s = time.monotonic()
        # The bandwidth limit leaves out the entries, or the writes could outrun the download.
        self._progress.advance(block.position.done_bytes - block.after.done_bytes)


def _check_incarnation(source: Candidate, origin: Candidate, headers: Mapping[str, str]) -> None:
    """Raise `NoMemberAvailable` unless `source` is in the incarnation that `origin` had reported.

    A backup with the wrong incarnation could not be used for point-in-time restore, and a position
    means nothing in another one.
    """
    expected = (str(origin.report["incarnation"]), origin.report["incarnation_salt"])
    reported = (headers.get("x-fauna-incarnation"), headers.get("x-fauna-incarnation-salt"))
    if reported != expected:
        raise NoMemberAvailable(
            f"{source.address} is in incarnation {reported[0]} now; retry the backup"
        )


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
    except ValueError, KeyError, TypeError:
        code = str(response.status)
        message = "the response contains no error message"
    if response.status == HTTPStatus.SERVICE_UNAVAILABLE:
        raise _RetryLater(message)
    raise MemberRefused(code, message)
