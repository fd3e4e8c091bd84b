"""The unmodified official drivers, against every member of a cluster."""

import datetime as dt
import subprocess
from pathlib import Path
from typing import Any

import pytest
from fauna import fql
from fauna.client import Client
from fauna.encoding import QuerySuccess
from fauna.errors import (
    AbortError,
    AuthenticationError,
    QueryCheckError,
    QueryRuntimeError,
)
from fauna.query.models import (
    Document,
    DocumentReference,
    Module,
    NullDocument,
    Page,
)

from integration.clients.test_client_real import DevServer
from support.process import golang
from support.process.cluster import SECRET, TIMEOUT_S, Cluster
from support.process.javascript import run_script

pytestmark = [pytest.mark.process, pytest.mark.gate]
EVERY_MEMBER = pytest.mark.parametrize("number", [1, 2, 3])


class Driver:
    """The official Python driver, connected to one member. `${items}` is the collection `name`."""

    def __init__(self, endpoint: str, name: str) -> None:
        self.client = Client(endpoint=endpoint, secret=SECRET)
        self.name, self.items = name, Module(name)

    def query_data(self, text: str, **values: Any) -> Any:
        response: QuerySuccess = self.client.query(fql(text, items=self.items, **values))
        return response.data


@EVERY_MEMBER
def test_python_driver(shared_cluster: Cluster, number: int) -> None:
    """Covers documents, sets, indexes, constraints and expressions."""
    driver = Driver(shared_cluster[number].address.endpoint, f"Python{number}")
    try:
        check_documents(driver)
        check_sets(driver)
        check_language(driver)
    finally:
        driver.client.close()
    unauthorized = Client(endpoint=shared_cluster[number].address.endpoint, secret="wrong")
    with pytest.raises(AuthenticationError):
        unauthorized.query(fql("1"))
    unauthorized.close()


@EVERY_MEMBER
def test_javascript_driver(shared_cluster: Cluster, number: int) -> None:
    """The JavaScript driver uses HTTP/2 without TLS."""
    script = Path(__file__).parents[2] / "support/process/drivers.cjs"
    endpoint = shared_cluster[number].address.endpoint
    completed = run_script(script, endpoint, f"JavaScript{number}", timeout_s=2 * TIMEOUT_S)

    assert ("documents\nsets\nlanguage\n", 0) == (completed.stdout, completed.returncode), (
        completed.stderr
    )


@pytest.mark.extended
@EVERY_MEMBER
def test_go_driver(shared_cluster: Cluster, number: int) -> None:
    """Also covers event feeds and streams."""
    command = [str(golang.program()), shared_cluster[number].address.endpoint, f"Go{number}"]
    completed = subprocess.run(
        command,
        env={"FAUNA_SECRET": SECRET},
        capture_output=True,
        text=True,
        timeout=2 * TIMEOUT_S,
        check=False,
    )

    expected = "documents\nsets\nlanguage\nevents\n"
    assert (expected, 0) == (completed.stdout, completed.returncode), completed.stderr


def test_acknowledged_write_is_immediately_visible_on_other_members(
    shared_cluster: Cluster,
) -> None:
    drivers = [Driver(member.address.endpoint, "Shared") for member in shared_cluster.members]
    drivers[0].query_data('Collection.create({name: "Shared"})')
    drivers[0].query_data('${items}.create({id: "1", n: 0})')
    for count in range(1, 31):
        drivers[count % 3].query_data('${items}.byId("1")!.update({n: ${count}})', count=count)
        others = [drivers[(count + 1) % 3], drivers[(count + 2) % 3]]
        assert [count] * 2 == [other.query_data('${items}.byId("1")!.n') for other in others]
    for driver in drivers:
        driver.client.close()


def test_drivers_work_with_dev_server(tmp_path: Path) -> None:
    """The Python and JavaScript drivers work, and the data survives SIGKILL."""
    dev = DevServer(tmp_path, SECRET)
    dev.start()
    try:
        script = Path(__file__).parents[2] / "support/process/drivers.cjs"
        completed = run_script(script, dev.url, "JavaScript", timeout_s=2 * TIMEOUT_S)
        assert 0 == completed.returncode, completed.stderr
        driver = Driver(dev.url, "Python")
        check_documents(driver)
        check_sets(driver)
        check_language(driver)
        dev.kill()
        dev.start()
        assert 25 == driver.query_data("${items}.all().count()")
        driver.client.close()
    finally:
        dev.stop()


def check_documents(driver: Driver) -> None:
    query_data = driver.query_data
    index = {"byKind": {"terms": [{"field": "kind"}], "values": [{"field": "rank"}]}}
    definition = {"name": driver.name, "indexes": index, "constraints": [{"unique": ["code"]}]}
    query_data("Collection.create(${definition})", definition=definition)
    created = query_data('${items}.create({id: "7", kind: "a", rank: 3, code: "x"})')
    assert isinstance(created, Document)
    assert ("7", driver.items) == (created.id, created.coll)
    assert created == query_data('${items}.byId("7")')
    assert 4 == query_data('${items}.byId("7")!.update({rank: 4}).rank')
    replaced = query_data('${items}.byId("7")!.replace({kind: "b", code: "y"})')
    assert {"kind": "b", "code": "y"} == dict(replaced)
    with pytest.raises(QueryRuntimeError) as refused:
        query_data('${items}.create({kind: "a", code: "y"})')
    assert [["code"]] == refused.value.constraint_failures[0].paths
    null_document = NullDocument(DocumentReference(driver.items, "7"), "not found")
    assert isinstance(query_data('${items}.byId("7")!.delete()'), NullDocument)
    assert null_document == query_data('${items}.byId("7")')


def check_sets(driver: Driver) -> None:
    query_data = driver.query_data
    rows = [
        {"kind": "odd" if n % 2 else "even", "rank": 25 - n, "code": f"c{n}"} for n in range(25)
    ]
    query_data("${rows}.forEach((row) => ${items}.create(row))", rows=rows)
    assert 25 == query_data("${items}.all().count()")
    assert 5 == query_data("${items}.where(.rank > 20).count()")
    odd = query_data('${items}.byKind("odd").map(.rank)')
    assert isinstance(odd, Page)
    assert list(range(2, 25, 2)) == odd.data
    assert [25, 24] == query_data("${items}.all().order(desc(.rank)).pageSize(2).map(.rank)").data
    query = fql("${items}.all().pageSize(10)", items=driver.items)
    pages = list(driver.client.paginate(query))
    assert [10, 10, 5] == [len(page) for page in pages]
    assert {row["code"] for row in rows} == {item["code"] for page in pages for item in page}


def check_language(driver: Driver) -> None:
    query_data = driver.query_data
    assert 7 == query_data("let a = 2; let b = 3; if (a < b) a * b + 1 else 0")
    assert "AB1" == query_data('"ab".toUpperCase() + "c".length.toString()')
    assert [2, 4, 6] == query_data("[3, 1, 2].order().map((n) => n * 2)")
    assert {"a": 1, "b": [True, None]} == query_data("Object.assign({a: 1}, {b: [true, null]})")
    assert 2**53 + 2 == query_data("${big} + 1", big=2**53 + 1)
    day = dt.datetime(2026, 1, 2, 3, 4, 5, tzinfo=dt.UTC)
    assert day + dt.timedelta(days=1) == query_data('${day}.add(1, "day")', day=day)
    with pytest.raises(AbortError) as aborted:
        query_data('abort({why: "not today"})')
    assert {"why": "not today"} == aborted.value.abort
    with pytest.raises(QueryCheckError):
        query_data("1 +")
    with pytest.raises(QueryRuntimeError):
        query_data("1 / 0")
