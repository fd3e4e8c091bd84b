"""The translation of entries of a source's log into one `Replay` entry for its standby.

Transactions and removals of history are kept as they are. Everything about the source's own members
is left out. The entries that prove a time advance the read timestamp. If the source is a standby
itself, its `Replay` entries are unwrapped.

Invariant: an entry that the standby cannot apply is found here, before anything is proposed.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from faunadb.backup.standby.source import SEED_AGAIN, ReplayStopped
from faunadb.errors import Malformed
from faunadb.model.codec import (
    FEATURE_LEVEL,
    Change,
    Demote,
    Payload,
    Promote,
    RaiseCeiling,
    RaiseFeatureLevel,
    RemoveVersions,
    Replay,
    SetRole,
    Standby,
    Transaction,
    TransactionBatch,
    decode_payload,
    highest_us_in,
    payload_of,
    transactions_in,
)
from faunadb.model.role import Tenure
from faunadb.node.cluster.clock import CEILING_AHEAD_US
from faunadb.raft.entries import Entry, EntryKind
from faunadb.store.horizon import HISTORY_MIN_US

BYTES_MAX = 512 * 1024  # A larger entry is a batch of its own.
ENTRIES_MAX = 2048
_UPGRADE = "Upgrade the standby to the version of its source."


class Batch:
    """The entries after `standby`, whose last transaction is at `last_ts`, up to `until_us`.

    `feature_level` is the standby's. With `splits`, an entry that has transactions on both sides of
    `until_us` is taken in part. `is_at_limit` is set once an entry is later than `until_us`.

    Raises `ReplayStopped` if this program is older than the standby's members. It encodes the
    changes again, and would drop the fields that it does not know.
    """

    def __init__(
        self, standby: Standby, last_ts: int, feature_level: int, until_us: int, *, splits: bool
    ) -> None:
        if feature_level > FEATURE_LEVEL:
            raise ReplayStopped(
                "unsupported_feature_level",
                f"The standby uses feature level {feature_level}, and its replayer supports level "
                f"{FEATURE_LEVEL}. Upgrade the replayer to the version of the members.",
            )
        self._standby, self._last_ts, self._feature_level = standby, last_ts, feature_level
        self._until_us = until_us
        self._splits = splits
        self._changes: list[Change] = []
        self._ceiling = self._size_bytes = self._count = 0
        self.is_at_limit = False

    def replay(self) -> Replay:
        """Return the entry that applies what has been added."""
        ceiling = max(self._ceiling, self._standby.read_ts)
        return Replay(self._standby, ceiling, tuple(self._changes))

    def add(self, entry: Entry) -> bool:
        """Add the next entry, or return False if it has to wait. Raises `ReplayStopped`."""
        assert entry.index == self._standby.index + 1, "entries must be added in order"
        self._size_bytes, self._count = self._size_bytes + len(entry.raw), self._count + 1
        if self._count > 1 and (self._size_bytes > BYTES_MAX or self._count > ENTRIES_MAX):
            return False
        payload = self._decode(entry)
        changes = self._new_changes(entry, payload)
        if (time_us := _proven_us(payload)) > self._until_us:
            self.is_at_limit = True
            if self._splits:
                self._add_part(changes)
            return False
        self._changes += changes
        self._ceiling = max(self._ceiling, highest_us_in(payload))
        demoted_us = _demoted_us(self._standby.demoted_us, payload)
        read_ts = max(self._standby.read_ts, time_us)
        source = self._standby.source
        tenure = _tenure(self._standby.tenure, payload)
        self._standby = Standby(source, entry.term, entry.index, read_ts, demoted_us, tenure)
        return True

    def _add_part(self, changes: Sequence[Change]) -> None:
        """Add the transactions up to the limit. The position stays before their entry."""
        for change in changes:
            if kept := [each for each in transactions_in(change) if each.ts <= self._until_us]:
                self._changes.append(payload_of(kept))
                self._standby = replace(self._standby, read_ts=kept[-1].ts, demoted_us=0)

    def _new_changes(self, entry: Entry, payload: Payload | None) -> list[Change]:
        """Return the changes of an entry, without those that `_add_part` has taken from it."""
        changes = list(payload.changes) if isinstance(payload, Replay) else []
        if isinstance(payload, Transaction | TransactionBatch | RemoveVersions):
            changes = [payload]
        transactions = transactions_in(payload)
        if self._count == 1 and any(each.ts == self._last_ts for each in transactions):
            transactions = tuple(each for each in transactions if each.ts > self._last_ts)
            removals = [each for each in changes if isinstance(each, RemoveVersions)]
            changes = [*transactions, *removals]
        is_in_past = bool(transactions) and transactions[0].ts <= self._standby.read_ts
        if is_in_past or entry.term < self._standby.term:
            raise ReplayStopped(
                "second_writer",
                f"Entry {entry.index} of the archive does not continue the history that the "
                f"standby has replayed, so two clusters have written to it. {SEED_AGAIN}",
            )
        return changes

    def _decode(self, entry: Entry) -> Payload | None:
        try:
            payload = decode_payload(entry.payload) if entry.kind is EntryKind.DATA else None
        except Malformed as error:
            message = f"This version cannot read entry {entry.index} of the archive: {error}."
            raise ReplayStopped("unsupported_feature_level", f"{message} {_UPGRADE}") from None
        if isinstance(payload, RaiseFeatureLevel):
            check_source_level(payload.level, entry.index, self._feature_level)
        return payload


def check_source_level(level: int, index: int, standby_level: int) -> None:
    """Raise `ReplayStopped` if the standby lacks the feature level of its source at `index`."""
    if level > standby_level:
        raise ReplayStopped(
            "unsupported_feature_level",
            f"The source uses feature level {level} from entry {index} on, and the members of "
            f"the standby support level {standby_level}. {_UPGRADE}",
        )


def _proven_us(payload: Payload | None) -> int:
    """Return a time up to which no transaction follows this entry in the source's log, or 0."""
    match payload:
        case RaiseCeiling(ceiling):
            return ceiling - CEILING_AHEAD_US  # the read timestamp that needed it
        case RemoveVersions():
            return payload.horizon_us + HISTORY_MIN_US  # the oldest query that it allows for
        case Demote(ts) | Promote(ts):
            return ts
        case Replay():
            return payload.standby.read_ts
    transactions = transactions_in(payload)
    return transactions[-1].ts if transactions else 0


def _demoted_us(before: int, payload: Payload | None) -> int:
    match payload:
        case Demote(ts, role):
            return 0 if role.is_fenced else ts
        case Replay():
            return payload.standby.demoted_us
        case Promote(role=role) | SetRole(role=role) if role.is_primary:
            return 0
    return before


def _tenure(before: Tenure, payload: Payload | None) -> Tenure:
    match payload:
        case Replay():
            return payload.standby.tenure
        case Demote(role=role) | Promote(role=role):
            return role.tenure
        case SetRole(role=role) if role.is_primary and role.group:
            return role.tenure
    return before
