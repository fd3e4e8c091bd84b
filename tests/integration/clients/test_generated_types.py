"""Generated code under mypy and the TypeScript compiler. Each runs once, for all schemas.

The Python types of responses are checked in `tests/unit/faunadb/fql/codegen`.
"""

import json
import re
import runpy
import subprocess
import sys
from datetime import date, datetime
from pathlib import Path
from typing import Any

import pytest

from fauna_client import Reference
from fauna_client.tagged import decode
from faunadb.fql.codegen import python, typescript
from faunadb.fql.codegen.names import Exports
from support.clients.typescript import LIBRARIES, NODE
from support.codegen.application import Application
from support.codegen.random_schemas import GLOBAL_NAMES, Write, exercise
from support.codegen.values import conforms
from support.process.cluster import ROOT

pytestmark = pytest.mark.process
Exercised = list[tuple[Application, list[Write]]]

GUIDE = (ROOT / "docs/reference/generated-types.md").read_text()
GUIDE_FILES = dict(re.findall(r"cat > (\S+) <<'END'\n(.*?)^END$", GUIDE, re.DOTALL | re.MULTILINE))
GUIDE_FILES["app.ts"] = GUIDE.split('title="app.ts"\n')[1].split("```")[0]
TYPESCRIPT_ERROR, PYTHON_ERROR = GUIDE.split("```text\n")[1].splitlines()[:2]
SCHEMA = """
collection Author { name: String }
collection Book {
  title: String
  author: Ref<Author>
  rating: Double?
  tags: Array<String> = []
  address: { city: String, zip: String = "0" }
  shape: { kind: "round", size: Int } | { kind: "flat", size: String } | Null
  compute loud = (.title.toUpperCase())
  document_ttls false
}
function echo(value) { value }
function total(counts: { *: Int }): Int { 1 }
function changes() { Book.all().eventSource() }
function rate(book: Ref<Book>, rating: Double): Book { book.update({ rating: rating }) }
"""
# In both languages, a suppression is an error unless its line has the error.
PYTHON_MISTAKES = """
from datetime import datetime
from fauna_client import Client
from shop import Author, Book, BookCreate, BookUpdate, changes, echo, rate, total

def use(client: Client, author: Author, book: Book, new: BookCreate, change: BookUpdate) -> None:
    new = {"title": "a", "author": author.reference, "address": {"city": "b"}}
    new = {"title": "a", "author": author}  # type: ignore[typeddict-item]
    change = {"rating": None, "address": {"zip": "1"}, "shape": {"kind": "flat", "size": "A4"}}
    change = {"title": None}  # type: ignore[typeddict-item]
    change = {"author": book}  # type: ignore[typeddict-item]
    change = {"tags": "one"}  # type: ignore[typeddict-item]
    change = {"loud": "A"}  # type: ignore[typeddict-unknown-key]
    change = {"ttl": datetime.max}  # type: ignore[typeddict-unknown-key]
    new["shape"] = {"kind": "flat", "size": 1}  # type: ignore[typeddict-item]
    book["title"]  # type: ignore[index]
    author.name  # type: ignore[misc]
    book.fields["author"].name  # type: ignore[misc]
    total(book)  # type: ignore[arg-type]
    {**book}["title"], dict(book)["title"], len(book), {book, book.reference}
    book.fields["author"].fields  # type: ignore[attr-defined]
    client.query(rate(book, 1.0)).fields["loud"].lower()
    rate(author, 1.0)  # type: ignore[arg-type]
    client.query(echo(1)) + 1  # type: ignore[operator]
    next(client.stream(changes())).data.fields["name"]  # type: ignore[typeddict-item]
    next(client.feed(client.query(changes()))).events[0].data.fields["title"].lower()
    next(client.stream("Book.all().eventSource()")).data["title"]
"""
TYPESCRIPT_MISTAKES = """
import { Double, type Client } from "faunadb-client";
import { changes, echo, rate } from "./shop.js";
import type { Author, Book, BookCreate, BookUpdate } from "./shop.js";

export async function use(client: Client, author: Author, book: Book) {
  ({ title: "a", author, address: { city: "b" } }) satisfies BookCreate;
  ({ title: "a", author }) satisfies BookCreate; // error
  ({ rating: null, address: { zip: "1" }, shape: { size: "A4" } }) satisfies BookUpdate;
  ({ title: null }) satisfies BookUpdate; // error
  ({ author: book }) satisfies BookUpdate; // error
  ({ author: { id: author.id, coll: author.coll } }) satisfies BookUpdate; // error
  ({ rating: 1 }) satisfies BookUpdate; // error
  ({ loud: "A" }) satisfies BookUpdate; // error
  ({ ttl: new Date() }) satisfies BookUpdate; // error
  ({ shape: { kind: "flat", size: 1 } }) satisfies BookUpdate; // error
  if (book.shape?.kind === "flat") book.shape.size.toLowerCase();
  book.rating.toFixed(); // error
  book.author.name; // error
  (await client.query(rate(book, new Double(1)))).loud.toLowerCase();
  rate(author, new Double(1)); // error
  (await client.query(echo(1))) + 1; // error
  for await (const { data } of client.stream(changes())) data.title.toLowerCase();
  for await (const { data } of client.stream(changes())) data.name; // error
  for await (const page of client.feed(await client.query(changes()))) page.events[0].data.title;
  for await (const { data } of client.stream<Book>(echo(1))) data.title;
}
"""
CHECKS = """
declare function value<T>(): T;
type ResultOf<F> = F extends (...values: any) => fauna.Query<infer T> ? T : never;
"""
CLIENT = str(ROOT / "clients/typescript/src/index.ts")
BUNDLE = {
    "entryPoints": ["calls.ts"],
    "outfile": "calls.mjs",
    "bundle": True,
    "format": "esm",
    "alias": {"faunadb-client": CLIENT},
}
COMPILER_OPTIONS = {
    "target": "es2022",
    "module": "preserve",
    "types": [],
    "paths": {"faunadb-client": [CLIENT]},
    **dict.fromkeys(("strict", "noEmit", "skipLibCheck", "noUnusedLocals"), True),
    "verbatimModuleSyntax": True,
}


@pytest.fixture(
    scope="module",
    params=[range(3), pytest.param(range(3, 43), marks=pytest.mark.extended)],
    ids=["few", "many"],
)
def exercised(request: pytest.FixtureRequest) -> Exercised:
    return [exercise(seed) for seed in request.param]


def fixed_modules() -> dict[str, Application]:
    """Return the schemas that are not random, by the name of their module."""
    schema, queries = GUIDE_FILES["schema/main.fsl"], GUIDE_FILES["schema/books.fql"]
    parameters = ", ".join(GLOBAL_NAMES)
    functions = [f"function {name}(...{name}) {{ {name} }}" for name in GLOBAL_NAMES]
    collections = [f"collection {name} {{ self: Ref<{name}>? }}" for name in GLOBAL_NAMES]
    imported = ['collection "a-b" {}', "collection a_b {}", 'collection "1" {}']
    every_scalar = "query q(x: [Time, Date, Bytes, UUID, Set<Int>, Long, Float, { *: Any }]) { x }"
    store = Application("", "").store  # These schemas are not pushed.
    return {
        "bookshop": Application(schema, queries, store),
        "renamed": Application(schema.replace("title:", "heading:"), queries, store),
        "shop": Application(SCHEMA, "", store),
        "functions": Application("\n".join(functions), every_scalar, store),
        "types_": Application("\n".join(collections + imported), every_scalar, store),
        "parameters": Application("", f"query q({parameters}) {{ 1 }}", store),
        "empty": Application("role nothing {}", "", store),
    }


def write_files(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).write_text(text)


def run(folder: Path, *command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def test_mypy(exercised: Exercised, tmp_path: Path) -> None:
    files = {f"{name}.py": app.python for name, app in fixed_modules().items()}
    files["app.py"], files["mistakes.py"] = GUIDE_FILES["app.py"], PYTHON_MISTAKES
    files["outdated.py"] = files["app.py"].replace("bookshop", "renamed")
    for number, (app, writes) in enumerate(exercised):
        exports = Exports(app.interface, python.is_reserved)
        lines = ["import datetime", "from fauna_client import Reference", f"import s{number} as s"]
        for position, write in enumerate(writes):
            name = (exports.created if write.method == "create" else exports.updated)[write.coll]
            lines.append(f"w{position}: s.{name} = {write.data!r}")
        lines += [
            f"s.{exports.own[e.name]}({repr(list(e.arguments))[1:-1]})" for e in app.exchanges
        ]
        files |= {f"s{number}.py": app.python, f"use{number}.py": "\n".join(lines)}
    write_files(tmp_path, files)
    (tmp_path / "mypy.ini").write_text(f"[mypy]\nmypy_path = {ROOT / 'clients/python'}\n")

    result = run(tmp_path, sys.executable, "-m", "mypy", "--strict", "--cache-dir=/dev/null", ".")

    errors = [line for line in result.stdout.splitlines() if ": error:" in line]
    assert [] == [line for line in errors if not line.startswith("outdated.py")]
    assert PYTHON_ERROR in result.stdout, result.stdout + result.stderr
    assert {"6", "11"} == {line.split(":")[1] for line in errors}


def expression(value: Any) -> str:  # noqa: PLR0911 - one case for each type
    """Write a Python value as the TypeScript value that is sent in the same way."""
    match value:
        case float():
            return f"new fauna.Double({value})"
        case int() if abs(value) > 2**53:
            return f"{value}n"
        case bytes():
            return f"new Uint8Array({list(value)})"
        case datetime():
            return f'new Date("{value.isoformat()}")'
        case date():
            return f'new fauna.CalendarDate("{value}")'
        case Reference():
            return f'new fauna.Ref("{value.coll}", "{value.id}")'
        case list() | tuple():
            return f"[{', '.join(map(expression, value))}]"
        case dict():  # A key in brackets is an ordinary one, even if it is `__proto__`.
            fields = (f"[{json.dumps(key)}]: {expression(one)}" for key, one in value.items())
            return f"{{ {', '.join(fields)} }}"
    return json.dumps(value)


def without_cursors(data: Any) -> str:
    return re.sub(r'"@set": "[^"]*"', "", json.dumps(data))


def test_typescript(exercised: Exercised, tmp_path: Path) -> None:
    runpy.run_path(str(ROOT / "console/hatch_build.py"))["install"](with_tools=True)
    files = {f"{name}.ts": app.typescript for name, app in fixed_modules().items()}
    files["app.ts"] = GUIDE_FILES["app.ts"]
    files["outdated.ts"] = files["app.ts"].replace("bookshop", "renamed")
    files["mistakes.ts"] = re.sub(r"(.*) // error", r"// @ts-expect-error\n\1", TYPESCRIPT_MISTAKES)
    files["tsconfig.json"] = json.dumps({"compilerOptions": COMPILER_OPTIONS})
    imports, checks, calls = ['import * as fauna from "faunadb-client";'], [], []
    for number, (app, writes) in enumerate(exercised):
        exports, module = Exports(app.interface, typescript.is_reserved), f"s{number}"
        files[f"{module}.ts"] = app.typescript
        imports.append(f'import * as {module} from "./{module}.js";')
        for write in writes:
            name = (exports.created if write.method == "create" else exports.updated)[write.coll]
            checks.append(f"({expression(write.data)}) satisfies {module}.{name};")
        calls += [(app, f"{module}.{exports.own[each.name]}", each) for each in app.exchanges]
    rows = [
        f"[{name}({expression(each.arguments)[1:-1]}), {json.dumps(json.dumps(each.data))}],"
        for _, name, each in calls
    ]
    replay = f'import {{ replay }} from "{ROOT}/tests/support/codegen/replay.js";'
    files["calls.ts"] = "\n".join([replay, *imports, "replay([", *rows, "]);"])
    write_files(tmp_path, files)

    esbuild = f"require({json.dumps(str(LIBRARIES / 'esbuild'))}).buildSync({json.dumps(BUNDLE)})"
    assert "" == run(tmp_path, NODE, "-e", esbuild).stderr
    replayed = run(tmp_path, NODE, "calls.mjs")
    assert "" == replayed.stderr
    for (app, name, exchange), seen in zip(calls, json.loads(replayed.stdout), strict=True):
        response = app.send(seen["request"])
        assert "" == response.error, name
        assert conforms(decode(response.data), app.result_type(exchange.name)), name
        if exchange.arguments:  # Such a call returns its arguments.
            assert without_cursors(exchange.data) == without_cursors(response.data)
        checks.append(f"value<{seen['type']}>() satisfies ResultOf<typeof {name}>;")
    write_files(tmp_path, {"checks.ts": "\n".join([*imports, CHECKS, *checks])})
    result = run(tmp_path, NODE, LIBRARIES / ".bin/tsc", "--pretty", "false")

    errors = re.findall(r"^\S.*(?:\n .*)*", result.stdout, re.MULTILINE)
    assert [] == [error for error in errors if not error.startswith("outdated.ts")]
    assert TYPESCRIPT_ERROR in result.stdout, result.stdout + result.stderr
    assert 2 == len(errors)
