"""Runs `cases.yaml` against every client, as installed from its package, on three real members."""

import itertools
import math
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from fauna_client import Client
from support.clients import python, typescript
from support.clients.driver import Driver
from support.clients.proxy import Fault, FaultKind, Proxies
from support.process.cluster import SECRET, TIMEOUT_S, Cluster, cluster, wait_until
from support.yaml_text import load_yaml

pytestmark = pytest.mark.process
Json = dict[str, Any]
CASES = load_yaml(Path(__file__).with_name("cases.yaml").read_text())
CLIENTS = ("python-sync", "python-asyncio", "typescript")
REPLY_FIELDS = ("value", "attempts", "error", "code", "abort", "retry_after")
_database_numbers = itertools.count()


@pytest.fixture(scope="module")
def members() -> Iterator[Cluster]:
    with cluster(3) as started:
        yield started


@pytest.fixture(scope="module")
def root(members: Cluster) -> Iterator[Client]:
    with connect(members, SECRET) as client:
        yield client


@pytest.fixture(scope="module")
def python_command(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    return python.install_driver(tmp_path_factory.mktemp("python"))


@pytest.fixture(scope="module")
def typescript_command(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    return typescript.install_driver(tmp_path_factory.mktemp("typescript"))


@pytest.fixture(scope="module", params=CLIENTS)
def driver(request: pytest.FixtureRequest) -> Iterator[Driver]:
    language, *arguments = request.param.split("-")
    started = Driver([*request.getfixturevalue(f"{language}_command"), *arguments])
    yield started
    started.stop()


@pytest.fixture
def scenario(members: Cluster, root: Client, driver: Driver, tmp_path: Path) -> Iterator[Scenario]:
    started = Scenario(members, root, driver, tmp_path / "secret")
    yield started
    started.close()


def connect(members: Cluster, secret: str) -> Client:
    endpoints = [member.address.endpoint for member in members.members]
    timeouts = {"connect_timeout": TIMEOUT_S, "query_timeout": TIMEOUT_S}
    return Client(endpoints, secret=secret, connections=2, **timeouts)


class Scenario:
    """The state of one case, with a method for each kind of step that `cases.yaml` describes."""

    def __init__(self, members: Cluster, root: Client, driver: Driver, secret_file: Path) -> None:
        self._members, self._root, self._driver = members, root, driver
        self._database = f"case{next(_database_numbers)}"
        root.query("Database.create({ name: name, typechecked: false })", name=self._database)
        self._admin = connect(members, f"{SECRET}:{self._database}:admin")
        self._admin.query('Collection.create({ name: "Item" }).name')
        self._secret_file = secret_file
        self._replace_key()
        self._proxies = Proxies(members.members)
        self._killing = threading.Lock()
        self._cursor: str | None = None
        self._live_ts: dict[str, int] = {}

    def close(self) -> None:
        self._proxies.close()
        self._admin.close()
        with self._killing:
            stopped = [each for each in self._members.members if each not in self._members.alive]
        for member in stopped:
            member.start()
        if stopped:
            self._members.wait_for_catch_up()

    def run(self, step: Json) -> None:
        (kind, argument), *rest = step.items()
        options = {name: value for name, value in rest if name not in REPLY_FIELDS}
        expected = {"error": None} | {name: value for name, value in rest if name in REPLY_FIELDS}
        is_repeated = options.pop("eventually", False)
        if options.pop("any_reply", False):
            expected = {}
        replies = []

        def matches() -> bool:
            reply = getattr(self, kind)(argument, **options) or {}
            replies.append(reply)
            return expected == {name: reply.get(name) for name in expected}

        is_met = wait_until(matches, f"{step} holds") if is_repeated else matches()
        assert is_met, f"{step} returned {replies[-1]}"

    def connect(self, timeout_ms: int) -> Json:
        endpoints = self._proxies.endpoints
        return self._driver.request(
            "connect",
            endpoints=endpoints,
            secret_file=str(self._secret_file),
            timeout_ms=timeout_ms,
        )

    def derive(self, _: None) -> Json:
        return self._driver.request("derive", secret=self._secret_file.read_text())

    def together(self, text: str, count: int) -> Json:
        return self._driver.request("together", query=template(text), count=count)

    def key(self, action: str) -> None:
        {"replace": self._replace_key, "unmount": self._secret_file.unlink}[action]()

    def query(self, text: str, values: Json | None = None, **options: str) -> Json:
        return self._driver.request("query", query=template(text, values), **options)

    def paginate(self, text: str) -> Json:
        return self._driver.request("paginate", query=template(text))

    def feed(self, source: str, *, resume: bool = False, **options: Any) -> Json:
        if resume:
            options["cursor"] = self._cursor
        reply = self._driver.request("feed", source=source, **options)
        self._cursor = reply.get("cursor")
        return reply

    def stream(self, source: str) -> Json:
        return self._driver.request("stream", name=source, source=source)

    def live(self, text: str, name: str) -> Json:
        return self._driver.request("live", name=name, query=template(text))

    def next(self, name: str) -> Json:
        reply = self._driver.request("next", name=name)
        if "txn_ts" in reply:
            assert reply["txn_ts"] >= self._live_ts.get(name, 0)
            self._live_ts[name] = reply["txn_ts"]
        return reply

    def added(self, name: str, numbers: list[int]) -> None:
        expected = [{"value": {"type": "add", "data": n}} for n in range(*numbers)]
        assert expected == [self.next(name) for _ in expected]

    def overload(self, text: str) -> None:
        limit = "Database.byName(name)!.update({ limits: { requests_per_second: rate } })"
        self._root.query(limit, name=self._database, rate=2)
        counts = itertools.count(1)

        def is_refused() -> bool:
            assert next(counts) == self.query(text).get("value")
            return self._proxies.refusals > 0

        wait_until(is_refused, "a member refuses a request")
        self._root.query(limit, name=self._database, rate=None)

    def admin(self, text: str) -> Json:
        return {"value": self._admin.query(text)}

    def fault(
        self,
        kind: FaultKind | None,
        path: str = "/query/1",
        times: float = 1,
        *,
        kill_leader: bool = False,
        replace_key: bool = False,
    ) -> None:
        previous = self._proxies.fault
        assert previous is None or previous.times in (0, math.inf), f"{previous} did not occur"
        self._proxies.fault = kind and Fault(kind, path, times)
        if kill_leader:
            self._proxies.fault.then = self._kill_leader
        if replace_key:
            self._proxies.fault.then = self._replace_key

    def connections(self, action: str) -> None:
        {"cut": self._proxies.cut, "silence": self._proxies.silence}[action]()

    def kill(self, target: str) -> None:
        assert "leader" == target
        if self._proxies.subscribed is not None:
            self._members.move_leadership(self._proxies.subscribed)
        self._kill_leader()

    def _replace_key(self) -> None:
        """Write a new key to the file, and then revoke the former ones."""
        former = self._admin.query("Key.all().map(.id).toArray()")
        staged = self._secret_file.with_suffix(".new")
        staged.write_text(wait_until(self._new_secret, "a key is created") + "\n")
        staged.replace(self._secret_file)
        self._admin.query("ids.forEach(id => Key.byId(id)!.delete())", ids=former)

    def _new_secret(self) -> str | None:
        """Try to create a key. It cannot list the members, so a client cannot bypass the proxies.

        A client's retry would fail, because the cluster does not store a response with a secret.
        """
        text = 'Key.create({ role: "server" }).secret'
        headers = {"authorization": f"Bearer {SECRET}:{self._database}:admin"}
        response = self._members.leader().query(text, TIMEOUT_S, headers)
        return response.data if response.status == 200 else None

    def _kill_leader(self) -> None:
        with self._killing:
            self._members.leader().kill()


def template(text: str, values: Json | None = None) -> Json:
    return {"text": text, "values": values or {}}


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param(
            case["steps"],
            id=case["name"].replace(" ", "_"),
            marks=[pytest.mark.extended] if case.get("extended") else [],
        )
        for case in CASES
    ],
)
def test_case(scenario: Scenario, steps: list[Json]) -> None:
    for step in [{"connect": int(TIMEOUT_S * 1000)}, *steps, {"fault": None}]:
        scenario.run(step)


def test_python_package_is_typed_and_brings_no_compiled_code(python_command: list[str]) -> None:
    interpreter = python_command[0]
    locate = [interpreter, "-I", "-c", "import fauna_client; print(fauna_client.__path__[0])"]
    package = Path(subprocess.check_output(locate, text=True).strip())

    assert package.is_relative_to(Path(interpreter).parents[1])
    assert (package / "py.typed").exists()
    assert [] == list(package.parent.rglob("*.so"))
