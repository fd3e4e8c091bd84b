"""The detection of indexed computed fields whose value depends on the time of the commit.

Such a field is computed with the time of the query's snapshot in place of each `TransactionTime`.
Its entries and totals would be wrong if the query committed later (safety rule 51 in
`docs/internals/safety.md`).

Note: the detection compares samples, so it is no proof. Code that only compares the time can give
the same value for all of them.
"""

import msgspec

from faunadb.model.codec import encode_value
from faunadb.model.schema import Document, IndexDefinition
from faunadb.model.values import Value, resolved
from faunadb.store.indexes.entries import IndexContext, get_path
from faunadb.store.keyspace.mvcc import PLACEHOLDER

# About 400 days, chosen so that the hour, minute and second differ too.
TIME_PROBE_OFFSET_US = 34_587_197_123_457


def time_dependent_index(
    context: IndexContext, name: str, document: Document, value: Value
) -> IndexDefinition | None:
    """Return an index that covers a part of the field `name` that depends on the time, or None.

    `value` is that of the field for the buffered `document` at `context.now_us`.
    """
    coll = context.coll
    versions = [document]
    if PLACEHOLDER in encode_value(document.data):
        # A periodic value can be the same at both times. Its calculation fails for a value of
        # another type, whereas a test for null has the same result.
        data = {key: resolved(item, b"") for key, item in document.data.items()}
        versions.append(msgspec.structs.replace(document, data=data))
    for version in versions:
        other = context.compute(coll, name, version, context.now_us + TIME_PROBE_OFFSET_US)
        for index in coll.backing_indexes if value != other else ():
            for rest in [path.parts[1:] for path in index.paths if path.parts[0] == name]:
                if encode_value(get_path(value, rest)) != encode_value(get_path(other, rest)):
                    return index
    return None
