"""Logging of the warnings at the end of a query or push that changed the schema.

Only the definitions that it wrote are examined, so a push of unchanged files has no warnings.
"""

from collections.abc import Iterator

from faunadb.fql.runtime.state import LogLine, Runtime
from faunadb.fql.schema_warnings.duplicates import duplicate_warnings
from faunadb.fql.schema_warnings.removals import removal_warnings
from faunadb.fql.typecheck.paths import path_warnings
from faunadb.fql.typecheck.schema_changes import written_types
from faunadb.model.schema import SystemCollection
from faunadb.text import MESSAGE


def log_schema_warnings(rt: Runtime, *, is_push: bool) -> None:
    """Add the warnings to `rt.log`, if the caller may read the schema and the documents.

    Only a push warns of removed names. Files remove a name by omitting it, but a query states it.
    """
    if rt.caller.sees_schema:
        source, span = rt.schema_edit.site or ("*query*", (0, 0))
        rt.log += [
            LogLine(text, span, long=True, source=source, severity="warning")
            for text in MESSAGE.take(_warnings(rt, is_push=is_push))
        ]


def _warnings(rt: Runtime, *, is_push: bool) -> Iterator[str]:
    written = [number for coll, number in rt.redefined if coll == SystemCollection.COLLECTION]
    if not (written or (is_push and rt.redefined)):
        return
    yield from duplicate_warnings(rt)
    types = written_types(rt)
    for number in written:
        if coll := types.schema.collections.get(number):
            yield from path_warnings(types, coll)
    if is_push:
        yield from removal_warnings(rt.schema, types)
