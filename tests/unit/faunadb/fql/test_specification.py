"""Every case of the specification, over a store of dictionaries and over the real one."""

from typing import Any

import pytest

from support.fql.deep_stack import on_deep_stack
from support.fql.memory_view import MemoryDatabase
from support.fql.real_store import RealStore, draw
from support.fql.specification import Case, Topic, check, load


class Committing(MemoryDatabase):
    def commit(self, view: Any) -> None:
        view.commit()


LOADED = load()
CASES = [pytest.param(topic, case, id=name) for name, topic, case in LOADED if not case.real_only]


@pytest.mark.parametrize(("topic", "case"), CASES)
def test_case(topic: Topic, case: Case) -> None:
    """Every query of the specification gives what it says."""
    on_deep_stack(lambda: check(case, topic, Committing(), draw()))


STATEFUL = [pytest.param(topic, case, id=name) for name, topic, case in LOADED if topic.setup]


@pytest.mark.parametrize(("topic", "case"), STATEFUL)
def test_case_over_the_real_store(topic: Topic, case: Case) -> None:
    """The real store gives the language what the double gave it."""
    on_deep_stack(lambda: check(case, topic, RealStore(), draw()))
