"""Counts, sums, averages and groups from the totals that an index keeps up to date.

The totals answer a report only if the result provably equals that of a scan. That is decided in two
steps. The `Question` follows from the query and the caller's privileges. Each total that is read
then shows whether its documents have a value that only a scan can handle, such as a Double in a
sum, whose result depends on the order of the additions.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, product, takewhile
from math import prod
from operator import add
from typing import Any, NamedTuple

from faunadb.fql.executor.aggregates import GROUP_STEPS
from faunadb.fql.executor.scans import is_stored_field
from faunadb.fql.executor.sets import LOOKUP_STEPS, AllSet, IndexSet
from faunadb.fql.fsl.index_text import aggregates_text, index_text, path_text
from faunadb.fql.lookups.reading import ENTRY_STEPS, Source
from faunadb.fql.planner.advice import unused_name
from faunadb.fql.planner.conditions import AllOf, AnyOf, condition_of
from faunadb.fql.planner.constraints import EVERYTHING, Constraint, Formula, OneOf
from faunadb.fql.runtime.arithmetic import narrow, to_double
from faunadb.fql.runtime.comparison import comparison_key
from faunadb.fql.runtime.documents import from_stored
from faunadb.fql.runtime.reading import Report
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Lambda
from faunadb.fql.syntax.simple import ArrayField, FieldPath, distinct_elements, used_fields
from faunadb.model.schema import (
    LEADING_TERMS_MAX,
    OTHER_TERM,
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    IndexValue,
    Path,
    are_all_null,
    is_counted_term,
)
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Value

KINDS = frozenset({"count", "sum", "average"})  # A total cannot keep a minimum after a deletion.
GROUPS_MAX = 100_000  # With more, the totals would save little.
LOOKUPS_MAX = 1000  # With more, the values of the last terms filter the totals that are read.
ALTERNATIVES_MAX = 8  # The alternatives of the read predicates for which totals are read.
_NUMBERS_PER_SUM = 3  # See `store/indexes/totals.py`.
_Total = tuple[list[Value], list[int]]  # The terms and the numbers of one total.
_Group = tuple[Value, list[int]]  # A key, with its count and the numbers of a question's `sums`.


class NeedsScan(Exception):
    """The totals cannot answer a question for the present data. The text gives the cause."""


class Question(NamedTuple):
    """A report about the documents of `source`, which have one of the `given` values at each path.

    The values are keyed by their encoding. `key` is None unless the documents are grouped. `sums`
    has the path of each aggregate of `report`. `array` is set if the keys are its elements.
    """

    source: Source
    report: Report
    given: dict[Path, dict[bytes, Value]]
    key: Path | None
    sums: tuple[Path, ...]
    array: ArrayField | None = None

    @property
    def terms(self) -> tuple[Path, ...]:
        """The terms that an index needs."""
        return tuple(dict.fromkeys([*self.given, *([self.key] if self.key else [])]))

    def suits(self, totals: IndexDefinition) -> bool:
        """Return whether `totals` count a selected document once for a key, and have its fields."""
        open_arrays = [path for path in totals.terms if path.mva and path not in self.given]
        return (
            set(self.terms).issubset(totals.terms)
            and set(self.sums).issubset([value.path for value in totals.values])
            and open_arrays == ([self.key] if self.array else [])
        )


def question_of(rt: Runtime, source: Source, report: Report) -> Question | None:
    """Return the question that `report` asks, or None if no totals could answer it.

    The functions must be lambdas that see the indexed versions. Unless the reader may read every
    document, the question must then be `authorized`.
    """
    if report.is_flattened:
        return _question_of_elements(rt, source, report)
    paths = [stored_path(rt, source.base.coll, function) for function in report.functions]
    given = _given_terms(rt, source)
    found = [path for path in paths if path is not None]
    if given is None or len(found) < len(paths):
        return None
    key = None if report.key is None else found.pop(0)
    if key is not None and not source.fields.is_stored(key):
        return None
    return Question(source, report, given, key, tuple(found))


def _question_of_elements(rt: Runtime, source: Source, report: Report) -> Question | None:
    array = distinct_elements(report.key.code.term)
    if array is None or not is_stored_field(rt, source.base.coll, array.name):
        return None
    key = Path((array.name,), mva=True)
    given = _given_terms(rt, source)
    if given is None or key in given or not source.fields.is_stored(key):
        return None
    return Question(source, report, given, key, (), array)


def authorized(rt: Runtime, question: Question, role: Callable[[], Formula]) -> list[Question]:
    """Return questions that together select the readable documents, or [] if one has no totals.

    `role` returns the formula of the read predicates, which can supply terms that the query omits.
    Each of its alternatives may need a question of its own.
    """
    if _is_granted(rt, question):
        return [question]
    formula = role()
    common = _narrowed(rt, question, formula.constraints)
    for alternatives in ((EVERYTHING,), *formula.choices):
        if len(alternatives) <= ALTERNATIVES_MAX:
            parts = [_narrowed(rt, common, one.constraints) for one in alternatives]
            if all(_is_granted(rt, part) for part in parts):
                return parts
    return []


def _narrowed(rt: Runtime, question: Question, constraints: Sequence[Constraint]) -> Question:
    given = dict(question.given)
    for one in constraints:
        if type(one) is OneOf and not one.patterns and not one.path.can_be_irregular:
            rt.charge(len(one.members))
            if all(map(is_counted_term, one.members.values())):
                values = {encode_value(value): value for value in one.members.values()}
                wanted = given.get(one.path, values)
                given[one.path] = {key: values[key] for key in wanted if key in values}
    return question._replace(given=given)


def _is_granted(rt: Runtime, question: Question) -> bool:
    """Return whether the terms of each lookup in the chosen totals prove a read predicate."""
    if rt.predicates is None or (totals := choose_totals(rt, question)) is None:
        return False
    return all(
        rt.predicates.proves(rt, question.source.base, totals, lookup)
        for lookup in product(*_leading(question, totals))
    )


def stored_path(rt: Runtime, coll: int, function: Any) -> Path | None:
    """Return the stored field that a lambda returns, or None if it returns anything else."""
    match function.code.term:
        case FieldPath(names) if names and is_stored_field(rt, coll, names[0]):
            return Path(names)
    return None


def _given_terms(rt: Runtime, source: Source) -> dict[Path, dict[bytes, Value]] | None:
    """Return the values that select exactly the documents of `source`, or None."""
    base = source.base
    formula = source.formula
    if not isinstance(base, AllSet | IndexSet) or (base.lower, base.upper) != (None, None):
        return None
    wanted: list[tuple[Path, list[Value]]] = [
        (one.path, [*one.members.values()]) for one in formula.constraints if type(one) is OneOf
    ]
    if not formula.is_exact or formula.choices or len(wanted) < len(formula.constraints):
        return None
    if isinstance(base, IndexSet):
        index = base.definition(rt)
        if index is None or are_all_null(base.terms):
            return None
        if not has_each_document_once(index, _ts(rt, source)):
            return None
        wanted += [(path, [term]) for path, term in zip(index.terms, base.terms, strict=True)]
    given: dict[Path, dict[bytes, Value]] = {}
    for path, values in wanted:
        rt.charge(len(values))
        if path in given or not all(map(is_counted_term, values)):
            return None
        given[path] = {encode_value(value): value for value in values}
        if path.mva and len(given[path]) > 1:
            return None  # One array can have several of the values.
    return given


def has_each_document_once(index: IndexDefinition, ts: int) -> bool:
    """Return whether a call of `index` at `ts` has one entry for each document with its terms."""
    return index.is_complete_at(ts) and not any(value.path.mva for value in index.values)


def _ts(rt: Runtime, source: Source) -> int:
    return rt.view.snapshot_ts if source.fields.at is None else source.fields.at


def choose_totals(rt: Runtime, question: Question) -> IndexDefinition | None:
    """Return the complete totals that answer `question` with the fewest reads, or None."""
    coll = question.source.fields.coll
    ts = _ts(rt, question.source)
    rt.charge(sum([len(totals.paths) + 1 for totals in coll.aggregates]))
    return _cheapest(coll, question, ts)


def prepare(
    coll: CollectionDefinition, given: Sequence[Path], sums: tuple[Path, ...], ts: int
) -> tuple[IndexDefinition, Sequence[Path]] | None:
    """Return the totals for any one value at each `given` path, and the terms of their lookup."""
    unbound: Any = None  # The choice depends on neither the source nor the report.
    question = Question(unbound, unbound, {path: {b"": None} for path in given}, None, sums)
    totals = _cheapest(coll, question, ts)
    return None if totals is None else (totals, totals.terms[: len(_leading(question, totals))])


def _cheapest(coll: CollectionDefinition, question: Question, ts: int) -> IndexDefinition | None:
    usable = [
        totals
        for totals in coll.aggregates
        if totals.is_complete_at(ts) and question.suits(totals)
        if (index := coll.index(totals.name)) and index.queryable
    ]
    return min(usable, key=lambda one: len(one.terms) - len(_leading(question, one)), default=None)


def _leading(question: Question, totals: IndexDefinition) -> list[list[Value]]:
    """Return the values to look up for each of the first terms."""
    paths = takewhile(question.given.__contains__, totals.terms)
    columns = [[*question.given[path].values()] for path in paths]
    while len(totals.terms) > len(columns) > LEADING_TERMS_MAX or (
        prod(map(len, columns)) > LOOKUPS_MAX
    ):
        columns.pop()
    return columns


def answer(rt: Runtime, questions: Sequence[Question]) -> Any:
    """Return the groups of a report, or its number if it has no key. Raises `NeedsScan`.

    Each question must have totals. They can overlap, so only one of them may select documents.
    """
    question = questions[0]
    found = filter(None, (_groups(rt, one) for one in questions))
    groups = next(found, list[_Group]())
    aggregates = question.report.aggregates
    if any(found):
        raise NeedsScan("several alternatives of the read predicates select documents")

    def results(numbers: list[int]) -> dict[str, Any]:
        columns = zip(aggregates, numbers[1::2], numbers[2::2], strict=True)
        return {name: result_of(kind, total, count) for (name, kind, _), total, count in columns}

    if question.key is None:
        numbers = groups[0][1] if groups else [0] * (1 + 2 * len(aggregates))
        return next(iter(results(numbers).values()), numbers[0])
    rt.charge(len(groups) * GROUP_STEPS * (1 + len(aggregates)))
    return [
        {"key": key, "count": numbers[0], **results(numbers)}
        for key, numbers in _sorted(rt, question.source, question.key, groups)
    ]


def _groups(rt: Runtime, question: Question) -> list[_Group]:
    """Add up the totals for each key. Each sum has two numbers: its value and its count."""
    totals = choose_totals(rt, question)
    assert totals is not None
    key_place = None if question.key is None else totals.terms.index(question.key)
    groups: dict[bytes, _Group] = {}
    selected = _selected(rt, question, totals)
    if question.array is not None:
        selected = _without_empty_arrays(question, totals, selected)
    for terms, numbers in selected:
        wanted = numbers[:1]
        for path in question.sums:
            wanted += _sum_of(totals, numbers, path)
        key = None if key_place is None else terms[key_place]
        known = groups.get(identity := encode_value(key))
        groups[identity] = key, [*map(add, known[1], wanted)] if known else wanted
        if len(groups) > GROUPS_MAX:
            raise NeedsScan("there are too many groups")
    return [*groups.values()]


def _selected(rt: Runtime, question: Question, totals: IndexDefinition) -> Iterator[_Total]:
    """Yield the terms and the numbers of the totals that have the given values."""
    base = question.source.base
    fields = question.source.fields
    leading = _leading(question, totals)
    filters = [
        (place, question.given[path])
        for place, path in islice(enumerate(totals.terms), len(leading), None)
        if path in question.given
    ]
    for terms, numbers in read(rt, base, fields.at, totals, product(*leading)):
        if all(encode_value(terms[place]) in values for place, values in filters):
            yield terms, numbers


def read(
    rt: Runtime,
    base: Any,
    at: int | None,
    totals: IndexDefinition,
    lookups: Iterable[Sequence[Value]],
) -> Iterator[_Total]:
    """Yield the terms and the numbers of the totals that begin with the terms of a lookup."""
    for lookup in lookups:
        rt.charge(LOOKUP_STEPS)
        found = rt.view.totals(totals, base.coll, lookup, at=at)
        for terms, numbers in rt.report("aggregates", base, totals, found):
            rt.charge(ENTRY_STEPS + len(numbers))
            rt.charge_bytes_read()
            rt.reads += 1
            yield terms, numbers


def _without_empty_arrays(
    question: Question, totals: IndexDefinition, selected: Iterator[_Total]
) -> Iterator[_Total]:
    """Yield the totals that count elements of `question.array`. Raises `NeedsScan`.

    The term null counts an empty array, a missing array and a null element alike, so the documents
    of that term must be read.
    """
    array = question.array
    assert array is not None
    place = totals.terms.index(question.key)
    without_element = {}
    for terms, numbers in selected:
        element = terms[place]
        if element is None:
            without_element[encode_value(terms)] = terms
        elif type(element) is float and repr(element) in ("nan", "-0.0"):
            # For `distinct`, it can equal an element with another total.
            raise NeedsScan(f"`.{array.name}` contains NaN or -0.0")
        else:
            yield terms, numbers
    for terms in without_element.values():
        if OTHER_TERM in terms or not question.source.fields.is_empty_in(array, totals.name, terms):
            raise NeedsScan(f"`.{array.name}` may be missing or contain null in a document")


def added_up(
    totals: IndexDefinition, found: Iterable[_Total], field: Path | None
) -> tuple[int, int]:
    """Return the `_sum_of` a field in all totals `found`, or 0 and their count without a field."""
    total = count = 0
    for _, numbers in found:
        part, integers = (0, numbers[0]) if field is None else _sum_of(totals, numbers, field)
        total += part
        count += integers
    return total, count


def _sum_of(totals: IndexDefinition, numbers: list[int], path: Path) -> list[int]:
    """Return the sum of a field in one total, and the count of its values. Raises `NeedsScan`."""
    summed = totals.paths[len(totals.terms) :]
    place = 1 + _NUMBERS_PER_SUM * summed.index(path)
    if numbers[place + 2]:
        raise NeedsScan(f"`{path_text(path)}` has a value that is not an integer")
    return numbers[place : place + 2]


def result_of(kind: str, total: int, integers: int) -> Any:
    """Return a sum, a count or an average from the `total` of some `integers`."""
    if kind == "sum":
        return narrow(total)
    if kind == "count":
        return integers
    return to_double(total / integers) if integers else None


def _sorted(
    rt: Runtime, source: Source, path: Path, groups: Sequence[_Group]
) -> list[tuple[Any, list[int]]]:
    """Return the groups in order, each with its key as a query sees it. Raises `NeedsScan`."""
    ranked = {}
    field = f"`{path_text(path)}`"
    for term, numbers in groups:
        if term == OTHER_TERM:
            raise NeedsScan(f"{field} has an array, an object, a time or a long string")
        if term is None and len(path.parts) > 1:  # Reading the field fails if its parent is null.
            raise NeedsScan(f"the nested field {field} is missing in a document")
        key = rt.run_as(source.fields.reader, from_stored, term, rt, source.base.at)
        ranked[comparison_key(rt, key)] = key, numbers
    if len(ranked) < len(groups):  # The first document of such a group determines its key.
        raise NeedsScan(f"{field} has equal numbers in different forms, such as 1 and 1.0")
    return [ranked[rank] for rank in sorted(ranked)]


def missing_aggregates(question: Question) -> str | None:
    """Return an index with aggregates for `question`, or None if it is already declared.

    If an index has the right terms, the result is that index with the missing aggregates.
    """
    coll, terms = question.source.fields.coll, question.terms
    if any(map(question.suits, coll.aggregates)):
        return None
    same = (one for one in coll.indexes if one.name and not one.text)
    index = next((one for one in same if terms and set(one.terms) == set(terms)), None)
    if index is None:
        name = unused_name(terms, coll.indexes)
        index = IndexDefinition(0, name, terms, (), IndexStatus.COMPLETE, True, 0)  # noqa: FBT003
    declared = coll.aggregates_of(index.name)
    values = (*(declared.values if declared else ()), *map(IndexValue, question.sums))
    return index_text(index, aggregates_text(dict.fromkeys(values)))


def totals_for_another_form(
    rt: Runtime, source: Source, filters: Sequence[Any], report: Report
) -> IndexDefinition | None:
    """Return totals whose terms determine the conditions and the key of `report`, or None.

    They cannot answer the report as it is written, but a query for lists of their terms can.
    The formula of `source` is the outline of the functions `filters`.
    """
    base, formula = source.base, source.formula
    keyed = [] if report.key is None else used_fields(report.key.code.term)
    if not isinstance(base, AllSet) or (base.lower, base.upper) != (None, None):
        return None
    if keyed is None or report.is_flattened or not all(map(_only_compares, filters)):
        return None
    used = [*keyed, *(one.path.parts for one in formula.walk())]
    sums = {stored_path(rt, base.coll, function) for _, _, function in report.aggregates}
    for totals in source.fields.coll.aggregates:
        rt.charge(len(used) * len(totals.paths))
        terms = [path.parts for path in totals.terms]
        if (
            all(any(names[: len(term)] == term for term in terms) for names in used)
            and sums.issubset([value.path for value in totals.values])
            and not any(path.mva for path in totals.terms)
        ):
            return totals
    return None


def _only_compares(function: Any) -> bool:
    """Return whether a filter uses its document only in comparisons of fields with fixed values."""
    if type(function) is not Lambda:
        return False
    conditions = [condition_of(function.code, is_role=False)]
    for condition in conditions:
        if isinstance(condition, AllOf | AnyOf):
            conditions += condition.parts
    return None not in conditions
