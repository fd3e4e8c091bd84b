"""The metadata record of the replicated state, rewritten with every applied batch.

The record holds the applied log position, the Raft configuration, the timestamp ceiling, the worker
leases and the state hash. A snapshot is described by the record inside it and never by a separate
file (safety rule 17 in `docs/internals/safety.md`).

Note: `configuration` is stored as opaque bytes, because the state machine does not depend on the
Raft package.
"""

from collections.abc import Sequence

import msgspec

from faunadb.errors import Malformed, check_format, decoding_error
from faunadb.model.codec import FEATURE_LEVEL_BASE, Standby
from faunadb.model.role import Role, Tenure
from faunadb.store.keyspace.ids import WORKERS_MAX
from faunadb.store.keyspace.keys import META, REQUESTS
from faunadb.store.keyspace.ports import Reader, stored_bytes

_KEY = META + b"state"
_FORMAT = 3
LEASES_MAX = 512  # Half of the worker numbers always stay free.
_REQUEST_TYPE = REQUESTS[0]


class Lease(msgspec.Struct, frozen=True, array_like=True):
    """The assignment of a worker number, used in document IDs, to one process (safety rule 27)."""

    member: int
    process: bytes
    worker: int


class Promotion(msgspec.Struct, frozen=True, array_like=True):
    """The `Promote` entry at `index`, its time, and the time of the last transaction before it."""

    index: int
    ts: int
    last_ts: int


class StateMetadata(msgspec.Struct, frozen=True, array_like=True):
    """The metadata record. Entry IDs are (term, index) and times are in microseconds.

    - `applied` is the last applied entry.
    - `configuration` and `configuration_id` are the payload and ID of the last configuration entry.
    - `last_ts` is the timestamp of the last transaction.
    - `ceiling` is an upper bound on all timestamps that leaders may have issued.
    - `open_for_clients` is True if client writes are enabled.
    - `state_hash` is the hash of all other key-value pairs.
    - `leases` are the assigned worker numbers, and `next_worker` is the next one to try.
    - `feature_level` is the level that all members support.
    - `stored_bytes` is the space that all other pairs take in a compacted state file.
    - `key_bytes` is the length of their keys, which their tombstones would repeat.
    - `request_bytes` is the part of `stored_bytes` that idempotency records take.
    - `role` is the cluster's role, and `standby` is its position. That is None on a primary.
    - `promotion` is the latest one since the cluster was created or restored, if there is any.
    - `audience_bits` are the random bits in the JWT audience of the root database. They are 0 if
      the cluster was created below feature level 4.
    """

    applied: tuple[int, int] = (0, 0)
    configuration: bytes = b""
    configuration_id: tuple[int, int] = (0, 0)
    last_ts: int = 0
    ceiling: int = 0
    open_for_clients: bool = False
    state_hash: bytes = bytes(16)
    leases: tuple[Lease, ...] = ()
    next_worker: int = 0
    feature_level: int = FEATURE_LEVEL_BASE
    stored_bytes: int = 0
    key_bytes: int = 0
    request_bytes: int = 0
    role: Role = Role()
    standby: Standby | None = None
    promotion: Promotion | None = None
    audience_bits: int = 0

    @property
    def applied_index(self) -> int:
        return self.applied[1]

    def tenure(self, salt: str) -> Tenure:
        """Return the period of a primary in which the data of the incarnation `salt` ends."""
        tenure = self.role.tenure
        standby = self.standby
        # Without a source, the role is the later evidence if the data was restored to an old time.
        if standby and (standby.source or not tenure.group or standby.tenure.epoch > tenure.epoch):
            tenure = standby.tenure
        return msgspec.structs.replace(tenure, group=tenure.group or self.role.group or salt)

    @property
    def demoted_us(self) -> int:
        """The time of the demotion with which the data ends, or 0."""
        return self.standby.demoted_us if self.standby else 0

    @property
    def replayed_us(self) -> int:
        """The read timestamp of a standby, or else the time of the latest promotion, or 0."""
        if self.standby is not None:
            return self.standby.read_ts
        return self.promotion.ts if self.promotion else 0

    @property
    def demotion_token(self) -> str:
        """The name of that demotion and of the data, or "". Equal tokens prove equal data."""
        return f"{self.demoted_us}-{self.state_hash.hex()}" if self.demoted_us else ""

    def with_sizes(self, pairs: Sequence[tuple[bytes, bytes]], sign: int = 1) -> StateMetadata:
        """Return this record with the sizes of `pairs` added, or subtracted if `sign` is -1."""
        key_bytes = 0
        requests = []
        for key, value in pairs:
            key_bytes += len(key)
            if key[0] == _REQUEST_TYPE:
                requests.append((key, value))
        return msgspec.structs.replace(
            self,
            stored_bytes=self.stored_bytes + sign * stored_bytes(pairs),
            key_bytes=self.key_bytes + sign * key_bytes,
            request_bytes=self.request_bytes + sign * stored_bytes(requests),
        )

    def write_snapshot_ts(self, ts: int) -> int:
        """Return the snapshot time for a write that was issued at `ts` and runs on this state.

        The snapshot must include every applied transaction. Validation checks only the entries
        after this state, so a transaction hidden by an earlier snapshot time would go undetected.
        """
        return max(ts, self.last_ts + 1)


def read_metadata(reader: Reader) -> StateMetadata:
    """Return the metadata, or that of an empty state. Raises `Malformed`, `UnsupportedFormat`."""
    raw = reader.get(_KEY)
    return StateMetadata() if raw is None else decode_metadata(raw)


def decode_metadata(raw: bytes) -> StateMetadata:
    """Decode the value of `metadata_pair`. Raises `Malformed` or `UnsupportedFormat`."""
    if not raw:
        raise Malformed("state metadata is empty")
    check_format("the state", raw[0], _FORMAT)
    try:
        return msgspec.msgpack.decode(raw[1:], type=StateMetadata)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise decoding_error("state metadata", error) from error


def metadata_pair(record: StateMetadata) -> tuple[bytes, bytes]:
    """Return the key-value pair that stores `record`."""
    return _KEY, bytes((_FORMAT,)) + msgspec.msgpack.encode(record)


def lease_worker(record: StateMetadata, member: int, process: bytes) -> tuple[StateMetadata, int]:
    """Assign a worker number to a process. Return the updated record and the number.

    A process that already has a lease keeps it. A new process of a member replaces the member's old
    lease and gets a different number. Beyond `LEASES_MAX` leases, the one with the lowest member ID
    is dropped, on the assumption that this member left long ago.
    """
    for lease in record.leases:
        if (lease.member, lease.process) == (member, process):
            return record, lease.worker
    others = [lease for lease in record.leases if lease.member != member][-LEASES_MAX + 1 :]
    held = {lease.worker for lease in record.leases}
    worker = record.next_worker
    while worker in held:
        worker = (worker + 1) % WORKERS_MAX
    leases = sorted([*others, Lease(member, process, worker)], key=lambda lease: lease.member)
    return (
        msgspec.structs.replace(
            record, leases=tuple(leases), next_worker=(worker + 1) % WORKERS_MAX
        ),
        worker,
    )
