"""Tests of `faunadb schema generate`: its files, its errors and `--check`."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from faunadb.cli.main import commands

SCHEMA = "collection Book {\n  title: String\n}\n"
QUERIES = "// All titles.\nquery titles() {\n  Book.all().map(.title)\n}\n"
BOTH = "--typescript out/schema.ts --python out/schema.py"
TYPESCRIPT, PYTHON = Path("out/schema.ts"), Path("out/schema.py")


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write("main.fsl", SCHEMA)
    write("queries/books.fql", QUERIES)


def write(name: str, text: str) -> None:
    Path("schema", name).parent.mkdir(parents=True, exist_ok=True)
    Path("schema", name).write_bytes(text.encode())


def generate(options: str = BOTH, status: int = 0) -> Result:
    result = CliRunner().invoke(
        commands, f"schema generate schema {options}", catch_exceptions=False
    )
    assert status == result.exit_code, result.output
    return result


def test_check_fails_until_the_output_is_regenerated() -> None:
    assert "out/schema.ts is stale" in generate(f"{BOTH} --check", 2).stderr
    assert not TYPESCRIPT.exists()
    generate()
    generate(f"{BOTH} --check")
    before = PYTHON.read_text()

    write("main.fsl", SCHEMA.replace("String", "Int"))
    result = generate(f"{BOTH} --check -o json", 2)

    assert {"stale": ["out/schema.ts", "out/schema.py"]} == json.loads(result.stdout)
    assert before == PYTHON.read_text()
    assert 2 == len(json.loads(generate(f"{BOTH} -o json").stdout)["written"])
    assert [] == json.loads(generate(f"{BOTH} -o json").stdout)["written"]


def test_output_depends_on_neither_file_names_nor_line_endings() -> None:
    write("z.fsl", "collection Author {}\nfunction one() { 1 }\n")
    generate()

    Path("schema/z.fsl").rename("schema/a.fsl")
    write("queries/books.fql", QUERIES.replace("\n", "\r\n"))
    PYTHON.write_bytes(PYTHON.read_bytes().replace(b"\n", b"\r\n"))

    generate(f"{BOTH} --check")


def test_handwritten_file_is_not_overwritten() -> None:
    PYTHON.parent.mkdir()
    PYTHON.write_text("precious = 1\n")

    assert "out/schema.py was not generated" in generate(status=1).stderr
    assert "precious = 1\n" == PYTHON.read_text()
    assert not TYPESCRIPT.exists()


def test_script_for_the_shell_is_skipped() -> None:
    write("seed.fql", 'Book.create({ title: "private" })')

    assert "Skipped seed.fql" in generate().stderr
    assert "private" not in TYPESCRIPT.read_text()


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("main.fsl", "collection {", "at main.fsl:1:1"),
        ("main.fsl", SCHEMA.replace("title", "name"), "`title`\nat queries/books.fql:3:19"),
        ("more.fsl", "function f() {\n  Book.byId(1)!.isbn\n}", "`isbn`\nat more.fsl:2:17"),
        ("z.fql", "query titles() { 1 }", "`titles` is already used in queries/books.fql"),
        ("z.fql", "query Book() { 1 }", "`Book` is already used in the schema"),
        ("z.fql", "query a(t: Time) { Book.where(.title < t) }", "have no value in common"),
        ("z.fql", "query a(x, x) { 1 }", "Duplicate lambda argument"),
        ("z.fql", "query a(_) { 1 }", "needs a name. Replace `_`.\nat z.fql:1:9"),
        ("z.fql", "query a(x: Novel) { x }", "Unknown type `Novel`"),
        ("z.fql", "query a(): String { 1 }", "not a subtype of `String`"),
        ("z.fql", "query a() { titles() }", "Unbound variable `titles`"),
        ("z.fql", "query a() { 1 }\nBook.all()", "Expected `query`\nat z.fql:2:1"),
        ("z.fql", "query if() { 1 }", "`if` is a keyword"),
        ("z.fql", "query a() {", "at z.fql:1:"),
    ],
)
def test_error_is_located_and_nothing_is_written(name: str, text: str, expected: str) -> None:
    write(name, text)

    assert expected in generate(status=1).stderr
    assert not TYPESCRIPT.parent.exists()


def test_code_with_a_type_error_is_unknown_without_type_checking() -> None:
    write("more.fsl", "function broken(): String { Book.byId(1)!.isbn }")

    generate(f"{BOTH} --no-typecheck")

    assert "function broken(): fauna.Query<unknown>" in TYPESCRIPT.read_text()
    assert "def broken() -> fauna.Template[object]" in PYTHON.read_text()


@pytest.mark.parametrize("options", ["", "--python a --typescript ./a"])
def test_output_files_are_required_and_distinct(options: str) -> None:
    assert "--typescript" in generate(options, 2).stderr
