"""The comparison of the versions that a transaction replaces with those that a member stores.

The store never overwrites a version, so a lost write shows as a missing newest version. A
transaction names the version of each document and total on which the leader evaluated it. A new
version sorts directly before that one, so the comparison needs no search. See safety rule 18 in
`docs/internals/safety.md`.

Note: a deleted or expired version counts as none, because history removal may take it between the
evaluation of a transaction and its application.
"""

from collections.abc import Mapping

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import Transaction
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader

DOCUMENTS_REPORTED_MAX = 16  # for each transaction
_PREFIX = slice(-keys.SUFFIX_BYTES)


class DocumentMismatch(msgspec.Struct, frozen=True):
    """The timestamps of a document's version on the leader and on this member. 0 means none."""

    prefix: bytes
    leader_ts: int
    stored_ts: int


class Mismatch(msgspec.Struct, frozen=True):
    """A transaction, committed at `ts`, that the leader evaluated on other data than a member has.

    It does not show which of the two is wrong. `duplicate` is the key of the request's group if the
    request had already been applied.
    """

    index: int
    ts: int
    documents: tuple[DocumentMismatch, ...] = ()
    duplicate: bytes = b""

    @property
    def prefixes(self) -> list[bytes]:
        """The beginnings of the keys in which the two states differ."""
        return [self.duplicate] if self.duplicate else [each.prefix for each in self.documents]


def replaced_versions(transaction: Transaction) -> dict[bytes, int]:
    """Return the timestamp that each named write replaces, by its key. Raises `Malformed`."""
    writes = transaction.writes
    try:
        return {writes[position][0]: ts for position, ts in transaction.replaces}
    except IndexError:
        raise Malformed("a replaced version belongs to no write of its transaction") from None


class VersionCheck:
    """Finds the mismatches in one write transaction of the store.

    `expected` holds the results of `replaced_versions` for the keys that are not stored yet.
    """

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self.expected: dict[bytes, int] = {}
        self.found: dict[int, list[DocumentMismatch]] = {}  # by the transaction's timestamp

    def stored(self, next_keys: Mapping[bytes, bytes]) -> None:
        """Check the keys that have just been stored, given the result of `Writer.put_many`."""
        for key in filter(self.expected.__contains__, next_keys):
            leader_ts = self.expected.pop(key)
            older = next_keys[key]
            stored_ts = keys.key_ts(older) if older[_PREFIX] == key[_PREFIX] else 0
            if stored_ts != leader_ts:
                self._compare_live(key, leader_ts, older if stored_ts else None)

    def _compare_live(self, key: bytes, leader_ts: int, older: bytes | None) -> None:
        ts = keys.key_ts(key)
        stored_ts = 0
        if older is not None and mvcc.is_live(self._reader.get(older) or mvcc.DELETED, ts):
            stored_ts = keys.key_ts(older)
        if stored_ts != leader_ts:
            documents = self.found.setdefault(ts, [])
            if len(documents) < DOCUMENTS_REPORTED_MAX:
                documents.append(DocumentMismatch(key[_PREFIX], leader_ts, stored_ts))
