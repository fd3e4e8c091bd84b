"""The interfaces of the objects that the executor and the optimizer attach to a query.

The runtime is below both packages, so it knows these objects only by their interfaces. Their
classes document each method. `Any` stands for a particular class of set or column.
"""

from collections.abc import Callable, Container, Hashable, Iterator, Sequence
from typing import Any, Protocol

from faunadb.fql.runtime.columns import Column
from faunadb.fql.runtime.program import Uses
from faunadb.fql.runtime.stack_traces import Site
from faunadb.fql.runtime.state import LogLine, Runtime
from faunadb.fql.runtime.values import Doc, Lambda, LambdaCode, SetValue
from faunadb.model.schema import Document, IndexDefinition
from faunadb.model.values import Value

Decide = Callable[[Callable[[str], Any]], bool | None]  # `decide`, given all but its `value_of`.


class BatchBody(Protocol):
    """The body of a function for a whole batch. See `executor/column_expressions.py`."""

    __slots__ = ()
    functions: dict[int, LambdaCode]

    def uses(self) -> Uses: ...

    def __call__(
        self, rt: Runtime, code: LambdaCode, columns: Sequence[Column], memo: dict[Any, Any]
    ) -> Column: ...


class SharedPredicateWork(Protocol):
    """The reads and decisions that role predicates share. See `optimizer/predicates.py`."""

    __slots__ = ()

    def read[T](self, rt: Runtime, coll: int, key: Hashable, read: Callable[[], T]) -> T: ...

    def count(self, rt: Runtime, source: Any, count: Callable[[], int]) -> int: ...

    def elements(
        self,
        rt: Runtime,
        source: Any,
        read: Callable[[Runtime, Any], Iterator[tuple[Any, Any]]],
        after: Any,
        plan: Hashable = None,
    ) -> Iterator[tuple[Any, Any]]: ...

    def allows(self, rt: Runtime, code: LambdaCode, doc: Doc, version: Document) -> bool: ...

    def allows_each(self, rt: Runtime, documents: Any, decide: Decide) -> list[bool] | None: ...

    def decide(
        self,
        rt: Runtime,
        code: LambdaCode,
        coll: int,
        at: int | None,
        value_of: Callable[[str], Any],
    ) -> bool | None: ...

    def proves(
        self,
        rt: Runtime,
        source: Any,
        index: IndexDefinition,
        terms: Sequence[Value],
        used: list[int] | None = None,
    ) -> bool: ...


class HintCollector(Protocol):
    """The receiver of the events that can lead to a performance hint. See `executor/hints.py`."""

    __slots__ = ()
    site: Site

    def lines(self) -> tuple[LogLine, ...]: ...

    def advice(self, rt: Runtime, shape: str) -> str: ...

    def on_call(self, rt: Runtime, this: Any, name: str, site: Site) -> None: ...

    def on_index_chosen(self, rt: Runtime, names: Container[str], site: Site | None) -> None: ...

    def on_totals_chosen(self, rt: Runtime, source: SetValue, method: str) -> None: ...

    def on_order_omitted(self, rt: Runtime, ordered: Any) -> None: ...

    def on_missing_aggregates(self, text: str, site: Site) -> None: ...

    def on_missing_index(
        self, source: SetValue, coll: str, definition: str, site: Site
    ) -> None: ...

    def withdraw_missing_index(self, source: SetValue) -> None: ...

    def on_scan(self, source: Any, coll: str, cause: str, site: Site) -> None: ...

    def on_filter(self, function: Lambda, cause: str, site: Site) -> None: ...

    @property
    def watches_documents(self) -> bool: ...

    def on_rejection(self, function: Any, count: int = 1) -> None: ...

    def on_any_scan(self, cause: str, site: Site) -> None: ...

    def counting(self, source: Any, documents: Iterator[Any]) -> Iterator[Any]: ...

    def with_call_site(self, this: Any, value: Any, site: Site) -> Any: ...

    def on_index_result(self, source: Any, doc: Doc) -> None: ...

    def on_field_read(self, rt: Runtime, doc: Doc, name: str, site: Site) -> None: ...

    def on_document_read(self, doc: Doc) -> None: ...
