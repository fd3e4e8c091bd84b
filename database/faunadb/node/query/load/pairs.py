"""The check of the pairs in one part of a load, which are untrusted input.

Members read the keys, the tags and the TTLs of all versions outside any failure boundary, so this
module checks them. It also checks the structure of each payload, because a decoder allocates the
sizes that a payload declares. Only queries of the loaded database interpret the values of documents
and index entries, and those queries fail alone. See safety rule 50 in `docs/internals/safety.md`.
"""

from collections.abc import Sequence
from operator import itemgetter

import msgspec

from faunadb.errors import Malformed
from faunadb.model.loads import LOADED_COLLECTIONS, Load
from faunadb.model.schema import (
    CREDENTIALS,
    INDEX_MIN,
    USER_COLLECTION_MAX,
    USER_COLLECTION_MIN,
)
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import is_ascending, value_of
from faunadb.store.keyspace.ports import KEY_BYTES_MAX

_head_of = itemgetter(slice(keys.HEAD_BYTES))
_suffix_of = itemgetter(slice(-keys.SUFFIX_BYTES, None))
_skip_value = msgspec.msgpack.Decoder(msgspec.Raw).decode
_VERSION_KEY_BYTES = keys.HEAD_BYTES + keys.ID_BYTES + keys.SUFFIX_BYTES
_KEY_LENGTHS = {
    keys.DOCUMENTS: range(_VERSION_KEY_BYTES, _VERSION_KEY_BYTES + 1),
    keys.INDEXES: range(_VERSION_KEY_BYTES, KEY_BYTES_MAX + 1),
    keys.SCHEMA: [keys.SCOPE_HEAD_BYTES + keys.SUFFIX_BYTES],
}


def check_pairs(pairs: Sequence[Pair], load: Load) -> None:
    """Raise `Malformed` unless the pairs are versions that the load may store next."""
    _check_keys([*map(key_of, pairs)], load)
    try:
        for raw in set(map(value_of, pairs)) - {mvcc.DELETED}:
            version = raw if raw[0] < mvcc.COMPRESSED else mvcc.uncompressed(raw)
            _skip_value(version[mvcc.PAYLOAD_OFFSETS[version[0]] :])
    except LookupError, msgspec.DecodeError, RecursionError:
        raise Malformed("a part has a value that is not an encoded version") from None


def _check_keys(part_keys: list[bytes], load: Load) -> None:
    if not is_ascending([load.cursor, *part_keys]):
        raise Malformed("the keys of a part do not ascend from the cursor")
    suffixes = set(map(_suffix_of, part_keys))
    if min(suffixes) < keys.suffix(load.origin.txn_ts):
        raise Malformed("a part has a version that is later than its source")
    if keys.suffix(0) in suffixes:
        raise Malformed("a part has a version without a timestamp")
    for head, length in set(zip(map(_head_of, part_keys), map(len, part_keys), strict=True)):
        if length not in _KEY_LENGTHS.get(head[:1], ()):
            raise Malformed("a part has a key that is not that of a version")
        number, owner = keys.key_owner(head)
        if number not in load.numbers:
            raise Malformed("a part has a key of another database")
        if not _is_loaded(head[:1], owner):
            raise Malformed("a part has a key, a token or an internal record")


def _is_loaded(kind: bytes, owner: int) -> bool:
    """Return whether a load carries the keys of the collection or index `owner`."""
    if kind == keys.DOCUMENTS:
        return owner in LOADED_COLLECTIONS or USER_COLLECTION_MIN <= owner <= USER_COLLECTION_MAX
    return kind == keys.SCHEMA or owner >= INDEX_MIN or owner == CREDENTIALS.id
