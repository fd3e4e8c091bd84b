"""The IDs that the imports of a file have accepted, which outlast the deletion of their documents.

A corrected file has other batches, which no receipt matches. The command therefore fetches these
IDs first, and names them in each batch, so that a deleted document stays deleted. An ID is
forgotten when its document would have expired, so that a newer file can load it again.

Each batch stores its own list among the receipts, so concurrent batches do not conflict. The lists
of one file share the upper bits of their IDs, so one scan finds them.
"""

from itertools import islice

import msgspec

from faunadb.fql.importing.messages import AcceptedIds, AcceptedPage
from faunadb.fql.importing.receipts import RECEIPTS, put_receipt, receipt_id
from faunadb.fql.runtime.view import View
from faunadb.model.schema import Bound, CollectionDefinition, Document
from faunadb.model.values import LONG_MAX, Time

LISTS_PER_PAGE = 50
_LOWER_BITS = 2**32 - 1


def add_accepted(
    view: View, coll: CollectionDefinition, series: str, batch_id: int, ttls: dict[int, Time | None]
) -> None:
    """Store IDs for the batch with the receipt `batch_id`. Batches may share a list."""
    list_id = _list_id(coll, series, batch_id)
    ids = _stored_ids(view.get(RECEIPTS, list_id))
    ids |= {each: None if ttl is None else min(ttl.micros, LONG_MAX) for each, ttl in ttls.items()}
    put_receipt(view, coll, list_id, {"ids": msgspec.msgpack.encode(ids)})


def accepted_in_batch(
    view: View, coll: CollectionDefinition, series: str, batch_id: int
) -> set[int]:
    """Return the IDs that `add_accepted` has stored for one batch."""
    return set(_stored_ids(view.get(RECEIPTS, _list_id(coll, series, batch_id))))


def accepted_page(view: View, coll: CollectionDefinition, request: AcceptedIds) -> AcceptedPage:
    """Return some of the IDs of a series, in no order."""
    first = _first_list_id(coll, request.series)
    lower = Bound(id=first | (request.start & _LOWER_BITS))
    lists = view.scan(RECEIPTS, lower=lower, upper=Bound(id=first | _LOWER_BITS))
    ids = [
        each
        for stored in islice(lists, LISTS_PER_PAGE)
        for each, expiry_us in _stored_ids(stored).items()
        if expiry_us is None or expiry_us > view.snapshot_ts
    ]
    following = next(lists, None)
    return AcceptedPage(ids, None if following is None else following.id)


def _list_id(coll: CollectionDefinition, series: str, batch_id: int) -> int:
    return _first_list_id(coll, series) | (batch_id & _LOWER_BITS)


def _first_list_id(coll: CollectionDefinition, series: str) -> int:
    return receipt_id(coll, [series, "ids"], ()) & ~_LOWER_BITS


def _stored_ids(receipt: Document | None) -> dict[int, int | None]:
    """Return the IDs of a list, each with the time at which its document expires, if it does."""
    stored = None if receipt is None else receipt.data.get("ids")
    if not isinstance(stored, bytes):
        return {}
    return msgspec.msgpack.decode(stored, type=dict[int, int | None])
