"""Download of a fresh snapshot from a cluster member, for a backup.

The client sends `GET /cluster` to all members concurrently, ranks them by role and applied index,
and downloads `GET /snapshot?fresh=true` from the first that succeeds. The member takes the snapshot
at a read point, so it contains every write that was acknowledged before the request. The download
is not trusted until `create.py` has recomputed its state hash.

Note: an interrupted download resumes with `Range` and `If-Match`, but only for the same snapshot on
the same member. Otherwise it starts again from the beginning.
"""

import asyncio
import json
from collections.abc import Iterable, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

import aiohttp

from faunadb.backup.progress import Progress
from faunadb.disk.ports import DATA_NAME
from faunadb.net.admin_client import AdminClient
from faunadb.net.tls import RenewingContext, split_name, with_port

Prefer = Literal["follower", "leader", "any"]
ADMIN_PORT = 8444
SURVEY_TIMEOUT_S = 10.0
IDLE_TIMEOUT_S = 60.0  # without data or, while the snapshot is taken, a status response
ATTEMPTS_MAX = 5  # consecutive attempts without progress, per member
RESTARTS_MAX = 5  # restarts after the snapshot was replaced during the download
RETRY_S = 1.0
CHUNK_BYTES = 1024 * 1024
_SNAPSHOT_GONE, _UNAVAILABLE = 412, 503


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
    """A snapshot that has been downloaded to `{folder}/data.mdb` but not verified."""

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

        Raises `NoMemberAvailable`, `MemberRefused` or OSError.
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
        self._target, self._idle_timeout_s = folder / DATA_NAME, idle_timeout_s
        self._etag, self._size, self._restarts = "", 0, 0

    async def run(self) -> FetchedSnapshot:
        """Download with retries. Raises `NoMemberAvailable` or `MemberRefused`."""
        self._target.unlink(missing_ok=True)
        attempts, reason = 0, ""
        while attempts < ATTEMPTS_MAX:
            offset = self._downloaded_bytes()
            try:
                if fetched := await self._attempt():
                    return fetched
            except (aiohttp.ClientError, TimeoutError, ConnectionError) as error:
                reason = f"{type(error).__name__}: {error}"
            except _RetryLater as later:
                reason = str(later)
            attempts = 0 if self._downloaded_bytes() > offset else attempts + 1
            self._progress.stage(
                "snapshot_retry", level="warning", error=reason, member=self._candidate.address
            )
            await asyncio.sleep(RETRY_S)
        raise NoMemberAvailable(reason)

    async def _attempt(self) -> FetchedSnapshot | None:
        """Request the remaining bytes. Return None if the download must restart from offset 0."""
        offset = self._downloaded_bytes()
        url = f"https://{self._candidate.address}/snapshot"
        headers = {"range": f"bytes={offset}-", "if-match": self._etag} if offset else {}
        parameters = {} if offset else {"fresh": "true"}
        if not offset:
            self._progress.stage("snapshot_request", member=self._candidate.address)
        try:
            async with (
                asyncio.timeout(self._idle_timeout_s) as deadline,
                asyncio.TaskGroup() as group,
            ):
                alive = group.create_task(self._wait_while_alive(deadline))
                async with self._client.stream(url, params=parameters, headers=headers) as response:
                    alive.cancel()
                    return await self._receive(response, offset, deadline)
        except ExceptionGroup as failed:  # the group contains exactly one exception
            raise failed.exceptions[0] from None

    async def _wait_while_alive(self, deadline: asyncio.Timeout) -> None:
        """Extend the deadline while the member responds. A large snapshot can take an hour."""
        while True:
            await asyncio.sleep(self._idle_timeout_s / 6)
            with suppress(aiohttp.ClientError, TimeoutError, OSError):
                async with (
                    asyncio.timeout(SURVEY_TIMEOUT_S),
                    self._client.stream(f"https://{self._candidate.address}/cluster") as response,
                ):
                    await response.read()
                self._extend_deadline(deadline)

    def _extend_deadline(self, deadline: asyncio.Timeout) -> None:
        if not deadline.expired():
            deadline.reschedule(asyncio.get_running_loop().time() + self._idle_timeout_s)

    async def _receive(
        self, response: aiohttp.ClientResponse, offset: int, deadline: asyncio.Timeout
    ) -> FetchedSnapshot | None:
        if response.status == _SNAPSHOT_GONE:
            self._restart()
            return None
        if response.status != (206 if offset else 200):
            await _raise_for_error(response)
        self._check_incarnation(response.headers)
        size = offset + (response.content_length or 0)
        if not offset:
            self._etag, self._size = response.headers["etag"], size
            self._progress.stage("download", size, member=self._candidate.address)
        if (self._etag, self._size) != (response.headers["etag"], size):
            self._restart()
            return None
        await self._write(response, offset, deadline)
        return FetchedSnapshot(
            self._candidate,
            int(response.headers["x-fauna-snapshot-term"]),
            int(response.headers["x-fauna-snapshot-index"]),
            size,
        )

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

    async def _write(
        self, response: aiohttp.ClientResponse, offset: int, deadline: asyncio.Timeout
    ) -> None:
        with self._target.open("ab") as file:
            assert file.tell() == offset
            async for chunk in response.content.iter_chunked(CHUNK_BYTES):
                self._extend_deadline(deadline)
                file.write(chunk)
                self._progress.advance(len(chunk))

    def _restart(self) -> None:
        """Discard the partial download after the member has replaced the snapshot."""
        self._target.unlink()
        self._restarts += 1
        if self._restarts > RESTARTS_MAX:
            raise NoMemberAvailable(
                "the member's snapshots are replaced faster than they can be downloaded"
            )

    def _downloaded_bytes(self) -> int:
        return self._target.stat().st_size if self._target.exists() else 0


class _RetryLater(Exception):
    """The member is temporarily unable to provide a snapshot."""


async def _raise_for_error(response: aiohttp.ClientResponse) -> None:
    try:
        error = json.loads(await response.text())["error"]
        code, message = str(error["code"]), str(error["message"])
    except (ValueError, KeyError, TypeError):
        code, message = str(response.status), "the response contains no error message"
    if response.status == _UNAVAILABLE:
        raise _RetryLater(message)
    raise MemberRefused(code, message)
