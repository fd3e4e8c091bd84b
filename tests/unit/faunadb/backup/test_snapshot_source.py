"""Tests of how a backup chooses a member and downloads its snapshot."""

import asyncio
import dataclasses
import datetime as dt
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import aclosing, asynccontextmanager, closing
from dataclasses import replace
from itertools import count
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from faunadb.api.admin import AdminServer
from faunadb.api.ports import Administration, SnapshotStream
from faunadb.backup import snapshot_source
from faunadb.backup.create import BackupContext, BackupOptions, make_backup
from faunadb.backup.progress import Progress
from faunadb.backup.scratch_copy import ScratchReader
from faunadb.backup.snapshot_source import (
    Candidate,
    MemberRefused,
    MemberSnapshotSource,
    NoMemberAvailable,
    Prefer,
    admin_address,
    rank_candidates,
)
from faunadb.backup.space import RESERVED_VARIABLE, NotReserved
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.backup.verify import find_manifest, object_names
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.outgoing import Purpose, Transfer
from faunadb.disk.stream.outrun import CopyOutrun
from faunadb.disk.stream.sender import SenderLimits
from faunadb.errors import Corrupt
from faunadb.net.admin_client import AdminClient
from faunadb.net.tls import server_context
from faunadb.node.admin.models import AdminError, ClusterReport, DiskReport
from faunadb.node.overload.pacer import Pacer
from faunadb.server.storage.block_reader import BlockReader
from support.disk.history import History, in_memory

pytestmark = pytest.mark.anyio
CLUSTER = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"
HANG_S = 30.0
CLOSED_PORT = "127.0.0.1:1"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(autouse=True)
def quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_source, "RETRY_S", 0.0)


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("ca")
    write_dev_ca(folder, CLUSTER, {"m": ["127.0.0.1"]}, now=dt.datetime.now(dt.UTC))
    return folder


def report(member: int, **overrides: Any) -> ClusterReport:
    return ClusterReport(
        **{
            "version": "0",
            "feature_level": 1,
            "cluster_feature_level": 1,
            "state": "member",
            "cluster_id": CLUSTER,
            "incarnation": 1,
            "incarnation_salt": "00" * 16,
            "member_id": member,
            "name": f"m-{member}",
            "nonce": None,
            "role": "follower",
            "term": 2,
            "leader": None,
            "leader_silent_ms": 0,
            "applied": 7,
            "commit": 7,
            "last": 7,
            "last_term": 2,
            "open": True,
            "txn_ts": 5,
            "ts_ceiling": 6,
            "checkpoint": None,
            "disk": DiskReport(1, 1, 1, 1, 1, "all"),
            "configuration": None,
            "members": None,
            **overrides,
        }
    )


class FakeMember:
    """A member whose state changes after every block.

    Each number in `disconnect_at` interrupts one download after that many blocks.
    """

    def __init__(
        self, cluster_report: ClusterReport, *, disconnect_at: list[int] | None = None
    ) -> None:
        self.cluster_report, self.disconnect_at = cluster_report, disconnect_at or []
        self.errors: list[AdminError] = []
        self.incarnation = 1, "00" * 16
        self.forgets_on_disconnect, self.delay_s = False, 0.0
        self.requests: list[tuple[Position, bool]] = []
        self.history = History(in_memory(), Random(1))
        self._outgoing = self.history.outgoing(SenderLimits(pairs_bytes=3000))
        self.reader, self.report_mismatch = BlockReader(Pacer()), Mock()

    async def cluster(self) -> ClusterReport:
        return self.cluster_report

    async def snapshot(self, after: Position, *, fresh: bool) -> SnapshotStream:
        self.requests.append((after, fresh))
        await asyncio.sleep(self.delay_s)
        if self.errors:
            raise self.errors.pop(0)
        transfer = self._outgoing.open(Purpose.BACKUP, after)
        blocks_max = self.disconnect_at.pop(0) if self.disconnect_at else -1
        return SnapshotStream(
            *self.incarnation, 1000, self._chunks(transfer, blocks_max), transfer.close
        )

    async def _chunks(self, transfer: Transfer, blocks_max: int) -> AsyncGenerator[bytes]:
        async with aclosing(self.reader.download(transfer)) as chunks:
            async for chunk in chunks:
                self.history.commit(1)
                if not blocks_max:
                    yield chunk[:-1]
                    if self.forgets_on_disconnect:
                        self.history.evict(keeps_wal=False)
                    return
                blocks_max -= 1
                yield chunk

    def ready(self) -> str:
        return ""


@asynccontextmanager
async def serving(tls: Path, *members: FakeMember) -> AsyncIterator[MemberSnapshotSource]:
    """Serve each member on its own port, and yield a source with all their addresses."""
    servers, addresses = [], []
    for member in members:
        administration: Administration = member  # type: ignore[assignment]  # partial fake
        server = AdminServer(administration, CLUSTER)
        port = await server.start("127.0.0.1", 0, server_context(tls / "m", anonymous=True))
        servers.append(server)
        addresses.append(f"127.0.0.1:{port}")
    try:
        yield MemberSnapshotSource(tuple(addresses), tls / "backup", CLUSTER, "follower")
    finally:
        for server in servers:
            await server.close()
        for member in members:
            member.reader.close()


@pytest.fixture
def progress() -> Iterator[Progress]:
    with Progress(lambda _event, **_facts: None) as progress:
        yield progress


def downloaded(folder: Path) -> dict[bytes, bytes]:
    with closing(LmdbEngine(folder.parent, folder.name)) as engine, engine.read() as stored:
        return dict(ScratchReader(stored).scan(b"", None))


async def test_interrupted_download_resumes_after_its_last_block(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    member = FakeMember(report(2), disconnect_at=[3, 0, 2])
    async with serving(tls, member) as source:
        fetched = await source.fetch(tmp_path, progress)

    assert member.history.pairs[fetched.index] == downloaded(tmp_path)
    cursors = [after.cursor for after, _ in member.requests]
    assert b"" == cursors[0] < cursors[1] == cursors[2] < cursors[3]
    assert all(fresh for _, fresh in member.requests)


async def test_download_continues_at_another_member(tls: Path, tmp_path: Path) -> None:
    lost, other = (
        FakeMember(report(2, applied=9), disconnect_at=[3] + [0] * 9),
        FakeMember(report(3)),
    )
    events: list[str] = []
    async with serving(tls, lost, other) as source:
        other.history.commit(3)
        fetched = await source.fetch(tmp_path, Progress(lambda event, **_: events.append(event)))

    assert other.history.pairs[fetched.index] == downloaded(tmp_path)
    assert 1 == events.count("download")


async def test_download_outlasts_an_outage_of_every_member(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    member = FakeMember(report(2), disconnect_at=[3] + [0] * 3 * snapshot_source.ATTEMPTS_MAX)
    async with serving(tls, member) as source:
        fetched = await source.fetch(tmp_path, progress)

    assert member.history.pairs[fetched.index] == downloaded(tmp_path)
    assert all(after.is_started for after, _ in member.requests[1:])


async def test_download_is_not_continued_in_a_later_incarnation(
    tls: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    member = FakeMember(report(2), disconnect_at=[3])

    def recover(event: str, **_: object) -> None:
        if event == "snapshot_retry":
            member.incarnation = 2, "11" * 16
            member.cluster_report = report(2, incarnation=2, incarnation_salt="11" * 16)

    is_resumable = property(lambda _: len(member.requests) < 4)
    monkeypatch.setattr(snapshot_source._Download, "is_resumable", is_resumable)
    async with serving(tls, member) as source:
        with pytest.raises(NoMemberAvailable, match="in incarnation 2 now"):
            await source.fetch(tmp_path, Progress(recover))


async def test_download_fails_if_no_member_returns(
    tls: Path, tmp_path: Path, progress: Progress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_source, "OUTAGE_S_MAX", 0.1)
    member = FakeMember(report(2), disconnect_at=[3] + [0] * 100_000)
    async with serving(tls, member) as source:
        with pytest.raises(NoMemberAvailable):
            await source.fetch(tmp_path, progress)


@pytest.mark.parametrize("refusals", [1, 5])
async def test_download_waits_until_the_network_admits_it(
    tls: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, refusals: int
) -> None:
    events: list[str] = []
    survey, calls = AdminClient.survey, count()

    async def refused_at_first(client: AdminClient, addresses: Any, **options: Any) -> Any:
        is_refused = next(calls) < refusals
        return await survey(client, [CLOSED_PORT] if is_refused else addresses, **options)

    monkeypatch.setattr(AdminClient, "survey", refused_at_first)
    member = FakeMember(report(2))
    async with serving(tls, member) as source:
        fetched = await source.fetch(tmp_path, Progress(lambda event, **_: events.append(event)))

    assert member.history.pairs[fetched.index] == downloaded(tmp_path)
    assert refusals == events.count("snapshot_retry")


async def test_download_fails_if_no_member_ever_responds(
    tls: Path, tmp_path: Path, progress: Progress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_source, "FIRST_RESPONSE_S_MAX", 0.1)
    source = MemberSnapshotSource((CLOSED_PORT,), tls / "backup", CLUSTER, "any")
    with pytest.raises(NoMemberAvailable, match=f"^{CLOSED_PORT}: .*NetworkPolicies"):
        await source.fetch(tmp_path, progress)


async def test_advice_names_the_option_that_is_wrong(
    tls: Path, tmp_path: Path, progress: Progress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_source, "FIRST_RESPONSE_S_MAX", 0.0)
    write_dev_ca(tmp_path / "other", CLUSTER, {}, now=dt.datetime.now(dt.UTC))
    (folder := tmp_path / "copy").mkdir()
    async with serving(tls, FakeMember(report(2))) as source:
        for option, wrong in (
            ("--cluster-id", dataclasses.replace(source, cluster_id="0" * 32)),
            ("--tls-dir", dataclasses.replace(source, tls_dir=tmp_path / "other/backup")),
        ):
            with pytest.raises(NoMemberAvailable, match=option) as caught:
                await wrong.fetch(folder, progress)
            assert "firewall" not in str(caught.value)


async def test_download_fails_at_once_if_the_scratch_volume_is_too_small(
    tls: Path, tmp_path: Path, progress: Progress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("shutil.disk_usage", lambda _: Mock(free=1000))
    async with serving(tls, FakeMember(report(2))) as source:
        with pytest.raises(OSError, match="only 1000 are free"):
            await source.fetch(tmp_path, progress)


async def test_download_fails_at_once_if_too_little_space_is_reserved(
    tls: Path, tmp_path: Path, progress: Progress, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(RESERVED_VARIABLE, "1000")
    async with serving(tls, FakeMember(report(2))) as source:
        with pytest.raises(NotReserved, match="only 1000 are reserved"):
            await source.fetch(tmp_path, progress)


async def test_download_restarts_if_the_log_is_gone(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    """Blocks from two different snapshots must never be mixed."""
    member = FakeMember(report(2), disconnect_at=[3])
    member.forgets_on_disconnect = True
    async with serving(tls, member) as source:
        fetched = await source.fetch(tmp_path, progress)

    assert member.history.pairs[fetched.index] == downloaded(tmp_path)


async def test_pairs_that_do_not_match_the_state_hash_fail_the_download(
    tls: Path, tmp_path: Path, progress: Progress, monkeypatch: pytest.MonkeyPatch
) -> None:
    member = FakeMember(report(2))
    monkeypatch.setattr(member.history, "commit", lambda _: None)
    with member.history.state.write() as writer:
        writer.put_many([(b"d-extra", b"")])
    async with serving(tls, member) as source:
        with pytest.raises(Corrupt) as caught:
            await source.fetch(tmp_path, progress)

    assert "state_hash" == caught.value.reason


@pytest.mark.parametrize("blocks", [-1, 3], ids=["sends every block", "sends the first blocks"])
async def test_damaged_member_is_abandoned_for_an_intact_one(
    tls: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, blocks: int
) -> None:
    damaged = FakeMember(report(2, applied=9), disconnect_at=[blocks] + [0] * 5)
    intact, events = FakeMember(report(3)), list[str]()
    monkeypatch.setattr(damaged.history, "commit", lambda _: None)
    with damaged.history.state.write() as writer:
        writer.put_many([(b"a-extra", b"")])
    async with serving(tls, damaged, intact) as source:
        fetched = await source.fetch(tmp_path, Progress(lambda event, **_: events.append(event)))

    assert intact.history.pairs[fetched.index] == downloaded(tmp_path)
    assert (1 if blocks < 0 else 2) == events.count("snapshot_damaged")
    assert [1, 0] == [each.report_mismatch.call_count for each in (damaged, intact)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("damaged_count", [1, 2, 3])
async def test_backup_abandons_each_member_whose_damage_only_the_hash_shows(
    tls: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, damaged_count: int
) -> None:
    members = [FakeMember(report(number, applied=9 - number)) for number in range(3)]
    for member in members[:damaged_count]:
        monkeypatch.setattr(member.history, "commit", lambda _: None)
        with member.history.state.write() as writer:
            key, value = next(pair for pair in writer.scan(b"d", None) if any(pair[1]))
            writer.put_many([(key, bytes(len(value)))])
    # The values of this history are not documents.
    monkeypatch.setattr("faunadb.backup.create.DocumentCounts", lambda *_: Mock(documents=dict))
    # The downloads run on this loop, which lasts until their TLS connections have shut down.
    loop = asyncio.get_running_loop()
    runner = Mock(run=lambda fetch: asyncio.run_coroutine_threadsafe(fetch, loop).result())
    monkeypatch.setattr("faunadb.backup.create.asyncio", runner)
    objects = FolderObjectStore(tmp_path / "store")
    context = BackupContext(objects, Progress(Mock()), Random(1).randbytes)
    async with serving(tls, *members) as source:
        options = BackupOptions(CLUSTER, "b1", "restore", tmp_path, source)
        if damaged_count == len(members):
            with pytest.raises(Corrupt, match="hashes to"):
                await asyncio.to_thread(make_backup, options, context)
            assert find_manifest(objects, CLUSTER, "b1") is None
        else:
            manifest = await asyncio.to_thread(make_backup, options, context)
            assert f"m-{damaged_count}" == manifest.member
            assert {"manifest.json", manifest.parts[0].name} == object_names(objects, CLUSTER, "b1")

    reports = [each.report_mismatch.call_count for each in members]
    assert [int(number < damaged_count) for number in range(3)] == reports


async def test_snapshot_of_another_incarnation_is_rejected(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    """If the incarnation changed after the survey, the backup would not match the log archive."""
    member = FakeMember(report(2))
    member.incarnation = 2, "11" * 16
    async with serving(tls, member) as source:
        with pytest.raises(NoMemberAvailable, match="in incarnation 2 now"):
            await source.fetch(tmp_path, progress)


async def test_unavailable_member_is_retried(tls: Path, tmp_path: Path, progress: Progress) -> None:
    """A missing leader may be temporary."""
    member = FakeMember(report(2))
    member.errors = [AdminError("unavailable", "no leader")] * 2
    async with serving(tls, member) as source:
        await source.fetch(tmp_path, progress)
    assert 3 == len(member.requests)


@pytest.mark.slow
async def test_frozen_member_is_abandoned_for_the_next(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    """The member keeps its connections open but stops responding.

    The short timeout can also interrupt the next member, so its requests are not counted.
    """
    frozen, other = FakeMember(report(2, applied=9)), FakeMember(report(3))
    frozen.delay_s = HANG_S
    async with serving(tls, frozen, other) as source:
        fetched = await replace(source, idle_timeout_s=0.5).fetch(tmp_path, progress)
    assert 5 == len(frozen.requests)
    assert "m-3" == fetched.candidate.report["name"]
    assert other.history.pairs[fetched.index] == downloaded(tmp_path)


async def test_permanent_error_is_not_retried(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    member = FakeMember(report(2))
    member.errors = [AdminError("invalid_request", "no")]
    async with serving(tls, member) as source:
        with pytest.raises(MemberRefused) as caught:
            await source.fetch(tmp_path, progress)
    assert "invalid_request" == caught.value.code


async def test_error_lists_why_each_member_is_unusable(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    member = FakeMember(report(2, state="waiting"))
    async with serving(tls, member) as source:
        foreign = msgspec.structs.replace(report(1), cluster_id="0" * 32)
        async with serving(tls, FakeMember(foreign)) as other:
            both = MemberSnapshotSource(
                (*source.members, *other.members, CLOSED_PORT), tls / "backup", CLUSTER, "any"
            )
            with pytest.raises(NoMemberAvailable) as caught:
                await both.fetch(tmp_path, progress)
    for fragment in ("waiting of cluster", f"member of cluster {'0' * 32}", CLOSED_PORT):
        assert fragment in str(caught.value)


def make_candidates(*members: tuple[str, str, int, int]) -> list[Candidate]:
    return [
        Candidate(
            name, {"state": "member", "cluster_id": CLUSTER, "role": role, "applied": applied,
                   "incarnation": incarnation}
        )
        for name, role, applied, incarnation in members
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("prefer", "expected"),
    [("follower", ["b", "a", "l"]), ("leader", ["l", "b", "a"]), ("any", ["l", "b", "a"])],
)
def test_candidates_are_ranked_by_role_and_applied_index(
    prefer: Prefer, expected: list[str]
) -> None:
    """Preferring a follower keeps the load off the leader."""
    candidates = make_candidates(
        ("l", "leader", 9, 1), ("a", "follower", 5, 1), ("b", "learner", 6, 1)
    )
    assert expected == [each.address for each in rank_candidates(candidates, CLUSTER, prefer)]


def test_only_the_latest_incarnation_is_considered() -> None:
    """A member left behind by a recovery is ignored, even if it has applied more entries."""
    candidates = make_candidates(("old", "leader", 99, 1), ("new", "follower", 5, 2))
    assert ["new"] == [each.address for each in rank_candidates(candidates, CLUSTER, "follower")]
    candidates[1].report["state"] = "removed"
    assert ["old"] == [each.address for each in rank_candidates(candidates, CLUSTER, "follower")]
    assert [] == rank_candidates(candidates, "0" * 32, "follower")


def test_admin_port_is_optional_in_addresses() -> None:
    assert "a.b:8444" == admin_address(" a.b ")
    assert "[fd00::1]:8444" == admin_address("fd00::1")
    assert "127.0.0.1:9" == admin_address("127.0.0.1:9")


async def test_download_fails_if_the_member_keeps_losing_the_log(
    tls: Path, tmp_path: Path, progress: Progress
) -> None:
    member = FakeMember(report(2), disconnect_at=[1] * 50)
    member.forgets_on_disconnect = True
    async with serving(tls, member) as source:
        with pytest.raises(CopyOutrun, match="started again"):
            await source.fetch(tmp_path, progress)
