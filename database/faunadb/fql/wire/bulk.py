"""The request and response of `/bulk/1`, which the server and `faunadb bulk` share."""

from typing import Annotated, Literal

import msgspec

PATH = "/bulk/1"
SHARE_HEADER = "x-fauna-background-share"  # see `node/overload/pacer.py`
BATCH_SIZE_MAX = 16_000
RUN_ENDED = "bulk_run_ended"  # The error code for a batch of a run that no longer exists.
Step = Literal["begin", "batch", "end"]
_Id = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class BulkChange(msgspec.Struct, frozen=True):
    """A change to the documents of a collection. `where` and `action` are FQL functions."""

    collection: str
    where: str
    action: str


class BulkProgress(msgspec.Struct, frozen=True):
    """The state of one run, and the response to every request.

    The documents from `next_id` to `last_id` remain. `next_id` is None if the run is complete.
    """

    started_us: int
    next_id: _Id | None
    last_id: _Id
    examined: _Id = 0
    changed: _Id = 0


class BulkRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One step of a run.

    "begin" starts a run or finds the unfinished one, "batch" advances it by up to `batch_size`
    documents, and "end" forgets it. `progress` is the last response, or None for any run.
    """

    change: BulkChange
    step: Step
    progress: BulkProgress | None = None
    batch_size: Annotated[int, msgspec.Meta(ge=1, le=BATCH_SIZE_MAX)] = 1000
    dry_run: bool = False
