"""Tests of the linearizability checker, with example histories and a brute-force oracle."""

# ruff: noqa: PLR0917 - an operation is a row of a table

import itertools
import random
from collections.abc import Sequence
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb_sim.history import Kind, Operation, Outcome, from_lines, to_lines
from faunadb_sim.linearizable import (
    REJECTED,
    Bank,
    Lists,
    Model,
    Register,
    SearchLimitExceeded,
    check,
    check_key,
    check_order,
)
from support.effort import fuzz_inputs, seeds

FUZZ = fuzz_inputs(400)
OK, FAILED, UNKNOWN = Outcome.OK, Outcome.FAILED, Outcome.UNKNOWN


def op(
    kind: Kind,
    argument: Any,
    result: Any,
    start: int,
    end: int,
    outcome: Outcome = OK,
    key: str = "k",
    ts: int = 0,
) -> Operation:
    return Operation(key, kind, argument, result, outcome, start, end, ts=ts)


def write(value: Any, start: int, end: int, outcome: Outcome = OK) -> Operation:
    return op("write", value, None, start, end, outcome)


def read(value: Any, start: int, end: int) -> Operation:
    return op("read", None, value, start, end)


def cas(old: Any, new: Any, result: bool, start: int, end: int, outcome: Outcome = OK) -> Operation:
    return op("cas", [old, new], result, start, end, outcome)


def append(value: Any, start: int, end: int, outcome: Outcome = OK) -> Operation:
    return op("append", value, None, start, end, outcome)


def insert(value: Any, result: bool, start: int, end: int, outcome: Outcome = OK) -> Operation:
    return op("insert", value, result, start, end, outcome)


LINEARIZABLE: dict[str, list[Operation]] = {
    "empty history": [],
    "sequential operations": [write(1, 0, 1), read(1, 2, 3), write(2, 4, 5), read(2, 6, 7)],
    "a read concurrent with a write sees either value": [
        write(1, 0, 1),
        write(2, 2, 9),
        read(1, 3, 4),
        read(2, 5, 6),
    ],
    "an unknown write is seen late": [write(1, 0, 1), write(2, 2, 3, UNKNOWN), read(2, 90, 91)],
    "an unknown write is never seen": [write(1, 0, 1), write(2, 2, 3, UNKNOWN), read(1, 90, 91)],
    "an unknown write makes a cas fail": [
        write(1, 0, 1),
        write(2, 2, 3, UNKNOWN),
        cas(1, 5, False, 4, 5),
    ],
    "an unknown cas in a chain": [
        write(1, 0, 1),
        cas(1, 2, False, 2, 3, UNKNOWN),
        cas(2, 3, True, 4, 5),
        read(3, 6, 7),
    ],
    "equal times are concurrent": [write(1, 0, 5), read(None, 5, 6)],
    "an append with an unknown outcome": [
        append(1, 0, 1, UNKNOWN),
        append(2, 2, 3),
        read([1, 2], 4, 5),
    ],
    "a write of the current value can be ordered later": [
        write(1, 0, 0),
        write(1, 0, 1),
        write(0, 1, 1),
        read(1, 2, 2),
    ],
    "one of two inserts": [insert(1, True, 0, 9), insert(2, False, 1, 8), read(1, 10, 11)],
}
NOT_LINEARIZABLE: dict[str, list[Operation]] = {
    "stale read": [write(1, 0, 1), write(2, 2, 3), read(1, 4, 5)],
    "lost update": [
        write(0, 0, 1),
        cas(0, 1, True, 2, 9),
        cas(0, 2, True, 3, 8),
        read(2, 10, 11),
    ],
    "a write that was lost": [write(1, 0, 1), read(None, 2, 3)],
    "a value that was never written": [write(1, 0, 1), read(7, 0, 1)],
    "a write that failed is seen": [write(1, 0, 1, FAILED), read(1, 2, 3)],
    "time runs backwards for two readers": [
        write(1, 0, 1),
        write(2, 2, 99),
        read(2, 3, 4),
        read(1, 5, 6),
    ],
    "an unknown write is seen, then not": [
        write(1, 0, 1),
        write(2, 2, 3, UNKNOWN),
        read(2, 4, 5),
        read(1, 6, 7),
    ],
    "an unknown write is applied twice": [
        write(2, 0, 1, UNKNOWN),
        read(2, 2, 3),
        write(3, 4, 5),
        read(2, 6, 7),
    ],
    "an unknown write is seen before it started": [read(2, 0, 1), write(2, 2, 3, UNKNOWN)],
    "an append that failed is seen": [append(1, 0, 1, FAILED), read([1], 2, 3)],
    "a duplicated element": [append(1, 0, 1), read([1, 1], 2, 3)],
    "an unknown append is applied twice": [append(1, 0, 1, UNKNOWN), read([1, 1], 2, 3)],
    "an element that was lost": [append(1, 0, 1), append(2, 2, 3), read([2], 4, 5)],
    "lists that disagree": [
        append(1, 0, 9),
        append(2, 0, 9),
        read([1, 2], 3, 4),
        read([2], 3, 4),
    ],
    "elements out of order": [append(1, 0, 1), append(2, 2, 3), read([2, 1], 4, 5)],
    "two inserts of one key": [insert(1, True, 0, 9), insert(2, True, 1, 8)],
    "an insert that failed for no reason": [insert(1, False, 0, 1)],
}


@pytest.mark.parametrize("name", LINEARIZABLE)
def test_linearizable_history_is_accepted(name: str) -> None:
    assert check(LINEARIZABLE[name]) is None


@pytest.mark.parametrize("name", NOT_LINEARIZABLE)
def test_non_linearizable_history_is_rejected(name: str) -> None:
    """Each history shows one typical database anomaly."""
    assert check(NOT_LINEARIZABLE[name]) is not None


def test_violation_reports_operation_state_and_context() -> None:
    violation = check(NOT_LINEARIZABLE["stale read"])

    assert violation is not None
    assert NOT_LINEARIZABLE["stale read"][2] == violation.operation
    assert "the state before it could be 2" in violation.reason
    assert "> [4..5]  k: read -> 1" in str(violation)


def test_keys_are_checked_independently() -> None:
    """The violation names the key that is not linearizable."""
    good = [op("write", 1, None, 0, 1, key="a"), op("read", None, 1, 2, 3, key="a")]
    bad = [op("write", 1, None, 0, 1, key="b"), op("read", None, None, 2, 3, key="b")]

    assert check(good) is None
    violation = check(good + bad)
    assert violation is not None
    assert "b" == violation.key


# ------------------------------------------------------------ brute force

small = st.integers(0, 2)
outcomes = st.sampled_from([OK, OK, OK, UNKNOWN, FAILED])
lists = st.lists(small, max_size=3)


def histories(*kinds: Kind) -> st.SearchStrategy[list[Operation]]:
    arguments: dict[Kind, st.SearchStrategy[Any]] = {
        "read": st.none(),
        "write": small,
        "insert": small,
        "append": small,
        "cas": st.tuples(small | st.none(), small).map(list),
    }
    results: dict[Kind, st.SearchStrategy[Any]] = {
        "read": lists if "append" in kinds else small | st.none(),
        "write": st.none(),
        "append": st.none(),
        "insert": st.booleans(),
        "cas": st.booleans(),
    }

    def one(kind: Kind) -> st.SearchStrategy[Operation]:
        times = st.tuples(st.integers(0, 12), st.integers(0, 5))
        return st.builds(
            lambda argument, result, at, outcome: op(
                kind, argument, result, at[0], at[0] + at[1], outcome
            ),
            arguments[kind],
            results[kind],
            times,
            outcomes,
        )

    return st.lists(st.sampled_from(kinds).flatmap(one), max_size=6)


def brute_force_accepts(operations: Sequence[Operation], model: Model) -> bool:
    """Try every order of the successful operations plus every subset of the unknown ones."""
    certain = [o for o in operations if o.outcome is OK]
    maybe = [o for o in operations if o.outcome is UNKNOWN and o.kind != "read"]
    return any(
        is_valid_order(order, model)
        for count in range(len(maybe) + 1)
        for subset in itertools.combinations(maybe, count)
        for order in itertools.permutations([*certain, *subset])
    )


def is_valid_order(order: Sequence[Operation], model: Model) -> bool:
    for at, operation in enumerate(order):
        for later in order[at + 1 :]:
            if later.outcome is OK and later.end < operation.start:
                return False
    state: Any = model.initial
    for operation in order:
        state = model.apply(state, operation)
        if state is REJECTED:
            return False
    return True


class PlainList:
    """A straightforward list model, without the prefix optimization of `Lists`."""

    initial: tuple[Any, ...] = ()

    def apply(self, state: tuple[Any, ...], operation: Operation) -> Any:
        if operation.kind == "append":
            return (*state, operation.argument)
        return state if list(state) == operation.result else REJECTED


@settings(max_examples=FUZZ, deadline=None)
@given(histories("read", "write", "cas", "insert"))
def test_brute_force_agrees_on_registers(operations: list[Operation]) -> None:
    """The search accepts a history if and only if a valid order exists."""
    assert brute_force_accepts(operations, Register()) == (check_key(operations) is None)


@settings(max_examples=FUZZ, deadline=None)
@given(histories("read", "append"))
def test_brute_force_agrees_on_lists(operations: list[Operation]) -> None:
    """The reduced state of `Lists` gives the same results as the full list."""
    appended = [*operations, append(9, 100, 101, UNKNOWN)]
    assert brute_force_accepts(appended, PlainList()) == (check_key(appended) is None)


@pytest.mark.parametrize("swapped", [True, False])
def test_cas_concurrent_with_a_write_is_linearizable_with_either_result(*, swapped: bool) -> None:
    """The CAS succeeds if it is ordered before the write, and fails if it is ordered after it."""
    history = [write(1, 0, 1), cas(1, 2, swapped, 2, 5), write(3, 3, 6), read(3, 7, 8)]

    assert brute_force_accepts(history, Register())
    assert check(history) is None


@pytest.mark.parametrize("swapped", [True, False])
def test_cas_without_a_concurrent_write_has_only_one_valid_result(*, swapped: bool) -> None:
    """The write starts after the CAS has ended, so it cannot explain a failed CAS."""
    history = [write(1, 0, 1), cas(1, 2, swapped, 2, 3), write(3, 4, 6), read(3, 7, 8)]

    assert swapped == brute_force_accepts(history, Register())
    assert swapped == (check(history) is None)


# ------------------------------------------------------------ many operations


def generate_history(
    seed: int, count: int, clients: int, keys: int, lost: float
) -> list[Operation]:
    """Generate a linearizable history: each operation takes effect between its start and end."""
    rng, data = random.Random(seed), dict[str, Any]()
    free_at = [0] * clients
    history = []
    for number in range(count):
        client = min(range(clients), key=free_at.__getitem__)
        start = free_at[client]
        end = start + rng.randrange(1, 50)
        free_at[client] = end + 1
        kind: Kind = rng.choice(["read", "write", "cas"])
        key = f"k{rng.randrange(keys)}"
        argument: Any = number if kind == "write" else None
        if kind == "cas":
            argument = [data.get(key), number] if rng.random() < 0.8 else [-1, number]
        history.append((rng.randint(start, end), number, key, kind, argument, start, end))
    done = []
    for moment, _, key, kind, argument, start, end in sorted(history):
        is_lost = rng.random() < lost
        result: Any = None
        if kind == "read":
            result = data.get(key)
        elif kind == "write":
            if not is_lost or rng.random() < 0.5:
                data[key] = argument
        elif not is_lost or rng.random() < 0.5:
            result = data.get(key) == argument[0]
            data[key] = argument[1] if result else data.get(key)
        outcome = UNKNOWN if is_lost else OK
        done.append(Operation(key, kind, argument, result, outcome, start, end, ts=moment))
    return done


@pytest.mark.slow
def test_hundred_thousand_operations_are_checked() -> None:
    """32 clients use 50 keys, and one operation in 200 has an unknown outcome."""
    history = generate_history(1, 100_000, clients=32, keys=50, lost=0.005)

    assert check(history) is None


@pytest.mark.slow
def test_hot_key_is_checked() -> None:
    """16 clients run 8,000 operations on one register."""
    assert check(generate_history(2, 8000, clients=16, keys=1, lost=0.001)) is None


@pytest.mark.parametrize("seed", seeds(1, 8))
def test_single_stale_read_in_large_history_is_found(seed: int) -> None:
    history = generate_history(seed, 3000, clients=8, keys=3, lost=0.005)
    reads = [n for n, o in enumerate(history) if o.kind == "read" and o.outcome is OK]
    last = reads[-1]
    old = next(o.argument for o in history if o.kind == "write" and o.key == history[last].key)
    wrong = history[last]
    history[last] = op("read", None, old, wrong.start, wrong.end, key=wrong.key)

    assert check(history) is not None


def test_search_limit_raises_instead_of_accepting() -> None:
    values = range(20)
    history = [cas(n, n + 1, True, 0, 9, UNKNOWN) for n in values]
    history += [write(n, 0, 100 + n) for n in values]
    history += [read(-1, 101, 102)]

    with pytest.raises(SearchLimitExceeded):
        check(history, nodes_max=10_000)


# ------------------------------------------------------------ timestamp order


def transfer(source: int, target: int, amount: int, result: bool, at: int, ts: int) -> Operation:
    return op("transfer", [source, target, amount], result, at, at + 1, ts=ts)


def balances(seen: list[int], at: int, ts: int) -> Operation:
    return op("read", None, seen, at, at + 1, ts=ts)


def test_consistent_timestamp_order_is_accepted() -> None:
    history = [
        transfer(0, 1, 5, result=True, at=0, ts=1),
        balances([5, 15], at=2, ts=2),
        transfer(0, 1, 6, result=False, at=4, ts=3),
    ]

    assert check_order(history, Bank([10, 10])) is None


@pytest.mark.parametrize(
    ("history", "reason"),
    [
        ([balances([5, 10], 0, 1)], "its result"),
        ([balances([10, 10], 0, 2), balances([10, 10], 2, 1)], "ended before"),
        ([balances([10, 10], 0, 1), balances([10, 10], 2, 1)], "share timestamp"),
        ([transfer(0, 1, 11, result=True, at=0, ts=1)], "its result"),
    ],
)
def test_inconsistent_timestamp_order_is_rejected(history: list[Operation], reason: str) -> None:
    """The cases are a wrong total, inverted timestamps, a shared timestamp and an overdraft."""
    violation = check_order(history, Bank([10, 10]))

    assert violation is not None
    assert reason in violation.reason


@pytest.mark.parametrize("seed", range(4))
def test_register_history_passes_both_checkers(seed: int) -> None:
    moved = [op("write", n, None, n * 2, n * 2 + 1, ts=n + 1) for n in range(seed + 2)]

    assert check_order(moved, Register()) is None
    assert check(moved) is None


def test_history_round_trips_through_json_lines() -> None:
    history = [o for example in LINEARIZABLE.values() for o in example]

    assert history == from_lines(to_lines(history))


def test_models_reject_unsupported_operations() -> None:
    for model in (Register(), Lists([]), Bank([1])):
        wrong: Kind = "write" if not isinstance(model, Register) else "transfer"
        with pytest.raises(ValueError, match="does not support"):
            model.apply(model.initial, op(wrong, [0, 0, 0], None, 0, 1))
