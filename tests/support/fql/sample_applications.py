"""The schemas and queries of the manual, the examples and the workloads, in an order that runs."""

import re
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent
from typing import Any, NamedTuple

from faunadb.fql.codegen.queries import parse_queries
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.nodes import Let
from faunadb.fql.syntax.parser import parse_query
from support.manual import read_page

ROOT = Path(__file__).parents[3]
CLI = ROOT / "database" / "faunadb" / "cli"
_BLOCK = re.compile(r"^ *```(\w+)[^\n]*\n(.*?)^ *```$", re.DOTALL | re.MULTILINE)
_EXAMPLE = re.compile(r"(.*?)(// =>|// error|\Z)[^\n]*", re.DOTALL)
_SHELL = re.compile(r"faunadb shell (?:<<'END'\n(.*?)^END$|'([^']*)')", re.DOTALL | re.MULTILINE)
_CLIENT_QUERY = re.compile(r'fql\("([^"]*)"|fql`([^`]*)`')
SAMPLE_DATA = "how-to/queries.md#sample-data"
_PAGES = {
    "reference/fql.md": SAMPLE_DATA,
    "how-to/queries.md": None,
    "reference/fsl.md": None,
    "how-to/reports.md": None,
    "how-to/search.md": None,
    "tutorials/first-application.md": None,
    "how-to/run-locally.md": None,
}
"""The pages that teach the languages, each with the page whose data it starts from."""

_HOME = {"w": 0, "d": 0}
_ARGUMENTS: dict[str, Any] = _HOME | {
    "c": 1, "t": 0, "q": 0, "first": 0, "count": 3, "customers": 3, "surnames": 2, "amount": 500,
    "carrier": 4, "threshold": 99, "jobs": 2, "players": 2, "key": 1, "seconds": 9000, "number": 1,
    "points": 5, "attempt": 1, "size": 2, "age": 0, "teams": [0], "text": "printer", "id": "1",
    "title": "The printer fails", "titles": ["A slow printer", "No export", "Late invoice"],
    "email": "ada@example.com", "password": "a long one", "words": "ghost", "seats": 2,
    "n": "Ada", "e": "ada@example.com", "p": "a long one",
    "lines": [{"item": 1, "supplier": 0, "quantity": 2}, {"item": 2, "supplier": 0, "quantity": 1}],
    "payer": _HOME | {"key": "Surname 0"}, "buyer": _HOME | {"key": 1},
}  # fmt: skip


class Step(NamedTuple):
    """Schema items to add or a query to run. No mistakes are planted in a step that `is_setup`."""

    text: str
    is_schema: bool = False
    is_setup: bool = False

    @property
    def arguments(self) -> dict[str, Any]:
        """A value for each name in the query that is the name of a parameter."""
        return {
            name: _ARGUMENTS[name] for name in _ARGUMENTS.keys() & re.findall(r"\w+", self.text)
        }


class Application(NamedTuple):
    """Steps for an empty database. `identity` is the expression for the document of its token."""

    steps: list[Step]
    identity: str = "null"
    has_arguments: bool = False


def applications() -> dict[str, Application]:
    found = {
        page: Application([*_page(base, is_setup=True), *_page(page)] if base else [*_page(page)])
        for page, base in _PAGES.items()
    }
    customer = 'if (Collection.byName("Customer").exists()) Collection("Customer").all().last()'
    found["reference/fsl.md"] = found["reference/fsl.md"]._replace(identity=f"({customer})")
    users = Step("collection User {}", is_schema=True, is_setup=True)  # The page assumes it.
    found["how-to/reports.md"].steps.insert(0, users)
    found["demo"] = Application(
        [_schema(CLI / "demo"), Step((CLI / "demo" / "documents.fql").read_text())]
    )
    shows = (ROOT / "examples" / "box-office" / "shows.fql").read_text()
    found["box-office"] = _example("box-office", "app.py", shows, "Customer.all().first()")
    todo = 'Todo.create({ id: 1, owner: User.create({ email: "bo@example.com" }), title: "Rest" })'
    found["todo"] = _example("todo", "src/*.tsx", todo, "User.all().first()")
    for name in ("job_queue", "orders"):
        found[name] = _workload(name, "null")
    found["teams"] = _workload("teams", "User.all().first()")
    return found


def _page(page: str, *, is_setup: bool = False) -> Iterator[Step]:
    """Yield the steps of a page, without the examples that are meant to fail."""
    for language, code in _BLOCK.findall(read_page(page)):
        if language == "text" and re.search(r"(?m)^(collection|function|role) \w+", code):
            yield Step(code, is_schema=True, is_setup=is_setup)
        elif language == "js":
            for text, end in _EXAMPLE.findall(dedent(code)):
                if end != "// error" and _statements(text):
                    yield Step(text, is_setup=is_setup)
        elif language == "sh":
            for lines, line in _SHELL.findall(code):
                yield from (Step(text, is_setup=is_setup) for text in _statements(lines or line))


def _statements(text: str) -> list[str]:
    """Split the input of the shell unless it has variables. Return nothing if it is not FQL."""
    try:
        statements = parse_query(text).statements
    except InvalidQuery:
        return []
    if any(isinstance(one, Let) for one in statements):
        return [text]
    return [text[slice(*one.span)] for one in statements]


def _schema(folder: Path) -> Step:
    files = sorted(folder.glob("*.fsl"))
    return Step("\n".join(path.read_text() for path in files), is_schema=True)


def _example(name: str, sources: str, data: str, identity: str) -> Application:
    folder = ROOT / "examples" / name
    steps = [_schema(folder / "schema"), Step(data, is_setup=True)]
    for path in sorted(folder.glob(sources)):
        for python, typescript in _CLIENT_QUERY.findall(path.read_text()):
            text = (python or typescript).replace("todo", "Todo.all().first()")
            steps.append(Step(re.sub(r"\$\{(.*?)\}", r"\1", text)))
    steps.sort(key=lambda step: "logIn(" in step.text and not step.is_schema)  # after signing up
    return Application(steps, identity, has_arguments=True)


def _workload(name: str, identity: str) -> Application:
    folder = CLI / "workload" / name
    text = (folder / "queries.fql").read_text() + (folder / "checks.fql").read_text()
    text = text.replace("Job.byId(id)", "Job.byId(Job.where(.attempt > 0).first()!.id)")
    text = text.replace("Team.byId(id)", "Team.byId(Team.all().first()!.id)")
    queries = sorted(parse_queries(text), key=lambda one: not one.name.text.startswith("load"))
    steps = [Step(text[slice(*query.body.span)].strip("{}")) for query in queries]
    return Application([_schema(folder), *steps], identity, has_arguments=True)
