"""Tests that batches begin only where they are no more work than the plain evaluator."""

import sys
from types import FrameType
from typing import Any

import pytest

from support.effort import by_effort
from support.fql.batch_modes import assert_same_as_plain, may_write, plain_evaluator
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate_on_loop

SIZES = by_effort((3, 8, 48), (1, 2, 3, 4, 7, 8, 16, 31, 32, 48))
IN_FOLD = "let items = Array.sequence(0, SIZE)\n[1, 2, 3, 4].fold(0, (sum, n) => sum + {}.length)"
ARRAYS = (
    IN_FOLD.format("items.map(x => x * n)"),
    IN_FOLD.format('items.map(x => { a: x, b: if (x > n) "y" else "z" })'),
    "Array.sequence(1, SIZE + 1).map(n => T.byId(n) { n })",
)
SETS = (
    "T.all().pageSize(SIZE)",
    "T.byK(1).take(SIZE).toArray() { id, n }",
    "T.byK(1).take(SIZE) { n, parent { n } }",
    "T.all().take(SIZE).map(d => T.where(.k == d.n % 2).first()?.n).toArray()",
)


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = EngineStore()
    store.data('Collection.create({name: "T", indexes: {byK: {terms: [{field: "k"}]}}})')
    store.data(
        "Set.sequence(1, 201).forEach(n => T.create({id: n, n: n, k: n % 2, parent: T(201 - n)}))"
    )
    return store


def bytecodes(store: EngineStore, text: str) -> int:
    """Return the number of bytecodes that a query executes once it has been compiled."""
    count = 0

    def trace(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal count
        frame.f_trace_opcodes = True
        count += event == "opcode"
        return trace

    assert 200 == evaluate_on_loop(store, text)[0].http_status
    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        evaluate_on_loop(store, text)
    finally:
        sys.settrace(previous)
    return count


def ratio_to_plain(store: EngineStore, text: str) -> float:
    with plain_evaluator():
        plain = bytecodes(store, text)
    return bytecodes(store, text) / plain


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [*ARRAYS, *SETS])
def test_no_size_is_more_work_than_by_row(store: EngineStore, text: str) -> None:
    ratios = {size: ratio_to_plain(store, text.replace("SIZE", str(size))) for size in SIZES}

    assert {} == {size: ratio for size, ratio in ratios.items() if ratio > 1.1}
    assert ratios[48] < 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("end", [".toArray()", "", ".forEach(d => d.n)"])
def test_first_match_in_a_write_is_no_more_work_than_first_where(
    store: EngineStore, end: str
) -> None:
    text = may_write(f"T.where(.n == 100).take(1){end}")
    assert_same_as_plain(store, text)

    assert bytecodes(store, text) < 1.1 * bytecodes(store, may_write("T.firstWhere(.n == 100)"))


def test_page_that_reaches_its_limit_examines_no_further_row(store: EngineStore) -> None:
    text = "T.where(d => 1 / (d.n - 3) != 7).take(2).paginate().data.length"

    assert b'{"@int":"2"}' == assert_same_as_plain(store, text)[0].data
