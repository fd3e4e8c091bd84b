"""A linearizability checker for client histories.

`check` uses the search of Wing and Gong with Lowe's memoization ("Testing for linearizability",
2017). Keys are checked separately, because linearizability is a local property (Herlihy and Wing).
The candidates for the next step are all operations that started before any remaining operation
ended. Three rules keep the search small:

- A read-only operation is linearized at the first point where it is valid. No later point is
  better.
- The operation that ends soonest, and operations that make it valid, are tried first.
- Operations with an unknown outcome are tried last. A node is skipped if an otherwise equal node
  that used only a subset of its unknown operations has been visited.

`check_order` is for histories with transaction timestamps. It replays the operations in timestamp
order, in linear time, for any model.

Note: operations with equal times count as concurrent, so a coarse clock can hide violations.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any, Protocol

import msgspec

from faunadb_sim.history import Kind, Operation, Outcome

NODES_MAX = 3_000_000  # per key; a larger search raises `SearchLimitExceeded`
REJECTED = sentinel("REJECTED")
_CONTEXT_OPERATIONS = 8  # operations shown around a violation
_READ_ONLY: frozenset[Kind] = frozenset({"read"})


class SearchLimitExceeded(Exception):
    """The search exceeded its node limit, so the result is unknown."""


class Violation(msgspec.Struct, frozen=True):
    """An operation that cannot be linearized. `near` holds the operations around it."""

    key: str
    reason: str
    operation: Operation
    near: tuple[Operation, ...]

    def __str__(self) -> str:
        shown = "\n".join(f"  {'>' if o is self.operation else ' '} {o}" for o in self.near)
        return f"{self.key}: {self.reason}\n{shown}"


class Model(Protocol):
    """The sequential specification of a data type."""

    @property
    def initial(self) -> Hashable: ...

    def apply(self, state: Any, operation: Operation) -> Any:
        """Return the state after `operation`, or `REJECTED` if its result is impossible in `state`.

        The result of an operation with an unknown outcome is ignored.
        """
        ...


def check(operations: Iterable[Operation], nodes_max: int = NODES_MAX) -> Violation | None:
    """Return the first violation in a history of registers, unique inserts and lists, or None.

    Each key is checked against the model that matches its operations. Raises `SearchLimitExceeded`.
    """
    by_key: defaultdict[str, list[Operation]] = defaultdict(list)
    for operation in operations:
        by_key[operation.key].append(operation)
    for key in sorted(by_key):
        violation = check_key(by_key[key], nodes_max)
        if violation is not None:
            return violation
    return None


def check_key(operations: Sequence[Operation], nodes_max: int = NODES_MAX) -> Violation | None:
    """Return the first violation in the history of one key. Raises `SearchLimitExceeded`."""
    relevant = [o for o in operations if _is_relevant(o)]
    relevant.sort(key=lambda o: (o.start, o.end))
    if not any(operation.kind == "append" for operation in relevant):
        # An operation with an unknown outcome need not have happened, so an order without it is
        # valid. Only the full search can prove a violation.
        likely = _without_unobserved_writes(relevant)
        if len(likely) < len(relevant) and _Search(Register(), likely, nodes_max).run() is None:
            return None
        return _Search(Register(), relevant, nodes_max).run()
    model = Lists(relevant)
    if model.contradiction is not None:
        return _violation(model.contradiction, relevant, "two reads saw different lists")
    return _Search(model, relevant, nodes_max).run()


def check_order(operations: Iterable[Operation], model: Model) -> Violation | None:
    """Return the first violation when the operations are replayed in timestamp order, or None.

    All operations must be on one key. Operations without `ts` are ignored, so an operation with an
    unknown outcome should have one only if it is known to have taken effect.
    """
    ordered = sorted((o for o in operations if _is_relevant(o) and o.ts), key=lambda o: o.ts)
    state: Any = model.initial
    latest_start = ordered[0].start if ordered else 0
    previous: Operation | None = None
    for operation in ordered:
        if previous is not None and previous.ts == operation.ts:
            return _violation(operation, ordered, f"two operations share timestamp {operation.ts}")
        if operation.outcome is Outcome.OK and operation.end < latest_start:
            return _violation(
                operation, ordered, "it ended before one with a lower timestamp began"
            )
        latest_start = max(latest_start, operation.start)
        state, previous = model.apply(state, operation), operation
        if state is REJECTED:
            return _violation(operation, ordered, "its result is impossible at its timestamp")
    return None


class Register:
    """A value that supports write, compare-and-set and insert-once. None means absent."""

    initial = None

    def apply(self, state: Any, operation: Operation) -> Any:
        known = operation.outcome is Outcome.OK
        argument, result = operation.argument, operation.result
        match operation.kind:
            case "read":
                return state if state == result else REJECTED
            case "write":
                return argument
            case "cas":
                succeeds = state == argument[0]
                return (
                    REJECTED if known and succeeds != result else argument[1] if succeeds else state
                )
            case "insert":
                succeeds = state is None
                return REJECTED if known and succeeds != result else argument if succeeds else state
        raise ValueError(f"a register does not support {operation.kind}")


class Lists:
    """An append-only list.

    Every read must return a prefix of the longest read, so the state is only the length of that
    prefix. An append that does not extend the prefix leads to a state that no read can observe.
    """

    initial = 0
    _UNSEEN = -1

    def __init__(self, operations: Iterable[Operation]) -> None:
        reads = [o for o in operations if o.kind == "read"]
        self._longest: list[Any] = max((o.result or [] for o in reads), key=len, default=[])
        self.contradiction = next((o for o in reads if not self._is_prefix(o.result or [])), None)

    def apply(self, state: Any, operation: Operation) -> Any:
        match operation.kind:
            case "read":
                return state if state == len(operation.result or []) else REJECTED
            case "append":
                fits = 0 <= state < len(self._longest)
                if fits and self._longest[state] == operation.argument:
                    return state + 1
                return self._UNSEEN
        raise ValueError(f"a list does not support {operation.kind}")

    def _is_prefix(self, seen: list[Any]) -> bool:
        return seen == self._longest[: len(seen)]


class Bank:
    """Accounts with transfers between them. A read returns all balances atomically."""

    def __init__(self, balances: Iterable[int]) -> None:
        self.initial = tuple(balances)

    def apply(self, state: Any, operation: Operation) -> Any:
        match operation.kind:
            case "read":
                return state if list(state) == operation.result else REJECTED
            case "transfer":
                source, target, amount = operation.argument
                succeeds = state[source] >= amount
                if operation.outcome is Outcome.OK and succeeds != operation.result:
                    return REJECTED
                if not succeeds:
                    return state
                balances = list(state)
                balances[source] -= amount
                balances[target] += amount
                return tuple(balances)
        raise ValueError(f"a bank does not support {operation.kind}")


class _Node(msgspec.Struct, frozen=True):
    """A search node: the set of linearized operations and the resulting state.

    The set holds the known operations below `base`, and operation `base + n` for each bit n of
    `beyond`.
    """

    base: int
    beyond: int
    used: int  # bit set of the linearized operations with an unknown outcome
    state: Any


class _Search:
    """An iterative depth-first search over the possible orders of one key's operations."""

    def __init__(self, model: Model, operations: list[Operation], nodes_max: int) -> None:
        self._model, self._nodes_max = model, nodes_max
        self._operations = operations
        self._known = [o for o in operations if o.outcome is Outcome.OK]
        self._unknown = [o for o in operations if o.outcome is Outcome.UNKNOWN]
        self._seen: dict[tuple[int, int, Any], list[int]] = {}
        self._count = 0
        self._furthest: tuple[int, Operation, Any] | None = None  # the deepest point reached

    def run(self) -> Violation | None:
        first = _Node(0, 0, 0, self._model.initial)
        self._is_new(first)
        path = [iter(self._successors(first))]
        if not self._known:
            return None
        while path:
            node = next(path[-1], None)
            if node is None:
                path.pop()
            elif node.base == len(self._known):
                return None
            elif self._is_new(node):
                path.append(iter(self._successors(node)))
        assert self._furthest is not None, "a failed search has an operation that blocked it"
        _, operation, state = self._furthest
        reason = f"no valid order exists; the state before it could be {state!r}"
        return _violation(operation, self._operations, reason[:500])

    def _is_new(self, node: _Node) -> bool:
        """Record a visit. Return False if the node was seen with a subset of its `used` set."""
        self._count += 1
        if self._count > self._nodes_max:
            raise SearchLimitExceeded(
                f"{self._operations[0].key}: more than {self._nodes_max} nodes"
            )
        visited = self._seen.setdefault((node.base, node.beyond, node.state), [])
        if any(used & node.used == used for used in visited):
            return False
        visited.append(node.used)
        return True

    def _successors(self, node: _Node) -> Iterator[_Node]:
        """Yield the nodes that one more operation leads to, the most promising first."""
        ready, soonest = self._ready(node)
        changing: list[tuple[bool, int, int, Any]] = []
        state = node.state
        for number in ready:
            operation = self._known[number]
            after = self._model.apply(state, operation)
            if after is REJECTED:
                continue
            if _is_read_only(operation):  # valid here, and no later point is better
                yield self._advance(node, number, state)
                return
            is_soonest = operation is soonest
            helps = is_soonest or self._model.apply(after, soonest) is not REJECTED
            changing.append((not helps, 0 if is_soonest else operation.end, number, after))
        self._record_progress(node, soonest)
        for _, _, number, after in sorted(changing, key=lambda found: found[:3]):
            yield self._advance(node, number, after)
        for bit, operation in enumerate(self._unknown):
            if operation.start > soonest.end:
                return
            if not node.used >> bit & 1:
                after = self._model.apply(state, operation)
                if after != state:
                    yield _Node(node.base, node.beyond, node.used | 1 << bit, after)

    def _ready(self, node: _Node) -> tuple[list[int], Operation]:
        """Return the candidates for the next step, and the one among them that ends soonest."""
        ready: list[int] = []
        soonest = self._known[node.base]
        beyond = node.beyond
        for number in range(node.base, len(self._known)):
            operation = self._known[number]
            if operation.start > soonest.end:
                break
            if not beyond & 1:
                ready.append(number)
                if operation.end < soonest.end:
                    soonest = operation
            beyond >>= 1
        return ready, soonest

    def _advance(self, node: _Node, number: int, state: Any) -> _Node:
        base, beyond = node.base, node.beyond | 1 << number - node.base
        ones = (~beyond & beyond + 1).bit_length() - 1
        return _Node(base + ones, beyond >> ones, node.used, state)

    def _record_progress(self, node: _Node, soonest: Operation) -> None:
        done = node.base + node.beyond.bit_count()
        if self._furthest is None or done > self._furthest[0]:
            self._furthest = done, soonest, node.state


def _without_unobserved_writes(operations: list[Operation]) -> list[Operation]:
    """Drop the writes with an unknown outcome whose value no operation has read or expected."""
    observed = [o.result for o in operations if o.kind == "read"]  # a list is not hashable
    observed += [o.argument[0] for o in operations if o.kind == "cas"]
    return [
        o
        for o in operations
        if o.outcome is Outcome.OK
        or o.kind == "insert"
        or (o.argument[1] if o.kind == "cas" else o.argument) in observed
    ]


def _is_read_only(operation: Operation) -> bool:
    """Return whether the operation can never change the state, unlike a same-value write."""
    return operation.kind == "read" or operation.result is False


def _is_relevant(operation: Operation) -> bool:
    if operation.outcome is Outcome.FAILED:
        return False
    return operation.outcome is Outcome.OK or operation.kind not in _READ_ONLY


def _violation(operation: Operation, operations: Sequence[Operation], reason: str) -> Violation:
    at = next(n for n, other in enumerate(operations) if other is operation)
    near = operations[max(0, at - _CONTEXT_OPERATIONS) : at + _CONTEXT_OPERATIONS]
    return Violation(operation.key, reason, operation, tuple(near))
