"""The kinds of record that the code declares, and those that the files of a corpus contain.

Both are sets of descriptions such as "log payload Promote". The declared kinds come from unions,
enums, tables and constants, so a new kind is missed until `dataset.yaml` or `writer.py` writes it.
"""

import base64
import contextlib
import enum
import gzip
import inspect
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, get_args, get_origin, get_type_hints
from unittest.mock import Mock

import msgspec
import zstandard
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from corpus.layout import ROOT
from faunadb.backup.manifest import MANIFEST, decode_manifest
from faunadb.backup.parts import read_part
from faunadb.backup.stores import encryption
from faunadb.backup.stores.record_store import RecordObjects
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.identity import read_identity
from faunadb.disk.wal import format as wal
from faunadb.errors import Malformed
from faunadb.fql.executor.pagination import cursors
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import SETS
from faunadb.model import codec, value_codec
from faunadb.model.schema import CollectionDefinition, FunctionDefinition, SystemCollection
from faunadb.model.values import Value, nested_values
from faunadb.raft.entries import Entry, EntryKind
from faunadb.raft.records import decode_records
from faunadb.store.horizon import INTERNAL
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.schema import load_schema
from support.disk.streams import read_unlocked
from support.store import MemoryKeyValue

Pair = tuple[bytes, bytes]


# ---------------------------------------------------------------- reading the files


def wal_entries(directory: Path) -> list[Entry]:
    """Return the entries that the segments of a data directory append."""
    entries: list[Entry] = []
    for path in sorted(directory.glob("wal/0*.wal")):
        data, offset = path.read_bytes(), wal.SECTOR_BYTES
        seed = wal.crc_seed(wal.decode_header(data[:offset]).salt)
        with contextlib.suppress(Malformed):  # the end of the frames
            while frame := wal.decode_frame(data, offset, seed):
                offset = frame.end
                is_data = frame.kind is wal.FrameKind.DATA
                for operation in wal.decode_data(frame.payload)[1] if is_data else ():
                    entries += operation.entries if isinstance(operation, wal.Append) else ()
    return entries


def payloads(entries: Iterable[Entry]) -> list[codec.Payload]:
    return [codec.decode_payload(each.payload) for each in entries if each.kind == EntryKind.DATA]


def stored_objects(data: Path) -> Iterator[tuple[Path, bytes]]:
    """Yield the decrypted objects of all stores in the unpacked folder `data`."""
    keyring = encryption.read_keyring(data / "keys")
    for store in sorted((data / "stores").iterdir()):
        for path in sorted(each for each in store.rglob("*") if each.is_file()):
            block = memoryview(path.read_bytes())
            if encryption.is_encrypted(block):
                block = memoryview(encryption.decrypt(keyring, str(path.relative_to(store)), block))
            yield path, bytes(block)


def readable_contents(data: Path) -> Iterator[tuple[Path, bytes]]:
    """Yield all files, and then their decrypted and decompressed contents."""
    yield from ((path, path.read_bytes()) for path in data.rglob("*") if path.is_file())
    yield from ((path, gzip.decompress(path.read_bytes())) for path in data.rglob("*.gz"))
    for path, block in stored_objects(data):
        yield path, decompress(block) if path.suffix == ".zst" else block


def decompress(block: bytes) -> bytes:
    return zstandard.ZstdDecompressor().decompressobj().decompress(block)


def _archived_entries(objects: dict[Path, bytes]) -> Iterator[Entry]:
    for path, block in objects.items():
        if path.match("log/*/*.zst"):
            yield from decode_records(decompress(block))


def backups(objects: dict[Path, bytes]) -> Iterator[list[Pair]]:
    """Yield the pairs of each backup among the result of `stored_objects`."""
    for path in (each for each in objects if each.name == MANIFEST):
        yield [
            pair
            for part in decode_manifest(objects[path], str(path)).parts
            for pairs in read_part(part, memoryview(objects[path.with_name(part.name)]), str(path))
            for pair in pairs
        ]


def _states(data: Path) -> Iterator[list[Pair]]:
    for state in sorted(data.glob("directories/*/state-*")):
        with read_unlocked(state) as reader:
            yield list(reader.scan(b"\0", b"\xff"))


def read_fencing_record(path: Path, key_dir: Path) -> Any:
    """Read a record as a member does, and return its fields."""
    store = Mock(get_versioned=lambda *_: (memoryview(path.read_bytes()), ("etag", "")))
    found = RecordObjects(store, key_dir).read(path.stem)
    assert found.record is not None, found.problem
    return msgspec.json.decode(msgspec.json.encode(found.record))


def identity_of(directory: Path) -> Any:
    with contextlib.closing(DirectoryFiles(directory, read_only=True)) as files:
        return read_identity(files)


def restore_arguments(
    data: Path, restore: dict[str, Any], target: Path, cluster_id: str, name: str
) -> list[str]:
    """Return the command that carries out one of the `restores` of `answers.json`."""
    key = [f"--encryption-key-dir={data}/keys"] if restore["store"] == "encrypted" else []
    return [
        *("backup", "restore", f"--store=file://{data}/stores/{restore['store']}", *key),
        *(*restore["options"], f"--data-dir={target}", f"--cluster-id={cluster_id}"),
        *("--incarnation=1", "--member-id=1", f"--name={name}"),
    ]


def first_cursor(source: str) -> str:
    """Return a query for the cursor after the first element of a set."""
    return f"let set = {{\n{source}\n}}\nset.paginate(1).after"


def token_body(token: str, key: bytes) -> Any:
    """Decrypt a cursor or the token of an event source."""
    return value_codec.decode_value(
        AESSIV(key).decrypt(base64.b64decode(token.partition(".")[0]), None)
    )


# ---------------------------------------------------------------- the declared kinds


def _key_constants(pattern: str) -> dict[str, bytes]:
    """Return the constants of one or two bytes in `keys` whose names match `pattern`."""
    return {
        name: value
        for name, value in vars(keys).items()
        if type(value) is bytes and len(value) <= 2 and re.fullmatch(pattern, name)
    }


_PREFIXES = _key_constants(r"[A-Z_]+(?<!_END)(?<!^_)")
_INDEX_CLASSES = {name: _PREFIXES.pop(name) for name in [*_PREFIXES] if name.startswith("_")}


def magic_numbers() -> set[bytes]:
    """Return the magic number of each kind of file in the source."""
    sources = (path.read_text() for path in (ROOT / "database/faunadb").rglob("*.py"))
    return {each.encode() for text in sources for each in re.findall(r'(?i)b"(fauna\w{3})"', text)}


def declared_kinds() -> set[str]:
    """Return the kinds of record that this version can store."""
    tags = [0, *mvcc.PAYLOAD_OFFSETS, *(tag | mvcc.COMPRESSED for tag in mvcc.PAYLOAD_OFFSETS)]
    captured = re.findall(r'case \["(.)", ', inspect.getsource(cursors))
    return {
        *(f"log entry {kind.name}" for kind in EntryKind),
        *(f"log payload {kind.__name__}" for kind in get_args(codec.Payload)),
        *(f"replayed {kind.__name__}" for kind in get_args(codec.Change)),
        *(f"key {name}" for name in _PREFIXES),
        *(f"index key {name}" for name in _INDEX_CLASSES),
        *(f"system collection {int(number)}" for number in (INTERNAL, *SystemCollection)),
        *(f"version tag {tag}" for tag in tags),
        *(f"value {(get_origin(kind) or kind).__name__}" for kind in get_args(Value)),
        *(f"file {magic.decode()}" for magic in magic_numbers()),
        *(f"set in a cursor {tag}" for tag in (*SETS, SearchSet.tag)),
        *(f"value in a cursor {tag}" for tag in captured),
        *_declared_parts(CollectionDefinition | FunctionDefinition, set()),
    }


def _declared_parts(annotation: Any, seen: set[Any]) -> Iterator[str]:
    """Yield the structs, their optional fields and the enum members that a type can hold."""
    if not isinstance(annotation, type) or get_origin(annotation):
        for each in get_args(annotation):
            yield from _declared_parts(each, seen)
    elif issubclass(annotation, enum.Enum):
        yield from (f"schema {annotation.__name__}.{each.name}" for each in annotation)
    elif issubclass(annotation, msgspec.Struct) and annotation not in seen:
        seen.add(annotation)
        yield f"schema {annotation.__name__}"
        yield from (f"schema {annotation.__name__}.{name}" for name in _defaults(annotation))
        for each in get_type_hints(annotation, localns={"Value": Any}).values():
            yield from _declared_parts(each, seen)


def _defaults(kind: type[msgspec.Struct]) -> dict[str, Any]:
    return dict(zip(kind.__struct_fields__[::-1], kind.__struct_defaults__[::-1], strict=False))


# ---------------------------------------------------------------- the stored kinds


def stored_kinds(data: Path, answers: dict[str, Any]) -> set[str]:
    """Return the kinds of record in the unpacked folder `data` and in the tokens of `answers`."""
    objects = dict(stored_objects(data))
    entries = [*_archived_entries(objects)]
    entries += [each for path in data.glob("directories/*") for each in wal_entries(path)]
    decoded = payloads(entries)
    replays = [each for each in decoded if isinstance(each, codec.Replay)]
    files = [path.read_bytes()[:8] for path in data.rglob("*") if path.is_file()]
    key = identity_of(data / "directories/crashed").cursor_key
    tokens = re.findall(r"[A-Za-z0-9+/]{60,}=*", str(answers["stages"]["first tokens"]))
    return {
        *(f"log entry {each.kind.name}" for each in entries),
        *(f"log payload {type(each).__name__}" for each in decoded),
        *(f"replayed {type(each).__name__}" for replay in replays for each in replay.changes),
        *(f"file {magic.decode()}" for magic in magic_numbers().intersection(files)),
        *(kind for pairs in (*backups(objects), *_states(data)) for kind in _kinds_in(pairs)),
        *(kind for token in tokens for kind in _kinds_in_token(token_body(token, key))),
    }


def _kinds_in(pairs: list[Pair]) -> Iterator[str]:
    state = MemoryKeyValue()
    with state.write() as writer:
        writer.put_many(pairs)
    for key, raw in pairs:
        yield from (f"key {name}" for name, start in _PREFIXES.items() if key.startswith(start))
        if key.startswith(keys.INDEXES):
            rest = key[keys.HEAD_BYTES :]
            yield from (f"index key {n}" for n, at in _INDEX_CLASSES.items() if rest.startswith(at))
        elif key.startswith(keys.DOCUMENTS):
            yield from (f"version tag {raw[0]}", f"system collection {keys.key_owner(key)[1]}")
            values = nested_values([version_payload(raw)])
            yield from (f"value {type(each).__name__}" for each in values)
        elif key.startswith(keys.SCHEMA):
            with state.read() as reader:
                scope = int.from_bytes(key[1 : keys.SCOPE_HEAD_BYTES])
                yield from _used_parts(
                    [*load_schema(reader, scope, keys.key_ts(key)).names.values()]
                )


def version_payload(raw: bytes) -> Value:
    """Decode the payload of a version as it is stored. That of a deletion is None."""
    raw = mvcc.uncompressed(raw)
    return value_codec.decode_value(raw[mvcc.PAYLOAD_OFFSETS[raw[0]] :]) if raw[0] else None


def _used_parts(value: Any) -> Iterator[str]:
    name = type(value).__name__
    if isinstance(value, enum.Enum):
        yield f"schema {name}.{value.name}"
    elif isinstance(value, msgspec.Struct):
        yield f"schema {name}"
        changed = (
            f for f, default in _defaults(type(value)).items() if getattr(value, f) != default
        )
        yield from (f"schema {name}.{field}" for field in changed)
        yield from _used_parts(msgspec.structs.astuple(value))
    elif isinstance(value, tuple | list | dict):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _used_parts(each)


def _kinds_in_token(body: Any) -> Iterator[str]:
    for each in nested_values([body]):
        match each:
            case ["s", str(tag), *_]:
                yield from (f"set in a cursor {tag}", "value in a cursor s")
            case [str(tag), *_]:
                yield f"value in a cursor {tag}"
