"""The schema file endpoints on a real cluster."""

import http.client
import itertools
import json
import threading
from typing import Any

import pytest

from support.process.cluster import SECRET, TIMEOUT_S, Cluster, wait_until

pytestmark = pytest.mark.process
MAIN = """// Registered customers.
collection Customer {
  name: String
  points: Int = 0
  index byName { terms [.name] }
  check positive ((c) => c.points >= 0)
}
"""
ACCESS = """role clerk {
  privileges Customer { read { predicate ((c) => c.points < 100) } }
  privileges hello { call }
}
@role(clerk)
function hello(name: String): String { "hello " + Customer.byName(name).first()!.name }
"""
FILES = {"main.fsl": MAIN, "lib/access.fsl": ACCESS}


class SchemaClient:
    """An HTTP client that sends each request to the next member in rotation."""

    def __init__(self, cluster: Cluster) -> None:
        self._addresses = [member.address for member in cluster.members]
        self._request_count = 0

    def call(self, method: str, path: str, body: bytes, content_type: str, secret: str) -> Any:
        """Return the status and the decoded JSON body."""
        self._request_count += 1
        address = self._addresses[self._request_count % len(self._addresses)]
        connection = http.client.HTTPConnection(
            address.host, address.client_port, timeout=2 * TIMEOUT_S
        )
        try:
            headers = {"authorization": f"Bearer {secret}", "content-type": content_type}
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        finally:
            connection.close()

    def get(self, path: str, secret: str = SECRET) -> Any:
        return self.call("GET", f"/schema/1/{path}", b"", "", secret)

    def post(self, path: str, files: dict[str, str], secret: str = SECRET) -> Any:
        boundary = "5f1c"
        parts = [
            f'--{boundary}\r\ncontent-disposition: form-data; name="{name}"\r\n\r\n{text}\r\n'
            for name, text in files.items()
        ]
        body = "".join([*parts, f"--{boundary}--\r\n"]).encode()
        return self.call(
            "POST", f"/schema/1/{path}", body, f"multipart/form-data; boundary={boundary}", secret
        )

    def data(self, text: str) -> Any:
        body = json.dumps({"query": text}).encode()
        status, response = self.call("POST", "/query/1", body, "application/json", SECRET)
        assert 200 == status, response
        return response["data"]


@pytest.fixture
def schema_client(shared_cluster: Cluster) -> SchemaClient:
    return SchemaClient(shared_cluster)


def test_schema_round_trips_through_push_and_pull(schema_client: SchemaClient) -> None:
    """A schema is pushed, used, changed by a query, pulled, pushed again and removed."""
    status, body = schema_client.get("files")
    assert (200, []) == (status, body["files"])
    assert "none" == schema_client.get("staged/status")[1]["status"]
    version = body["version"]
    status, body = schema_client.post("validate?diff=summary", FILES)
    assert 200 == status
    assert [
        "* Adding collection `Customer` to main.fsl:1:1",
        "* Adding function `hello` to lib/access.fsl:5:1",
        "* Adding role `clerk` to lib/access.fsl:1:1",
    ] == body["diff"].splitlines()
    assert [] == schema_client.get("files")[1]["files"], "validation stores nothing"
    status, pushed = schema_client.post(f"update?version={version}", FILES)
    assert 200 == status
    assert pushed["version"] > version
    assert (409, {"error": {"message": "Stale schema version provided"}}) == schema_client.post(
        f"update?version={version}", FILES
    )
    assert 1 == schema_client.data('Customer.create({ name: "Ada", points: 1 }).points')
    assert "hello Ada" == schema_client.data('hello("Ada")')
    for name, content in FILES.items():
        found = {"version": pushed["version"], "content": content}
        assert (200, found) == schema_client.get(f"files/{name}")
    schema_client.data(
        "Customer.definition!.update({ history_days: 2, data: { kept: true } }).name"
    )
    schema_client.data('Function.create({ name: "more", body: "x => x + 1" }).name')
    changed = schema_client.get("files/main.fsl")[1]["content"]
    assert changed.startswith("// Registered customers.\ncollection Customer {\n  name: String\n")
    assert "  history_days 2\n" in changed
    assert changed.endswith("function more(x) {\n  x + 1\n}\n")
    assert (
        "" == schema_client.post("diff", {"main.fsl": changed, "lib/access.fsl": ACCESS})[1]["diff"]
    )
    assert 200 == schema_client.post("update?override=false", {"main.fsl": MAIN})[0]
    assert [0, True] == schema_client.data(
        "[Customer.definition!.history_days, Customer.definition!.data.kept]"
    )
    assert [] == schema_client.data('Function.where(.name == "more").toArray()')
    assert 1 == schema_client.data("Customer.all().count()")
    assert 200 == schema_client.post("update", {"main.fsl": " "})[0]
    assert [0, 0, 0] == schema_client.data(
        "[Collection, Function, Role].map(it => it.all().count())"
    )


@pytest.mark.parametrize(
    ("secret", "reads", "writes"),
    [("server", 200, 403), ("server-readonly", 200, 403), ("client", 403, 403)],
)
def test_only_admin_role_can_push_schema(
    schema_client: SchemaClient, secret: str, reads: int, writes: int
) -> None:
    """Server roles can read the schema, and the client role cannot."""
    scoped = f"{SECRET}:{secret}"
    assert reads == schema_client.get("files", scoped)[0]
    assert writes == schema_client.post("update", FILES, scoped)[0]
    assert 401 == schema_client.get("files", "wrong")[0]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"a.fsl": "collection { }"}, "error: Missing required name\nat a.fsl:1:1\n"),
        ({"a.txt": ""}, "Invalid filename `a.txt`"),
        ({"a.fsl": "@role(missing) function f() { 1 }"}, "  role: Field refers to an unknown role"),
        (
            {"a.fsl": "collection C { migrations { add .a } }"},
            "error: Cannot add field, as `.a` is not in the submitted schema\nat a.fsl:1:33\n",
        ),
    ],
)
def test_invalid_schema_is_rejected_and_not_stored(
    schema_client: SchemaClient, files: dict[str, str], message: str
) -> None:
    for action in ("validate", "update"):
        status, body = schema_client.post(action, files)
        assert 400 == status
        assert message in body["error"]["message"]
    assert [] == schema_client.get("files")[1]["files"]


def test_single_schema_item_can_be_created_read_and_deleted(schema_client: SchemaClient) -> None:
    """The item is sent as FSL and returned with its definition and timestamp."""
    body = schema_client.call("POST", "/schema/1/items/collections", b"collection Q {}", "", SECRET)
    assert 200 == body[0]
    assert body[1] == schema_client.get("items/collections/Q")[1]
    assert ("main.fsl", "Q") == (body[1]["filename"], body[1]["definition"]["name"])
    assert body[1]["definition"]["ts"].startswith("20")
    assert 200 == schema_client.call("DELETE", "/schema/1/items/collections/Q", b"", "", SECRET)[0]
    assert 404 == schema_client.get("items/collections/Q")[0]


PLAIN = "collection Item {\n  size: Int | String\n}\n"
INDEXED = """collection Item {
  size: Int
  label: String?
  index bySize { terms [.size] }
  migrations {
    split .size -> .size, .label
    backfill .size = -1
  }
}
"""
LOOPS = 40  # writes in each phase of staging


def test_staged_index_and_migration_include_concurrent_writes(
    shared_cluster: Cluster, schema_client: SchemaClient
) -> None:
    """No write fails, and the committed index contains all documents in migrated form."""
    schema_client.post("update", {"main.fsl": PLAIN})
    schema_client.data("Set.sequence(0, 1000).forEach(n => Item.create({ size: n % 10 }))")
    writer = SchemaClient(shared_cluster)
    written: list[str] = []
    stop = threading.Event()

    def write() -> None:
        for number in itertools.count():
            if stop.is_set():
                return
            size = f'"label {number}"' if number % 2 else str(number % 10)
            written.append(writer.data(f"Item.create({{ size: {size} }}).id"))

    def write_more() -> None:
        written_count = len(written)
        target = written_count + LOOPS
        wait_until(
            lambda: len(written) >= target or not thread.is_alive() or None, "more writes succeed"
        )
        assert thread.is_alive(), "a write failed"

    thread = threading.Thread(target=write)
    thread.start()
    try:
        write_more()
        assert 200 == schema_client.post("update?staged=true", {"main.fsl": INDEXED})[0]
        write_more()
        wait_until(
            lambda: schema_client.get("staged/status")[1]["status"] == "ready" or None,
            "an index is built",
        )
        write_more()
    finally:
        stop.set()
        thread.join()
    assert 200 == schema_client.post("staged/commit", {})[0]
    assert "none" == schema_client.get("status")[1]["status"]
    counts = schema_client.data(
        "let sizes = [-1, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9]\n"
        "sizes.map(n => [Item.bySize(n).count(), Item.where(.size == n).count()])"
    )
    assert [found for found, _ in counts] == [scanned for _, scanned in counts]
    assert 1000 + len(written) == sum(found for found, _ in counts)
    assert len(written) // 2 == counts[0][0]
