"""Tests of `faunadb schema` and `kubectl fauna schema`, with a query engine as the server."""

import json
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx
import pytest
from click.testing import CliRunner

from fauna_plugin.__main__ import commands
from fauna_plugin.client_commands import forwarded
from faunadb.api.endpoints.schema import parse_schema_request, schema_response
from faunadb.cli.schema import actions
from faunadb.fql.schema_api import endpoints
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import Query, SchemaCall
from faunadb.store.catalog import definitions
from support.fql.engine_store import EngineStore, caller_of
from support.importing import InProcess

ITEMS = {
    "collection `Old`": "collection Old {}\n",
    "function `one`": "function one() { 1 }\n",
    "role `reader`": "role reader { privileges A { read } }\n",
    "access provider `sso`": 'access provider sso { issuer "https://a.example"; '
    'jwks_uri "https://a.example/keys" }\n',
}
PLAIN = "collection A {\n  n: Int\n}\n"
INDEXED = "collection A {\n  n: Int\n  index byN { terms [.n] }\n}\n"


class Server:
    """A database and a directory. `before` is called with each request before it is evaluated.

    Indexes are built while the command sleeps.
    """

    def __init__(self, directory: Path) -> None:
        self.store, self.who, self.directory = EngineStore(), "admin", directory
        self.before: Callable[[httpx.Request], object] = lambda _: None
        self.while_sleeping: Callable[[], object] = self.build
        self.writes: list[str] = []

    def handle(self, request: httpx.Request) -> httpx.Response:
        self.before(request)
        url = request.url
        parsed = parse_schema_request(
            request.method, url.path, url.query.decode(), request.headers, request.read()
        )
        if parsed.writes:
            self.writes.append("stage" if parsed.staged else parsed.action)
        query = Query(SchemaCall(parsed), caller=caller_of(self.who))
        outcome = self.store.respond(query, commit=parsed.writes)
        response = schema_response(parsed, outcome)
        return httpx.Response(response.status, content=response.body)

    def build(self) -> None:
        while self.store.build_step():
            pass

    def run(self, verb: str, *options: str, status: int = 0, typed: str = "") -> str:
        directory = [str(self.directory)] if verb in ("pull", "diff", "push") else []
        line = ["schema", verb, "orders", *directory, *options, "-n", "shop"]
        result = CliRunner().invoke(commands, line, input=typed, catch_exceptions=False)
        assert status == result.exit_code, result.output
        return result.output

    def write(self, text: str, name: str = "main.fsl") -> None:
        (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / name).write_bytes(text.encode())

    def push(self, text: str, *options: str, status: int = 0, typed: str = "") -> str:
        self.write(text)
        return self.run("push", *options, status=status, typed=typed)

    def local(self) -> dict[str, str]:
        paths = (path for path in self.directory.rglob("*") if path.is_file())
        return {str(path.relative_to(self.directory)): path.read_bytes().decode() for path in paths}

    def active(self) -> dict[str, str]:
        return dict(self.store.schema(SchemaRequest("files", details=True))["data"]["contents"])


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Server:
    found = Server(tmp_path / "schema")
    connection = InProcess("http://tunnel", "root", is_forwarded=True, handle=found.handle)
    monkeypatch.setattr(forwarded, "connect", lambda *_: nullcontext(connection))
    monkeypatch.setattr(actions, "time", SimpleNamespace(sleep=lambda _: found.while_sleeping()))
    return found


@pytest.fixture
def large(server: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """A server whose collection `A` has too many documents to be indexed at once."""
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 2)
    server.push(PLAIN)
    server.store.data("[1, 2, 3].forEach(n => A.create({ n: n }))")
    server.writes.clear()
    return server


def test_files_survive_a_push_and_a_pull_unchanged(server: Server) -> None:
    files = {"main.fsl": "// Größe\r\ncollection A {}\r\n", "a b/ü.fsl": ITEMS["role `reader`"]}
    for name, text in {**files, ".git/x.fsl": "?", "notes.txt": "?", "blank.fsl": "\n"}.items():
        server.write(text, name)

    assert "Adding collection `A`" in server.run("push")
    assert ["update"] == server.writes
    assert "The schema is up to date.\n" == server.run("push")
    assert "No differences.\n" == server.run("diff", "--exit-code")
    server.directory = server.directory.with_name("copy")
    server.run("pull")
    assert files == server.local()


def test_file_without_line_feeds_is_refused(server: Server) -> None:
    """Its first comment would hide every definition."""
    output = server.push("// Notes\rcollection Note {}\r", status=1)

    assert "main.fsl: its lines end with only a carriage return" in output
    assert [] == server.writes


RENAMES = [
    ("blocked: Boolean?", "locked: Boolean?; migrations { move .blocked -> .locked }"),
    ("blocked: Boolean?", "a: Boolean?; b: Int?; migrations { split .blocked -> .a, .b }"),
    ("compute blocked = (.text == 'x')", "compute locked = (.text == 'x')"),
]
ROLE = "role member { privileges Note { read { predicate (n => %s) } } }"
OPEN = "function open(n) { n.blocked != true }"
# The other members of `Note`, the other definitions, and the one that would read null.
READERS = [
    ("*: Any", ROLE % "n.blocked != true", "role `member`"),
    ("*: Any", "collection B { blocked: Int? }\n" + ROLE % "n.blocked != true", "role `member`"),
    ("*: Any", "role m { membership Note { predicate (.blocked != true) } }", "role `m`"),
    ("history_days 0", f"{OPEN}\n{ROLE % 'open(n)'}", "function `open`"),
    (
        "history_days 0",
        f"collection B {{ blocked: Int? }}\n{OPEN}\n{ROLE % 'open(n)'}",
        "function `open`",
    ),
    ("*: Any; check c (.blocked != true)", "", "collection `Note`"),
    ("*: Any; compute open = (n => n['blocked'] != true)", "", "collection `Note`"),
    ("history_days 0", f"collection B {{ blocked: Int? }}\n{OPEN}", None),
    ("*: Any", ROLE % "n.text != 'blocked'", None),
]


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("before", "after"), RENAMES)
@pytest.mark.parametrize(("members", "others", "reader"), READERS)
def test_rename_that_leaves_code_behind_needs_consent(
    server: Server, *, before: str, after: str, members: str, others: str, reader: str | None
) -> None:
    def text(field: str) -> str:
        return f"collection Note {{ text: String; {members}; {field} }}\n{others}"

    server.push(text(before))

    output = server.push(text(after), status=1 if reader else 0)

    if reader:
        assert f"take field `.blocked` from collection `Note`, which {reader} may still" in output
        corrected = text("%s").replace("blocked !=", "text !=").replace("'blocked'", "'text'")
        server.push(
            corrected.replace("text != true", "text != 'x'").replace("] != true", "]") % after
        )


@pytest.mark.parametrize(
    ("before", "after", "old", "new"),
    [
        ("a: Int?; s: 'a' | 'b'", "b: Int?; s: 'a' | 'b'", ".a", ".b"),
        ("a: Int?; s: { a: Int? }", "b: Int?; s: { a: Int? }", ".a", ".b"),
        ("a: Int?; s: { b: Int? }", "s: { a: Int?, b: Int? }", ".a", ".s.a"),
        ("s: { a: Int?, b: Int? }", "a: Int?; s: { b: Int? }", ".s.a", ".a"),
    ],
)
def test_rename_needs_consent_although_the_name_remains_elsewhere_in_the_collection(
    server: Server, *, before: str, after: str, old: str, new: str
) -> None:
    others = f"function open(n) {{ n{old} != 1 }}\n{ROLE % 'open(n)'}"
    server.push(f"collection Note {{ {before} }}\n{others}")
    moved = f"collection Note {{ {after}; migrations {{ move {old} -> {new} }} }}"

    output = server.push(f"{moved}\n{others}", status=1)

    assert f"take field `{old}` from collection `Note`, which function `open` may" in output


def test_rename_needs_consent_if_a_new_function_reads_the_old_name(server: Server) -> None:
    before, after = RENAMES[0]
    server.push(f"collection Note {{ {before} }}\n{ROLE % 'n.blocked != true'}")

    output = server.push(f"collection Note {{ {after} }}\n{OPEN}\n{ROLE % 'open(n)'}", status=1)

    assert "which function `open` may still read as null" in output


ELSEWHERE = "collection B { blocked: Int? }\n"
BLOCKED = ROLE % "n.blocked != true"
CALLER = "function f(n) { n }\nrole m { privileges f { call { predicate (.blocked != true) } } }"
NESTED = """collection C { compute open = (c => c.note.blocked != true) }
role m { privileges C { read { predicate (.open) } } }"""


@pytest.mark.sampled(4)
@pytest.mark.parametrize(("before", "after"), RENAMES[::2])
@pytest.mark.parametrize(
    ("members", "others", "reader"),
    [
        ("", ROLE % "n['b' + 'locked'] != true", "role `member`"),
        ("", ELSEWHERE + "function get(n, name) { n[name] }", "function `get`"),
        ("", "collection B { compute c = (b => b[b.name]) }", None),
        ("", ELSEWHERE + CALLER, "role `m`"),
        ("", ELSEWHERE + NESTED, "collection `C`"),
        ("", f"{ELSEWHERE}{OPEN}\n" + ROLE % "Function('op' + 'en')(n)", "function `open`"),
        ("index by { terms [.blocked] }", "", "index `by`"),
        ("index by { values [.text, desc(.blocked)] }", "", "index `by`"),
        ("unique [.blocked]", "", "a unique constraint"),
        ("index by { terms [.other.blocked] }", "", None),
    ],
)
def test_rename_needs_consent_for_an_indirect_reader(
    server: Server, *, before: str, after: str, members: str, others: str, reader: str | None
) -> None:
    server.store = EngineStore(typechecked=False)
    text = f"collection Note {{ text: String; *: Any; %s\n{members} }}\n{others}"
    server.push(text % before)

    output = server.push(text % after, status=1 if reader else 0)

    assert reader is None or f"which {reader} may still read as null" in output


@pytest.mark.parametrize("method", ["keys", "values", "entries"])
def test_rename_needs_consent_if_code_lists_the_fields(server: Server, method: str) -> None:
    server.store = EngineStore(typechecked=False)
    before, after = RENAMES[0]
    role = ROLE % f"!Object.{method}(n).includes('blocked')"
    server.push(f"collection Note {{ {before} }}\n{role}")

    output = server.push(f"collection Note {{ {after} }}\n{role}", status=1)

    assert "which role `member` may still read as null" in output


TAKEOVERS = [
    "a: Any; compute blocked = (_ => false)",
    "blocked: Any; migrations { move .a -> .blocked }",
    "a: Int?; blocked: Any; migrations { split .a -> .a, .blocked }",
]


@pytest.mark.parametrize("after", TAKEOVERS)
@pytest.mark.parametrize("was_read", [False, True])
def test_field_that_takes_the_name_of_wildcard_values_needs_consent_if_they_are_read(
    server: Server, *, after: str, was_read: bool
) -> None:
    server.push(f"collection Note {{ a: Any; *: Any }}\n{BLOCKED * was_read}")

    output = server.push(f"collection Note {{ *: Any; {after} }}\n{BLOCKED}", status=int(was_read))

    assert was_read == ("which role `member` may still read with other values" in output)


FEED = "function feed() { Note.where(.blocked != true) }"


@pytest.mark.parametrize("after", TAKEOVERS)
def test_takeover_needs_consent_for_a_function_that_names_the_collection(server, after):
    server.push(f"collection Note {{ a: Any; *: Any }}\n{FEED}")

    output = server.push(f"collection Note {{ *: Any; {after} }}\n{FEED}", status=1)

    assert "which function `feed` may still read with other values" in output


def test_rename_needs_consent_for_a_function_although_the_name_is_declared_elsewhere(server):
    others = f"collection Other {{ blocked: Any }}\n{FEED}"
    server.push(f"collection Note {{ blocked: Any; *: Any }}\n{others}")

    renamed = "collection Note { b: Any; *: Any; migrations { move .blocked -> .b } }"

    assert "function `feed` may still read as null" in server.push(f"{renamed}\n{others}", status=1)


def test_takeover_of_an_indexed_field_needs_consent(server):
    index = "index by { terms [.blocked] }"
    server.push(f"collection Note {{ {index} }}")

    output = server.push(f"collection Note {{ {index}; compute blocked = (_ => 1) }}", status=1)

    assert "which index `by` may still read with other values" in output


@pytest.mark.parametrize("after", TAKEOVERS[1:])
def test_diff_names_the_wildcard_values_that_a_step_renames(server: Server, after: str) -> None:
    server.push("collection Note { a: Any; *: Any }")
    server.store.data("Note.create({ a: 'new', blocked: true })")

    output = server.push(f"collection Note {{ *: Any; {after} }}")

    assert "a wildcard value in field `.blocked` may move to field `._blocked`" in output


def test_schema_file_with_an_upper_case_suffix_is_refused(server: Server) -> None:
    server.write("collection B {}\n", "other.FSL")

    assert "other.FSL" in server.push(PLAIN, status=1)


def test_rename_needs_consent_if_a_role_reaches_it_through_new_functions(server: Server) -> None:
    before, after = RENAMES[0]
    server.push(f"collection Note {{ {before} }}\n{ELSEWHERE}{BLOCKED}")
    others = f"{ELSEWHERE}{OPEN}\nfunction outer(n) {{ open(n) }}\n{ROLE % 'outer(n)'}"

    output = server.push(f"collection Note {{ {after} }}\n{others}", status=1)

    assert "which function `open` may still read as null" in output


@pytest.mark.parametrize(
    ("fields", "steps", "result"),
    [
        ("blocked: Any; c: Any", "move .blocked -> .c; add .blocked", "as null"),
        ("blocked: Boolean?; c: Any", "split .blocked -> .blocked, .c", "as null"),
        ("blocked: Any; c: Any", "move .blocked -> .c; move .b -> .blocked", "with other values"),
        ("c: Any; compute blocked = (.c)", "move .blocked -> .c", None),
    ],
)
def test_rename_needs_consent_although_the_field_stays_defined(
    server: Server, *, fields: str, steps: str, result: str | None
) -> None:
    server.push(f"collection Note {{ blocked: Any; b: Any }}\n{BLOCKED}")
    kept = "" if ".b " in steps else "b: Any;"
    moved = f"collection Note {{ {kept} {fields}; migrations {{ {steps} }} }}\n{BLOCKED}"

    output = server.push(moved, status=1 if result else 0)

    assert result is None or f"which role `member` may still read {result}" in output


SWAP = "move .a -> .t; move .b -> .a; move .t -> .b"


@pytest.mark.parametrize("later", [f"{SWAP}; add .c; backfill .c = 0", ""])
def test_migration_that_comes_back_needs_consent(server: Server, later: str) -> None:
    def text(steps: str, fields: str) -> str:
        block = f"migrations {{ {steps} }}" if steps else ""
        return f"collection A {{ a: Int?; b: Int?; {fields}; {block} }}"

    fields = "c: Int" if later else "history_days 0"
    server.push(text("", "history_days 0"))
    server.store.data("A.create({ id: 1, a: 1, b: 2 })")
    server.push(text(SWAP, "history_days 0"), "--stage")
    server.run("commit")
    server.push(text(later, fields))

    output = server.push(text(SWAP, fields), status=1)

    assert "move field `.b` of collection `A` to `.a` once more" in output
    assert [2, 1] == server.store.data("[A(1)!.a, A(1)!.b]")


def test_invalid_file_is_reported_with_its_position(server: Server) -> None:
    assert "main.fsl:2:" in server.push("collection A {\n  n: }", status=1)
    assert [] == server.writes


def test_directory_without_schema_files_is_not_pushed(server: Server) -> None:
    server.push(PLAIN)
    assert "has no .fsl file" in server.push("\n", "--yes", status=1)


def test_diff_changes_nothing(large: Server) -> None:
    large.write(INDEXED)

    assert "index byN of A" in large.run("diff", "--exit-code", status=2)
    assert "+   index byN" in large.run("diff", "--text")
    assert "No schema is staged.\n" == large.run("status")


@pytest.mark.sampled(2)
@pytest.mark.parametrize("item", ITEMS)
@pytest.mark.parametrize("is_staged", [False, True])
def test_removal_needs_confirmation(server: Server, item: str, *, is_staged: bool) -> None:
    whole = PLAIN + "".join(ITEMS.values())
    server.push(whole)
    server.write(whole.replace(ITEMS[item], ""))
    verb = "commit" if is_staged else "push"
    if is_staged:
        server.run("push", "--stage", "--yes")

    output = server.run(verb, status=1, typed="y\n")  # Input from a pipe is not a confirmation.

    assert f"  - delete {item}" in output
    assert "--yes" in output
    assert {"main.fsl": whole} == server.active()
    server.run(verb, "--yes")
    assert server.local() == server.active()


@pytest.mark.parametrize(("answer", "status"), [("y\n", 0), ("n\n", 1), ("\n", 1)])
def test_terminal_gets_a_prompt(
    server: Server, monkeypatch: pytest.MonkeyPatch, answer: str, status: int
) -> None:
    monkeypatch.setattr(actions, "sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True)))
    server.push(PLAIN)
    dropped = "collection A {\n  m: Int?\n  migrations {\n    drop .n\n    add .m\n  }\n}"

    output = server.push(dropped, status=status, typed=answer)

    assert "drop field `.n` from collection `A`\nContinue?" in output
    assert {"main.fsl": PLAIN if status else dropped} == server.active()


def test_migration_that_displaces_values_needs_confirmation(server: Server) -> None:
    server.push("collection A {}")
    server.store.data("A.create({ price: 1.5, name: 'saw' })")
    steps = "add .rest\nadd .price\nmove_conflicts .rest\nbackfill .price = 0\nmove_wildcard .rest"
    typed = f"collection A {{\nprice: Int\nrest: {{ *: Any }}?\nmigrations {{\n{steps}\n}}\n}}"

    output = server.push(typed, status=1)

    assert "`.price` in collection `A` that does not have the declared type" in output
    assert "move every undefined field of collection `A` into `.rest`" in output
    assert 1.5 == server.store.data("A.all().first()!.price")


def test_push_does_not_apply_more_than_was_shown(server: Server) -> None:
    server.push(PLAIN)
    server.before = lambda request: (
        request.url.path.endswith("update") and server.store.data("Collection.create({name: 'B'})")
    )

    assert "the schema changed" in server.push(INDEXED, "--yes", status=1)
    assert "collection B" in server.active()["main.fsl"]


def test_push_with_an_index_build_stages_waits_and_commits(large: Server) -> None:
    large.push(INDEXED)

    assert ["stage", "commit"] == large.writes
    assert 1 == large.store.data("A.byN(2).count()")


def test_push_stages_the_migration_of_a_unique_field(large: Server) -> None:
    large.push("collection A {\n  n: Int\n  unique [.n]\n}")
    text = "collection A { n: Int; unique [.n]; migrations { drop .n; add .n; backfill .n = 0 } }"
    unstaged = large.store.schema(SchemaRequest("diff", (("main.fsl", text),)))
    assert "would admit duplicates until its index is built" in unstaged["data"]["message"]

    large.push(text, "--yes")

    assert ["stage", "commit"] * 2 == large.writes


def test_staged_schema_waits_for_its_commit(large: Server) -> None:
    assert "Staged schema: pending" in large.push(INDEXED, "--stage")
    assert "byN of A: 0 documents indexed" in large.run("status")
    assert {"main.fsl": PLAIN} == large.active()
    assert "up to date" in large.run("pull", "--staged")
    large.run("commit")
    assert {"main.fsl": INDEXED} == large.active()


def test_status_shows_a_build_of_the_active_schema(large: Server) -> None:
    large.store.data("A.definition.update({ indexes: { byN: { terms: [{ field: 'n' }] } } })")

    assert "  - byN of A: 0 documents indexed" in large.run("status")


def test_status_says_why_a_build_waits_or_has_failed(large: Server) -> None:
    large.store.data("A.definition.update({ indexes: { byN: { terms: [{ field: 'n' }] } } })")

    large.store.build_step(lacks_space=True)
    assert "byN of A: 0 documents indexed. The build waits for disk space" in large.run("status")
    assert "have failed" not in large.run("status")

    large.store.build_step(failure="It is too slow.")
    assert "  - byN of A: It is too slow." in large.run("status").partition("have failed")[2]


def test_interrupted_push_resumes_with_the_index_that_was_built(large: Server) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    large.while_sleeping = interrupt
    assert "remains staged" in large.push(INDEXED, status=1)
    large.build()

    large.run("push")

    assert {"main.fsl": INDEXED} == large.active()


def test_push_does_not_discard_another_staged_schema(large: Server) -> None:
    large.push(INDEXED, "--stage")

    assert "schema abandon" in large.push(PLAIN, "--yes", status=1)
    assert ["stage"] == large.writes
    large.run("abandon")
    assert "no schema is staged" in large.run("commit", status=1)


@pytest.mark.parametrize("verb", ["push", "commit"])
def test_change_during_the_build_is_not_committed(large: Server, verb: str) -> None:
    large.push(INDEXED, "--stage")
    other = SchemaRequest("update", (("main.fsl", "collection B {}"),), staged=True)
    large.while_sleeping = lambda: (large.build(), large.store.schema(other))

    assert "the schema changed" in large.run(verb, "--yes", status=1)
    assert {"main.fsl": PLAIN} == large.active()


def test_push_abandons_its_schema_if_a_build_fails(large: Server) -> None:
    failing = "compute all = (a => Array.sequence(0, 15000))"
    text = f"collection A {{\n  n: Int\n  {failing}\n  index all2 {{ terms [mva(.all)] }}\n}}"

    assert "index all2: failed" in large.push(text, status=1)
    assert ["stage", "abandon"] == large.writes


def test_server_secret_neither_learns_of_roles_nor_pulls_files_without_them(server: Server) -> None:
    server.push(PLAIN + ITEMS["role `reader`"])
    server.push(PLAIN, "--stage", "--yes")
    server.who = "server"

    assert "reader" not in server.run("diff") + server.run("status")
    assert "requires an admin secret" in server.run("pull", "--yes", status=1)
    assert "requires the role admin" in server.run("abandon", status=1)


def test_pull_replaces_local_files_only_after_confirmation(server: Server) -> None:
    server.push(PLAIN)
    local = {"main.fsl": INDEXED, "new/b.fsl": "collection B {}", "notes.txt": "mine"}
    for name, text in local.items():
        server.write(text, name)

    output = server.run("pull", status=1)

    assert f"overwrite {server.directory}/main.fsl" in output
    assert f"delete {server.directory}/new/b.fsl" in output
    assert local == server.local()
    server.run("pull", "--yes")
    assert {"main.fsl": PLAIN, "notes.txt": "mine"} == server.local()


@pytest.mark.parametrize(
    "name", ["../x.fsl", "{outside}/x.fsl", "link/x.fsl", "link.fsl", "x.sh", "A.fsl"]
)
def test_pull_writes_nothing_if_a_name_is_unsafe(
    server: Server, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    outside = server.directory.with_name("outside")
    outside.mkdir()
    server.directory.mkdir()
    if name.startswith("link"):
        link = server.directory / name.partition("/")[0]
        link.symlink_to(outside / "x.fsl" if link.suffix else outside)
    monkeypatch.setattr(endpoints, "check_file_names", lambda *_: None)
    files = ("a.fsl", PLAIN), (name.format(outside=outside), "collection B {}")
    server.store.schema(SchemaRequest("update", files))

    server.run("pull", "--yes", status=1)

    assert [] == [path for path in outside.parent.rglob("*") if path.is_file()]


@pytest.mark.parametrize("name", [".hidden.fsl", ".git/x.fsl"])
def test_hidden_file_of_an_earlier_version_is_kept_pulled_and_renamed(
    server: Server, name: str
) -> None:
    files = (("a.fsl", PLAIN), (name, "collection B {}"))
    with pytest.MonkeyPatch.context() as earlier:
        earlier.setattr(endpoints, "check_file_names", lambda *_: None)
        server.store.schema(SchemaRequest("update", files))
    server.store.schema(SchemaRequest("update", (*files, ("c.fsl", "collection C {}"))))

    server.run("pull")
    server.run("push")

    assert [f"_{name}", "a.fsl", "c.fsl"] == sorted(server.active())


def test_json_output_is_the_only_standard_output(server: Server) -> None:
    def run(verb: str, *options: str) -> Any:
        directory = [str(server.directory)] if verb in ("pull", "diff", "push") else []
        line = ["schema", verb, "orders", *directory, *options, "-o", "json"]
        return json.loads(CliRunner().invoke(commands, line, catch_exceptions=False).stdout)

    server.write("collection A {}\n")
    assert run("diff", "--exit-code")["differs"]
    assert "staged" == run("push", "--stage")["outcome"]
    assert "ready" == run("status")["status"]
    assert "abandoned" == run("abandon")["outcome"]
    run("push", "--stage")
    assert "committed" == run("commit")["outcome"]
    assert "unchanged" == run("push")["outcome"]
    server.write("collection B {}\n", "other.fsl")
    assert {"written": [], "deleted": ["other.fsl"]} == run("pull", "--yes")


# ---------------------------------------------------------------- warnings

UNIQUE = "collection A {\n  n: Int\n  unique [.n]\n}\n"
FATAL = "--fail-on-warnings"


@pytest.mark.parametrize("command", [("diff",), ("diff", "--text"), ("push",), ("push", "--stage")])
def test_fatal_warning_of_the_preview_changes_nothing(server: Server, command: list[str]) -> None:
    server.push(INDEXED, FATAL)
    server.writes.clear()
    server.write(PLAIN)

    assert "warning: This change removes index `byN`" in server.run(*command, FATAL, status=1)
    assert [] == server.writes
    assert 1 == server.run(*command).count("warning: This change removes index `byN`")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("before", [PLAIN, INDEXED])
def test_duplicates_found_in_the_background_are_fatal_before_the_commit(
    large: Server, before: str
) -> None:
    large.push(before)
    large.store.data("A.create({ n: 1 })")
    unique = before.replace("n: Int", "n: Int; unique [.n]")

    assert "1 duplicate value" in large.push(unique, FATAL, status=1)
    assert {"main.fsl": before} == large.active()
    assert "No schema is staged.\n" == large.run("status")
    assert 1 == large.push(unique, "--yes").count("have 1 duplicate value")
    ids = ", ".join(large.store.data("A.where(.n == 1).map(.id).toArray()"))
    assert f"  - unique [.n] of A: 1 (documents {ids})\n" in large.run("status")


def test_staged_duplicates_stop_a_commit_until_they_are_counted_again(large: Server) -> None:
    large.store.data("A.create({ n: 1 })")
    large.push(UNIQUE, "--stage", FATAL)

    assert "1 duplicate value" in large.run("commit", FATAL, status=1)
    assert "  - unique [.n] of A (staged): 1 (documents" in large.run("status")
    large.store.data("A.firstWhere(.n == 1)!.delete()")
    assert "The schema was pushed." in large.run("push", FATAL)


@pytest.mark.parametrize("options", [(), ("--yes",)])
@pytest.mark.parametrize("request_name", ["update", "commit"])
def test_duplicate_written_just_before_the_activation_is_reported(
    request: pytest.FixtureRequest, request_name: str, options: tuple[str, ...]
) -> None:
    server = request.getfixturevalue("large" if request_name == "commit" else "server")
    server.push(PLAIN)
    server.before = lambda sent: (
        sent.url.path.endswith(request_name)
        and server.store.data("['7', '8'].forEach(id => A.create({ id: id, n: 9 }))")
    )

    output = server.push(UNIQUE, *options, status=0 if options else 1)

    assert "unique [.n] of A: 1 (documents 7, 8)" in output
    assert bool(options) == ("The schema was pushed." in output)


def test_duplicates_that_were_accepted_do_not_stop_a_later_push(server: Server) -> None:
    server.push(PLAIN)
    server.store.data("[1, 1].forEach(n => A.create({ n: n }))")
    server.push(UNIQUE, "--yes")

    assert "The schema was pushed." in server.push(UNIQUE.replace("}", "history_days 1\n}"))


@pytest.mark.parametrize("character", ["\x80", "\x9b", "\x9d", "\u061c"])
def test_control_character_in_a_schema_never_reaches_the_terminal(
    server: Server, character: str
) -> None:
    server.push(ITEMS["access provider `sso`"], "--yes")
    provider = ITEMS["access provider `sso`"].replace('example";', f'example/{character}2J";')
    server.write(f"// {character}\n{provider}")
    outputs = [server.run("diff"), server.run("push", "--yes")]
    outputs.append(server.push(f"collection {character}", status=1))

    assert [False] * 3 == [character in output for output in outputs]
    assert [True] * 3 == [f"\\u{ord(character):04x}" in output.lower() for output in outputs]
