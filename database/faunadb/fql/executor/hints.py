"""Performance hints, which a client requests with `x-performance-hints: true`.

    full_set_read               A method reads an entire set from the database.
    collection_scan             A collection is searched without an index.
    missing_index               The planner could avoid a scan or a sort with another index.
    missing_aggregates          A report has read many documents that totals could replace.
    large_scan                  A scan has read many documents, or `where` has rejected many.
    non_covered_document_read   A document, or a field that the index does not cover, is read.
    plan_concealed              The caller is restricted, so it gets no plans and no other hints.

Each hint is reported once per source location, after the query's log lines. `Runtime.hints` is None
if the client did not request hints, and within predicates, so they then cost nothing.

Note: several indexes may return the same document. A field is covered if any of them contains it.
"""

import re
from collections.abc import Container, Iterator
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

import msgspec

from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import (
    AllSet,
    GroupSet,
    IndexSet,
    MapSet,
    OrderSet,
    TakeSet,
    parts_of,
)
from faunadb.fql.runtime.documents import computed_field_names
from faunadb.fql.runtime.interfaces import HintCollector
from faunadb.fql.runtime.stack_traces import Site
from faunadb.fql.runtime.state import LogLine, Runtime
from faunadb.fql.runtime.values import Collection, Doc, Lambda, Module, SetValue
from faunadb.text import MESSAGE, SUMMARY

FULL_READ_METHODS = frozenset(
    ("aggregate", "average", "count", "distinct", "every", "fold", "foldRight", "forEach",
     "groupBy", "includes", "max", "min", "order", "percentile", "reduce", "reduceRight", "sum",
     "toArray")
)  # fmt: skip
SCAN_METHODS = frozenset(("where", "firstWhere"))
UNPLANNED_METHODS = frozenset(("every", "includes"))  # They use no index.
HINTED_METHODS = FULL_READ_METHODS | SCAN_METHODS
COLLECTIONS = frozenset(
    ("AccessProvider", "Collection", "Credential", "Database", "Function", "Key", "Role", "Token")
)
SMALL_TAKE_MAX = 99  # A set that `take` limits to this many elements gets no hint.
LARGE_SCAN_DOCUMENTS = 500
_EXAMINED_PARTS_MAX = 64
REFERENCE_FIELDS = frozenset(("id", "coll", "name"))  # Available without reading the document.
_PLAIN_DEFINITION = re.compile(r"(?: \[|[\w .,;(){}\]])+")  # No path has a subscript.
_GUIDE = 'See "Make queries use indexes" in the manual (docs/how-to/query-plans.md#{code}).'
_CONCEALED = (
    "plan_concealed - Plans, hints and read counts are not shown to this caller, because they "
    "could reveal documents that it may not read. An admin can explain the query as a role or a "
    'document, with `faunadb shell --explain --run-as` or with "Run as" in the console. '
    + _GUIDE.format(code="plan_concealed")
)


class IndexCallSite(msgspec.Struct, frozen=True):
    """The call that created an index set: the collection name as written, and its location."""

    collection: str
    site: Site


@dataclass(slots=True)
class _LargeRead:
    """The hint that is due once a set has read, or a function has rejected, many documents."""

    subject: Any
    text: str
    site: Site
    documents: int = 0


class Hints(HintCollector):
    """The hints of one query, in the order in which they occurred. `site` is the whole query."""

    __slots__ = (
        "_filters",
        "_hints",
        "_large",
        "_length",
        "_missing",
        "_of_calls",
        "_read",
        "_returned",
        "_scans",
        "_sources",
        "_suggested",
        "_suggestion",
        "site",
    )  # fmt: skip

    def __init__(self, site: Site) -> None:
        self.site = site
        self._missing = "", ""  # The collection and the definition of the last missing index.
        self._scans: dict[int, _LargeRead] = {}  # The last scan of each collection.
        self._filters: dict[Site | None, _LargeRead] = {}  # The last function of each `where`.
        self._large: set[Site] = set()  # The places of the `large_scan` hints.
        self._hints: dict[tuple[str, Site], None] = {}
        self._length = 0  # Hints that would not fit in the summary are not kept.
        self._of_calls: dict[tuple[str, Site], tuple[str, Site]] = {}  # By method name and site.
        self._read: dict[tuple[str, Site], SetValue] = {}  # The last set of each `full_set_read`.
        self._sources: dict[tuple[int, int | str], list[IndexSet]] = {}
        self._returned: dict[int, tuple[Doc, IndexSet]] = {}  # Keyed by `id(doc)`.
        self._suggested: SetValue | None = None  # The set of the last `missing_index` hint.
        self._suggestion = "", site  # That hint.

    def lines(self) -> tuple[LogLine, ...]:
        """Return the hints as lines for the response's `summary`."""
        return tuple(
            LogLine(text, span, long=True, source=source, severity="performance_hint")
            for text, (source, span) in self._hints
        )

    def advice(self, rt: Runtime, shape: str) -> str:
        """Return a hint that contains no values: a missing index, or else the codes of the hints.

        A field can be selected by a value, so each must be written in `shape` or in a function.
        """
        coll, definition = self._missing
        code = [shape, *(function.body for function in rt.schema.functions.values())]
        fields = re.findall(r"\.\w+", definition)
        is_written = all(any(field in text for text in code) for field in fields)
        if is_written and _PLAIN_DEFINITION.fullmatch(definition):
            return f"Add `{definition}` to collection {coll}."
        return ", ".join(sorted({text.partition(" ")[0] for text, _ in self._hints}))

    def on_call(self, rt: Runtime, this: Any, name: str, site: Site) -> None:
        """Record a call of one of the `HINTED_METHODS` on `this`."""
        if isinstance(this, SetValue):
            if name in FULL_READ_METHODS and reads_database(this):
                text = f"Using {name}() causes the full set to be read."
                self._of_calls[name, site] = self._add("full_set_read", text, site)
                self._read[name, site] = this
            scan = this.source if type(this) is MapSet else this
            if name in UNPLANNED_METHODS and type(scan) is AllSet:
                coll = rt.schema.collections.get(scan.coll)
                if coll is not None:
                    self.on_scan(scan, coll.name, f"`{name}` uses no index, unlike `where`", site)
        elif name in SCAN_METHODS and (
            type(this) is Collection or (type(this) is Module and this.name in COLLECTIONS)
        ):
            text = f"Using {name}() on collection {this.name} can cause a read of every document."
            self._of_calls[name, site] = self._add("collection_scan", text, site)

    def on_index_chosen(self, rt: Runtime, names: Container[str], site: Site | None) -> None:
        """Withdraw the hints for the call of one of the methods `names` that contains `site`."""
        if site is not None:
            rt.charge(len(self._of_calls) >> 3)
            source, (start, end) = site
            for name, (called_in, span) in self._of_calls:
                if name in names and called_in == source and span[0] <= start and end <= span[1]:
                    self._hints.pop(self._of_calls[name, (called_in, span)], None)

    def on_totals_chosen(self, rt: Runtime, source: SetValue, method: str) -> None:
        """Withdraw the hints for the call of `method` on `source`, and for reading its groups."""
        for call, part in self._read.items():
            is_avoided = part is source and call[0] == method
            while not is_avoided and hasattr(part, "source"):
                rt.charge(1)
                is_avoided = type(part) is GroupSet and part.source is source
                part = part.source  # noqa: PLW2901 - it follows the chain of sets
            if is_avoided:
                self._hints.pop(self._of_calls[call], None)
        rt.charge(len(self._read) >> 3)

    def on_order_omitted(self, rt: Runtime, ordered: OrderSet) -> None:
        """Withdraw the hint for a call of `order`, and apply those of its result to its source."""
        self.on_totals_chosen(rt, ordered.source, "order")
        for call, part in self._read.items():
            if part is ordered:
                self._read[call] = ordered.source

    def on_missing_aggregates(self, text: str, site: Site) -> None:
        self._add("missing_aggregates", text, site)

    def on_missing_index(self, source: SetValue, coll: str, definition: str, site: Site) -> None:
        """Suggest an index for `source`, unless its sort has already suggested a better one."""
        if source is not self._suggested:
            self._suggested = source
            self._missing = (coll, definition)
            text = f"This read can use an index if collection {coll} has `{definition}`."
            self._suggestion = self._add("missing_index", text, site)

    def withdraw_missing_index(self, source: SetValue) -> None:
        if source is self._suggested:
            self._hints.pop(self._suggestion, None)
            self._missing = "", ""

    def on_scan(self, source: AllSet, coll: str, cause: str, site: Site) -> None:
        """Record why `source` will be scanned. The first cause for a set is kept."""
        known = self._scans.get(source.coll)
        if known is None or known.subject is not source:
            text = f"This read scans {coll}, because {cause}."
            self._scans[source.coll] = _LargeRead(source, text, site)

    def on_filter(self, function: Lambda, cause: str, site: Site) -> None:
        """Record why `where` may call `function` for documents that it rejects."""
        known = self._filters.get(function.code.site)
        if known is None or known.subject is not function:
            text = f"This read discards many documents, because {cause}."
            self._filters[function.code.site] = _LargeRead(function, text, site)

    def on_rejection(self, function: Any, count: int = 1) -> None:
        """Record that the function of a `where` has rejected `count` elements."""
        read = self._filters.get(function.code.site) if type(function) is Lambda else None
        if read is not None and read.subject is function:
            self._count(read, count)

    def on_any_scan(self, cause: str, site: Site) -> None:
        """Report a scan whose size is unknown."""
        self._add("collection_scan", f"{cause} This can cause a read of every document.", site)

    def counting(self, source: AllSet, documents: Iterator[Any]) -> Iterator[Any]:
        """Yield the documents of a scan, and report its recorded cause once it proves large."""
        read = self._scans.get(source.coll)
        for document in documents:
            if read is not None and read.subject is source:
                self._count(read)
            yield document

    def _count(self, read: _LargeRead, count: int = 1) -> None:
        """Count documents, and report a read that proves large, unless its place has a hint."""
        read.documents += count
        if read.documents >= LARGE_SCAN_DOCUMENTS and read.site not in self._large:
            self._large.add(read.site)
            self._add("large_scan", read.text, read.site)

    def with_call_site(self, this: Any, value: Any, site: Site) -> Any:
        """Return a method's result. If it is an index set, attach the call that created it."""
        if type(value) is IndexSet and type(this) is Collection:
            return replace(value, origin=IndexCallSite(this.name, site))
        return value

    def on_index_result(self, source: IndexSet, doc: Doc) -> None:
        """Record that an index returned `doc`."""
        if source.origin is None:  # Decoded from a cursor, so it has no location in this query.
            return
        self._returned[id(doc)] = doc, source
        sources = self._sources.setdefault(doc.key, [])
        if source not in sources:
            sources.append(source)

    @property
    def watches_documents(self) -> bool:
        """Whether `on_field_read` can have an effect."""
        return bool(self._sources)

    def on_field_read(self, rt: Runtime, doc: Doc, name: str, site: Site) -> None:
        """Record a read of one field of a document."""
        sources = self._sources.get(doc.key)
        if not sources or name in REFERENCE_FIELDS or name in computed_field_names(rt, doc.coll):
            return
        if any(_covers(rt, source, name) for source in sources):
            return
        names = MESSAGE.join(",", (f"{each.origin.collection}.{each.index}" for each in sources))
        if len(sources) == 1:
            text = f".{name} is not covered by the {names} index."
        else:
            text = f"`.{name}` is not covered by the following indexes: [{names}]."
        self._add("non_covered_document_read", text, site)

    def on_document_read(self, doc: Doc) -> None:
        """Record a read of all fields of a document."""
        found = self._returned.get(id(doc))
        if found is not None:
            origin = found[1].origin
            text = f"Full documents returned from {origin.collection}.{found[1].index}."
            self._add("non_covered_document_read", text, origin.site)

    def _add(self, code: str, text: str, site: Site) -> tuple[str, Site]:
        hint = MESSAGE.cut(f"{code} - {text} {_GUIDE.format(code=code)}"), site
        if hint not in self._hints and self._length <= SUMMARY.characters_max:
            self._hints[hint] = None
            self._length += len(hint[0])
        return hint


def concealed_hint(span: tuple[int, int]) -> LogLine:
    """Return the only hint that a limited caller gets. `span` is that of the whole query."""
    return LogLine(_CONCEALED, span, long=True, severity="performance_hint")


def reads_database(set_value: SetValue) -> bool:
    """Return whether one of the outermost parts of a set, which may share parts, is a scan."""
    parts = [set_value]
    for part in islice(parts, _EXAMINED_PARTS_MAX):
        if isinstance(part, AllSet | IndexSet | SearchSet):
            return True
        if not isinstance(part, TakeSet) or part.limit > SMALL_TAKE_MAX:
            parts += parts_of(part).values()
    return False


def _covers(rt: Runtime, source: IndexSet, name: str) -> bool:
    definition = source.definition(rt)
    if definition is None:
        return False
    paths = (*definition.terms, *(value.path for value in definition.values))
    return any(
        path.parts[0] == name and not any(isinstance(part, int) for part in path.parts)
        for path in paths
    )
