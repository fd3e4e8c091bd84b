"""The fuzzing run for one seed, on a new database.

`fuzz_queries` runs random queries and reads the pages and event feeds that they return.
`fuzz_schema` sends random schema API requests, interleaved with document reads and writes.
"""

from random import Random
from typing import Any

from faunadb.node.requests import Caller
from fuzz.fql_programs.database import Database
from fuzz.fql_programs.expressions import ProgramGenerator
from fuzz.fql_programs.files import SchemaFileGenerator
from fuzz.fql_programs.literals import SETUP

ROLES = ("admin", "admin", "admin", "server", "@role/some", "@doc/B/1")
# number of queries that run before the cursors and event sources of a response are used
FOLLOW_UP_DELAY = 3

PUSH_ACTIONS = ("update", "update", "update", "staged", "diff", "validate")
OTHER_ACTIONS = ("status", "commit", "abandon", "item", "put", "check", "delete", "check_delete")
INTERLEAVED_QUERIES = (
    "A.create({ a: 1, b: 'x', deep: { a: 1 }, list: [1] })",
    "A.create({ a: 1, b: 1, c: 1, d: 1, e: 1 })",
    "B.create({ a: 'x', b: 2, c: [A.create({})] })",
    "[A.all(), B.all()].map(s => s.map(d => [d.id, d.a, d.b, d.twice]).toArray())",
    "A.all().forEach(d => d.update({ a: 2 }))",
    "[A.byA(1), A.sorted(), Collection.all(), Role.all()]",
    "A.definition.update({ name: 'C' })",
    "at (Time.now().subtract(3, 'seconds')) A.all().toArray()",
    "A.all().eventSource()",
    "f(1)",
)


class FuzzFailure(Exception):
    """A program raised an unexpected exception, which is available as `error`."""

    def __init__(self, seed: int, program: str, error: Exception) -> None:
        super().__init__(f"seed {seed}:\n{program}")
        self.error = error


def fuzz_queries(seed: int, length: int) -> tuple[float, Any]:
    """Run `length` random queries and return `Database.slowest`. Raises `FuzzFailure`."""
    rng = Random(seed)
    programs, database = ProgramGenerator(rng, seed * length // 2), Database()
    for text in SETUP:
        assert "data" in database.run_query(text)
    database.slowest = 0.0, ""
    pending: list[tuple[str, Any, dict[str, Any]]] = []
    for _ in range(length):
        text = programs.query()
        options = {
            "format": rng.choice(("tagged", "tagged", "simple", "decorated")),
            "caller": Caller(rng.choice(ROLES)),
            "typecheck": rng.random() < 0.1,
            "hints": rng.random() < 0.2,
        }
        try:
            pending.append((text, database.run_query(text, **options), options))
            if len(pending) > FOLLOW_UP_DELAY:
                text, response, options = pending.pop(0)
                database.follow_result(response, **options)
        except Exception as error:
            raise FuzzFailure(seed, text, error) from error
    return database.slowest


def fuzz_schema(seed: int, length: int) -> dict[int, int]:
    """Send `length` random schema API requests and return the count of each HTTP status.

    Raises `FuzzFailure`.
    """
    rng = Random(seed)
    database = Database()
    files = SchemaFileGenerator(rng, ProgramGenerator(rng, seed).stored_function)
    statuses: dict[int, int] = {}
    for _ in range(length):
        text = rng.choice(INTERLEAVED_QUERIES)
        try:
            database.follow_result(database.run_query(text, typecheck=rng.random() < 0.2))
            if rng.random() < 0.7:
                text, action = files.generate(), rng.choice(PUSH_ACTIONS)
                staged = action == "staged"
                action = "update" if staged else action
                status = database.schema(action, text, staged=staged, diff="textual")
                if status != 200 or action != "update":
                    files.roll_back()
            else:
                kind, name, text = files.item()
                action = rng.choice(OTHER_ACTIONS)
                file = text if action in ("put", "check") else None
                has_kind = action not in ("status", "commit", "abandon")
                item = {"kind": kind, "name": name} if has_kind else {}
                status = database.schema(action, file, diff="semantic", **item)
        except Exception as error:
            raise FuzzFailure(seed, text, error) from error
        statuses[status] = statuses.get(status, 0) + 1
    return statuses
