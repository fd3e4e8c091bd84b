"""One table of schema changes, for which the command, the console and the operator must agree."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from click.testing import CliRunner
from playwright.sync_api import expect

from faunadb.cli.schema.command import schema
from support.browser import Tab, console_tab
from support.console_pages import Database
from support.k8s.database_scenario import Scenario
from support.process.cluster import SECRET, MemberProcess
from support.process.markers import needs_browser

pytestmark = pytest.mark.process

BEFORE = """collection Item {
  name: String
  note: String?
  *: Any
  history_days 3
}
collection Old {}
function one() { 1 }
role clerk { privileges Item { read } }
access provider sso { issuer "https://sso.invalid"; jwks_uri "https://sso.invalid/keys" }
"""
COLLEAGUE = BEFORE + "function colleague() { 2 }\n"
LARGE = 200  # documents, which are too many to index at once


@dataclass(frozen=True)
class Case:
    """A change from `old` to `new` in the schema, and the effects that need consent."""

    old: str
    new: str
    effects: tuple[str, ...] = ()
    documents: int = 3

    @property
    def text(self) -> str:
        assert self.old in BEFORE
        return BEFORE.replace(self.old, self.new)


def removal(start: str, effect: str) -> Case:
    return Case(
        next(line for line in BEFORE.splitlines(True) if line.startswith(start)), "", (effect,)
    )


DAYS = "history_days 3"
DUPLICATES = (
    "activate `unique [.name]` of collection `Item` over 1 duplicate value (documents 1, 2)"
)
DISPLACED = "in collection `Item` that does not have the declared type, and move it into `.rest`"
CASES = {
    "addition": Case("collection Old {}", "collection Old {}\ncollection New {}"),
    "index build": Case(DAYS, f"{DAYS}\n  index byName {{ terms [.name] }}", documents=LARGE),
    "constraint": Case(DAYS, f"{DAYS}\n  unique [.price]", documents=LARGE),
    "collection": removal("collection Old", "delete collection `Old` and its documents"),
    "function": removal("function", "delete function `one`"),
    "role": removal("role", "delete role `clerk`"),
    "provider": removal("access provider", "delete access provider `sso`"),
    "drop": Case(
        "note: String?", "migrations { drop .note }", ("drop field `.note` from collection `Item`",)
    ),
    "conflicts": Case(
        DAYS,
        f"{DAYS}\n  price: Int\n  rest: {{ *: Any }}?\n"
        "  migrations { add .price; add .rest; move_conflicts .rest; backfill .price = 0 }",
        (f"replace each value of `.price`, `.rest` {DISPLACED}",),
    ),
    "wildcard": Case(
        "*: Any",
        "rest: { *: Any }?\n  migrations { add .rest; move_conflicts .rest; move_wildcard .rest }",
        (
            f"replace each value of `.rest` {DISPLACED}",
            "move every undefined field of collection `Item` into `.rest`",
        ),
    ),
    "retention": Case(
        DAYS,
        "history_days 1\n  ttl_days 9",
        (
            "shorten the history of collection `Item`",
            "make documents of collection `Item` expire sooner",
        ),
    ),
    "duplicates": Case(DAYS, f"{DAYS}\n  unique [.name]", (DUPLICATES,)),
    "duplicates of a build": Case(DAYS, f"{DAYS}\n  unique [.name]", (DUPLICATES,), LARGE),
}


class Tool:
    """A client of the schema endpoints, with a database that has the schema `BEFORE`.

    `push` and `commit` return the effects for which they ask, and give consent if `agrees`.
    """

    def __init__(self, member: MemberProcess) -> None:
        self.scenario = Scenario(member)
        self.scenario.spec["keys"] = []
        self.scenario.set_schema(BEFORE)
        assert "True" == self.converge()["status"]
        self.database = Database(member, f"{SECRET}:{self.scenario.database}:admin")

    def converge(self):
        with ThreadPoolExecutor() as pool:  # Playwright occupies this thread's event loop.
            return pool.submit(self.scenario.converge).result()

    def fill(self, count: int) -> None:
        self.database.query(
            f"Set.sequence(1, {count + 1}).forEach(n => Item.create("
            '{ id: ID(n), name: "No. #{Math.max(n, 2)}", note: "kept", price: n + 0.5 }))'
        )

    def commit(self, text: str, *, agrees: bool) -> list[str]:
        return self.push(text, agrees=agrees)


class Command(Tool):
    def __init__(self, member, folder) -> None:
        super().__init__(member)
        self.folder = folder

    def run(self, *arguments: str, agrees: bool) -> list[str]:
        endpoint = self.database.member.address.endpoint
        connection = ["--endpoint", endpoint, "--secret", self.database.secret]
        result = CliRunner().invoke(
            schema, [*arguments, *connection, *["--yes"] * agrees], catch_exceptions=False
        )
        self.output = result.output
        listed = result.stderr.partition("This command will:\n")[2].splitlines()
        effects = [line.removeprefix("  - ") for line in listed if line.startswith("  - ")]
        is_refused = "different schema" in result.stderr or (effects and not agrees)
        assert (1 if is_refused else 0) == result.exit_code, result.output
        return effects

    def push(self, text: str, *, agrees: bool) -> list[str]:
        (self.folder / "main.fsl").write_text(text)
        return self.run("push", str(self.folder), agrees=agrees)

    def commit(self, _text: str, *, agrees: bool) -> list[str]:
        return self.run("commit", agrees=agrees)

    def push_over_staged(self, text: str) -> str:
        self.push(text, agrees=True)
        return self.output

    def discard_staged(self) -> None:
        self.run("abandon", agrees=False)


class Operator(Tool):
    def push(self, text: str, *, agrees: bool) -> list[str]:
        self.scenario.set_schema(text)
        if self.converge()["reason"] == "Applied":
            return []
        effects = self.scenario.status()["consent"]["loss"]["items"]
        if agrees:
            self.scenario.confirm()
            assert "Applied" == self.converge()["reason"]
        return effects

    def push_over_staged(self, text: str) -> str:
        self.scenario.set_schema(text)
        return self.converge()["message"]

    def discard_staged(self) -> None:
        self.scenario.confirm()


class Console(Tool):
    def open(self, tab: Tab) -> None:
        self.tab = tab
        tab.sign_in(self.database.secret)
        tab.go_to("Schema")

    def answer(self, label: str, *, agrees: bool) -> list[str]:
        dialog = self.tab.dialog
        expect(dialog.get_by_role("heading", name="Effect")).to_be_visible()
        effects = dialog.get_by_role("alert").get_by_role("listitem").all_inner_texts()
        if effects:
            expect(dialog.get_by_role("button", name=label, exact=True)).to_be_disabled()
            dialog.get_by_label("to confirm").fill("confirm")
        self.tab.confirm("Cancel" if effects and not agrees else label)
        return effects

    def review(self, text: str) -> None:
        self.tab.write("Schema file", text)
        self.tab.click("Review and push")

    def push(self, text: str, *, agrees: bool) -> list[str]:
        self.review(text)
        effects = self.answer("Push", agrees=agrees)
        if effects and not agrees:
            return effects
        unconfirmed = self.tab.alert.filter(has_text="you must confirm")
        expect(self.tab.page.get_by_text("The schema was pushed.").or_(unconfirmed)).to_be_visible()
        return self.commit(text, agrees=agrees) if unconfirmed.is_visible() else effects

    def commit(self, _text: str, *, agrees: bool) -> list[str]:
        self.tab.click("Commit")
        return self.answer("Commit", agrees=agrees)

    def push_over_staged(self, text: str) -> str:
        self.review(text)
        shown = self.tab.dialog.inner_text()
        expect(self.tab.dialog.get_by_role("button")).to_have_text(["Close"])
        self.tab.confirm("Close")
        return shown

    def discard_staged(self) -> None:
        self.tab.click("Abandon")
        expect(self.tab.dialog).to_contain_text("Adding function `colleague`")
        self.tab.confirm("Abandon")


@pytest.fixture(params=["command", "operator", pytest.param("console", marks=needs_browser)])
def tool(request, tmp_path, version: str) -> Iterator[Tool]:
    is_old = version == "0.6.0"
    member = request.getfixturevalue("old_member" if is_old else "member")
    if request.param != "console":
        yield Command(member, tmp_path) if request.param == "command" else Operator(member)
        return
    console = Console(member)
    with console_tab(request.getfixturevalue("browser"), member.address.endpoint) as tab:
        console.open(tab)
        yield console


def check_consent(tool: Tool, case: Case, change) -> None:
    if case.effects:
        assert list(case.effects) == change(case.text, agrees=False)
        assert {"main.fsl": BEFORE} == tool.database.files()
        assert "kept" == tool.database.query("Item.byId('1')!.note")
    assert list(case.effects) == change(case.text, agrees=bool(case.effects))
    assert {"main.fsl": case.text} == tool.database.files()
    assert "none" == tool.database.schema("staged/status")["status"]


@pytest.mark.parametrize(
    ("version", "name"),
    [
        *(("current", name) for name in CASES),
        *(("0.6.0", name) for name in ("index build", "collection", "role", "conflicts")),
    ],
)
def test_push_asks_for_the_same_consent(tool, name: str) -> None:
    tool.fill(CASES[name].documents)

    check_consent(tool, CASES[name], tool.push)


@pytest.mark.parametrize(
    ("version", "name"),
    [
        *(("current", name) for name in ("addition", "collection", "duplicates of a build")),
        ("0.6.0", "collection"),
    ],
)
def test_commit_asks_for_the_same_consent(tool, name: str) -> None:
    tool.fill(CASES[name].documents)
    tool.database.push(CASES[name].text, staged=True)

    check_consent(tool, CASES[name], tool.commit)


@pytest.mark.parametrize("version", ["current", "0.6.0"])
def test_schema_of_a_colleague_is_discarded_only_on_request(tool) -> None:
    text = CASES["addition"].text
    tool.database.push(COLLEAGUE, staged=True)

    assert "discard" in tool.push_over_staged(text)
    assert {"main.fsl": COLLEAGUE} == tool.database.files(staged=True)
    assert {"main.fsl": BEFORE} == tool.database.files()

    tool.discard_staged()
    assert [] == tool.push(text, agrees=False)
    assert {"main.fsl": text} == tool.database.files()
