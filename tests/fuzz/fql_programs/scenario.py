"""One seed: a new database, some programs one after the other, and what their answers lead to.

Or files of the schema language, one after the other, with documents between them.
"""

from random import Random
from typing import Any

from faunadb.node.query.request import Caller
from fuzz.fql_programs.database import Database
from fuzz.fql_programs.expressions import Programs
from fuzz.fql_programs.files import Files
from fuzz.fql_programs.literals import SETUP

ROLES = ("admin", "admin", "admin", "server", "@role/some", "@doc/B/1")
LATER = 3  # programs between an answer and the pages and events that it leads to

PUSHES = ("update", "update", "update", "staged", "diff", "validate")
OTHERS = ("status", "commit", "abandon", "item", "put", "check", "delete", "check_delete")
BETWEEN = (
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


class Broken(Exception):
    """A program on which the language breaks, and what it raised."""

    def __init__(self, seed: int, program: str, fault: Exception) -> None:
        super().__init__(f"seed {seed}:\n{program}")
        self.fault = fault


def play(seed: int, length: int) -> tuple[float, Any]:
    """Run so many programs; return the slowest (`Database.slowest`). Raises `Broken`."""
    chance = Random(seed)
    programs, database = Programs(chance, seed * length // 2), Database()
    for text in SETUP:
        assert "data" in database.ask(text)
    database.slowest = 0.0, ""
    given: list[tuple[str, Any, dict[str, Any]]] = []
    for _ in range(length):
        text = programs.query()
        options = {
            "format": chance.choice(("tagged", "tagged", "simple", "decorated")),
            "caller": Caller(chance.choice(ROLES)),
            "typecheck": chance.random() < 0.1,
            "hints": chance.random() < 0.2,
        }
        try:
            given.append((text, database.ask(text, **options), options))
            if len(given) > LATER:
                text, answer, options = given.pop(0)
                database.follow(answer, **options)
        except Exception as error:
            raise Broken(seed, text, error) from error
    return database.slowest


def push(seed: int, length: int) -> dict[int, int]:
    """Ask so many things of the schema's files; return how many had each status.

    Raises `Broken`.
    """
    chance = Random(seed)
    database = Database()
    files = Files(chance, Programs(chance, seed).stored)
    statuses: dict[int, int] = {}
    for _ in range(length):
        text = chance.choice(BETWEEN)
        try:
            database.follow(database.ask(text, typecheck=chance.random() < 0.2))
            if chance.random() < 0.7:
                text, action = files.write(), chance.choice(PUSHES)
                staged = action == "staged"
                action = "update" if staged else action
                status = database.schema(action, text, staged=staged, diff="textual")
                if status != 200 or action != "update":
                    files.refused()
            else:
                kind, name, text = files.item()
                action = chance.choice(OTHERS)
                file = text if action in ("put", "check") else None
                has_kind = action not in ("status", "commit", "abandon")
                item = {"kind": kind, "name": name} if has_kind else {}
                status = database.schema(action, file, diff="semantic", **item)
        except Exception as error:
            raise Broken(seed, text, error) from error
        statuses[status] = statuses.get(status, 0) + 1
    return statuses
