"""What this version does with the additions of a later one.

See "How formats grow" in `docs/internals/storage-formats.md`. An added field is ignored, and an
added kind is refused or ignored, but neither counts as damage.
"""

import hashlib
import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, get_args

import msgspec
import pytest

from fauna_operator.model import MemberResponse
from faunadb.backup import archive_format, manifest, replay
from faunadb.backup.progress import Progress
from faunadb.backup.stores.encryption import MAGIC, Refused, decrypt, is_encrypted
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.backup.verify import find_manifest
from faunadb.cli.results import BackupResult
from faunadb.disk.checkpoint import Checkpoint
from faunadb.disk.stream import blocks
from faunadb.errors import OutcomeUnknown, TooManyPending, UnsupportedFormat
from faunadb.model import codec
from faunadb.model.fencing import Holder, Record
from faunadb.model.migration_steps import Drop, decode_steps, encode_steps
from faunadb.model.role import Role
from faunadb.net import frames
from faunadb.node.admin.models import REPORT_FORMAT
from faunadb.node.routing.error_codec import decode_refusal
from faunadb.node.routing.messages import decode_node_message
from faunadb.raft.messages import decode_message
from faunadb.store.replicated.idempotency import request_pairs
from faunadb.store.replicated.metadata import StateMetadata, decode_metadata, metadata_pair
from fuzz.decoders import catalogue
from support.backup import CLUSTER_ID, apply_log
from support.backup.history import History
from support.store import LogEntry, MemoryKeyValue

LOG_VERSION = bytes((codec.FORMAT_VERSION,))
RESPONSE = codec.QueryResponse(200, b"1", "", 7, 3)
REQUEST = codec.RequestId(1, bytes(16))


def grown(value: Any) -> Any:
    """Return `value` as plain data, with one more field in each of its structs."""
    if isinstance(value, msgspec.Struct):
        config, fields = value.__struct_config__, map(grown, msgspec.structs.astuple(value))
        if config.array_like:
            return [*([] if config.tag is None else [config.tag]), *fields, "later"]
        named = zip(value.__struct_encode_fields__, fields, strict=True)
        return {**{key: each for key, each in named if each is not msgspec.UNSET}, "later": 1}
    return list(map(grown, value)) if isinstance(value, list | tuple) else value


def packed(value: object) -> bytes:
    return msgspec.msgpack.encode(grown(value))


def as_type(kind: type) -> Callable[[bytes], object]:
    return partial(msgspec.msgpack.decode, type=kind)


# A decoder, the bytes that precede its MessagePack, and a value.
RECORDS: list[tuple[Callable[[bytes], object], bytes, object]] = [
    *((codec.decode_payload, LOG_VERSION, each) for each in catalogue.PAYLOADS),
    *((decode_message, b"", each) for each in catalogue.RAFT_MESSAGES),
    *((decode_node_message, b"", each) for each in catalogue.NODE_MESSAGES),
    (frames.decode_hello, b"", frames.decode_hello(catalogue.HELLO)),
    (frames.decode_rejection, b"", frames.Rejection(frames.RejectReason.BUSY, "")),
    (decode_metadata, metadata_pair(StateMetadata())[1][:1], StateMetadata()),
    (
        partial(blocks.decode, kind=blocks.Block),
        bytes((blocks.FORMAT,)),
        blocks.Block(blocks.Position(), blocks.Position()),
    ),
    (as_type(Checkpoint), b"", catalogue.CHECKPOINT),
    (as_type(Role), b"", Role()),
    (as_type(Record), b"", Record(id="r", epoch=1, state="Held", holder=Holder("a", "c", 1, "s"))),
]


@pytest.mark.parametrize(
    ("decode", "head", "value"), RECORDS, ids=[type(value).__name__ for _, _, value in RECORDS]
)
def test_added_fields_are_ignored(
    decode: Callable[[bytes], object], head: bytes, value: object
) -> None:
    assert value == decode(head + packed(value))


# ---------------------------------------------------------------- the log and the state


@pytest.mark.parametrize("kind", get_args(codec.Payload))
def test_payload_can_gain_a_field(kind: type[msgspec.Struct]) -> None:
    """Its tag must stay in the third byte, and its fields must not follow those of a base class."""
    inherited = getattr(kind.__base__, "__struct_fields__", ())

    assert len(kind.__struct_fields__) <= 14
    assert kind.__struct_config__.tag in range(128)
    assert inherited in ((), kind.__struct_fields__)


def test_payload_with_added_fields_is_read_without_decoding_it() -> None:
    data = LOG_VERSION + packed(codec.AuditedTransaction(7, 7, ((b"k", b"v"),), audit=b"record"))

    assert codec.is_audited(data)
    assert (7, b"record") == codec.decode_audit(data)
    assert 1 == codec.written_pairs_count(data)


def test_field_added_to_a_response_does_not_change_the_state() -> None:
    """Otherwise an upgraded member would have another state hash, and be replaced as diverged."""

    class LaterResponse(codec.QueryResponse, frozen=True):
        later: int = 0

    now, later = (
        request_pairs([codec.Transaction(7, 7, (), REQUEST, response)])
        for response in (RESPONSE, LaterResponse(*msgspec.structs.astuple(RESPONSE)))
    )

    assert now == later
    assert [7, [200, b"1", "", 7, 3, b"{}"], b""] == msgspec.msgpack.decode(now[0][1])


def test_field_added_to_a_migration_step_is_ignored() -> None:
    steps = (Drop(("a",)),)
    stored: Any = encode_steps(steps)
    stored[0][1].append("later")

    assert steps == decode_steps(stored)


# ---------------------------------------------------------------- peers


def test_added_reason_of_a_rejection_keeps_its_explanation() -> None:
    rejection = frames.decode_rejection(msgspec.msgpack.encode(["later", "why"]))

    assert frames.Rejection(frames.RejectReason.OTHER, "why") == rejection


@pytest.mark.parametrize(("name", "kind"), [("pending", TooManyPending), ("later", OutcomeUnknown)])
def test_added_refusal_is_an_unknown_outcome(name: str, kind: type) -> None:
    error = decode_refusal(msgspec.msgpack.encode([name, "why", None, "later"]))

    assert (kind, "why") == (type(error), str(error))


# ---------------------------------------------------------------- the object store


def test_manifest_with_added_fields_keeps_its_sha256() -> None:
    """The operator records it, and a later restore or verification must find the same."""
    fields = {**grown(catalogue.BACKUP), "digest": "0" * 64}
    block = manifest.insert_digest(json.dumps(fields).encode())

    result = BackupResult.of(manifest.decode_manifest(block, "x"), "checksum")

    assert hashlib.sha256(block).hexdigest() == result.manifest_sha256


@pytest.mark.parametrize("others", [{}, {"later": 1}], ids=["earlier", "later"])
def test_read_point_with_other_fields_is_intact(others: dict[str, int]) -> None:
    fields = {"index": 5, "ts": 9, "sha256": "", **others}
    digest = hashlib.sha256(msgspec.json.encode(fields)).hexdigest()

    record = archive_format.decode_read_point(msgspec.json.encode({**fields, "sha256": digest}))

    assert archive_format.ReadPointRecord(5, 9) == record


@pytest.mark.parametrize("is_dry_run", [False, True])
@pytest.mark.parametrize(
    "payload",
    [
        codec.encode_payload(codec.RaiseFeatureLevel(codec.FEATURE_LEVEL + 1)),
        LOG_VERSION + msgspec.msgpack.encode([99]),
    ],
    ids=["level", "kind"],
)
def test_archive_of_a_later_version_is_too_new(
    tmp_path: Path, payload: bytes, *, is_dry_run: bool
) -> None:
    """The dry run must notice it too, because it precedes a restore's point of no return."""
    objects, state = FolderObjectStore(tmp_path), MemoryKeyValue()
    history = History(objects).write(1)
    history.backup("monday", 2)
    apply_log(state, history.log)
    raised = codec.encode_payload(codec.RaiseFeatureLevel(codec.FEATURE_LEVEL + 1))
    history.log += [LogEntry(1, 3, 1, memoryview(raised)), LogEntry(1, 4, 1, memoryview(payload))]
    history.archive(1, 4)
    backup = find_manifest(objects, CLUSTER_ID, "monday")
    assert backup is not None
    plan = replay.make_plan(objects, backup, replay.Target(index=4))
    run = replay.predict_end if is_dry_run else partial(replay.apply, kv=state)

    with Progress(lambda *_, **__: None) as progress, pytest.raises(UnsupportedFormat):
        run(plan, objects, progress=progress)


def test_segment_with_an_added_kind_of_entry_is_not_damaged(tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path)
    history = History(objects)
    history.log.append(LogEntry(1, 2, 1, memoryview(LOG_VERSION + msgspec.msgpack.encode([99]))))
    (segment,) = archive_format.parse_listing([history.archive(1, 2)]).segments

    with pytest.raises(UnsupportedFormat, match="too-new"):
        replay.transaction_times(objects, segment)


def test_later_encryption_is_not_taken_for_plaintext() -> None:
    block = memoryview(MAGIC[:-1] + b"2" + bytes(64))

    assert is_encrypted(block)
    with pytest.raises(Refused, match=r"unsupported_format: .*FaunaEN2"):
        decrypt(None, "name", block)


# ---------------------------------------------------------------- the admin API


def test_operator_reads_only_the_current_format_of_a_report() -> None:
    report = {"state": "member", "cluster_id": "", "incarnation": 1, "member_id": 1, "later": 1}

    assert 1 == msgspec.convert({**report, "format": REPORT_FORMAT}, MemberResponse).member_id
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({**report, "format": REPORT_FORMAT + 1}, MemberResponse)
