"""The entries `by row` of `stats.plans`, as `docs/reference/query-planner.md` lists them."""

import pytest

from support.fql import batch_data
from support.fql.engine_store import EngineStore

pytestmark = pytest.mark.usefixtures("small_batches")

EACH = "reads the set of each row by itself"
REASONS = {
    "C.byT(d).count()": [],
    "C.byT(d).map(.n)": [],
    "C.where(.t == d).order(desc(.n)).take(2).toArray()": [],
    "if (d.n < 0) log(d) else d.n": [],
    "log(d.n)": ["`log` has an effect"],
    "C.byT(d).last()": [],
    "C.byT(d).every(.n < 0)": [],
    "C.byT(d).fold(0, (sum, c) => sum + c.n)": [f"`fold` {EACH}"],
    "C.where(.s == d.id).count()": [f"`count` {EACH}"],
    "C.where(.s == d.id)": [f"the result {EACH}"],
}


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = batch_data.empty_store()
    store.data("Set.sequence(0, 5).forEach(n => C.create({ t: T.create({ n: n }), n: n }))")
    return store


def reasons_of(store: EngineStore, body: str, who: str) -> list[str]:
    response = store.query(f"T.all().map(d => {body})", who, commit=False, explain=True)
    assert response["status"] == 200, response
    return [plan["reason"] for plan in response["stats"]["plans"] if plan["operation"] == "by row"]


@pytest.mark.parametrize("body", REASONS)
def test_plans_name_the_work_that_is_done_by_row(store: EngineStore, body: str) -> None:
    assert reasons_of(store, body, "admin") == REASONS[body]


@pytest.mark.parametrize("earlier", ["null", "C.all().count()"])
def test_plans_leave_out_the_attempt_in_batches(store: EngineStore, earlier: str) -> None:
    response = store.query(f"{earlier}\nT.all().map(d => log(d.n))", commit=False, explain=True)

    (scan,) = [plan for plan in response["stats"]["plans"] if plan.get("collection") == "T"]
    assert (scan["times"], scan["documents"]) == (1, 5)
