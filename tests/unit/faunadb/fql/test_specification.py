"""The FQL case tables in `cases/`, run on the in-memory fake store and on the real store."""

from typing import Any

import pytest

from support.fql.deep_stack import on_deep_stack
from support.fql.memory_view import MemoryDatabase
from support.fql.real_store import RealStore, fake_random_bytes
from support.fql.specification import Case, Topic, check, load


class Committing(MemoryDatabase):
    def commit(self, view: Any) -> None:
        view.commit()


LOADED = load()
CASES = [pytest.param(topic, case, id=name) for name, topic, case in LOADED if not case.real_only]


@pytest.mark.parametrize(("topic", "case"), CASES)
def test_case_on_the_fake_store(topic: Topic, case: Case) -> None:
    on_deep_stack(lambda: check(case, topic, Committing(), fake_random_bytes()))


STATEFUL = [pytest.param(topic, case, id=name) for name, topic, case in LOADED if topic.setup]


@pytest.mark.parametrize(("topic", "case"), STATEFUL)
def test_case_on_the_real_store(topic: Topic, case: Case) -> None:
    """Cases that need stored data must behave the same on both stores."""
    on_deep_stack(lambda: check(case, topic, RealStore(), fake_random_bytes()))
