"""The persistent encoding of the payloads of DATA log entries. Decoders raise only `Malformed`.

Payloads are encoded as tagged arrays, so their tags and field order must not change. Some functions
read the tag from the third byte, which limits a payload to 14 fields and its tag to 127.

Note: a new kind of payload needs a new struct in `Payload` and a higher `FEATURE_LEVEL`. A leader
may write it only once the cluster's feature level is that high, because older members cannot decode
it. A new field goes at the end and keeps its default until then, because older members ignore it.
See "How formats grow" in `docs/internals/storage-formats.md`.

The numbered safety rules are in `docs/internals/safety.md`.
"""

from collections.abc import Iterator, Sequence
from typing import Annotated, cast, get_args

import msgspec

from faunadb.errors import Malformed
from faunadb.model.audit import Denial
from faunadb.model.role import Role, Tenure

FORMAT_VERSION = 5
FEATURE_LEVEL_BASE = 1  # The level of a state until an entry raises it.
FEATURE_LEVEL = 4  # The highest feature level that this program supports.


class PasswordCheck(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The result of comparing a password with a credential. `database` is a path like "/a/b"."""

    database: str
    credential: int
    matched: bool


class HashResult(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The result of hashing a password, which one member computes for another.

    `digest` identifies a stored hash together with the password, and `matched` is the outcome of
    comparing them. If the query sets a password, `new_hash` is that hash, with a new random salt.
    """

    digest: bytes
    matched: bool
    new_hash: str = ""


class QueryResponse(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The response to a query, as fragments of the HTTP response body.

    - `data` is the JSON of the "data" field, or of the "error" field if `http_status` is not 200.
    - `txn_ts` and `schema_version` are in microseconds.
    - `stats` is a JSON object.
    - `static_type` is the type of the query, or "" if it was not type checked.
    - `password_checks` are for throttling. They are neither stored nor sent to the client.
    - `denial` is for the audit log, and is not sent to the client.
    - `plan` is for the slow-query log. It is neither stored nor sent to the client.
    """

    http_status: int
    data: bytes
    summary: str
    txn_ts: int
    schema_version: int
    stats: bytes = b"{}"
    static_type: str = ""
    password_checks: tuple[PasswordCheck, ...] = ()
    denial: Denial | None = None
    plan: str = ""


class RequestId(msgspec.Struct, frozen=True, array_like=True, order=True):
    """The client-chosen identifier that makes a write idempotent (safety rule 5).

    `created_us` is the time at which the client generated it.
    """

    created_us: int
    nonce: bytes  # 16 bytes


class Transaction(msgspec.Struct, frozen=True, tag=1, array_like=True):
    """The writes of one query, committed at `ts` microseconds.

    - `ceiling` raises the timestamp ceiling, like `RaiseCeiling`.
    - `writes` are key-value pairs, each of which is a new version with the timestamp `ts`.
    - `request` is set if the write must be recorded in the idempotency table.
    - `response` is the response to return for a retry. It is None if it exceeds 4 KiB or contains a
      secret, and `response_digest` then holds its SHA-256. A query without writes has neither.
    - `requests_end` evicts the expired idempotency records with lower keys. It is usually empty.
    - `replaces` has a pair for each written document: its position in `writes`, and the timestamp
      of the version that the query saw. That is 0 if the document was absent, deleted or expired.
    - `audit` is empty except in an `AuditedTransaction`.
    - `loaded` are versions with earlier timestamps, of a database that is not published yet (safety
      rule 48).
    """

    ts: int
    ceiling: int
    writes: tuple[tuple[bytes, bytes], ...]
    request: RequestId | None = None
    response: QueryResponse | None = None
    response_digest: bytes = b""
    requests_end: bytes = b""
    replaces: tuple[tuple[int, int], ...] = ()
    audit: bytes = b""
    loaded: tuple[tuple[bytes, bytes], ...] = ()


class AuditedTransaction(Transaction, frozen=True, tag=9, array_like=True):
    """A transaction that changes the catalog. `audit` is an `AuditRecord` in MessagePack.

    It has a tag of its own, so that `is_audited` need not decode the other transactions. It must
    declare no field, because a new field of `Transaction` would take that position.
    """


class TransactionBatch(msgspec.Struct, frozen=True, tag=10, array_like=True):
    """Two or more transactions that commit together, in the order of their timestamps.

    None of them is audited.
    """

    transactions: Annotated[tuple[Transaction, ...], msgspec.Meta(min_length=2)]


class RaiseCeiling(msgspec.Struct, frozen=True, tag=2, array_like=True):
    """A command that allows the leader to issue read timestamps up to `ceiling` (safety rule 9)."""

    ceiling: int


class RemoveVersions(msgspec.Struct, frozen=True, tag=3, array_like=True):
    """A command to garbage collect versions whose timestamps are at most `horizon_us`.

    - Each key in `versions` stands for that version and all older versions of its prefix.
    - `dropped` is a [start, end) range of keys of a dropped collection, index or database.
    """

    horizon_us: int
    versions: tuple[bytes, ...] = ()
    dropped: tuple[bytes, bytes] | None = None


class HashPoint(msgspec.Struct, frozen=True, tag=4, array_like=True):
    """A command that makes every member report its state hash at this entry, for comparison."""


class EnableWrites(msgspec.Struct, frozen=True, tag=5, array_like=True):
    """A command that enables client writes once all voters are present (safety rule 26)."""


class LeaseWorker(msgspec.Struct, frozen=True, tag=6, array_like=True):
    """A command that assigns a process a worker number for document IDs (safety rule 27)."""

    member: int
    process: bytes


class DisableWrites(msgspec.Struct, frozen=True, tag=7, array_like=True):
    """A command that disables client writes until the next `EnableWrites`.

    It is used when a recovery leaves a single member with the only copy of the data.
    """


class RaiseFeatureLevel(msgspec.Struct, frozen=True, tag=8, array_like=True):
    """A command that enables the features of `level`, once every member supports it.

    `audience_bits` is not 0 only in the entry with which a cluster is created. These random bits
    become part of the JWT audience of its root database. They require feature level 4.
    """

    level: int
    audience_bits: int = 0


class Standby(msgspec.Struct, frozen=True, array_like=True):
    """The position of a standby cluster, which accepts no writes (safety rule 37).

    - `source` is the folder of the log archive that it follows. It is "" after a demotion.
    - `term` and `index` are the last replayed entry of that log, or else the end of its own data.
    - `read_ts` is the timestamp of its reads. It has every transaction up to that time.
    - `demoted_us` is the time of the demotion with which the data ends, or 0.
    - `tenure` is the period of the primary that wrote the end of the data.
    """

    source: str
    term: int
    index: int
    read_ts: int
    demoted_us: int = 0
    tenure: Tenure = Tenure()


class Demote(msgspec.Struct, frozen=True, tag=11, array_like=True):
    """A command that makes the cluster a standby. `ts` is the last timestamp that it has issued."""

    ts: int
    role: Role


class Promote(msgspec.Struct, frozen=True, tag=12, array_like=True):
    """A command that makes a standby a primary, whose transactions are all later than `ts`.

    Another cluster whose data has the same `state_hash` can follow the log from this entry on. It
    skips the earlier entries, so `feature_level` repeats the level that they have enabled.
    """

    ts: int
    role: Role
    state_hash: bytes
    feature_level: int = FEATURE_LEVEL_BASE


class SetRole(msgspec.Struct, frozen=True, tag=14, array_like=True):
    """A command that restores a rebuilt cluster's role, or changes the fencing of a primary.

    A standby that remains one keeps its position. A primary that becomes one has no token.
    `ts` is as in `Demote`.
    """

    ts: int
    role: Role


RoleEntry = Demote | Promote | SetRole
Change = Transaction | AuditedTransaction | TransactionBatch | RemoveVersions


class Replay(msgspec.Struct, frozen=True, tag=13, array_like=True):
    """The changes in consecutive entries of a standby's source, and the position after them.

    Each change is applied as the source applied it, so the state hashes stay equal. `ceiling` is
    the source's timestamp ceiling, and is not below `standby.read_ts`.
    """

    standby: Standby
    ceiling: int
    changes: tuple[Change, ...]


Command = (
    RaiseCeiling
    | RemoveVersions
    | HashPoint
    | EnableWrites
    | LeaseWorker
    | DisableWrites
    | RaiseFeatureLevel
    | RoleEntry
)
Payload = Transaction | AuditedTransaction | TransactionBatch | Replay | Command
_VERSION_BYTE = bytes((FORMAT_VERSION,))
_ROUTINE_TAGS = frozenset(
    kind.__struct_config__.tag
    for kind in (Transaction, TransactionBatch, RaiseCeiling, RemoveVersions)
)
_AUDITED_TAG = AuditedTransaction.__struct_config__.tag
_AUDIT_AT = 1 + Transaction.__struct_fields__.index("audit")  # after the tag
_TAGS = frozenset(kind.__struct_config__.tag for kind in get_args(Payload))
_ROLE_TAGS = tuple(each.__struct_config__.tag for each in (Demote, Promote, SetRole))
_TRANSACTION_TAGS = (Transaction.__struct_config__.tag, _AUDITED_TAG)
_WRITES_FIELD = 1 + Transaction.__struct_fields__.index("writes")  # after the tag
_PAIRS_AT = (_WRITES_FIELD, 1 + Transaction.__struct_fields__.index("loaded"))
# The position of the payloads that an encoded payload holds, by its tag.
_PAYLOADS_AT = {TransactionBatch.__struct_config__.tag: 1, Replay.__struct_config__.tag: 3}
_ARRAY_16, _ARRAY_32 = 0xDC, 0xDD  # in MessagePack
_elements = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_BINARY_8, _BINARY_16 = 0xC4, 0xC5  # in MessagePack
_decode_pairs = msgspec.msgpack.Decoder(list[tuple[bytes, bytes]]).decode
_payload_encoder = msgspec.msgpack.Encoder()
_payload_decoder: msgspec.msgpack.Decoder[Payload] = msgspec.msgpack.Decoder(Payload)


def encode_payload(payload: Payload) -> bytes:
    """Encode the payload of a DATA entry as a format version byte followed by MessagePack."""
    return _VERSION_BYTE + _payload_encoder.encode(payload)


def decode_payload(data: bytes | memoryview) -> Payload:
    """Decode a payload. Raises `Malformed` if it is invalid or has an unknown format version."""
    if not data or data[0] != FORMAT_VERSION:
        raise Malformed("the payload has an unknown format version")
    try:
        return _payload_decoder.decode(data[1:])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode payload: {error}") from error


def encode_writes(writes: Sequence[tuple[bytes, bytes]]) -> bytes:
    """Encode a part of a transaction's writes for `join_writes`."""
    return b"".join(map(_payload_encoder.encode, writes))


def join_writes(transaction: Transaction, encoded: bytearray) -> bytes:
    """Turn the `encoded` writes of a transaction into its payload, without copying them."""
    head = encode_payload(msgspec.structs.replace(transaction, writes=()))
    fields = _elements(head[1:])
    array = bytes((_ARRAY_32,)) + len(transaction.writes).to_bytes(4)
    encoded[:0] = b"".join([head[:2], *fields[:_WRITES_FIELD], array])
    encoded += b"".join(fields[_WRITES_FIELD + 1 :])
    return cast("bytes", encoded)  # Raft copies it into the entry.


def split_writes(
    data: bytes | memoryview, count: int
) -> tuple[Transaction, Iterator[list[tuple[bytes, bytes]]]]:
    """Decode a payload that `is_transaction` without its writes.

    The iterator decodes those in parts of `count`. Both raise `Malformed`.
    """
    try:
        fields = _elements(data[1:])
        writes = memoryview(fields[_WRITES_FIELD])
    except (msgspec.DecodeError, IndexError, RecursionError) as error:
        raise Malformed(f"cannot decode payload: {error}") from error
    head = _payload_encoder.encode([*fields[:_WRITES_FIELD], (), *fields[_WRITES_FIELD + 1 :]])
    (transaction,) = transactions_in(decode_payload(bytes(data[:1]) + head))
    return transaction, _decode_writes(writes, count)


def _decode_writes(array: memoryview, count_max: int) -> Iterator[list[tuple[bytes, bytes]]]:
    """Find the end of each part by the lengths of its binaries, because msgspec cannot stop."""
    end = {_ARRAY_16: 3, _ARRAY_32: 5}.get(array[0], 1)
    try:
        while (start := end) < len(array):
            count = 0
            while count < count_max and end < len(array):
                count += 1
                end = _after_binary(array, _after_binary(array, end + 1))
            yield _decode_pairs(bytes((_ARRAY_32,)) + count.to_bytes(4) + array[start:end])
    except (msgspec.DecodeError, IndexError) as error:
        raise Malformed(f"cannot decode payload: {error}") from error


def _after_binary(data: memoryview, at: int) -> int:
    if data[at] == _BINARY_8:
        return at + 2 + data[at + 1]
    start = at + (3 if data[at] == _BINARY_16 else 5)
    return start + int.from_bytes(data[at + 1 : start])


def transactions_in(payload: Payload | None) -> tuple[Transaction, ...]:
    """Return the transactions of a payload in log order. A command has none."""
    if isinstance(payload, TransactionBatch):
        return payload.transactions
    if isinstance(payload, Replay):
        return tuple([each for change in payload.changes for each in transactions_in(change)])
    return (payload,) if isinstance(payload, Transaction) else ()


def written_pairs_count(data: bytes | memoryview) -> int:
    """Count the pairs of an encoded payload, without decoding them. Returns 0 if it is invalid.

    >>> written_pairs_count(encode_payload(Transaction(1, 1, ((b"key", b"value"),) * 20)))
    20
    """
    try:
        return _count_writes(data[1:])
    except msgspec.DecodeError, IndexError, RecursionError:
        return 0  # The state machine reports it.


def _count_writes(payload: bytes | memoryview | msgspec.Raw) -> int:
    fields = _elements(payload)
    tag = memoryview(fields[0])[0]
    if tag in _PAYLOADS_AT:
        return sum(map(_count_writes, _elements(fields[_PAYLOADS_AT[tag]])))
    if tag not in _TRANSACTION_TAGS:
        return 0
    return sum([_array_length(memoryview(fields[at])) for at in _PAIRS_AT if at < len(fields)])


def _array_length(array: memoryview) -> int:
    if array[0] in (_ARRAY_16, _ARRAY_32):
        return int.from_bytes(array[1 : 3 if array[0] == _ARRAY_16 else 5])
    return array[0] & 0x0F


def highest_us_in(payload: Payload | None) -> int:
    """Return the highest timestamp or ceiling in a payload, or 0 if it has none."""
    match payload:
        case RaiseCeiling() | Replay():
            return payload.ceiling
        case Demote(ts) | Promote(ts) | SetRole(ts):
            return ts
    return max([max(each.ts, each.ceiling) for each in transactions_in(payload)], default=0)


def standby_after(
    standby: Standby | None, entry: tuple[int, int], payload: Payload | None
) -> Standby | None:
    """Return a cluster's position after its own `entry`, or None if it is then a primary."""
    match payload:
        case Demote(ts, role):
            return Standby("", *entry, ts, 0 if role.is_fenced else ts, role.tenure)
        case Replay():
            return payload.standby
        case Promote():
            return None
        case SetRole(ts, role):
            return None if role.is_primary else standby or Standby("", *entry, ts)
    return standby


def role_after(role: Role, payload: Payload | None) -> Role:
    """Return a cluster's role after one of its own entries."""
    return payload.role if isinstance(payload, RoleEntry) else role


def payload_of(transactions: Sequence[Transaction]) -> Transaction | TransactionBatch:
    """Return the payload that holds one or more transactions."""
    return transactions[0] if len(transactions) == 1 else TransactionBatch(tuple(transactions))


def is_routine(data: bytes | memoryview) -> bool:
    """Return whether an encoded payload only changes documents or raises the timestamp ceiling.

    Note: a transaction that is not audited can still change a schema, as an index build does.
    """
    return len(data) > 2 and data[2] in _ROUTINE_TAGS


def is_of_unknown_kind(data: bytes | memoryview) -> bool:
    """Return whether an encoded payload has a tag that only a later version can have written."""
    return len(data) > 2 and data[0] == FORMAT_VERSION and data[2] not in _TAGS


def is_transaction(data: bytes | memoryview) -> bool:
    """Return whether an encoded payload is a single transaction, which may be audited."""
    return len(data) > 2 and data[2] in _TRANSACTION_TAGS


def is_audited(data: bytes | memoryview) -> bool:
    """Return whether an encoded payload is an `AuditedTransaction`."""
    return data[2] == _AUDITED_TAG  # after the format version and the array's header


def changes_role(data: bytes | memoryview) -> bool:
    """Return whether an encoded payload is a `RoleEntry`."""
    return len(data) > 2 and data[0] == FORMAT_VERSION and data[2] in _ROLE_TAGS


def decode_audit(data: bytes | memoryview) -> tuple[int, bytes]:
    """Return `ts` and `audit` of an encoded `AuditedTransaction`, without decoding its writes."""
    fields = msgspec.msgpack.decode(data[1:], type=list[msgspec.Raw])
    return msgspec.msgpack.decode(fields[1]), msgspec.msgpack.decode(fields[_AUDIT_AT])
