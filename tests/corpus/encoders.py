"""Samples of the output of every encoder, for the formats that are stored or sent to a peer.

The samples of a struct are generated from its annotations, so a new type in a union, a new field or
a new enum member appears by itself. Each value is derived from the name of its field. Exchanging
two fields therefore changes the bytes, even if they have the same type.
"""

import enum
import hashlib
import json
import math
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec
from msgspec import inspect as types

from corpus import census
from corpus.layout import DATASET
from faunadb.backup import archive_format, manifest, restore
from faunadb.backup.parts import PartWriter
from faunadb.backup.replay import SegmentSummary
from faunadb.backup.stores import record_seals
from faunadb.cli.export import writer as export
from faunadb.disk import checkpoint, identity, marker_files
from faunadb.disk.stream import blocks, incoming
from faunadb.disk.wal import format as wal
from faunadb.fql.executor.pagination import cursors
from faunadb.fql.importing.messages import BatchResult
from faunadb.fql.wire.bulk import BulkProgress
from faunadb.fql.wire.event_cursors import encode_position
from faunadb.fql.wire.exports import FORMAT_VERSION as EXPORT_FORMAT
from faunadb.model import codec, fencing, value_codec
from faunadb.model.audit import AuditRecord
from faunadb.model.collation import COLLATION_VERSION
from faunadb.model.loads import Load
from faunadb.model.role import Role
from faunadb.model.values import TRANSACTION_TIME, Date, Long, Ref, Time, Uuid, Value
from faunadb.model.words import DEFAULT_LANGUAGE, RULES_VERSION, analyzer_version
from faunadb.net import frames, snapshot_transfer
from faunadb.node.activity.models import ID_PATTERN
from faunadb.node.routing import error_codec
from faunadb.node.routing import messages as node_messages
from faunadb.raft import messages as raft_messages
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Term,
    decode_configuration,
    encode_configuration,
)
from faunadb.raft.records import encode_records
from faunadb.server import fencing as fencing_service
from faunadb.server import load_sharing, root_secret_notices, root_secrets, time_keeper
from faunadb.server.monitoring import activity, cluster_status, findings
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import order_key
from faunadb.store.replicated import metadata
from support.node import Cluster

Samples = Iterator[tuple[str, bytes]]
_NESTING_MAX = 6  # Deeper collections are empty, and deeper optional values are None.
_TIMESTAMP_MIN = 10**15


# ---------------------------------------------------------------- generated values


class _Generator:
    """A generator of one value. Every union, enum and literal takes its alternative `variant`."""

    def __init__(self, variant: int) -> None:
        self._variant = variant
        self.variants = 1  # The most alternatives that were met.

    def value(self, kind: types.Type, path: tuple[str, ...]) -> Any:  # noqa: PLR0911
        is_deep = len(path) > _NESTING_MAX
        match kind:
            case types.StructType(cls=cls, fields=fields):
                return cls(**{f.name: self.value(f.type, (*path, f.name)) for f in fields})
            case types.NamedTupleType(cls=cls, fields=fields):
                return cls(*[self.value(f.type, (*path, f.name)) for f in fields])
            case types.UnionType(types=members):
                present = [each for each in members if not isinstance(each, types.NoneType)]
                is_none = is_deep and kind.includes_none
                return None if is_none else self.value(self._choose(present), path)
            case types.TupleType(item_types=items):
                return tuple(self.value(item, (*path, str(n))) for n, item in enumerate(items))
            case types.VarTupleType() | types.ListType():
                count = kind.min_length or int(not is_deep)
                found = [self.value(kind.item_type, (*path, str(n))) for n in range(count)]
                return found if isinstance(kind, types.ListType) else tuple(found)
            case types.DictType(key_type=key, value_type=item):
                return {self.value(key, (*path, "key")): self.value(item, (*path, "value"))}
        return self._scalar(kind, path)

    def _scalar(self, kind: types.Type, path: tuple[str, ...]) -> Any:
        seed = ".".join(path).encode()
        number = zlib.crc32(seed)
        match kind:
            case types.EnumType() | types.LiteralType():
                return self._choose(
                    [*(kind.cls if isinstance(kind, types.EnumType) else kind.values)]
                )
            case types.BoolType():
                self.variants = max(self.variants, 4)  # These tell up to 16 flags apart.
                return bool(number >> self._variant & 1)
            case types.IntType():
                lowest = max(kind.ge or 0, 1)
                return lowest + number % min((kind.le or 60_000) - lowest + 1, 60_000)
            case types.FloatType():
                return min(number / 8, kind.le or math.inf)
            case types.StrType():
                return f"q{number:012x}" if kind.pattern == ID_PATTERN else f"{number:08x}"
            case types.BytesType() | types.MemoryViewType():
                return hashlib.blake2b(seed, digest_size=16).digest()
        raise AssertionError(f"cannot generate {'.'.join(path)} of {kind}; extend `_Generator`")

    def _choose(self, alternatives: list[Any]) -> Any:
        self.variants = max(self.variants, len(alternatives))
        return alternatives[self._variant % len(alternatives)]


def examples(annotation: Any) -> Iterator[tuple[str, Any]]:
    """Yield named values of each struct in a union: all its variants, and one with defaults."""
    root = types.type_info(annotation)
    for kind in root.types if isinstance(root, types.UnionType) else (root,):
        assert isinstance(kind, types.StructType)
        name, variant, variants = kind.cls.__name__.lstrip("_"), 0, 1
        while variant < variants:
            generator = _Generator(variant)
            value = generator.value(kind, ())
            yield f"{name} {variant}", value
            variant, variants = variant + 1, max(variants, generator.variants)
        required = {each.name: getattr(value, each.name) for each in kind.fields if each.required}
        yield f"{name} with defaults", kind.cls(**required)


def fields_of(value: Any) -> Any:
    """Convert a value to JSON in which the fields of every struct have their names."""
    match value:
        case msgspec.Struct():
            fields = msgspec.structs.asdict(value).items()
            return {name: fields_of(each) for name, each in fields if each is not msgspec.UNSET}
        case tuple() | list():
            return [fields_of(each) for each in value]
        case dict():
            return {str(key): fields_of(each) for key, each in value.items()}
        case enum.Enum():
            return value.name
        case bytes() | memoryview():
            return value.hex()
    return value


# ---------------------------------------------------------------- formats of structs


@dataclass(frozen=True)
class StructFormat:
    """The structs in `annotation`, and their codec. `repair` makes a generated value valid."""

    version: int
    annotation: Any
    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]
    repair: Callable[[Any], Any] = lambda value: value


def _plain(version: int, annotation: Any, module: Any = msgspec.msgpack) -> StructFormat:
    return StructFormat(version, annotation, module.encode, partial(module.decode, type=annotation))


def _marker(magic: bytes, kind: type[msgspec.Struct]) -> StructFormat:
    encode, decode = marker_files.encode_marker, marker_files.decode_marker
    return StructFormat(
        marker_files.FORMAT_VERSION, kind, partial(encode, magic), partial(decode, magic, kind)
    )


def _with_valid_entries(message: Any) -> Any:
    if not isinstance(message, raft_messages.AppendEntries):
        return message
    entry = Entry.make(message.term, Index(message.prev.index + 1), EntryKind.DATA, b"payload")
    previous = EntryId(message.term, message.prev.index)
    return msgspec.structs.replace(message, prev=previous, block=entry.raw)


_LOG, _WIRE, _STATE = codec.FORMAT_VERSION, frames.WIRE_VERSION, metadata._FORMAT
_REPORTS = cluster_status.ReportRequest | cluster_status.ReportResponse
STRUCT_FORMATS = {
    "log payload": StructFormat(_LOG, codec.Payload, codec.encode_payload, codec.decode_payload),
    "configuration": StructFormat(_LOG, Configuration, encode_configuration, decode_configuration),
    "audit record": _plain(_LOG, AuditRecord),
    "load record": _plain(_LOG, Load),
    "WAL header": StructFormat(
        wal.FORMAT_VERSION,
        wal.SegmentHeader,
        wal.encode_header,
        wal.decode_header,
        partial(msgspec.structs.replace, salt=b"saltsalt", previous_end=4096, size_bytes=1 << 20),
    ),
    "state metadata": StructFormat(
        _STATE,
        metadata.StateMetadata,
        lambda record: metadata.metadata_pair(record)[1],
        metadata.decode_metadata,
    ),
    "import receipt": _plain(_STATE, BatchResult),
    "bulk run": _plain(_STATE, BulkProgress),
    "IDENTITY": _marker(identity.MAGIC, identity._IdentityFile),
    "CHECKPOINT": _marker(checkpoint.MAGIC, checkpoint.Checkpoint),
    "PARTIAL": _marker(incoming._MAGIC, incoming.Partial),
    "RESTORING": _marker(restore._MAGIC_OPTIONS, restore.RestoreOptions),
    "RESTORED": _marker(restore._MAGIC_RESULT, restore.RestoreResult),
    "ROOT_GENERATION": _marker(root_secrets._MAGIC, root_secrets._Recorded),
    "CLOCK": _marker(time_keeper._MAGIC, time_keeper._SavedTime),
    "LEASE": _marker(fencing_service._MAGIC, fencing_service._SavedLease),
    "FINDINGS": _marker(findings._MAGIC, findings._Saved),
    "backup manifest": _plain(manifest.FORMAT, manifest.Manifest, msgspec.json),
    "read point": _plain(_LOG, archive_format.ReadPointRecord, msgspec.json),
    "archive gap": _plain(_LOG, archive_format.Gap, msgspec.json),
    "segment summary": _plain(_LOG, SegmentSummary, msgspec.json),
    "role record": _plain(_LOG, Role, msgspec.json),
    "fencing record": _plain(fencing.RECORD_FORMAT, fencing.Record, msgspec.json),
    "fencing seals": _plain(fencing.RECORD_FORMAT, record_seals._Seals, msgspec.json),
    "export manifest": _plain(EXPORT_FORMAT, export.Manifest, msgspec.json),
    "peer hello": StructFormat(_WIRE, frames.Hello, frames.encode_body, frames.decode_hello),
    "peer rejection": StructFormat(
        _WIRE, frames.Rejection, frames.encode_body, frames.decode_rejection
    ),
    "peer Raft message": StructFormat(
        _WIRE,
        raft_messages.Message,
        raft_messages.encode_message,
        raft_messages.decode_message,
        _with_valid_entries,
    ),
    "peer node message": StructFormat(
        _WIRE,
        node_messages.NodeMessage,
        node_messages.encode_node_message,
        node_messages.decode_node_message,
    ),
    "peer status message": _plain(_WIRE, _REPORTS),
    "peer activity message": _plain(
        activity.ACTIVITY_FORMAT, activity._Request | activity._Response
    ),
    "peer load message": _plain(load_sharing.LOAD_FORMAT, load_sharing.LoadReport),
    "peer root secret notice": _plain(
        root_secret_notices.NOTICE_FORMAT, root_secret_notices.Notice
    ),
    **{
        f"peer snapshot {kind.__name__}": StructFormat(
            blocks.FORMAT, kind, blocks.encode, partial(blocks.decode, kind=kind)
        )
        for kind in (blocks.Offer, blocks.Acceptance, blocks.Block, blocks.Position)
    },
}


# ---------------------------------------------------------------- other formats


def _wal_frames(_inputs: Any) -> Samples:
    state = HardState(Term(5), MemberId(2), Index(9))
    entries = tuple(Entry.make(Term(4), Index(10 + kind), kind, b"payload") for kind in EntryKind)
    operations: dict[type, Any] = {
        wal.Append: wal.Append(entries),
        wal.Truncate: wal.Truncate(Index(10)),
        wal.Restart: wal.Restart(EntryId(Term(4), Index(9))),
    }
    for kind in wal.Operation.__args__:
        yield kind.__name__, wal.encode_data(state, [operations[kind]])
    yield "mirror", wal.encode_mirror(state)
    for kind in wal.FrameKind:
        for flag in wal.FrameFlag:
            frame, _ = wal.encode_frame(kind, flag, 3, b"payload", wal.crc_seed(b"saltsalt"))
            yield f"{kind.name} {flag.name}", frame


def _peer_frames(_inputs: Any) -> Samples:
    for kind in frames.FrameType:
        yield kind.name, frames.encode_frame(kind, frames.encode_count(258))
    yield from ((f"outcome {each.name}", each.value) for each in snapshot_transfer.Outcome)
    for name, error in error_codec._ERROR_TYPES.items():
        yield f"refusal {name}", error_codec.encode_refusal(error("message"))
    yield "kinds", bytes([node_messages.NODE_MESSAGE_KIND, cluster_status.STATUS_MESSAGE_KIND])


def _backup_objects(_inputs: Any) -> Samples:
    """Yield the contents before compression, which may differ between versions of zstd."""
    writer = PartWriter(1, "0a1b2c3d")
    writer.add([(b"a", b"1"), (b"b", b"22")])
    part, block = writer.finish()
    yield "part", census.decompress(bytes(block))
    yield "part name", part.name.encode()
    yield "archived entries", encode_records([Entry.make(Term(4), Index(10), EntryKind.DATA, b"p")])


def _values(_inputs: Any) -> Samples:
    values: list[Value] = [None, True, 1, Long(1), 1.0, "a", b"a", [1], {"a": 1}]
    values += [Time(1_000_000_001), Date(-1), Uuid(bytes(range(16))), Ref(1024, 5)]
    for value in values:
        yield type(value).__name__, value_codec.encode_value(value)
        yield f"sort key of {type(value).__name__}", order_key(value)
    yield "TransactionTime", value_codec.encode_value(TRANSACTION_TIME)


def _state_pairs(inputs: dict[str, list[str]]) -> Samples:
    """Yield a digest of the pairs of each collection and index, and the bodies of tokens.

    Timestamps and the versions of the text analysis are left out.
    """
    leader = Cluster().elect()
    for statement in inputs["layout"]:
        leader.data(statement)
    leader.cluster.tick(100)  # The state receives the applied pairs.
    analyzer = value_codec.encode_value(analyzer_version(DEFAULT_LANGUAGE))
    lines = defaultdict[bytes, list[bytes]](list)
    with leader.kv.read() as reader:
        for key, raw in reader.scan(keys.DOCUMENTS, keys.successor(keys.INDEXES)):
            value = mvcc.uncompressed(raw).replace(analyzer, b"")
            if not _has_timestamp(key, raw):
                lines[key[: keys.HEAD_BYTES]].append(key[: -keys.SUFFIX_BYTES] + b"=" + value)
    for head, found in lines.items():
        name = "{} of database {}, number {}".format(head[:1].decode(), *keys.key_owner(head))
        yield name, hashlib.sha256(b"\n".join(found)).digest()
    yield "imported version", mvcc.with_original_ts(mvcc.encode_version({}, None), 258)
    yield "other keys", keys.usage_key(1) + keys.schema_prefix(2) + keys.suffix(3)


def _has_timestamp(key: bytes, raw: bytes) -> bool:
    """Return whether a pair is an index entry for the time of its own transaction."""
    return key.startswith(keys.INDEXES) and mvcc.PLACEHOLDER in raw


def _tokens(inputs: dict[str, list[str]]) -> Samples:
    leader = Cluster().elect()
    for statement in inputs["layout"]:
        leader.data(statement)
    tokens = [leader.data(census.first_cursor(each)) for each in inputs["paginated"]]
    tokens += [leader.data(each) for each in inputs["event_sources"]]
    for number, token in enumerate(tokens):
        body = _without_times(census.token_body(token, b"k" * cursors.KEY_BYTES))
        yield f"token {number}", value_codec.encode_value(body)
    yield "event cursor", encode_position(_TIMESTAMP_MIN, 3).encode()


def _without_times(value: Any) -> Any:
    match value:
        case ["k", str()]:  # an encrypted cursor
            return ["k"]
        case list():
            return [_without_times(each) for each in value]
    return 0 if type(value) is int and value > _TIMESTAMP_MIN else value


BYTE_FORMATS: dict[str, tuple[list[int], Callable[[Any], Samples]]] = {
    "WAL frame": ([wal.FORMAT_VERSION], _wal_frames),
    "peer frame": ([_WIRE], _peer_frames),
    "backup object": ([manifest.FORMAT], _backup_objects),
    "value": ([_STATE, COLLATION_VERSION], _values),
    "state pairs": ([_STATE, COLLATION_VERSION, RULES_VERSION], _state_pairs),
    "token": ([cursors.VERSION], _tokens),
}


# ---------------------------------------------------------------- the record


def record(inputs: dict[str, list[str]] | None = None) -> dict[str, Any]:
    """Return the contents of `encodings.json`. `inputs` default to those of `dataset.yaml`."""
    inputs = inputs or {name: DATASET[name] for name in ("layout", "paginated", "event_sources")}
    formats: dict[str, Any] = {}
    for name, form in STRUCT_FORMATS.items():
        samples: dict[bytes, Any] = {}
        for label, generated in examples(form.annotation):
            value = form.repair(generated)
            data = bytes(form.encode(value))
            samples.setdefault(data, (label, {"bytes": data.hex(), "fields": fields_of(value)}))
        formats[name] = {"versions": [form.version], "samples": dict(samples.values())}
    for name, (versions, encode) in BYTE_FORMATS.items():
        found = {label: {"bytes": data.hex()} for label, data in encode(inputs)}
        formats[name] = {"versions": versions, "samples": found}
    recorded = {"feature_level": codec.FEATURE_LEVEL, "inputs": inputs, "formats": formats}
    return dict(json.loads(json.dumps(recorded)))


def changed_samples(old: dict[str, Any], new: dict[str, Any]) -> list[str]:
    """Return the samples that two results of `record` do not share, as "format: sample"."""
    before, after = _flattened(old), _flattened(new)
    return sorted(name for name in {*before, *after} if before.get(name) != after.get(name))


def unversioned_changes(old: dict[str, Any], new: dict[str, Any]) -> list[str]:
    """Return the `changed_samples` for which neither the feature level nor a version has risen."""
    if new["feature_level"] > old["feature_level"]:
        return []
    raised = {
        name
        for name, form in old["formats"].items()
        if new["formats"].get(name, form)["versions"] > form["versions"]
    }
    return [each for each in changed_samples(old, new) if each.partition(":")[0] not in raised]


def _flattened(recorded: dict[str, Any]) -> dict[str, str]:
    return {
        f"{name}: {label}": sample["bytes"]
        for name, form in recorded["formats"].items()
        for label, sample in form["samples"].items()
    }
