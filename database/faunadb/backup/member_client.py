"""The admin API client of the archiver, the replayer and a load, which discovers the members.

`survey` sends `GET /cluster` to all known members concurrently. It starts with the configured
addresses, learns the leader from followers, and learns the other members from the leader's
committed configuration. Survey results are never cached. `rank_members` prefers an up-to-date
follower to the leader. `read` fetches entries with `GET /log?from=INDEX`, and `read_point` sends
`GET /read-point`. `replay` sends `POST /cluster/replay` to the leader of a standby, and
`load` sends `POST /cluster/load` to the leader of a primary.

A configured DNS name can stand for several members, as that of a headless Service does. A request
reaches only one of them, which may be empty or cut off. A *search* therefore asks each IP address
of the name for its member's own name. It accompanies every survey while there is no leader.

Note: member names in the configuration refer to the peer port. `sibling_address` derives the admin
address of a discovered member from that of the member that reported it.
"""

import asyncio
import io
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple, Self

import aiohttp
import msgspec

from faunadb.backup.archive_format import Incarnation
from faunadb.backup.snapshot_source import admin_address
from faunadb.errors import Malformed
from faunadb.model.loads import LoadResponse, Step
from faunadb.model.role import Role
from faunadb.net.admin_client import (
    OTHER_CLUSTER_HINT,
    UNREACHABLE_HINT,
    AdminClient,
    MemberReport,
    error_message,
)
from faunadb.net.tls import RenewingContext, sibling_address, split_name, with_port
from faunadb.node.admin.models import AdminError, ReadPointReport, ReplayRequest, ReplayResponse
from faunadb.raft.entries import Entry
from faunadb.raft.membership import MEMBERS_MAX
from faunadb.raft.records import RecordReader

SURVEY_TIMEOUT_S = 3.0
SEARCH_INTERVAL_S = 30.0  # with a leader, which a restore may have superseded
READ_TIMEOUT_S = 30.0  # between two chunks of a response
NEAR_ENTRIES = 1000  # a follower at most this far behind is preferred to the leader
_CHUNK_BYTES = 256 * 1024
_GONE = 410


class MemberFailed(Exception):
    """A request to a member failed. Another member may succeed.

    `code` is that of the admin API if the leader has refused a request, and otherwise "".
    """

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class LogGone(Exception):
    """The member has compacted the requested entries. Its log starts at `first`."""

    def __init__(self, first: int) -> None:
        super().__init__(f"the log begins at {first}")
        self.first = first


class MemberLogStatus(NamedTuple):
    """The state that one member reported."""

    address: str
    incarnation: Incarnation
    commit: int
    is_leader: bool
    cluster_role: Role = Role()


class Survey(NamedTuple):
    """The status of each responding member, and the known addresses without a response."""

    members: tuple[MemberLogStatus, ...]
    unreachable: tuple[str, ...]

    def require_member(self) -> None:
        """Raise `MemberFailed` unless a member of the cluster has responded."""
        if not self.members and self.unreachable:
            addresses = ", ".join(self.unreachable)
            raise MemberFailed(f"no member is reachable: {addresses}; {UNREACHABLE_HINT}")
        if not self.members:
            raise MemberFailed(f"no member of this cluster has responded; {OTHER_CLUSTER_HINT}")


class LogBatch(NamedTuple):
    """Entries read from one member. `last` is its commit index when the read started."""

    incarnation: Incarnation
    last: int
    entries: list[Entry]


def rank_members(
    statuses: Iterable[MemberLogStatus], incarnation: Incarnation
) -> list[MemberLogStatus]:
    """Return the members of `incarnation`, with the preferred source of the log first."""
    members = [each for each in statuses if each.incarnation == incarnation]
    newest = max((each.commit for each in members), default=0)

    def rank(each: MemberLogStatus) -> tuple[bool, int]:
        return each.is_leader or each.commit < newest - NEAR_ENTRIES, -each.commit

    return sorted(members, key=rank)


class MemberClient:
    """A mutual-TLS client for the members of one cluster. Use it as an async context manager."""

    def __init__(self, members: Sequence[str], tls_dir: Path, cluster_id: str) -> None:
        self._configured = tuple(admin_address(each) for each in members)
        self._discovered: tuple[str, ...] = ()
        self._search_due_s = 0.0
        self._tls_dir = tls_dir
        self._cluster_id = cluster_id
        self._client: AdminClient | None = None
        self._leader = ""  # the address that accepted the last request to the leader
        # Returns the incarnation salt and the last archived index, which each survey reports so
        # that the members keep the later entries. The salt is empty until the store is listed.
        self.archived: Callable[[], tuple[str, int]] | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        if self._client is not None:
            await self._client.aclose()

    async def survey(self) -> Survey:
        """Query all known members. Raises OSError if the certificates cannot be read."""
        addresses = dict.fromkeys((*self._configured, *self._discovered))
        query = "?archived={}-{}".format(*self.archived()) if self.archived else ""
        reports, searched = await asyncio.gather(
            self._open().survey(addresses, timeout_s=SURVEY_TIMEOUT_S, query=query), self._search()
        )
        found = self._of_members(reports)
        for address in sorted(found, key=lambda each: _authority(found[each])):
            self._discover(address, found[address])
        for address, report in self._of_members(searched).items():
            self._remember(_own_address(address, report))
        members = tuple(
            _parse_status(address, report)
            for address, report in found.items()
            # The next request to a shared name may reach another member.
            if _own_address(address, report) not in found.keys() - {address}
        )
        if not any(each.is_leader for each in members):
            self._search_due_s = 0.0
            reports += searched  # No configuration names the members that are down.
        unreachable = [each.address for each in reports if each.report is None]
        unreachable += (each for each in self._discovered if each not in addresses)
        return Survey(members, tuple(unreachable))

    async def read(self, address: str, start: int, bytes_max: int) -> LogBatch:
        """Read about `bytes_max` bytes of committed entries from `start` on, or all there are.

        Raises `LogGone` or `MemberFailed`.
        """
        client = self._open()
        url = f"https://{address}/log"
        try:
            async with client.stream(url, params={"from": str(start)}) as response:
                if response.status == _GONE:
                    raise LogGone(int((await response.json())["first"]))
                if response.status != 200:
                    raise MemberFailed(f"{address}: {response.status} {await response.text()}")
                return await _read_batch(response, bytes_max)
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError, KeyError) as error:
            raise MemberFailed(f"{address}: {error_message(error)}") from error
        except Malformed as error:
            raise MemberFailed(f"{address}: {error}") from error

    async def read_point(self, address: str) -> ReadPointReport:
        """Obtain a read point from the leader at `address`. Raises `MemberFailed`."""
        url = f"https://{address}/read-point"
        try:
            status, body = await self._open().get(url, timeout_s=SURVEY_TIMEOUT_S)
            if status != 200:
                raise MemberFailed(f"{address}: {status} {body}")
            return msgspec.convert(body, ReadPointReport)
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            raise MemberFailed(f"{address}: {error_message(error)}") from error

    async def replay(self, request: ReplayRequest) -> ReplayResponse:
        """Send a request to the leader. Raises `MemberFailed`, or `AdminError` for a refusal."""
        timeout_s = READ_TIMEOUT_S if request.payload else SURVEY_TIMEOUT_S
        decode = msgspec.msgpack.Decoder(ReplayResponse).decode
        return await self._ask_leader("replay", request, timeout_s, decode)

    async def load(self, step: Step) -> LoadResponse:
        """Send a step of a load to the leader. Raises `MemberFailed`."""
        decode = msgspec.json.Decoder(LoadResponse).decode
        return await self._ask_leader("load", step, READ_TIMEOUT_S, decode)

    async def _ask_leader[T](
        self, action: str, request: object, timeout_s: float, decode: Callable[[bytes], T]
    ) -> T:
        address = self._leader
        try:
            address = address or await self._find_leader()
            url, data = f"https://{address}/cluster/{action}", msgspec.msgpack.encode(request)
            async with (
                asyncio.timeout(timeout_s),
                self._open().stream(url, method="POST", data=io.BytesIO(data)) as response,
            ):
                if response.status == 200:
                    self._leader = address
                    return decode(await response.read())
                error = (await response.json())["error"]
        except (aiohttp.ClientError, OSError, ValueError, KeyError, msgspec.MsgspecError) as cause:
            error = {"code": "", "message": error_message(cause)}
        if error["code"] == "replay_refused":
            raise AdminError("replay_refused", error["message"])
        self._leader = ""
        raise MemberFailed(f"{address}: {error['message']}", error["code"])

    async def _find_leader(self) -> str:
        survey = await self.survey()
        survey.require_member()
        leaders = [each for each in survey.members if each.is_leader]
        if not leaders:
            unreachable = ", ".join(survey.unreachable) or "none"
            raise MemberFailed(f"no member is the leader (unreachable: {unreachable})")
        return max(leaders, key=attrgetter("incarnation", "commit")).address

    def _open(self) -> AdminClient:
        """Return the client, which the first call creates. Raises OSError."""
        if self._client is None:
            self._client = AdminClient(
                RenewingContext(self._tls_dir).current,
                connect_timeout_s=SURVEY_TIMEOUT_S,
                read_timeout_s=READ_TIMEOUT_S,
            )
        return self._client

    async def _search(self) -> list[MemberReport]:
        """Query each IP address of the configured names, or return [] if that is not due."""
        if time.monotonic() < self._search_due_s:
            return []
        self._search_due_s = time.monotonic() + SEARCH_INTERVAL_S
        results = await asyncio.gather(*map(self._search_name, self._configured))
        return [each for reports in results for each in reports]

    async def _search_name(self, address: str) -> list[MemberReport]:
        host, port = split_name(address)
        addresses = [with_port(ip, port) for ip in await _resolve(host) if ip != host]
        return await self._open().survey(addresses, timeout_s=SURVEY_TIMEOUT_S, server_name=host)

    def _of_members(self, reports: Iterable[MemberReport]) -> dict[str, dict[str, Any]]:
        """Return the reports that come from members of this cluster, by address."""
        return {
            address: report
            for address, report, *_ in reports
            if report and report["state"] == "member" and report["cluster_id"] == self._cluster_id
        }

    def _discover(self, source: str, report: dict[str, Any]) -> None:
        """Learn the membership from a leader's report, or the leader from a follower's report."""

        def address_of(peer: dict[str, Any]) -> str:
            return sibling_address(peer["name"], report["name"], split_name(source)[1])

        configuration = report["configuration"]
        leader = report["leader"]
        if configuration is not None:
            peers = (*configuration["voters"], *configuration["learners"])
            self._discovered = tuple(address_of(peer) for peer in peers)
        elif leader is not None:
            self._remember(address_of(leader))

    def _remember(self, address: str) -> None:
        if address not in self._discovered:
            self._discovered = (*self._discovered, address)[-MEMBERS_MAX:]


async def _resolve(host: str) -> list[str]:
    """Return the IP addresses of a host, or [] if the lookup fails."""
    try:
        async with asyncio.timeout(SURVEY_TIMEOUT_S):
            found = await asyncio.get_running_loop().getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return sorted({str(endpoint[0]) for *_, endpoint in found})


def _authority(report: dict[str, Any]) -> tuple[int, bool]:
    """Return a key that is highest for the leader of the newest incarnation."""
    return report["incarnation"], report["configuration"] is not None


def _own_address(source: str, report: dict[str, Any]) -> str:
    """Return the admin address that leads only to the member that responded at `source`."""
    return with_port(report["name"], split_name(source)[1])


def _parse_status(address: str, report: dict[str, Any]) -> MemberLogStatus:
    incarnation = Incarnation(report["incarnation"], report["incarnation_salt"])
    role = msgspec.convert(report["cluster_role"], Role)
    return MemberLogStatus(address, incarnation, report["commit"], report["role"] == "leader", role)


async def _read_batch(response: aiohttp.ClientResponse, bytes_max: int) -> LogBatch:
    """Read until there are `bytes_max` bytes and at least one entry, or the response ends."""
    headers = response.headers
    number = headers["x-fauna-incarnation"]
    salt = headers["x-fauna-incarnation-salt"]
    reader = RecordReader()
    entries = []
    size = 0
    async for chunk in response.content.iter_chunked(_CHUNK_BYTES):
        entries += reader.feed(chunk)
        size += len(chunk)
        if size >= bytes_max and entries:
            break
    incarnation = Incarnation(int(number), salt)
    return LogBatch(incarnation, int(headers["x-fauna-log-last"]), entries)
