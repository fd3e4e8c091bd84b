"""Continuation of a surviving member's log in a new incarnation, after quorum loss.

`directory.recover_single` first writes the new incarnation to IDENTITY, which is the commit point
(safety rule 25, docs/internals/safety.md). Recovery then finds that the newest WAL segment has an
earlier incarnation, and adds the first entries of the new one to the first frame of the next
segment. A segment is renamed into place only after it is synced, so these entries appear
atomically. If the process is killed at any step, the next start completes the change.

The whole log is kept, including entries that were not known to be committed. See
`raft.core.force_new_cluster`.

Note: entries that only the lost members had are gone, and the survivor cannot identify them.
"""

from collections.abc import Callable, Sequence

import msgspec

from faunadb.disk.wal.format import Append
from faunadb.disk.wal.scan import LogScan
from faunadb.errors import Corrupt
from faunadb.ports import Identity
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Index,
    MemberId,
    decode_configuration,
)

BeginIncarnation = Callable[[HardState, Index, MemberId], tuple[HardState, tuple[Entry, ...]]]
"""Maps (hard state, last index, highest member ID) to the new hard state and the first entries."""


def needs_new_incarnation(scan: LogScan, identity: Identity) -> bool:
    """Return whether the log ends in an earlier incarnation than the one in IDENTITY."""
    return scan.newest is not None and scan.incarnation < identity.incarnation


def begin_incarnation(
    scan: LogScan, applied: Configuration | None, identity: Identity, begin: BeginIncarnation | None
) -> tuple[LogScan, str]:
    """Return the scan with the new incarnation's first entries appended, and a log message.

    `applied` is the configuration of the state. Raises `Corrupt` if `begin` is None.
    """
    if begin is None:
        raise Corrupt("identity", f"the log ends in incarnation {scan.incarnation}")
    old = scan.hard_state
    highest = _highest_member_id(scan.entries, applied)
    hard_state, entries = begin(old, Index(scan.last_index), highest)
    start = msgspec.structs.replace(
        scan.start,
        hard_state=hard_state,
        joined=True,
        operations=(*scan.start.operations, Append(entries)),
        last_index=entries[-1].index,
    )
    new_scan = msgspec.structs.replace(
        scan,
        hard_state=hard_state,
        joined=True,
        entries=(*scan.entries, *entries),
        last_index=entries[-1].index,
        start=start,
    )
    return new_scan, (
        f"incarnation {identity.incarnation} begins at {entries[0].term}/{entries[0].index}:"
        f" everything up to {scan.last_index} is kept,"
        f" of which {scan.last_index - old.commit} entries were not known to be committed"
    )


def _highest_member_id(entries: Sequence[Entry], applied: Configuration | None) -> MemberId:
    """Return the highest member ID ever assigned, according to the log and the state."""
    configurations = [] if applied is None else [applied]
    configurations += [
        decode_configuration(entry.payload)
        for entry in entries
        if entry.kind is EntryKind.CONFIGURATION
    ]
    return max((each.highest_member_id for each in configurations), default=MemberId(0))
