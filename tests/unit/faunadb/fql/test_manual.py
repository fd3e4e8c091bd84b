"""Runs the examples of the pages that teach FQL and FSL, in a typechecked database.

The language of a code block determines how it runs:
- `text` holds schema items. They are added to the schema, or replace the items of the same name.
- `js` holds queries. Each ends with `// => RESULT` or `// error CODE: TEXT`, and a result can
  continue in further comments. A first line `// Run as SCOPE` selects the caller.
- `sql` runs in SQLite on a copy of the sample data. Its last statement must return the same values
  as the next query.
- `sh` is left to `tests/integration/docs/test_pages.py`.
"""

import html
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from faunadb.fql.fsl.parser import ACTIONS, RESERVED_FIELDS, parse_schema
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.syntax.lexer import KEYWORDS
from faunadb.fql.syntax.parser_operators import PRECEDENCE
from support.fql.engine_store import EngineStore
from support.fql.sample_applications import SAMPLE_DATA
from support.manual import read_page

ADMIN = "manual:admin"
BLOCK = re.compile(r"^```(.*?)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
EXAMPLE = re.compile(r"(.*?)^// (=>|error) (.*?\n(?://  .*?\n)*)", re.DOTALL | re.MULTILINE)
TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[\w.]+|\S')
ANY_STRING = '"..."'
TABLES = {
    "author": ("id INTEGER, name, country", "Author.all().map(a => [a.id, a.name, a.country])"),
    "book": (
        "id INTEGER, title, author_id INTEGER, year, price, stock",
        "Book.all().map(b => [b.id, b.title, b.author.id, b.year, b.price, b.stock])",
    ),
}


class ExampleRunner:
    """An empty database that runs the code blocks of pages in order."""

    def __init__(self, sql: sqlite3.Connection) -> None:
        self._store = EngineStore()
        self._store.data("Database.create({ name: 'manual', typechecked: true })")
        self._items: dict[str, str] = {}
        self._sql = sql
        self._rows: list[Any] | None = None  # The result of SQL that awaits its FQL translation.

    def mismatches(self, page: str) -> Iterator[str]:
        """Run a page, and describe each example whose outcome differs from the page."""
        for language, code in BLOCK.findall(page):
            if language == "text":
                yield from self._push(code)
            elif language == 'sql title="SQL"':
                for statement in code.rstrip(";\n").split(";"):
                    self._rows = self._sql.execute(statement).fetchall()
            elif language in ("js", 'js title="FQL"'):
                if rest := EXAMPLE.sub("", code):
                    yield f"{rest}has no result"
                for query, kind, shown in EXAMPLE.findall(code):
                    yield from self._query(query.lstrip(), kind, shown.replace("\n//", "").strip())
            elif language != "sh":
                yield f"a block of the language `{language}` cannot be run"

    def copy_to_sql(self) -> None:
        for table, (columns, query) in TABLES.items():
            self._sql.execute(f"CREATE TABLE {table} ({columns})")
            for row in self._store.data(f"{query}.toArray()", ADMIN):
                self._sql.execute(f"INSERT INTO {table} VALUES ({','.join('?' * len(row))})", row)

    def _push(self, code: str) -> Iterator[str]:
        self._items |= {item.name.text: code[slice(*item.span)] for item in parse_schema(code)}
        files = (("main.fsl", "\n".join(self._items.values())),)
        response = self._store.schema(SchemaRequest("update", files), ADMIN)
        if response["status"] != 200:
            yield f"{code}was rejected: {response}"

    def _query(self, query: str, kind: str, shown: str) -> Iterator[str]:
        scope = re.match(r"// Run as (\S+)\n", query)
        who = f"manual:{scope[1]}" if scope else ADMIN
        if self._rows is not None:
            rows, self._rows = self._rows, None
            data = self._store.query(query, who, commit=False)["data"]
            if scalars(rows) != scalars(data):
                yield f"{query}returned {data}, but the SQL returned {rows}"
        response = self._store.query(query, who, form="decorated", typecheck=True, hints=False)
        if response["status"] == 200:
            is_right = kind == "=>" and is_same_value(shown, response["data"])
        else:
            is_right = kind == "error" and is_same_error(shown, response)
        if not is_right:
            yield f"{query}returned {response['data']} {response['summary']} instead of {shown}"


def is_same_value(shown: str, actual: str) -> bool:
    """Compare two values in FQL notation, ignoring the whitespace between their tokens."""
    left, right = TOKEN.findall(shown), TOKEN.findall(actual)
    return len(left) == len(right) and all(
        a == b or (a == ANY_STRING and b.startswith('"')) for a, b in zip(left, right, strict=True)
    )


def is_same_error(shown: str, response: dict[str, Any]) -> bool:
    """Check the code, and find the text in the error but not in its excerpt of the query."""
    code, text = shown.split(": ", 1)
    summary = re.sub(r"(?m)^ *\d+ \|.*", "", response["summary"])
    parts = [*scalars(response["data"]), summary]
    return code == response["data"]["code"] and any(text in str(part) for part in parts)


def scalars(value: Any) -> list[Any]:
    """Return the values in nested arrays, rows and objects, in order."""
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple):
        return [scalar for part in value for scalar in scalars(part)]
    return [value]


def check_page(runner: ExampleRunner, page: str, without: str = "") -> None:
    text = read_page(page).replace(without, "")
    mismatches = list(runner.mismatches(text))

    assert 0 < text.count("```") == 2 * len(BLOCK.findall(text))
    assert not mismatches, "\n\n".join(mismatches)


@pytest.fixture
def runner() -> Iterator[ExampleRunner]:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as sql:
        yield ExampleRunner(sql)


@pytest.mark.slow
@pytest.mark.parametrize("page", ["reference/fql.md", "how-to/queries.md"])
def test_examples_on_the_sample_data_have_the_shown_results(
    runner: ExampleRunner, page: str
) -> None:
    check_page(runner, SAMPLE_DATA)
    runner.copy_to_sql()

    check_page(runner, page, without=read_page(SAMPLE_DATA))


@pytest.mark.slow
def test_examples_of_the_schema_reference_have_the_shown_results(runner: ExampleRunner) -> None:
    check_page(runner, "reference/fsl.md")


@pytest.mark.parametrize(
    "block",
    [
        "js\n1 + 1\n// => 3",
        "js\n1 + 1\n// => 2.0",
        'js\n"a b"\n// => "ab"',
        'js\n1\n// => "..."',
        "js\n1 + 1",
        "js\n{ a: 1 }.b\n// => null",
        "js\n1\n// error abort: 1",
        "js\n1 / 0\n// error abort: division",
        "js\n1 / 0\n// error divide_by_zero: 1 / 0",
        "text\ncollection A { a: Int; index byB { terms [.b] } }",
        'sql title="SQL"\nSELECT 1;\n```\n```js\n2\n// => 2',
        "fql\n1",
    ],
)
def test_each_kind_of_wrong_example_is_detected(runner: ExampleRunner, block: str) -> None:
    assert 1 == len(list(runner.mismatches(f"```{block}\n```\n")))


def test_operator_table_has_the_precedence_of_the_parser() -> None:
    section = read_page("reference/fql.md").partition("\n## Operators\n")[2].partition("\n### ")[0]
    cells = re.findall(r"^\| ([`<].*?) \|", section, re.MULTILINE)[2:]  # Only binary operators.
    shown = [html.unescape(re.sub(r"`|</?code>", "", cell)).split(", ") for cell in cells]

    assert {name: level for name, level in PRECEDENCE.items() if name not in ("=~", "!~")} == {
        name: level for level, names in enumerate(reversed(shown)) for name in names
    }


@pytest.mark.parametrize(
    ("page", "names"),
    [("reference/fql.md", KEYWORDS), ("reference/fsl.md", RESERVED_FIELDS | ACTIONS)],
)
def test_references_name_every_reserved_word(page: str, names: frozenset[str]) -> None:
    text = read_page(page)

    assert [] == [name for name in sorted(names) if f"`{name}`" not in text]


@pytest.mark.parametrize("page", ["reference/fsl.md", "how-to/logins.md"])
def test_predicate_on_groups_matches_only_whole_names(page):
    text = read_page(page).replace('\\"', '"')
    (predicate,) = re.findall(r'jwt => jwt\.groups.*"editors"\)\)', text)
    groups = ["editors", ["a", "editors"], "not-editors", ["not-editors"], [], None]

    found = EngineStore().data(
        f"groups.map(one => ({predicate})({{ groups: one }}))", groups=groups
    )

    assert [True, True, False, False, False, False] == found
