"""Laws of FQL's values: expressions whose results must equal those of a model in Python.

    Law("a.take(b)", lambda a, b: a[: max(0, b)], ARRAYS, POSITIONS)

A law has a list of samples for each of its variables `a`, `b`, `c` and `d`. `check` evaluates their
combinations by row and in batches. A model raises `Fails` where the query must fail.

Invariants: models and samples use nothing of the product, not even its classes of values.
"""

import base64
import datetime as dt
import json
import math
import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from typing import Any

import pytest

from support.effort import FIRST_SEED, by_effort
from support.fql.batch_modes import begin_batches_at, plain_evaluator
from support.fql.engine_store import EngineStore

CASES_MAX = by_effort(40, 2500, 10_000)  # A law with more combinations gets a random choice.
BATCH_ROWS = 6  # One unusual value can turn a batch away from its fast path, so they are short.
INT_MIN, INT_MAX = -(2**31), 2**31 - 1
LONG_MIN, LONG_MAX = -(2**63), 2**63 - 1
DAY_NANOS = 86_400 * 10**9
CYCLE_DAYS = 146_097  # The calendar repeats after 400 years.
_EPOCH = dt.date(1970, 1, 1)
SUBJECTS = (  # of the modules in `laws/` that have `LAWS`
    "arrays", "comparisons", "encodings", "numbers", "objects", "regular_expressions", "strings",
    "times", "vectors",
)  # fmt: skip
Case = tuple[Any, ...]
Outcome = tuple[Case, str]  # with its tagged result as JSON, or with its error code


class Fails(Exception):
    """The query must fail with the error code in its argument."""


class Long(int):
    """An integer that has the type Long even if it fits in 32 bits."""


@dataclass(frozen=True, order=True)
class Date:
    """A day since 1970-01-01, in a year that `datetime` need not support."""

    days: int

    @classmethod
    def of(cls, year: int, month: int, day: int) -> Date:
        cycles, year = divmod(year - 2000, 400)
        return cls((dt.date(2000 + year, month, day) - _EPOCH).days + cycles * CYCLE_DAYS)

    @property
    def twin(self) -> dt.date:
        """The same day of the calendar in a year from 1970 to 2369."""
        return _EPOCH + dt.timedelta(self.days % CYCLE_DAYS)

    @property
    def year(self) -> int:
        return self.twin.year + self.days // CYCLE_DAYS * 400

    def __str__(self) -> str:
        year = f"{self.year:04}" if 0 <= self.year <= 9999 else f"{self.year:+05}"
        return f"{year}-{self.twin:%m-%d}"


@dataclass(frozen=True, order=True)
class Time:
    """An instant in nanoseconds since 1970."""

    nanos: int

    @property
    def date(self) -> Date:
        return Date(self.nanos // DAY_NANOS)

    @property
    def twin(self) -> dt.datetime:
        """The same time of day on the `twin` of its date, in whole microseconds."""
        midnight = dt.datetime.combine(self.date.twin, dt.time(), dt.UTC)
        return midnight + dt.timedelta(microseconds=self.nanos % DAY_NANOS // 1000)

    def __str__(self) -> str:
        fraction = f".{self.nanos % 10**9:09}".removesuffix("000").removesuffix("000")
        return f"{self.date}T{self.twin:%H:%M:%S}{fraction.removesuffix('.000')}Z"


def tagged(value: Any) -> Any:
    """Return a value in the tagged format, with Python's notation for a finite Double."""
    match value:
        case int() if type(value) is not bool:
            is_int = type(value) is int and INT_MIN <= value <= INT_MAX
            return {"@int" if is_int else "@long": str(int(value))}
        case float():
            return {"@double": json.dumps(value)}
        case bytes():
            return {"@bytes": base64.b64encode(value).decode()}
        case Time() | Date():
            return {f"@{type(value).__name__.lower()}": str(value)}
        case dict():
            fields = {key: tagged(item) for key, item in value.items()}
            return {"@object": fields} if any(key.startswith("@") for key in value) else fields
    return value if isinstance(value, bool | str | None) else list(map(tagged, value))


def comparable(data: Any) -> str:
    """Return tagged data as a text that depends on its types and on the order of its fields."""

    def normal(fields: dict[str, Any]) -> Any:
        is_double = len(fields) == 1 and type(fields.get("@double")) is str
        return tagged(float(fields["@double"])) if is_double else fields

    return json.dumps(json.loads(json.dumps(data), object_hook=normal), ensure_ascii=False)


@cache
def shared_store() -> EngineStore:
    """Return a database without a schema, for queries that do not write."""
    return EngineStore()


def respond(text: str, **values: Any) -> dict[str, Any]:
    """Return the response to a query that has `values` as its arguments."""
    arguments = {name: tagged(value) for name, value in values.items()}
    return shared_store().query(text, form="tagged", hints=False, **arguments)


class Law:
    """The claim that `code` equals `model` for all combinations of the `samples`."""

    def __init__(self, code: str, model: Callable[..., Any], *samples: Sequence[Any]) -> None:
        self.code = code
        self.model = model
        self.samples = samples or ([None],)
        self._arity = len(samples)

    def __str__(self) -> str:
        receiver = f"{type(self.samples[0][0]).__name__}: " if self._arity else ""
        return receiver + self.code

    def check(self) -> None:
        """Assert the law by row, in batches, and in batches in which only `a` varies."""
        expected, failing = self.outcomes()
        for mode in (plain_evaluator, _in_batches):
            with mode():
                self._check_results(expected, varying=len(self.samples))
                self._check_errors(failing[: CASES_MAX // 4])
        if self._arity > 1:
            with _in_batches():
                self._check_results(expected, varying=1)

    def outcomes(self) -> tuple[list[Outcome], list[Outcome]]:
        """Return the cases that have a result, and those that must fail."""
        expected = []
        failing = []
        for case in self._cases():
            try:
                expected.append((case, json.dumps(tagged(self.model(*case[: self._arity])))))
            except Fails as failure:
                failing.append((case, str(failure)))
        return expected, failing

    def _cases(self) -> Iterator[Case]:
        count = math.prod(map(len, self.samples))
        rng = random.Random(f"{FIRST_SEED} {self}")
        for number in rng.sample(range(count), min(count, CASES_MAX)):
            rest = number
            case = []
            for samples in self.samples:
                rest, place = divmod(rest, len(samples))
                case.append(samples[place])
            yield tuple(case)

    def _query(self, varying: int) -> str:
        """Return a query that maps each of `batches`, which is a pair of rows and constants."""
        names = "abcd"[: len(self.samples)]
        row = "".join(f"let {name} = row[{n}]\n" for n, name in enumerate(names[:varying]))
        fixed = "".join(f"let {name} = batch[1][{n}]\n" for n, name in enumerate(names[varying:]))
        mapped = f"batch[0].map(row => {{ {row}({self.code}) }})"
        return f"batches.fold([], (all, batch) => {{ {fixed}all.concat({mapped}) }})"

    def _check_results(self, expected: list[Outcome], varying: int) -> None:
        parts = alike_parts(expected, varying)
        batches = [[[case[:varying] for case, _ in part], part[0][0][varying:]] for part in parts]
        assert_results(self, parts, respond(self._query(varying), batches=batches))

    def _check_errors(self, failing: list[Outcome]) -> None:
        query = self._query(len(self.samples))
        for case, code in failing:
            response = respond(query, batches=[[[case], []]])
            found = response["data"] if response["status"] == 200 else response["data"]["code"]
            assert code == found, f"{self.code} of {case}"


def alike_parts(outcomes: list[Outcome], varying: int) -> list[list[Outcome]]:
    """Return batches in which the first `varying` variables have one type, and the rest a value."""
    alike = defaultdict(list)
    for case, result in outcomes:
        key = *map(type, case[:varying]), *map(id, case[varying:])
        alike[key].append((case, result))
    return [g[n : n + BATCH_ROWS] for g in alike.values() for n in range(0, len(g), BATCH_ROWS)]


def assert_results(law: Law, parts: list[list[Outcome]], response: dict[str, Any]) -> None:
    """Require that a tagged response is an array with the result of each case of `parts`."""
    assert 200 == response["status"], response["summary"]
    ordered = [one for part in parts for one in part]
    for (case, result), found in zip(ordered, response["data"], strict=True):
        if json.dumps(found) != result:
            assert comparable(json.loads(result)) == comparable(found), f"{law.code} of {case}"


@contextmanager
def _in_batches() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        begin_batches_at(patch, 1)
        yield


def each_law(laws: Sequence[Law]) -> Callable[[Any], Any]:
    """Return a decorator that runs a test for each of the `laws`, as its parameter `law`."""
    for_each = pytest.mark.parametrize("law", laws, ids=str)
    return lambda test: pytest.mark.generated(for_each(test))


def require(condition: Any, code: str) -> None:
    """Raise `Fails` with the error `code` unless the condition holds."""
    if not condition:
        raise Fails(code)
