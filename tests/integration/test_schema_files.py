"""The schema endpoints on members of a cluster: files in, files out, and what queries changed."""

import http.client
import itertools
import json
import threading
from typing import Any

import pytest

from support.process.cluster import HANG_S, SECRET, Cluster, wait_until

pytestmark = pytest.mark.process
MAIN = """// Those who buy.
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


class Editor:
    """Goes from member to member."""

    def __init__(self, cluster: Cluster) -> None:
        self._places = [member.place for member in cluster.members]
        self._turn = 0

    def call(self, method: str, path: str, body: bytes, kind: str, secret: str) -> Any:
        """Return status and body."""
        self._turn += 1
        place = self._places[self._turn % len(self._places)]
        link = http.client.HTTPConnection(place.host, place.client_port, timeout=2 * HANG_S)
        try:
            headers = {"authorization": f"Bearer {secret}", "content-type": kind}
            link.request(method, path, body, headers)
            answer = link.getresponse()
            return answer.status, json.loads(answer.read())
        finally:
            link.close()

    def get(self, path: str, secret: str = SECRET) -> Any:
        return self.call("GET", f"/schema/1/{path}", b"", "", secret)

    def post(self, path: str, files: dict[str, str], secret: str = SECRET) -> Any:
        mark = "5f1c"
        parts = [
            f'--{mark}\r\ncontent-disposition: form-data; name="{name}"\r\n\r\n{text}\r\n'
            for name, text in files.items()
        ]
        body = "".join([*parts, f"--{mark}--\r\n"]).encode()
        return self.call(
            "POST", f"/schema/1/{path}", body, f"multipart/form-data; boundary={mark}", secret
        )

    def data(self, text: str) -> Any:
        body = json.dumps({"query": text}).encode()
        status, said = self.call("POST", "/query/1", body, "application/json", SECRET)
        assert 200 == status, said
        return said["data"]


@pytest.fixture
def editor(three: Cluster) -> Editor:
    return Editor(three)


def test_a_schema_goes_in_and_comes_out(editor: Editor) -> None:
    """Pushed once, used, changed by a query, pulled, pushed again, and taken away."""
    status, said = editor.get("files")
    assert (200, []) == (status, said["files"])
    assert "none" == editor.get("staged/status")[1]["status"]
    version = said["version"]
    status, said = editor.post("validate?diff=summary", FILES)
    assert 200 == status
    assert [
        "* Adding collection `Customer` to main.fsl:1:1",
        "* Adding function `hello` to lib/access.fsl:5:1",
        "* Adding role `clerk` to lib/access.fsl:1:1",
    ] == said["diff"].splitlines()
    assert [] == editor.get("files")[1]["files"], "a check keeps nothing"
    status, pushed = editor.post(f"update?version={version}", FILES)
    assert 200 == status
    assert pushed["version"] > version
    assert (409, {"error": {"message": "Stale schema version provided"}}) == editor.post(
        f"update?version={version}", FILES
    )
    assert 1 == editor.data('Customer.create({ name: "Ada", points: 1 }).points')
    assert "hello Ada" == editor.data('hello("Ada")')
    for name, content in FILES.items():
        found = {"version": pushed["version"], "content": content}
        assert (200, found) == editor.get(f"files/{name}")
    editor.data("Customer.definition!.update({ history_days: 2, data: { kept: true } }).name")
    editor.data('Function.create({ name: "more", body: "x => x + 1" }).name')
    changed = editor.get("files/main.fsl")[1]["content"]
    assert changed.startswith("// Those who buy.\ncollection Customer {\n  name: String\n")
    assert "  history_days 2\n" in changed
    assert changed.endswith("function more(x) {\n  x + 1\n}\n")
    assert "" == editor.post("diff", {"main.fsl": changed, "lib/access.fsl": ACCESS})[1]["diff"]
    assert 200 == editor.post("update?override=false", {"main.fsl": MAIN})[0]
    assert [0, True] == editor.data(
        "[Customer.definition!.history_days, Customer.definition!.data.kept]"
    )
    assert [] == editor.data('Function.where(.name == "more").toArray()')
    assert 1 == editor.data("Customer.all().count()")
    assert 200 == editor.post("update", {"main.fsl": " "})[0]
    assert [0, 0, 0] == editor.data("[Collection, Function, Role].map(it => it.all().count())")


@pytest.mark.parametrize(
    ("secret", "reads", "writes"),
    [("server", 200, 403), ("server-readonly", 200, 403), ("client", 403, 403)],
)
def test_who_may(editor: Editor, secret: str, reads: int, writes: int) -> None:
    """All but the admin only read; a client not even that."""
    scoped = f"{SECRET}:{secret}"
    assert reads == editor.get("files", scoped)[0]
    assert writes == editor.post("update", FILES, scoped)[0]
    assert 401 == editor.get("files", "wrong")[0]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"a.fsl": "collection { }"}, "error: Missing required name\nat a.fsl:1:1\n"),
        ({"a.txt": ""}, "Invalid filename `a.txt`"),
        ({"a.fsl": "@role(nobody) function f() { 1 }"}, "  role: Field refers to an unknown role"),
        (
            {"a.fsl": "collection C { migrations { add .a } }"},
            "error: Cannot add field, as `.a` is not in the submitted schema\nat a.fsl:1:33\n",
        ),
    ],
)
def test_what_is_refused(editor: Editor, files: dict[str, str], message: str) -> None:
    """With a sentence, and nothing of it is kept."""
    for action in ("validate", "update"):
        status, said = editor.post(action, files)
        assert 400 == status
        assert message in said["error"]["message"]
    assert [] == editor.get("files")[1]["files"]


def test_a_single_item(editor: Editor) -> None:
    """It is written as text and comes back with its definition, times filled in."""
    said = editor.call("POST", "/schema/1/items/collections", b"collection Q {}", "", SECRET)
    assert 200 == said[0]
    assert said[1] == editor.get("items/collections/Q")[1]
    assert ("main.fsl", "Q") == (said[1]["filename"], said[1]["definition"]["name"])
    assert said[1]["definition"]["ts"].startswith("20")
    assert 200 == editor.call("DELETE", "/schema/1/items/collections/Q", b"", "", SECRET)[0]
    assert 404 == editor.get("items/collections/Q")[0]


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
LOOPS = 40  # of writes before, while and after the schema is staged


def test_an_index_is_staged_while_everybody_writes(three: Cluster, editor: Editor) -> None:
    """No write fails, and the committed index has all of them, in their new shape."""
    editor.post("update", {"main.fsl": PLAIN})
    editor.data("Set.sequence(0, 1000).forEach(n => Item.create({ size: n % 10 }))")
    writer = Editor(three)
    written: list[str] = []
    stop = threading.Event()

    def write() -> None:
        for number in itertools.count():
            if stop.is_set():
                return
            size = f'"label {number}"' if number % 2 else str(number % 10)
            written.append(writer.data(f"Item.create({{ size: {size} }}).id"))

    def write_more() -> None:
        seen = len(written)
        ended = seen + LOOPS
        wait_until(lambda: len(written) >= ended or not thread.is_alive() or None, "writes go on")
        assert thread.is_alive(), "a write failed"

    thread = threading.Thread(target=write)
    thread.start()
    try:
        write_more()
        assert 200 == editor.post("update?staged=true", {"main.fsl": INDEXED})[0]
        write_more()
        wait_until(
            lambda: editor.get("staged/status")[1]["status"] == "ready" or None, "an index is built"
        )
        write_more()
    finally:
        stop.set()
        thread.join()
    assert 200 == editor.post("staged/commit", {})[0]
    assert "none" == editor.get("status")[1]["status"]
    counts = editor.data(
        "let sizes = [-1, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9]\n"
        "sizes.map(n => [Item.bySize(n).count(), Item.where(.size == n).count()])"
    )
    assert [found for found, _ in counts] == [there for _, there in counts]
    assert 1000 + len(written) == sum(found for found, _ in counts)
    assert len(written) // 2 == counts[0][0]
