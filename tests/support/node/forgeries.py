"""Forged backups: a valid state in which one ID, number, type, key or encoding has been changed."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, NamedTuple

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.schema import INDEX_MIN, STAGED_ID_BITS, SystemCollection
from faunadb.model.value_codec import decode_value, encode_value
from faunadb.model.values import TRANSACTION_TIME, Date, Ref, Time
from faunadb.node.requests import Caller, Query, SchemaCall
from faunadb.store.keyspace import keys, mvcc
from support.node.loads import Site

SOURCE = "shop"
SCHEMA = """
collection Note {{
  n: Int
  {field}
  text: String?
  link: Any
  history_days {days}
  compute twice = (.n * 2)
  unique [.text]
  check small (.n < 1000)
  index byN {{
    terms [.n]
    aggregates [count, sum(.n)]
  }}
  index sorted {{ values [desc(.twice)] }}
  index words {{ text [.text] }}
  {index}
  {migrations}
}}
{collection}
@role(server) function total() {{ Note.all().count() }}
role reader {{
  membership Note {{ predicate (.n > 0) }}
  privileges Note {{ read {{ predicate (.n < 9) }} }}
}}
access provider id {{
  issuer "id"
  jwks_uri "https://id/keys"
  role reader
}}
"""
MIGRATION = "migrations { add .size\nbackfill .size = 1 }"
DOCUMENTS = """
Note.create({ id: 1, n: 1, text: "one", link: Note.byId(2), ttl: Time.now().add(9, "days") })
Note.create({ id: 2, n: 1, text: "two ".padEnd(2000, "x") })
Credential.create({ document: Note.byId(1) })
Database.create({ name: "eu", limits: { requests_per_second: 1000 }, data: { a: 1 } })
Database.create({ name: "us", mode: "read_only" })
0
"""
# The IDs of internal records, system collections, databases, user collections and indexes.
IDS = (*range(14), 1024, 1025, INDEX_MIN - 1, *range(INDEX_MIN, INDEX_MIN + 7), 2**32 - 1)
NUMBERS = (*IDS, -1, -(2**63), 2**32, 2**63 - 1, 2**64 - 1)
TIMES = (Time(-(2**92)), Time(-1000), Time(2**62), Time(2**92))
REFERENCES = tuple(Ref(coll, doc_id) for coll in (0, 1, 3, 5, 6, 9, 12) for doc_id in (0, 1))
STRINGS = ("", "0", "..", "a/b", "eu", "Key", "admin", "9" * 5000)
OTHER_TYPES: tuple[Any, ...] = (
    *(None, True, 5, float("inf"), "x", b"x", [], [[0]], {}, {"a": 1}, {1: 2}),
    *(Time(0), Date(2**62), Ref(5, 0), TRANSACTION_TIME, datetime(2020, 1, 1, tzinfo=UTC)),
)
SAME_TYPE: dict[type, tuple[Any, ...]] = {int: NUMBERS, Time: TIMES, Ref: REFERENCES, str: STRINGS}
ADDED_FIELDS = ("$backing", "$floor", "$staged", "$steps", "alias", "audience", "audiences", "ttl")
_REMOVED = object()


class Forgery(NamedTuple):
    """The replacement of the pair with `key`. `name` describes it in a failure."""

    name: str
    key: bytes
    pair: mvcc.Pair

    def apply(self, state: dict[bytes, bytes]) -> dict[bytes, bytes]:
        return {key: raw for key, raw in state.items() if key != self.key} | dict([self.pair])


def valid_state() -> dict[bytes, bytes]:
    """Return a state whose database `SOURCE` has each kind of definition, entry and record."""
    site = Site()
    site.run(f"Database.create({{ name: '{SOURCE}', data: {{ a: 1 }} }})")
    first = {"field": "", "days": 1, "index": "", "migrations": "", "collection": ""}
    migrated = first | {"field": "size: Int", "days": 2, "migrations": MIGRATION}
    staged = migrated | {
        "field": "size: 1 | Array<{ a: [Ref<Note>] }>",
        "index": "index bySize { terms [.size] }",
        "collection": "collection New {}",
    }
    _push(site, SCHEMA.format(**first))
    assert 0 == site.run(DOCUMENTS, SOURCE)
    _push(site, SCHEMA.format(**migrated))
    site.leader.member.leadership.is_background_paused = True
    site.run("Collection.create({ name: 'Big' })", f"{SOURCE}/eu")
    site.run("Set.sequence(0, 130).forEach(n => Big.create({ id: n }))", f"{SOURCE}/eu")
    site.run(
        "Big.definition.update({ indexes: { by: { terms: [{ field: '.a' }] } } })", f"{SOURCE}/eu"
    )
    _push(site, SCHEMA.format(**staged), staged=True)
    state = site.pairs()
    big = keys.collection_prefix(2, 1024)  # It needed its documents only to queue the build.
    return {
        key: raw
        for key, raw in state.items()
        if key <= big + bytes(7) + b"\2" or not key.startswith(big)
    }


def forgeries(state: dict[bytes, bytes]) -> Iterator[Forgery]:
    """Yield each change of one part of one version in `state`."""
    for key, raw in state.items():
        if key[:1] not in b"dis":
            continue
        for other in _other_keys(key):
            yield Forgery(f"{key.hex()} has the key {other.hex()}", key, (other, raw))
        for name, other in _other_versions(raw):
            yield Forgery(f"{key.hex()} has {name}", key, (key, other))


def _push(site: Site, text: str, *, staged: bool = False) -> None:
    request = SchemaRequest("update", (("main.fsl", text),), staged=staged)
    response = site.outcome(Query(SchemaCall(request), Caller(path=(SOURCE,))))
    assert 200 == response.http_status, response.data


def _other_keys(key: bytes) -> Iterator[bytes]:
    prefix, suffix = key[: -keys.SUFFIX_BYTES], key[-keys.SUFFIX_BYTES :]
    for ts in (0, 1, keys.key_ts(key) + 1, keys.TS_MAX):
        yield prefix + keys.suffix(ts)
    yield from (key[:-1], key + suffix, prefix + bytes(1) + suffix, prefix[:-8] + suffix)
    if key.startswith(keys.SCHEMA):
        return
    for owner in IDS:
        yield key[: keys.SCOPE_HEAD_BYTES] + owner.to_bytes(4) + key[keys.HEAD_BYTES :]
    staged = [coll << STAGED_ID_BITS | doc_id for coll in SystemCollection for doc_id in (0, 5)]
    is_source = keys.key_owner(key)[1] == SystemCollection.SCHEMA_SOURCE
    for doc_id in (*IDS, 2**32, 2**63, 2**64 - 1, *(staged if is_source else ())):
        yield prefix[: -keys.ID_BYTES] + doc_id.to_bytes(keys.ID_BYTES) + suffix


def _other_versions(stored: bytes) -> Iterator[tuple[str, bytes]]:
    yield "no value", b""
    yield "a deletion", mvcc.DELETED
    yield "half of its value", stored[: len(stored) // 2]
    yield "trailing bytes", stored + b"\xc0"
    for tag in range(16):
        yield f"the tag {tag}", bytes([tag]) + stored[1:]
    if stored == mvcc.DELETED:
        return
    raw = mvcc.uncompressed(stored)
    offset = mvcc.PAYLOAD_OFFSETS[raw[0]]
    header, payload = raw[:offset], decode_value(raw[offset:])
    for time in TIMES:
        yield f"the TTL {time}", mvcc.encode_version(payload, time)
    yield "a deep value", header + b"\x81\xa1a" * 600 + b"\x01"
    yield "an unknown extension", header + b"\x81\xa1a\xd4\x09\x00"
    yield "a compressed value", mvcc.compressed(header + encode_value({"a": "x" * 2000}))
    for path, value in _other_values(payload):
        yield path, header + encode_value(None if value is _REMOVED else value)


def _other_values(value: Any) -> Iterator[tuple[str, Any]]:
    """Yield `value` with one part replaced, removed or added, and a description of that."""
    yield " removed", _REMOVED
    for other in (*SAME_TYPE.get(type(value), ()), *OTHER_TYPES):
        yield f" = {other!r:.40}", other
    if isinstance(value, dict):
        for name, item in value.items():
            for path, other in _other_values(item):
                changed = {**value, name: other}
                yield f".{name}{path}", {k: v for k, v in changed.items() if v is not _REMOVED}
        for name in ADDED_FIELDS if "name" in value else ():
            for other in (-1, 2**62, "x", {"a": "b"}, [{"id": 5}]):
                yield f".{name} = {other!r}", {**value, name: other}
    if isinstance(value, list):
        yield " repeated", value * 2
        for position, item in enumerate(value):
            for path, other in _other_values(item):
                items = [*value[:position], other, *value[position + 1 :]]
                yield f"[{position}]{path}", [each for each in items if each is not _REMOVED]
