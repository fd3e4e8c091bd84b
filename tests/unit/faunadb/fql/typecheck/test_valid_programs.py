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
from support.fql.engine_store import EngineStore, caller_of
from support.fql.typed_library import ADMIN, library

ROOT = Path(__file__).parents[5]

# For each type, the expressions that have it. `<T>` stands for an expression of the type T, and
# `<T with U>` for one that may use the variable `$`, which has the type U. The first has no parts.
GRAMMAR = {
    "Number": [
        "1", "2.5", "<Number> + <Number>", "-<Number>", "<String>.length", "<Book>.pages",
        "<Book>.rating ?? <Number>", '<Book>["pages"]', "<Set<Book>>.count()", "<Loan>.weight",
        "total(<Number>, <Number>)", "Math.sum(<Set<Book>>.map($ => <Number with Book>))",
        "<Set<Book>>.fold(<Number>, (sum, $) => sum + <Number with Book>)", "<Time>.year",
        "<Array<String>>.fold(null, (sum, $) => (sum ?? 0) + <Number with String>) ?? 0",
        "{ let $ = <Number | String>; if ($ isa String) $.length else $ * 2 }",
        "(<Book> { n: .pages }).n", "<Reader>.address.floor ?? 0",
    ],
    "String": [
        '"a"', "<String> + <Number>", '"#{<Time>}"', "<String>.toUpperCase()", "<Book>.title",
        "<Reader>.shout", "<Reader>.tier", "<Reader>.address.city", "<Book>.id.toString()",
        "<Book?>?.title ?? <String>", "<Array<String>>.first() ?? <String>", "motto()",
        "Note.create({ text: <String>, other: <Number> }).text!", '<Book>.format?.kind ?? ""',
    ],
    "Boolean": [
        "true", "!<Boolean>", "<Boolean> && <Boolean>", "<Number> < <Number>", "<Book?> == null",
        "<Set<Book>>.any($ => <Boolean with Book>)", "<Array<String>>.includes(<String>)",
        "<Reader>.exists()", "<Number | String> isa Number",
    ],
    "Time": ["Time.now()", "<Loan>.due", '<Time>.add(1, "day")'],
    "Number | String": ["1", "<Number>", "<String>", "if (<Boolean>) <Number> else <String>"],
    "Array<String>": [
        "[]", "[<String>, <String>]", "<Book>.tags", "<Array<String>>.append(<String>)",
        "<Set<Book>>.map($ => <String with Book>).toArray()", '<String>.split(",")',
        "<Array<String>>.flatMap($ => <Array<String> with String>)",
        "Object.keys(<Reader>.address)",
    ],
    "Book": [
        "Book.byId(1)!", "<Loan>.book", "<Book?> ?? <Book>", "Book(1)",
        "Book.create({ title: <String>, pages: 3, tags: <Array<String>> })",
        '<Book>.update({ title: <String>, format: { kind: "paper", grams: 1 } })',
    ],
    "Book?": ["null", "<Book>", "<Set<Book>>.first()", "thickest()", "<Reader>.latest?.book"],
    "Set<Book>": [
        "Book.all()", "Book.byTag(<String>)", "Book.byLength({ from: <Number> })",
        "<Set<Book>>.where($ => <Boolean with Book>)", "<Set<Book>>.order(desc(.pages))",
        "<Reader>.loans.map(.book)", "[<Book>].toSet().concat(<Set<Book>>)",
    ],
    "Reader": [
        "Reader.byId(1)!", "Patron.all().first()!", "<Loan>.reader",
        "Reader.create({ name: <String>, address: { city: <String> } })",
        "<Reader>.update({ address: { zip: <String> } })",
    ],
    "Loan": [
        "Loan.byId(1)!", "lend(<Reader>, <Book>)",
        "Loan.create({ reader: <Reader>, book: <Book>, due: <Time> })",
    ],
}  # fmt: skip
ANY_TYPE = [
    "if (<Boolean>) <T> else <T>", "{ let $ = <U>; <T with U> }", "{ let $: U = <U>; <T with U> }",
    "($ => <T with U>)(<U>)", "[<U>].map($ => <T with U>)[0]", "{ a: <T>, b: <U> }.a",
    "[<U>, <T>][1]", "at (Time.now()) { <T> }", 'if (false) abort("never") else <T>',
]  # fmt: skip
_TYPE = "|".join(map(re.escape, sorted(GRAMMAR, key=len, reverse=True)))
_HOLE = re.compile(rf"(?<!\w)<({_TYPE})(?: with ({_TYPE}))?>")


def expression(rng: Random, kind: str, depth: int, variables: dict[str, str]) -> str:
    """Return a random expression of the type `kind`, which may use the typed `variables`."""
    known = [name for name, other in variables.items() if other == kind]
    if known and rng.random() < 0.5:
        return rng.choice(known)
    if depth == 0:
        return f"({GRAMMAR[kind][0]})"
    form = rng.choice(GRAMMAR[kind])
    if rng.random() < 0.3:
        types = {"T": kind, "U": rng.choice(list(GRAMMAR))}
        form = re.sub(r"\b[TU]\b", lambda letter: types[letter[0]], rng.choice(ANY_TYPE))
    name = f"v{depth}"

    def fill(hole: re.Match[str]) -> str:
        inner = variables | ({name: hole[2]} if hole[2] else {})
        return expression(rng, hole[1], depth - 1, inner)

    return f"({_HOLE.sub(fill, form.replace('$', name))})"


@pytest.mark.parametrize("seed", range(3))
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
    "[$, $].map(x => if (x isa Number) x.size else x)",
    "let x = if (true) { a: $ } else { a: $ }; if (x.a isa String) x.b else 0",
]


def test_masking_of_literals_changes_no_response(monkeypatch: pytest.MonkeyPatch) -> None:
    rng = Random(0)
    texts = [re.sub(r"\$", lambda _: rng.choice(LITERALS), form) for form in FORMS * 40]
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


def test_examples_of_the_reference_page_are_rejected() -> None:
    page = (ROOT / "docs" / "reference" / "type-checking.md").read_text()
    schema = page.split("```text\n")[1].split("```")[0]
    table = page.split("| Rejected example |")[1].split("\n\n")[0]
    examples = re.findall(r"`([^`]+)` \|$", table, re.MULTILINE)
    store = EngineStore()
    assert 200 == store.schema(SchemaRequest("update", (("main.fsl", schema),)))["status"]

    assert len(examples) > 10
    for text in examples:
        assert (
            store.query(text, commit=False)["data"] != store.query(text, typecheck=True)["data"]
        ), text
        assert "invalid_query" == store.error(text, typecheck=True), text
