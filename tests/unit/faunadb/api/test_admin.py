"""Tests of the admin API server, with the bodies in `tests/contracts/admin_examples.json`."""

import asyncio
import datetime as dt
import io
import json
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
import pytest

from faunadb.api.admin import TEXT_CHARACTERS_MAX, AdminServer
from faunadb.api.ports import LogStream, SnapshotStream
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.disk.stream.blocks import Position, encode
from faunadb.net.tls import client_context, server_context
from faunadb.node.admin.models import (
    AdminError,
    ClockReport,
    ClusterReport,
    CompactionReport,
    ConfigurationReport,
    FencingReport,
    FencingRequest,
    InitReport,
    InitRequest,
    MemberName,
    MembershipRequest,
    OpenRequest,
    PrepareRequest,
    PromoteRequest,
    ReadPointReport,
    ReplayReport,
    ReplayRequest,
    ReplayResponse,
    RoleReport,
    RoleRequest,
    RootSecretSet,
    SettleRequest,
    StandbyReport,
    TransferLeaderRequest,
)
from faunadb.raft.entries import ENTRY_BYTES_MAX

pytestmark = pytest.mark.anyio
CLUSTER = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"
EXAMPLES: dict[str, Any] = json.loads(
    (Path(__file__).parents[3] / "contracts/admin_examples.json").read_text()
)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("ca")
    now = dt.datetime.now(dt.UTC)
    write_dev_ca(root / "ours", CLUSTER, {"m-1": ["localhost"]}, now=now)
    write_dev_ca(root / "other", "0" * 32, {"m-1": ["localhost"]}, now=now)
    return root


class FakeAdministration:
    """An `Administration` that returns the documented examples and records its requests."""

    def __init__(self) -> None:
        self.requests: list[Any] = []
        self.error: AdminError | None = None
        self.reason = ""
        self.closed: list[int] = []
        self.standby = self

    def _record(self, request: Any) -> None:
        self.requests.append(request)
        if self.error is not None:
            raise self.error

    async def cluster(self) -> ClusterReport:
        self._record("cluster")
        return msgspec.convert(EXAMPLES["cluster leader"], ClusterReport)

    async def init(self, request: InitRequest) -> InitReport:
        self._record(request)
        return msgspec.convert(EXAMPLES["answer init"], InitReport)

    async def open(self, request: OpenRequest) -> None:
        self._record(request)

    async def prepare(self, request: PrepareRequest) -> None:
        self._record(request)

    async def membership(self, request: MembershipRequest) -> ConfigurationReport:
        self._record(request)
        body = EXAMPLES["answer membership"]["configuration"]
        return msgspec.convert(body, ConfigurationReport)

    async def transfer(self, request: TransferLeaderRequest) -> MemberName:
        self._record(request)
        return msgspec.convert(EXAMPLES["answer transfer"]["leader"], MemberName)

    async def confirm_clock(self) -> ClockReport:
        self._record({})
        return msgspec.convert(EXAMPLES["answer confirm-clock"]["clock"], ClockReport)

    async def demote(self, request: RoleRequest, on_proposed: Callable[[], None]) -> RoleReport:
        self._change_role(request, on_proposed)
        return msgspec.convert(EXAMPLES["answer demote"], RoleReport)

    async def promote(self, request: PromoteRequest, on_proposed: Callable[[], None]) -> RoleReport:
        self._change_role(request, on_proposed)
        return msgspec.convert(EXAMPLES["answer promote"], RoleReport)

    async def settle(self, request: SettleRequest, on_proposed: Callable[[], None]) -> RoleReport:
        self._change_role(request, on_proposed)
        return msgspec.convert(EXAMPLES["answer demote"], RoleReport)

    async def set_fencing(
        self, request: FencingRequest, on_proposed: Callable[[], None]
    ) -> RoleReport:
        self._change_role(request, on_proposed)
        return msgspec.convert(EXAMPLES["answer promote"], RoleReport)

    def _change_role(self, request: object, on_proposed: Callable[[], None]) -> None:
        if request not in self.requests:
            on_proposed()
        self._record(request)

    async def replay(self, request: ReplayRequest) -> ReplayResponse:
        self._record(request)
        return ReplayResponse(None, 0, b"", 1, 0, None)

    async def read_point(self) -> ReadPointReport:
        return msgspec.convert(EXAMPLES["answer read-point"], ReadPointReport)

    async def set_root_secrets(self, request: RootSecretSet) -> None:
        self._record(request)

    def drain(self) -> None:
        self._record("drain")

    def compaction(self, *, start: bool) -> CompactionReport:
        self._record(start)
        return msgspec.convert(EXAMPLES["answer compaction"], CompactionReport)

    async def snapshot(self, after: Position, *, fresh: bool) -> SnapshotStream:
        self._record((after, fresh))

        async def chunks() -> AsyncGenerator[bytes]:
            yield b"two "
            yield b"blocks"

        return SnapshotStream(
            2, "cd" * 16, 200, chunks(), lambda: self.closed.append(after.applied)
        )

    def record_archived(self, incarnation_salt: str, index: int) -> None:
        self._record((incarnation_salt, index))

    def suggest_addresses(self, addresses: dict[int, str]) -> None:
        self._record(addresses)

    async def log(self, start: int) -> LogStream:
        self._record(start)

        async def chunks() -> AsyncGenerator[bytes]:
            yield b"three "
            yield b"records"

        return LogStream(2, "cd" * 16, start + 2, chunks())

    def metrics(self) -> bytes:
        return b"faunadb_up 1\n"

    def ready(self) -> str:
        return self.reason


class AdminFixture:
    """An admin server on loopback. `call` uses the operator's certificate by default."""

    def __init__(self, folder: Path) -> None:
        self.administration = FakeAdministration()
        self.audited: list[tuple[str, Any]] = []
        self._server = AdminServer(
            self.administration, CLUSTER, audit=lambda *entry: self.audited.append(entry)
        )
        self._folder = folder

    async def start(self) -> None:
        context = server_context(self._folder / "ours/m-1", anonymous=True)
        port = await self._server.start("127.0.0.1", 0, context)
        self.url = f"https://127.0.0.1:{port}"

    async def close(self) -> None:
        await self._server.close()

    async def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        context: ssl.SSLContext | None = None,
        headers: dict[str, str] | None = None,
    ) -> tuple[int, bytes, Any]:
        context = context or client_context(self._folder / "ours/operator")
        timeout = aiohttp.ClientTimeout(total=10)
        connector = aiohttp.TCPConnector(ssl=context)
        async with aiohttp.ClientSession(connector=connector, timeout=timeout) as session:
            raw = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            data = raw and io.BytesIO(raw)
            async with session.request(
                method, self.url + path, data=data, server_hostname="localhost", headers=headers
            ) as response:
                return response.status, await response.read(), response.headers


@pytest.fixture
async def admin(folder: Path) -> AsyncIterator[AdminFixture]:
    async with running_admin(folder) as fixture:
        yield fixture


@asynccontextmanager
async def running_admin(folder: Path) -> AsyncIterator[AdminFixture]:
    fixture = AdminFixture(folder)
    await fixture.start()
    try:
        yield fixture
    finally:
        await fixture.close()
        await asyncio.sleep(0.05)  # TLS sockets close in a later iteration of the event loop


def anonymous(folder: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=str(folder / "ours/m-1/ca.crt"))


@pytest.mark.parametrize("name", ["cluster leader", "cluster waiting"])
async def test_documented_cluster_reports_match_the_model(name: str) -> None:
    """Both examples of GET /cluster have exactly the fields of `ClusterReport`."""
    report = msgspec.convert(EXAMPLES[name], ClusterReport)

    assert EXAMPLES[name] == json.loads(msgspec.json.encode(report))


@pytest.mark.parametrize(
    ("path", "request_name", "response_name"),
    [
        ("/cluster/init", "request init", "answer init"),
        ("/cluster/open", "request open", "answer open"),
        ("/cluster/membership", "request membership add_learner", "answer membership"),
        ("/cluster/membership", "request membership swap", "answer membership"),
        ("/cluster/transfer", "request transfer", "answer transfer"),
        ("/cluster/confirm-clock", "request confirm-clock", "answer confirm-clock"),
        ("/cluster/demote", "request demote", "answer demote"),
        ("/cluster/promote", "request promote", "answer promote"),
        ("/cluster/fencing", "request fencing", "answer promote"),
        ("/cluster/role", "request role", "answer demote"),
    ],
)
async def test_documented_requests_get_the_documented_responses(
    admin: AdminFixture, path: str, request_name: str, response_name: str
) -> None:
    """Every field of the request must reach the member."""
    status, body, _ = await admin.call("POST", path, EXAMPLES[request_name])

    assert (200, EXAMPLES[response_name]) == (status, json.loads(body))
    request = json.loads(msgspec.json.encode(admin.administration.requests[0]))
    assert EXAMPLES[request_name] == without_null(request)


def without_null(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_null(item) for key, item in value.items() if item is not None}
    return value


async def test_get_cluster_returns_the_documented_report(admin: AdminFixture) -> None:
    status, body, _ = await admin.call("GET", "/cluster")

    assert (200, EXAMPLES["cluster leader"]) == (status, json.loads(body))


@pytest.mark.parametrize("name", ["error 409", "error 409 configuration_changed"])
async def test_conflict_errors_match_the_documentation(admin: AdminFixture, name: str) -> None:
    """The error includes the leader or the committed configuration."""
    example = EXAMPLES[name]
    leader, configuration = example["leader"], example["configuration"]
    admin.administration.error = AdminError(
        example["error"]["code"],
        example["error"]["message"],
        leader=msgspec.convert(leader, MemberName | None),
        configuration=msgspec.convert(configuration, ConfigurationReport | None),
    )
    status, body, _ = await admin.call("POST", "/cluster/open", {"voters": 3})

    assert (409, example) == (status, json.loads(body))


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "code"),
    [
        ("POST", "/cluster/open", b"{", 400, "invalid_request"),
        ("POST", "/cluster/open", b"\xff", 400, "invalid_request"),
        ("POST", "/cluster/open", {"voters": "3"}, 400, "invalid_request"),
        ("POST", "/cluster/open", {"voters": 3, "x": 1}, 400, "invalid_request"),
        ("POST", "/cluster/open", b"[" * 60_000, 400, "invalid_request"),
        ("POST", "/cluster/open", b"x" * 70_000, 413, "request_size_exceeded"),
        (
            "POST",
            "/cluster/membership",
            {"op": "promote", "member": {"id": 1}, "if": {"incarnation": 1, "term": 1, "index": 1}},
            400,
            "invalid_request",
        ),
        (
            "POST",
            "/cluster/membership",
            {
                "op": "add_learner",
                "member": {"id": 1, "name": "orders-2..members"},
                "if": {"incarnation": 1, "term": 1, "index": 1},
            },
            400,
            "invalid_request",
        ),
        ("POST", "/cluster/demote", {"force": True}, 400, "invalid_request"),
        ("POST", "/cluster/promote", {"target_ts": -1}, 400, "invalid_request"),
        ("POST", "/cluster/promote", {"target_ts": 2**63}, 400, "invalid_request"),
        ("POST", "/cluster/promote", {"accept_data_loss": "no"}, 400, "invalid_request"),
        ("POST", "/cluster/fencing", {"lease_s": 19}, 400, "invalid_request"),
        ("POST", "/cluster/fencing", {"lease_s": 20, "remove": True}, 400, "invalid_request"),
        ("POST", "/cluster/replay", b"", 400, "invalid_request"),
        ("POST", "/cluster/replay", b"\x81\xa1x" + b"\x91" * 60_000, 400, "invalid_request"),
        ("GET", "/nothing", None, 404, "not_found"),
        ("DELETE", "/cluster", None, 405, "method_not_allowed"),
    ],
)
async def test_invalid_requests_are_rejected(  # noqa: PLR0917 - columns of the table
    admin: AdminFixture, method: str, path: str, body: Any, status: int, code: str
) -> None:
    """Each gets its error code, and none reaches the member."""
    actual_status, response_body, _ = await admin.call(method, path, body)

    assert (status, code) == (actual_status, json.loads(response_body)["error"]["code"])
    assert [] == admin.administration.requests


async def test_only_probes_and_metrics_work_without_a_certificate(
    admin: AdminFixture, folder: Path
) -> None:
    """The kubelet and Prometheus have no client certificate."""
    context = anonymous(folder)
    assert 200 == (await admin.call("GET", "/livez", context=context))[0]
    assert 200 == (await admin.call("GET", "/readyz", context=context))[0]
    admin.administration.reason = "catching_up"
    status, body, _ = await admin.call("GET", "/readyz", context=context)
    assert (503, b"catching_up\n") == (status, body)
    assert 200 == (await admin.call("GET", "/metrics", context=context))[0]
    for path in ("/cluster", "/snapshot", "/nothing"):
        status, body, _ = await admin.call("GET", path, context=context)
        assert (403, "certificate_required") == (status, json.loads(body)["error"]["code"])
    assert [] == admin.administration.requests


async def test_certificate_from_another_ca_fails_the_handshake(
    admin: AdminFixture, folder: Path
) -> None:
    context = client_context(folder / "other/m-1")
    context.load_verify_locations(folder / "ours/m-1/ca.crt")
    with pytest.raises((aiohttp.ClientError, ssl.SSLError, ConnectionError)):
        await admin.call("GET", "/cluster", context=context)


async def test_metrics_are_returned_unchanged(admin: AdminFixture) -> None:
    assert b"faunadb_up 1\n" == (await admin.call("GET", "/metrics"))[1]


async def test_snapshot_download_can_be_resumed(admin: AdminFixture) -> None:
    status, body, headers = await admin.call("GET", "/snapshot")
    assert (200, b"two blocks", "200") == (status, body, headers["x-fauna-snapshot-bytes"])
    resumed = Position(applied=150, cursor=b"d" * 512)
    assert 200 == (await admin.call("GET", f"/snapshot?after={encode(resumed).hex()}"))[0]
    assert [(Position(), False), (resumed, False)] == admin.administration.requests
    assert [0, 150] == admin.administration.closed
    for after in ("", "5", "ab.1.1", encode([-1]).hex(), encode(resumed).hex()[:-2]):
        assert 400 == (await admin.call("GET", f"/snapshot?after={after}"))[0]


async def test_aborted_download_logs_no_error(
    admin: AdminFixture, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    ended = asyncio.Event()

    async def endless() -> AsyncGenerator[bytes]:
        while True:
            yield bytes(65_536)
            await asyncio.sleep(0)

    async def snapshot(*_: object, **__: object) -> SnapshotStream:
        return SnapshotStream(2, "cd" * 16, 2**40, endless(), ended.set)

    monkeypatch.setattr(admin.administration, "snapshot", snapshot)
    tls = client_context(admin._folder / "ours/operator")
    async with (
        aiohttp.ClientSession() as session,
        session.get(f"{admin.url}/snapshot", ssl=tls, server_hostname="localhost") as response,
    ):
        await response.content.readexactly(100_000)
    await asyncio.wait_for(ended.wait(), 60)
    await admin.call("GET", "/livez")

    assert [] == [record for record in caplog.records if record.exc_info]


async def test_fresh_snapshot_parameter_is_validated(admin: AdminFixture) -> None:
    assert 200 == (await admin.call("GET", "/snapshot?fresh=true"))[0]
    assert [(Position(), True)] == admin.administration.requests
    assert 400 == (await admin.call("GET", "/snapshot?fresh=yes"))[0]
    assert 400 == (await admin.call("GET", "/snapshot?stale=true"))[0]


async def test_log_is_streamed_from_the_requested_index(admin: AdminFixture) -> None:
    """The response headers give the incarnation and the last index."""
    status, body, headers = await admin.call("GET", "/log?from=41")
    assert (200, b"three records") == (status, body)
    assert ("2", "cd" * 16) == (headers["x-fauna-incarnation"], headers["x-fauna-incarnation-salt"])
    assert "43" == headers["x-fauna-log-last"]
    assert [41] == admin.administration.requests
    for query in ("", "?from=", "?from=0", "?from=-1", "?from=1&to=2", "?from=" + "9" * 19):
        assert 400 == (await admin.call("GET", f"/log{query}"))[0]


async def test_compacted_log_returns_410_with_the_first_index(admin: AdminFixture) -> None:
    admin.administration.error = AdminError(
        "log_gone", "the log is compacted; the first index is 4001", first=4001
    )
    status, body, _ = await admin.call("GET", "/log?from=7")

    assert (410, EXAMPLES["error 410 log_gone"]) == (status, json.loads(body))


async def test_backup_certificate_is_read_only(admin: AdminFixture, folder: Path) -> None:
    context = client_context(folder / "ours/backup")
    for path in ("/cluster", "/snapshot", "/log?from=1", "/read-point"):
        assert 200 == (await admin.call("GET", path, context=context))[0]
    request_count = len(admin.administration.requests)
    for method, path in (
        ("POST", "/cluster/init"),
        ("POST", "/cluster/membership"),
        ("POST", "/cluster/transfer"),
        ("POST", "/cluster/open"),
        ("POST", "/cluster/prepare"),
        ("POST", "/cluster/replay"),
        ("POST", "/snapshot"),
        ("GET", "/nothing"),
    ):
        status, body, _ = await admin.call(method, path, {}, context=context)
        assert (403, "role_forbidden") == (status, json.loads(body)["error"]["code"])
    assert request_count == len(admin.administration.requests)
    assert 200 == (await admin.call("GET", "/metrics", context=context))[0]


async def test_only_the_operator_can_suggest_addresses(admin: AdminFixture, folder: Path) -> None:
    valid = '/cluster?addresses={"2":"127.0.0.2"}'
    backup = client_context(folder / "ours/backup")

    assert 403 == (await admin.call("GET", valid, context=backup))[0]
    for invalid in ("", "[]", '{"x":"127.0.0.2"}', '{"2":"localhost"}'):
        assert 400 == (await admin.call("GET", f"/cluster?addresses={invalid}"))[0]
    assert 200 == (await admin.call("GET", valid))[0]
    assert [{2: "127.0.0.2"}, "cluster"] == admin.administration.requests


async def test_replay_certificate_can_only_replay(admin: AdminFixture, folder: Path) -> None:
    context = client_context(folder / "ours/replay")
    report = msgspec.msgpack.encode(ReplayRequest(ReplayReport("replaying")))

    assert 200 == (await admin.call("GET", "/cluster", context=context))[0]
    assert 200 == (await admin.call("POST", "/cluster/replay", report, context=context))[0]
    for request in ("POST /cluster/promote", "POST /cluster/demote", "GET /snapshot", "GET /log"):
        assert 403 == (await admin.call(*request.split(), context=context))[0]


async def test_replay_of_the_largest_entry_reaches_the_member(admin: AdminFixture) -> None:
    request = ReplayRequest(ReplayReport("replaying"), payload=bytes(ENTRY_BYTES_MAX))

    status, _, _ = await admin.call("POST", "/cluster/replay", msgspec.msgpack.encode(request))

    assert 200 == status
    assert [ENTRY_BYTES_MAX] == [len(each.payload) for each in admin.administration.requests]


async def test_documented_standby_report_matches_the_model() -> None:
    report = msgspec.convert(EXAMPLES["standby"], StandbyReport)

    assert EXAMPLES["standby"] == json.loads(msgspec.json.encode(report))


def test_documented_fencing_report_has_every_field() -> None:
    report = msgspec.convert(EXAMPLES["fencing"], FencingReport)

    assert EXAMPLES["fencing"] == json.loads(msgspec.json.encode(report))


async def test_repeated_changes_of_the_role_are_audited_once(admin: AdminFixture) -> None:
    for action in ("demote", "demote", "promote", "promote"):
        await admin.call("POST", f"/cluster/{action}", EXAMPLES[f"request {action}"])

    assert ["cluster.demote", "cluster.promote"] == [action for action, _ in admin.audited]


async def test_downloads_and_membership_changes_are_audited(admin: AdminFixture) -> None:
    body = {"op": "remove", "member": {"id": 3}, "if": {"incarnation": 1, "term": 1, "index": 1}}
    for path in ("/cluster", "/snapshot", "/snapshot", "/log?from=1", "/log?from=4"):
        await admin.call("GET", path)
    await admin.call("POST", "/cluster/membership", body)
    for error in (AdminError("change_refused", "no"), AdminError("outcome_unknown", "maybe")):
        admin.administration.error = error
        await admin.call("POST", "/cluster/membership", body)
        await admin.call("GET", "/snapshot")

    assert [
        "snapshot.download",
        "snapshot.download",
        "log.download",
        "member.remove",
        "member.outcome_unknown",
    ] == [action for action, _ in admin.audited]
    for _, fields in admin.audited:
        assert ("operator", "127.0.0.1") == (fields["actor"]["name"], fields["source"])
        assert fields["actor"]["serial"]


async def test_root_secrets_of_the_manual_are_passed_on(admin: AdminFixture) -> None:
    status, body, _ = await admin.call("POST", "/root-secrets", EXAMPLES["request root-secrets"])

    assert (200, b"{}") == (status, body)
    request = json.loads(msgspec.json.encode(admin.administration.requests[0]))
    assert EXAMPLES["request root-secrets"] == request


async def test_texts_in_a_response_are_limited(admin: AdminFixture) -> None:
    long = "x" * 100_000
    admin.administration.error = AdminError("not_leader", long, leader=MemberName(1, long))

    _, body, _ = await admin.call("GET", "/cluster")

    assert TEXT_CHARACTERS_MAX == len(json.loads(body)["error"]["message"])
    assert len(body) < 3 * TEXT_CHARACTERS_MAX
