"""The FQL case tables in `cases/`."""

import pytest

from support.fql.deep_stack import on_deep_stack
from support.fql.real_store import RealStore, fake_random_bytes
from support.fql.specification import Case, Topic, check, load

pytestmark = pytest.mark.usefixtures("small_batches")

CASES = [pytest.param(topic, case, id=name) for name, topic, case in load()]


@pytest.mark.sampled(93)
@pytest.mark.parametrize(("topic", "case"), CASES)
def test_case(topic: Topic, case: Case) -> None:
    on_deep_stack(lambda: check(case, topic, RealStore(), fake_random_bytes()))
