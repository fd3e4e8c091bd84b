"""The limits of the event loop for a test that evaluates a query without a member."""

from collections.abc import Callable
from typing import Any

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.call import Call
from faunadb.node.overload.costs import CEILING_S, Costs
from faunadb.node.overload.pauses import Evaluation, Evaluations
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.store.keyspace.ports import Reader
from support.node.cluster import Clock


class _Unpaused(Evaluation[Any]):
    def overrun(self) -> None:
        if self.cpu_s() >= CEILING_S:
            raise OverBudget("time")


def evaluation_reader(
    stored: Reader, cpu_s: Callable[[], float] = float, memory_bytes: Callable[[], int] = int
) -> MeteredReader:
    """Return the reader of an evaluation that has all its turns without a pause."""
    evaluations = Evaluations(Clock(cpu_s), Costs())
    evaluations.memory_bytes = memory_bytes
    return MeteredReader(stored, cpu_s, _Unpaused(evaluations, Call(), stored))
