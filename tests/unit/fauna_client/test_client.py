"""Tests of `Client` over real sockets: connecting, failover, exactly-once writes and closing."""

import contextlib
import gc
import os
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import msgspec
import pytest

from fauna_client import (
    Client,
    Contended,
    DeadlineExceeded,
    OutcomeUnknown,
    QueryError,
    Result,
    ServerError,
    Unauthorized,
    Unavailable,
    fql,
)
from fauna_client.discovery import discover
from fauna_client.endpoints import Cluster, EndpointDirectory, Member
from fauna_client.retry import OVERDUE_S, Call, execute_query, new_request_id
from fauna_client.steps import NoResponse, NotSent, Outcome, Responded, Send
from fauna_client.transport import request_arguments
from support.fake_member import FakeMember, error, members, ok
from support.http_client import wait_until

HANG_S = 20.0


@pytest.fixture
def servers() -> Iterator[list[FakeMember]]:
    with members(3) as started:
        yield started


@pytest.fixture
def server() -> Iterator[FakeMember]:
    with members(1) as started:
        yield started[0]


def all_request_ids(started: list[FakeMember]) -> list[str]:
    return [request for member in started for request in member.request_ids()]


def unused_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def test_query_returns_decoded_value(server: FakeMember) -> None:
    server.data = {"name": "Ada", "visits": {"@int": "3"}}

    with Client(server.url) as client:
        assert {"name": "Ada", "visits": 3} == client.query("Users.all().first()")


def test_keyword_and_dict_arguments_are_sent_as_tagged_values(server: FakeMember) -> None:
    with Client(server.url) as client:
        client.query("a + b", {"a": 1}, b=2.0)

    assert {
        "query": "a + b",
        "arguments": {"a": {"@int": "1"}, "b": {"@double": "2.0"}},
    } == server.requests[0][1]


def test_template_is_sent_as_text_fragments_and_values(server: FakeMember) -> None:
    with Client(server.url) as client:
        client.query(fql("Users.byId(${id})", id="7"))

    assert {"fql": ["Users.byId(", {"value": "7"}, ")"]} == server.requests[0][1]["query"]


def test_endpoint_and_secret_default_to_environment(
    server: FakeMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FAUNA_ENDPOINT", server.url)
    monkeypatch.setenv("FAUNA_SECRET", "secret")

    with Client() as client:
        assert client.is_connected


def test_unreachable_endpoint_raises_connection_error() -> None:
    """The time bound is far above `connect_timeout`, to tolerate a slow machine."""
    started_s = time.monotonic()
    with pytest.raises(ConnectionError, match="not connected"):
        Client(f"http://127.0.0.1:{unused_port()}", connect_timeout=0.2)

    assert time.monotonic() - started_s < HANG_S


def test_unresponsive_member_raises_connection_error(server: FakeMember) -> None:
    """A port that accepts connections but never responds does not block the constructor."""
    server.hang.set()

    with pytest.raises(Unavailable):
        Client(server.url, connect_timeout=0.2)


def test_wrong_secret_raises_unauthorized_without_retry(server: FakeMember) -> None:
    with pytest.raises(Unauthorized) as raised:
        Client(server.url, secret="wrong", connect_timeout=HANG_S)

    assert isinstance(raised.value, ConnectionError)


def test_second_endpoint_is_used_when_first_is_unreachable(server: FakeMember) -> None:
    with Client([f"http://127.0.0.1:{unused_port()}", server.url]) as client:
        assert client.query("1") is None


def test_connect_timeout_is_settable_and_validated(server: FakeMember) -> None:
    with Client(server.url) as client:
        client.connect_timeout = 0.5

        assert 0.5 == client.connect_timeout
        with pytest.raises(ValueError, match="seconds above 0"):
            client.connect_timeout = 0


@pytest.mark.parametrize("endpoint", ["localhost", "ftp://x", "", [], "http://"])
def test_invalid_endpoint_raises_value_error(endpoint: str | list[str]) -> None:
    if endpoint == "":
        endpoint = " "
    with pytest.raises(ValueError, match="endpoint"):
        Client(endpoint)


def test_node_count_includes_current_voters_and_learners(servers: list[FakeMember]) -> None:
    servers[2].role = "learner"
    with Client(servers[0].url) as client:
        before = client.get_node_count()
        for member in servers:
            member.peers = servers[:2]
        after = client.get_node_count()

    assert (3, 2) == (before, after)


def test_node_count_raises_when_no_member_responds(server: FakeMember) -> None:
    """The client does not fall back to a cached count."""
    with Client(server.url, connect_timeout=1) as client:
        server.down()
        with pytest.raises(ConnectionError):
            client.get_node_count()


def test_discovered_members_are_used_when_configured_endpoint_fails(
    servers: list[FakeMember],
) -> None:
    with Client(servers[0].url, query_timeout=HANG_S) as client:
        wait_until(lambda: all(member.discovery_requests for member in servers))
        servers[0].down()

        assert [None] * 20 == [client.query("1") for _ in range(20)]
        assert client.is_connected


def test_retries_keep_the_request_id(servers: list[FakeMember]) -> None:
    """Any attempt may reach the log, and the shared ID ensures that only one is applied."""
    for member in servers:
        member.script = [error(503, "time_out"), None, error(429, "limit_exceeded")]
        member.data = {"@int": "1"}

    with Client(endpoints=[member.url for member in servers], query_timeout=HANG_S) as client:
        result = client.run("1")

    assert (1, len(all_request_ids(servers))) == (result.value, result.attempts)
    assert result.attempts > 3
    assert 1 == len(set(all_request_ids(servers)))


@pytest.mark.parametrize("ahead_s", [0, 3600, -3600])
def test_each_query_has_unique_request_id_with_cluster_time(
    server: FakeMember, ahead_s: int
) -> None:
    """The timestamp in the ID follows the cluster's clock, even if the local clock is skewed."""
    server.ahead_s = ahead_s
    started_us = time.time_ns() // 1000 + ahead_s * 1_000_000 - 1000
    with Client(server.url) as client:
        client.query("1")
        client.query("1")

    request_ids = server.request_ids()
    assert 2 == len(set(request_ids))
    assert all(0 <= int(request.partition("-")[0]) - started_us < 60e6 for request in request_ids)
    assert all(32 == len(request.partition("-")[2]) for request in request_ids)


@pytest.mark.slow
def test_query_fails_over_from_unresponsive_member(servers: list[FakeMember]) -> None:
    """A frozen member delays the query by a few seconds, not by the full timeout."""
    urls = [member.url for member in servers]
    with Client(endpoints=urls, query_timeout=HANG_S) as client:
        client.query("1")
        before = [len(member.requests) for member in servers]
        for member in servers:
            member.hang.set()
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(client.run, "2")
            while before == [len(member.requests) for member in servers] and not running.done():
                time.sleep(0.01)
            for member, count in zip(servers, before, strict=True):
                if len(member.requests) == count:
                    member.hang.clear()
            result = running.result(HANG_S)

    assert 2 == result.attempts
    assert not result.certain  # the frozen member may still run the query


@pytest.mark.slow
def test_slow_query_is_not_resent_to_alias_of_only_member(server: FakeMember) -> None:
    """The member is configured as `localhost` and discovered as 127.0.0.1."""

    def respond_slowly() -> tuple[int, dict[str, Any]]:
        time.sleep(OVERDUE_S * 1.5)
        return ok(3)

    with Client(server.url.replace("127.0.0.1", "localhost"), query_timeout=HANG_S) as client:
        wait_until(lambda: server.discovery_requests >= 2)
        client.query("1")
        server.script = [respond_slowly]
        result = client.run("2")

    assert (3, 1, True) == (result.value, result.attempts, result.certain)


@pytest.mark.slow
def test_write_applied_on_retry_has_certain_outcome(
    servers: list[FakeMember],
) -> None:
    """Once the request ID is in the log, the first attempt can no longer be applied."""
    for member in servers:
        member.script = [error(503, "time_out"), ok(None, write_ops=1)]

    with Client(endpoints=[member.url for member in servers], query_timeout=HANG_S) as client:
        result = client.run("A.create({})")

    assert result.attempts > 1
    assert result.certain


def test_contention_is_retried(server: FakeMember) -> None:
    """HTTP 409 guarantees that nothing was applied."""
    server.script = [error(409, "contended_transaction")] * 2

    with Client(server.url, query_timeout=HANG_S) as client:
        result: Result = client.run("1")

    assert (3, True) == (result.attempts, result.certain)


def test_persistent_contention_raises_contended_at_timeout(server: FakeMember) -> None:
    server.script = [error(409, "contended_transaction")] * 1000

    with Client(server.url, query_timeout=0.1) as client, pytest.raises(Contended) as raised:
        client.query("1")

    assert raised.value.certain


def test_deadline_exceeded_is_not_retried(server: FakeMember) -> None:
    """HTTP 440 means that the query timed out and nothing was applied."""
    server.script = [error(440, "time_out")]

    with Client(server.url) as client, pytest.raises(DeadlineExceeded) as raised:
        client.query("1")

    assert (1, True) == (len(server.requests), raised.value.certain)


def test_deadline_after_indeterminate_attempt_raises_outcome_unknown(server: FakeMember) -> None:
    """HTTP 440 describes only the attempt that received it."""
    server.script = [error(503, "time_out"), error(440, "time_out")]

    with Client(server.url, query_timeout=HANG_S) as client, pytest.raises(OutcomeUnknown):
        client.query("1")


def test_query_error_exposes_all_response_fields(server: FakeMember) -> None:
    failure = {"paths": [["email"]], "message": "Failed unique constraint."}
    server.script = [
        error(400, "constraint_failure", "Failed.", constraint_failures=[failure]),
        error(400, "abort", "Query aborted.", abort={"left": {"@int": "0"}}),
    ]

    with Client(server.url) as client:
        with pytest.raises(QueryError) as failed:
            client.query("1")
        with pytest.raises(QueryError) as aborted:
            client.query("1")

    assert ("constraint_failure", "Failed.", 400, "error summary", (failure,)) == (
        failed.value.code,
        failed.value.message,
        failed.value.status,
        failed.value.summary,
        failed.value.constraint_failures,
    )
    assert ("abort", {"left": 0}, True) == (
        aborted.value.code,
        aborted.value.abort,
        aborted.value.certain,
    )


def test_internal_error_has_uncertain_outcome(server: FakeMember) -> None:
    """After HTTP 500 the write may or may not have been applied."""
    server.script = [error(500, "internal_error")]

    with Client(server.url) as client, pytest.raises(ServerError) as raised:
        client.query("1")

    assert not raised.value.certain


def test_query_error_after_lost_response_has_uncertain_outcome(server: FakeMember) -> None:
    """The earlier attempt may still be applied after this error is returned."""
    server.script = [None, error(400, "abort", abort=None)]

    with Client(server.url, query_timeout=HANG_S) as client, pytest.raises(QueryError) as raised:
        client.query("1")

    assert not raised.value.certain


@pytest.mark.parametrize("lost_count", [0, 1])
def test_rejected_secret_after_lost_response_has_uncertain_outcome(
    server: FakeMember, lost_count: int
) -> None:
    """The earlier attempt may have been applied, and may have revoked the secret."""
    server.script = [*[None] * lost_count, error(401, "unauthorized")]

    with Client(server.url, query_timeout=HANG_S) as client, pytest.raises(Unauthorized) as raised:
        client.query("Query.token()!.delete()")

    assert raised.value.certain == (not lost_count)


@pytest.mark.slow
def test_query_that_was_never_sent_raises_unavailable(server: FakeMember) -> None:
    with Client(server.url, query_timeout=0.3) as client:
        server.down()
        with pytest.raises(Unavailable):
            client.query("1")

        assert not client.is_connected


def test_query_sent_without_response_raises_outcome_unknown(server: FakeMember) -> None:
    server.script = [None] * 1000

    with Client(server.url, query_timeout=0.3) as client, pytest.raises(OutcomeUnknown):
        client.query("1")


@pytest.mark.slow
def test_client_reconnects_after_member_restart(server: FakeMember) -> None:
    with Client(server.url, query_timeout=0.3) as client:
        server.down()
        with pytest.raises((Unavailable, OutcomeUnknown)):
            client.query("1")
        server.up()
        wait_until(lambda: client.is_connected)
        client.query_timeout = HANG_S

        assert client.query("1") is None


def test_highest_txn_ts_is_sent_with_each_query(server: FakeMember) -> None:
    """This makes each query see at least what the previous queries saw."""
    server.script = [ok(None, txn_ts=7), ok(None, txn_ts=5), ok(None, txn_ts=6)]
    with Client(server.url) as client:
        for _ in range(3):
            client.query("1")

        assert 7 == client.last_txn_ts
    assert [None, "7", "7"] == [headers.get("x-last-txn-ts") for headers, _ in server.requests]


def test_member_of_another_cluster_is_not_used(servers: list[FakeMember]) -> None:
    """An advertised address may resolve to a different server on the client's network."""
    for foreign in servers[1:]:
        foreign.cluster_id = "cd" * 16
    with Client(servers[0].url, query_timeout=HANG_S) as client:
        wait_until(lambda: all(member.discovery_requests for member in servers))
        for _ in range(20):
            client.query("1")

    assert [20, 0, 0] == [len(member.requests) for member in servers]


def test_member_without_leader_is_tried_last(servers: list[FakeMember]) -> None:
    """Such a member responds to discovery requests but would leave queries waiting."""
    servers[0].leader = None
    with Client(endpoints=[servers[0].url, servers[1].url], query_timeout=HANG_S) as client:
        wait_until(lambda: client._core.directory.order()[2:] == [servers[0].url])
        for _ in range(20):
            client.query("1")

    assert [] == servers[0].requests


@pytest.mark.parametrize("others_have_leader", [True, False])
def test_nearest_member_is_demoted_if_only_it_has_lost_the_leader(others_have_leader: bool) -> None:
    directory, now_s = EndpointDirectory(["http://near", "http://far"]), 1.0
    directory.record_success("http://near", now_s, latency_s=0.001)
    directory.record_success("http://far", now_s, latency_s=0.1)
    steps, outcome = discover(directory, lambda: now_s, 5.0, "secret"), None
    with contextlib.suppress(StopIteration):
        while True:
            is_far = steps.send(outcome).endpoint == "http://far"
            now_s += 0.1 if is_far else 0.001
            member = Member(1, "far", "http://far", "voter", is_far and others_have_leader)
            outcome = Responded(200, msgspec.json.encode(Cluster("c", 3, 0, (member,))))

    assert ("http://far" if others_have_leader else "http://near") == directory.order()[0]


@pytest.mark.slow
def test_threads_share_one_client(server: FakeMember) -> None:
    """With 16 threads on four connections, every query is sent exactly once."""

    def run_query(number: int) -> int:
        attempts: int = client.run("n", n=number).attempts
        return attempts

    with (
        Client(server.url, connections=4, query_timeout=HANG_S) as client,
        ThreadPoolExecutor(16) as pool,
    ):
        assert [1] * 400 == list(pool.map(run_query, range(400)))

    assert list(range(400)) == sorted(
        int(body["arguments"]["n"]["@int"]) for _, body in server.requests
    )
    assert server.peak_connections <= 4


def test_close_does_not_affect_other_clients(server: FakeMember) -> None:
    server.data = {"@int": "1"}
    clients = [Client(server.url) for _ in range(4)]
    for number, client in enumerate(clients):
        client.close()
        still_open = clients[number + 1 :]
        assert [1] * len(still_open) == [other.query("1") for other in still_open]
        assert [False] * (number + 1) == [other.is_connected for other in clients[: number + 1]]

    wait_until(lambda: not server.sockets)


def test_close_is_idempotent_and_later_queries_raise(server: FakeMember) -> None:
    client = Client(server.url)
    client.close()
    client.close()

    assert (False, 0) == (client.is_connected, client.get_node_count())
    with pytest.raises(SystemError, match=r"^fauna_client is closed$"):
        client.query("1")


@pytest.mark.slow
def test_close_lets_running_query_finish(server: FakeMember) -> None:
    waiting, proceed = threading.Event(), threading.Event()

    def slow() -> tuple[int, dict[str, object]]:
        waiting.set()
        proceed.wait(HANG_S)
        return ok({"@int": "5"})

    server.script = [slow]
    client = Client(server.url, query_timeout=HANG_S)
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(client.query, "1")
        assert waiting.wait(HANG_S)
        client.close()
        proceed.set()

        assert 5 == future.result(HANG_S)
    wait_until(lambda: not server.sockets)


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # by the fake server
def test_forked_process_opens_its_own_connections(server: FakeMember) -> None:
    """On a shared connection, parent and child would read each other's responses."""
    connection_counts: list[int] = []

    def count() -> tuple[int, dict[str, object]]:
        connection_counts.append(len(server.sockets))
        return ok(None)

    with Client(server.url, connections=1) as client:
        client.query("1")
        server.script = [count]
        child = os.fork()
        if not child:
            with contextlib.suppress(BaseException):
                client.query("2")
                client.close()
                os._exit(0)
            os._exit(1)
        assert (child, 0) == os.waitpid(child, 0)
        assert client.query("3") is None

    assert [2] == connection_counts


def test_https_client_ignores_discovered_http_endpoints() -> None:
    """Members behind a TLS-terminating proxy advertise http URLs, which would expose the secret."""
    members = tuple(Member(n, f"m{n}", f"http://m{n}:8443", "voter", n == 1) for n in (1, 2))
    directory = EndpointDirectory(["https://db.example:443"])
    directory.update_members(Cluster("c", 2, 0, members))

    assert ["https://db.example:443"] == directory.discovery_order()


@pytest.mark.parametrize("secret", ["geheimß", "two\nlines", " "])
def test_invalid_secret_is_rejected_without_echoing_it(secret: str) -> None:
    with pytest.raises(ValueError, match="the secret") as raised:
        Client("http://127.0.0.1:1", secret=secret)
    assert secret.strip() not in str(raised.value) or not secret.strip()


def test_trailing_newline_in_secret_is_ignored(server: FakeMember) -> None:
    """A secret read from a file usually ends with one."""
    with Client(server.url, secret="secret\n") as client:
        assert client.is_connected


def test_endpoint_with_invalid_host_name_is_skipped(server: FakeMember) -> None:
    with Client([server.url, "http://fauna..svc:8443"], query_timeout=HANG_S) as client:
        assert [None] * 10 == [client.query("1") for _ in range(10)]


def test_discovery_tries_every_endpoint_within_connect_timeout() -> None:
    """Unresponsive endpoints must not use up the time that the last endpoint needs."""
    now_s, attempts = 0.0, 0
    steps = discover(
        EndpointDirectory([f"http://{name}" for name in "abcde"]), lambda: now_s, 5.0, "secret"
    )
    outcome: Outcome = None
    with contextlib.suppress(StopIteration):
        while True:
            step = steps.send(outcome)
            now_s, attempts, outcome = (
                now_s + step.read_timeout_s,
                attempts + 1,
                NoResponse("silence"),
            )
    assert 5 == attempts
    assert now_s <= 5.0


def test_request_id_is_renewed_while_query_remains_unsent() -> None:
    """The cluster rejects a request ID that is older than its deduplication window."""
    seconds = iter(range(0, 10_000, 60))
    headers = {"x-fauna-request-id": new_request_id(b"n" * 16, 0)}
    call = Call("/query/1", b"{}", headers, timeout_s=5e3, connect_s=1)
    steps = execute_query(call, EndpointDirectory(["http://a"]), lambda: next(seconds), lambda: 0.0)
    request_ids: list[str] = []
    step: object = next(steps)
    while len(request_ids) < 20:
        if isinstance(step, Send):
            request_ids.append(step.headers["x-fauna-request-id"])
        step = steps.send(NotSent("away") if isinstance(step, Send) else None)

    assert len(set(request_ids)) > 5
    assert 1 == len({each.partition("-")[2] for each in request_ids})


def test_wait_for_connection_is_deducted_from_timeouts() -> None:
    """Both the client's read timeout and the timeout sent to the member shrink."""
    headers = {"x-query-timeout-ms": "4500"}
    send = Send("http://a", "POST", "/query/1", 1.0, 5.0, 4.5, headers)
    arguments = request_arguments(send, 2.0)

    assert (3.0, "2500") == (
        arguments["timeout"].read,
        arguments["headers"]["x-query-timeout-ms"],
    )


@pytest.mark.slow
def test_garbage_collected_client_closes_its_connections(server: FakeMember) -> None:
    """The discovery thread does not keep the client alive."""
    client = Client(server.url)
    client.query("1")
    del client
    gc.collect()

    wait_until(lambda: not server.sockets)


def test_pages_yields_every_page(server: FakeMember) -> None:
    """The first page arrives as a set and later pages as plain objects."""
    server.script = [
        ok({"@set": {"data": [{"@int": "1"}], "after": "c1"}}),
        ok({"data": [{"@int": "2"}], "after": "c2"}),
        ok({"data": [{"@int": "3"}]}),
    ]

    with Client(server.url) as client:
        assert [[1], [2], [3]] == [list(page) for page in client.pages("A.all()")]
    assert ["c1", "c2"] == [body["arguments"]["after"] for _, body in server.requests[1:]]


def test_pages_raises_type_error_if_result_is_not_a_set(server: FakeMember) -> None:
    with Client(server.url) as client, pytest.raises(TypeError, match="must return a set"):
        list(client.pages("1"))
