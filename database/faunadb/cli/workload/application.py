"""The base class of the workloads.

Each workload is a package with a subclass, which chooses the arguments, and three files:

    schema.fsl    the schema
    queries.fql   the application's named queries, and `totals`
    checks.fql    one named query for each invariant of the stored data

A check returns a set of `[subject, expected, found]`, which is read in pages from one snapshot.
`totals` returns numbers that must grow by exactly the amounts of the acknowledged writes, plus at
most the amounts of those whose outcome is unknown.
"""

import math
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from importlib.resources import files
from random import Random
from typing import Any, ClassVar

import msgspec

from faunadb.cli.workload.client import Client, QueryFailed
from faunadb.fql.codegen.queries import parse_queries
from faunadb.fql.wire.query_shape import name_comment

Action = Callable[[], Awaitable[None]]


class Check(msgspec.Struct):
    """The number of times that an invariant was examined and broken, with its first violation."""

    examined: int = 0
    violations: int = 0
    example: str = ""


class Between(msgspec.Struct, frozen=True):
    """An inclusive range of expected integers."""

    least: int
    most: float = math.inf

    def __contains__(self, found: object) -> bool:
        return isinstance(found, int) and self.least <= found <= self.most

    def __str__(self) -> str:
        if self.most == math.inf:
            return f"at least {self.least}"
        return str(self.least) if self.least == self.most else f"{self.least} to {self.most}"


class Application(ABC):
    """One run of a workload.

    Note: a transaction draws its random arguments before its first request, so that their sequence
    depends only on the seed.
    """

    name: ClassVar[str]
    weights: ClassVar[dict[str, int]]  # the percentage of each transaction, by its method's name

    def __init__(self, client: Client, scale: int, random: Random) -> None:
        self.client = client
        self.scale = scale
        self.random = random
        self.queries = self.named_queries("queries.fql")
        self.checks = defaultdict[str, Check](Check)
        self.subscribers: list[Action] = []  # Each follows a live query until it is interrupted.
        self._acknowledged, self._unknown = Counter[str](), Counter[str]()

    @classmethod
    def source(cls, file: str) -> str:
        return (files(cls.__module__) / file).read_text(encoding="utf-8")

    @classmethod
    def named_queries(cls, file: str) -> dict[str, str]:
        text = cls.source(file)
        bodies = {each.name.text: text[slice(*each.body.span)] for each in parse_queries(text)}
        return {name: name_comment(name) + body for name, body in bodies.items()}

    @abstractmethod
    async def load(self) -> None:
        """Create the part of the initial data that does not exist yet."""

    async def start(self) -> None:
        """Load the data, and read the totals that earlier runs have left."""
        await self.load()
        self._acknowledged.update(await self.call("totals"))

    async def call(self, query: str, secret: str | None = None, /, **arguments: Any) -> Any:
        """Run a named query and return its result. Raises `QueryFailed`."""
        return await self.client.query(self.queries[query], arguments, secret)

    async def next_page(self, page: dict[str, Any], secret: str | None = None) -> Any:
        """Return the page after `page`, or None at the end of the set."""
        if "after" not in page:
            return None
        return await self.client.query("Set.paginate(after)", {"after": page["after"]}, secret)

    @contextmanager
    def adding(self, **amounts: int) -> Iterator[dict[str, int]]:
        """Record what the enclosed write adds to the totals. Its result may lower the amounts."""
        try:
            yield amounts
        except QueryFailed as error:
            if error.maybe_applied:
                self._unknown.update(amounts)
            raise
        self._acknowledged.update(amounts)

    def expect(self, invariant: str, subject: object, expected: object, found: object) -> None:
        """Record one examination of an invariant. `expected` is a value or a `Between`."""
        check = self.checks[invariant]
        check.examined += 1
        if not (found in expected if isinstance(expected, Between) else found == expected):
            check.violations += 1
            check.example = check.example or f"{subject}: expected {expected}, found {found}"

    async def check_run(self) -> None:
        """Compare the database with the responses that the clients received."""
        for total, found in (await self.call("totals")).items():
            least = self._acknowledged[total]
            expected = Between(least, least + self._unknown[total])
            self.expect("acknowledgedWrites", total, expected, found)

    async def has_data(self) -> bool:
        """Return whether the first check finds anything to examine."""
        text = next(iter(self.named_queries("checks.fql").values()))
        return bool((await self.client.query(text, {}, None))["data"])

    async def check_data(self) -> None:
        """Run the queries of `checks.fql`."""
        for invariant, text in self.named_queries("checks.fql").items():
            page = await self.client.query(text, {}, None)
            if not page["data"]:
                self.expect(invariant, "the database", "the workload's data", "none")
            while page is not None:
                for row in page["data"]:
                    self.expect(invariant, *row)
                page = await self.next_page(page)
