"""The store that the product has, in memory, as the language's tests use it."""

import itertools
from typing import Any

from faunadb.fql.compile import compiler_of
from faunadb.fql.executor.computed_index import computer
from faunadb.fql.runtime.state import Context
from faunadb.fql.schema_api.endpoints import SchemaAsked, Told, answer_schema
from faunadb.fql.wire.tagged import Format
from support.fql.specification import STEPS_MAX, decoded, evaluate
from support.store import LEADER_TERM, World


class RealStore:
    """One database; a second goes by between two queries."""

    def __init__(self) -> None:
        self.world = World(now_us=1_700_000_000_000_000)

    def view(self) -> Any:
        self.world.now_us = max(self.world.now_us, self.world.overlay.last_ts) + 1_000_000 - 1
        view = self.world.view()
        view._computer = lambda schema: computer(schema, compiler_of(schema))
        return view

    def commit(self, view: Any) -> None:
        effects = view.effects(self.world.overlay.last, LEADER_TERM)
        if effects.read_only:
            self.world.now_us += 1
        else:
            self.world.commit(effects)

    def data(self, text: str) -> Any:
        """Run a query and return its data in simple format."""
        result, _, _ = evaluate(self, text, "admin", draw())
        return decoded(result, Format.SIMPLE)

    def schema(self, action: str, text: str | None = None, **options: Any) -> Told:
        """Ask for something of the schema's files, with `text` in the only one."""
        files = () if text is None else (("main.fsl", text),)
        view = self.view()
        asked = SchemaAsked(action, files, **options)
        context = Context(role="admin", draw=draw())
        told = answer_schema(asked, view, context, compiler_of(view.schema), STEPS_MAX)
        if asked.writes:
            self.commit(view)
        return told

    def build(self) -> int:
        """Do the leader's steps until no index is building; return how many there were."""
        for count in itertools.count():
            view = self.view().fill_index()
            if view is None:
                return count
            self.commit(view)
        raise AssertionError


def draw() -> Any:
    """Return bytes that look random and are not."""
    numbers = itertools.count(1)
    return lambda count: next(numbers).to_bytes(count, "big")
