"""`fauna_client` against real servers: `faunadb dev` and a three-member cluster."""

import asyncio
import datetime as dt
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import msgspec
import pytest

from fauna_client import AsyncClient, Client, Document, Event, Module, QueryError, Reference, fql
from faunadb_sim.history import Outcome
from support.e2e.workload import Workload
from support.process.cluster import SECRET, cluster, free_addresses
from support.process.failure_logs import watch_log

pytestmark = pytest.mark.process
TIMEOUT_S = 60.0
NEVER_WRITTEN = -1  # the workload writes only positive numbers


class DevServer:
    """A `faunadb dev` process that can be restarted with the same port and data directory."""

    def __init__(self, folder: Path, secret: str = "secret") -> None:
        # Not an ephemeral port: an outgoing connection could take it while the server is down.
        (self._address,) = free_addresses(1)
        self._folder, self._secret = folder, secret
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return self._address.endpoint

    def start(self) -> None:
        listen = f"{self._address.host}:{self._address.client_port}"
        data = str(self._folder / "data")
        options = ["--listen", listen, "--data-dir", data, "--secret", self._secret]
        watch_log(self._folder / "log")
        with (self._folder / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "faunadb", "dev", *options],
                stdout=log,
                stderr=log,
            )
        deadline = time.monotonic() + TIMEOUT_S
        while not self._responds():
            assert self._process.poll() is None, (self._folder / "log").read_text()
            assert time.monotonic() < deadline
            time.sleep(0.02)

    def kill(self, number: signal.Signals = signal.SIGKILL) -> None:
        assert self._process is not None
        self._process.send_signal(number)
        self._process.wait(TIMEOUT_S)

    def stop(self) -> None:
        """Shut the server down gracefully."""
        self.kill(signal.SIGTERM)

    def _responds(self) -> bool:
        try:
            return httpx.get(f"{self.url}/ping", timeout=1).status_code == 200
        except httpx.HTTPError:
            return False


@pytest.fixture
def dev(tmp_path: Path) -> Iterator[DevServer]:
    started = DevServer(tmp_path)
    started.start()
    yield started
    started.stop()


def test_values_of_every_type_round_trip(dev: DevServer) -> None:
    now = dt.datetime(2026, 11, 23, 21, 0, 0, 123456, tzinfo=dt.UTC)
    values = {
        "int": 42,
        "long": 2**40,
        "double": 1e16,
        "text": "Łódź 🎈",
        "none": None,
        "yes": True,
        "list": [1, [2.5, "x"]],
        "object": {"@tag": 1, "b": {}},
        "time": now,
        "date": dt.date(2026, 11, 23),
        "bytes": b"\x00\xff",
        "module": Module("Collection"),
    }

    with Client(dev.url) as client:
        assert values == client.query("values", values=values)
        assert values == client.query(fql("${values}", values=values))


def test_documents_pages_and_references(dev: DevServer) -> None:
    """Documents can be passed as arguments, sets paginate, and missing documents decode."""
    with Client(dev.url) as client:
        client.query('Collection.create({ name: "User" })')
        created = client.query("User.create({ name: name })", name="Ada")
        assert isinstance(created, Document)
        updated = client.query("user.update({ age: 36 })", user=created)
        missing = client.query('User.byId("1")')
        for number in range(40):
            client.query("User.create({ number: number })", number=number)
        pages = [len(page) for page in client.pages("User.all().pageSize(15)")]

    assert ("Ada", 36, created.id) == (updated["name"], updated["age"], updated.id)
    assert Reference(coll="User", id="1", exists=False, cause="not found") == missing
    assert [15, 15, 11] == pages


def test_query_errors_carry_location_and_abort_value(dev: DevServer) -> None:
    with Client(dev.url) as client:
        with pytest.raises(QueryError) as wrong:
            client.query("let a = 1\na.b(2)")
        with pytest.raises(QueryError) as aborted:
            client.query("abort({ left: 0 })")

    assert "at *query*:2" in wrong.value.summary
    assert {"left": 0} == aborted.value.abort


def test_async_client_runs_concurrent_queries(dev: DevServer) -> None:

    async def main() -> tuple[list[int], int]:
        async with AsyncClient(dev.url) as client, asyncio.TaskGroup() as group:
            tasks = [group.create_task(client.query("n * 2", n=n)) for n in range(50)]
            count = await client.get_node_count()
        return [task.result() for task in tasks], count

    assert ([n * 2 for n in range(50)], 1) == asyncio.run(main())


def test_history_is_linearizable_across_server_kills(dev: DevServer) -> None:
    """No acknowledged write is lost or applied twice, and the checker rejects a bad history."""
    with Workload([dev.url], "secret", clients=12) as workload:
        for _ in range(2):
            workload.run_until(writes=200)
            with workload.fault("kill -9") as fault:
                dev.kill()
                dev.start()
            workload.await_recovery(fault)
        workload.run_until(writes=100)
    print(workload.report())

    workload.assert_linearizable(acknowledged_min=400)
    with pytest.raises(AssertionError, match="operations"):
        workload.assert_linearizable(acknowledged_min=len(workload.history) + 1)
    # No ordering explains a read of a value that was never written. A flipped compare-and-set
    # result is not enough, because a concurrent write can explain it.
    index, read = next(
        (index, o)
        for index, o in enumerate(workload.history)
        if o.kind == "read" and o.outcome is Outcome.OK and o.key.startswith("register-")
    )
    workload.history[index] = msgspec.structs.replace(read, result=NEVER_WRITTEN)
    with pytest.raises(AssertionError, match="not linearizable"):
        workload.assert_linearizable(acknowledged_min=400)


def test_client_discovers_members_and_survives_leader_kills() -> None:
    with cluster(3) as members:
        endpoints = [member.address.endpoint for member in members.members]
        with (
            Client(endpoints[0], secret=SECRET) as client,
            Workload(endpoints, clients=12) as workload,
        ):
            assert 3 == client.get_node_count()
            for number in range(3):
                workload.run_until(writes=300)
                leader = members.leader()
                with workload.fault(f"kill -9 of leader {number}") as fault:
                    leader.kill()
                workload.await_recovery(fault)
                assert 2 == client.query("1 + 1")
                leader.start()
                members.wait_for_catch_up()
            workload.run_until(writes=300)
        print(workload.report())

        workload.assert_linearizable()


def test_client_discovers_members_and_fails_over_with_https() -> None:
    with cluster(3, https=True) as members:
        first = members.followers()[0]
        url = first.address.endpoint.replace("http:", "https:")
        ca_file = str(members.folder / "tls" / "ca.crt")
        with Client(url, secret=SECRET, ca_file=ca_file, query_timeout=TIMEOUT_S) as client:
            assert 3 == client.get_node_count()
            client.query('Collection.create({ name: "User" })')
            source = client.query("User.all().map(.name).eventSource()")
            first.kill()
            assert "Ada" == client.query('User.create({ name: "Ada" }).name')
            assert "Ada" == next(client.stream(source)).data

        async def first_event() -> Event:
            async with AsyncClient(urls, secret=SECRET, ca_file=ca_file, **timeouts) as client:
                return await anext(client.stream(source))

        urls = [member.address.endpoint.replace("http:", "https:") for member in members.members]
        timeouts = {"connect_timeout": TIMEOUT_S, "query_timeout": TIMEOUT_S}
        assert "Ada" == asyncio.run(first_event()).data


def test_queries_leave_a_frozen_member_while_all_connections_are_busy() -> None:
    async def main() -> list[int]:
        with Client(urls, **options) as blocking:
            async with AsyncClient(urls, **options) as client:
                for each in (blocking, client):
                    each._session.directory.order = lambda: urls
                blocking.query("1")
                await client.query("1")
                frozen.signal(signal.SIGSTOP)
                queries = [client.run("1") for _ in range(3)]
                queries += [asyncio.to_thread(blocking.run, "1") for _ in range(3)]
                return [result.attempts for result in await asyncio.gather(*queries)]

    with cluster(3, https=True) as members:
        frozen, other = members.followers()
        urls = [each.address.endpoint.replace("http:", "https:") for each in (frozen, other)]
        options = {
            "secret": SECRET,
            "ca_file": str(members.folder / "tls" / "ca.crt"),
            "connections": 2,
            "connect_timeout": TIMEOUT_S,
            "query_timeout": TIMEOUT_S,
        }
        assert min(asyncio.run(main())) > 1


def test_explain_returns_plans_and_hints(dev):
    text = "Plan.where(.a == x).count() + Plan.where(.b == x).count()"

    async def explain():
        async with AsyncClient(dev.url) as client:
            return await client.explain(text, x="a")

    with Client(dev.url) as client:
        indexes = {"byA": {"terms": [{"field": "a"}]}}
        client.query("Collection.create({ name: 'Plan', indexes: indexes })", indexes=indexes)
        client.query("Plan.create({ a: 'a' }); Plan.create({ a: 'b' })")
        results = client.explain(text, x="a"), asyncio.run(explain())
    for result in results:
        found = [(one["operation"], one["documents"]) for one in result.stats["plans"]]
        assert [("index", 1), ("scan", 2)] == found
        assert "index byB { terms [.b] }" in result.summary
