"""The type checker accepts valid code: generated programs, and the code in the manual."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.query import program_cache
from faunadb.node.requests import Fql, Query
from support.effort import by_effort, seeds
from support.fql.engine_store import EngineStore, caller_of
from support.fql.typed_library import ADMIN, library
from support.fql.typed_programs import GRAMMAR, expression

ROOT = Path(__file__).parents[5]


@pytest.mark.parametrize("seed", seeds(1, 3))
def test_generated_programs_pass_as_queries_and_as_functions(seed: int) -> None:
    rng, store, succeeded = Random(seed), library(), 0
    for _ in range(60):
        kind = rng.choice(list(GRAMMAR))
        text = expression(rng, kind, 3, {})
        response = store.query(f"let x: {kind} = {text}\nx", ADMIN, commit=False, typecheck=True)
        succeeded += response["status"] == 200
        # The generator does not know that callbacks of sets and `at` cannot write.
        if response["status"] != 200:
            assert response["data"]["code"] in ("invalid_effect", "invalid_write"), response[
                "summary"
            ]

        parameter = rng.choice(list(GRAMMAR))
        response = store.query(
            "Function.create({ name: 'f', body: body, signature: signature })",
            ADMIN,
            commit=False,
            body=f"p => {expression(rng, kind, 3, {'p': parameter})}",
            signature=f"(p: {parameter}) => {kind}",
        )
        assert 200 == response["status"], response["summary"]
    assert succeeded > 45


_SNIPPET = re.compile(
    r"(?:title=\"(?P<file>[^\"]+\.fsl)\"\n(?:@.+?\n)??)?"
    r"(?P<schema>^ *(?:collection|function|role) \w+.*?)(?=^END$|^```|^---$)"
    r"|\"query\": \"(?P<json>(?:\\.|[^\"\\])+)\""
    r"|(?<!\w)'(?P<quoted>[^']*\([^']*)'"
    r"|query\(\"(?P<python>[^\"]+)\"",
    re.DOTALL | re.MULTILINE,
)


def snippets(path: Path) -> Iterator[tuple[str, str]]:
    """Yield (name of a schema file, text) for what looks like FSL, and ("", text) for FQL."""
    text = path.read_text()
    if path.suffix in (".fsl", ".fql"):
        yield path.name if path.suffix == ".fsl" else "", text
        return
    for found in _SNIPPET.finditer(text):
        if text.startswith("  # fails: does not have field", found.end()):
            continue  # The page shows a type error.
        code = found[found.lastgroup or 0].replace('\\"', '"')
        yield (found["file"] or "main.fsl") if found["schema"] else "", code


def run_in_both(store: EngineStore, file: str, text: str) -> bool:
    """Run code without and with type checking, and return whether it is valid."""

    def run(database: str) -> dict[str, object]:
        who = f"{database}:admin"
        if file:
            return store.schema(SchemaRequest("update", ((file, text),), override=False), who)
        return store.query(text, who, typecheck=database == "checked")

    try:
        if run("plain")["status"] != 200:
            return False
    except OverBudget:
        return False
    response = run("checked")
    assert 200 == response["status"], (text, response)
    return True


@pytest.mark.slow
def test_code_in_the_manual_the_examples_and_the_demo_passes() -> None:
    pages = [ROOT / "README.md", *sorted((ROOT / "examples").glob("*.yaml"))]
    for folder in ("tutorials", "how-to"):
        pages += sorted((ROOT / "docs" / folder).glob("*.md"))
    demo = ROOT / "database" / "faunadb" / "cli" / "demo"
    valid = 0
    for paths in [[demo / "schema.fsl", demo / "documents.fql"], *[[page] for page in pages]]:
        store = EngineStore()
        store.data("Database.create({ name: 'plain', typechecked: false })")
        store.data("Database.create({ name: 'checked', typechecked: true })")
        valid += sum(run_in_both(store, *code) for path in paths for code in snippets(path))
    assert valid > 50


LITERALS = [
    *("0", "1", "2.0", "2.5", "1e-5", "1e+5", "3000000000", "0x1F", "1_0", "987654321", "null"),
    *('"title"', "'pages'", '"paper"', '"no"', '"it\'s"', '"#{1}"', '"a\\"b"', '"// 1"', '""'),
]
FORMS = [
    *("$", "[$, $]", "{ $: 1 }.title", "Book.byId(1)![$]", "[1, 'a'][$] * 2", "$ * $"),
    *("let x: $ = $; 1", "let x: Int = $; 1", "let k = $; { title: 1 }[k].length", "x => $"),
    *("Book.byId(1)!.update({ $: $ }).id", "Book.byId(1)!.update({ format: { kind: $ } }).id"),
    *("total($, $)", "Book.byTag($).count()", "if ($ == $) 1 /* ' */ else $.length /* ' */"),
    *("Reader.where(.tier == $).count()", "let k = $; k == $", "[$].includes($)"),
    "Reader.where(r => (r.tier ?? $) != $).count()",
    "[$, $].map(x => if (x isa Number) x.size else x)",
    "let x = if (true) { a: $ } else { a: $ }; if (x.a isa String) x.b else 0",
]


@pytest.mark.slow
def test_masking_of_literals_changes_no_response(monkeypatch: pytest.MonkeyPatch) -> None:
    rng = Random(0)
    texts = [
        re.sub(r"\$", lambda _: rng.choice(LITERALS), form) for form in FORMS * by_effort(10, 40)
    ]
    texts += [expression(rng, kind, 2, {}) for kind in [*GRAMMAR] * 10]

    def outcomes() -> list[tuple[str, str]]:
        store, caller = library(), caller_of(ADMIN)
        bodies = (json.dumps({"query": text}).encode() for text in texts)
        queries = (Query(Fql(body, typecheck=True), caller=caller) for body in bodies)
        responses = (store.respond(query, commit=False) for query in queries)
        return [(response.static_type, response.summary) for response in responses]

    masked = outcomes()
    monkeypatch.setattr(program_cache, "mask_literals", lambda text: text)

    assert dict(zip(texts, outcomes(), strict=True)) == dict(zip(texts, masked, strict=True))


def reference_examples(column: str) -> tuple[EngineStore, list[str]]:
    """Return a store with the schema of the reference page, and the queries in one column."""
    page = (ROOT / "docs" / "reference" / "type-checking.md").read_text()
    schema = page.split("```text\n")[1].split("```")[0]
    table = page.split(f"| {column} |")[1].split("\n\n")[0]
    store = EngineStore()
    assert 200 == store.schema(SchemaRequest("update", (("main.fsl", schema),)))["status"]
    return store, re.findall(r"`([^`]+)` \|$", table, re.MULTILINE)


@pytest.mark.parametrize(
    ("column", "status"), [("Example in a read", 400), ("Example with a warning", 200)]
)
def test_examples_of_the_reference_page_get_warnings(column: str, status: int) -> None:
    store, examples = reference_examples(column)

    assert len(examples) > 2
    for text in examples:
        response = store.query(text, typecheck=True)
        assert 200 == response["status"], text
        assert response["summary"].startswith("warning: "), text
        write = f"Author.create({{ name: 'a' }}); {text}"
        assert status == store.query(write, typecheck=True)["status"], text


@pytest.mark.parametrize(
    ("column", "count"), [("Rejected example", 10), ("Rejected comparison", 2)]
)
def test_examples_of_the_reference_page_are_rejected(column: str, count: int) -> None:
    store, examples = reference_examples(column)

    assert len(examples) > count
    for text in examples:
        assert (
            store.query(text, commit=False)["data"] != store.query(text, typecheck=True)["data"]
        ), text
        assert "invalid_query" == store.error(text, typecheck=True), text
