"""The count of the documents whose `ttl` has passed since the restored time."""

import random
import re
from types import SimpleNamespace

import pytest

from faunadb.backup import expired_documents
from faunadb.backup.expired_documents import ExpiredDocuments
from faunadb.backup.replay import Target
from faunadb.model.codec import Transaction
from faunadb.model.schema import SystemCollection
from faunadb.model.values import Time
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import DELETED, compressed, encode_version, with_original_ts

COLLECTION, DATABASE = SystemCollection.COLLECTION, SystemCollection.DATABASE
BACKUP_US = 100
NOW_US = 300
PATHS = {(0, 1024): "A", (0, 1025): "B", (7, 1024): "shop/A", (8, 1024): "shop/eu/A"}
DEFINITIONS = {
    (0, COLLECTION, 1024): "A",
    (0, COLLECTION, 1025): "B",
    (0, DATABASE, 7): "shop",
    (7, COLLECTION, 1024): "A",
    (7, DATABASE, 8): "eu",
    (8, COLLECTION, 1024): "A",
}


def pair(document, ts, raw):
    return keys.document_prefix(*document) + keys.suffix(ts), raw


def expiring(us):
    return encode_version({"text": "a" * 2000}, Time.from_micros(us))


def counter(pairs, target_us=None, batch=1000):
    named = [
        pair(key, 1, encode_version({"name": name}, None)) for key, name in DEFINITIONS.items()
    ]
    found = ExpiredDocuments(SimpleNamespace(last_ts=BACKUP_US), Target(ts_us=target_us), NOW_US)
    ordered = sorted([*named, *pairs])
    for first in range(0, len(ordered), batch):
        found.add_sorted(ordered[first : first + batch])
    return found


def counts(found, top=0):
    text = "".join(found.warnings(top))
    return {
        path: int(count.replace(",", ""))
        for count, path in re.findall(r"(\d[\d,]*) in ([\w/]+)", text)
    }


@pytest.mark.sampled(11)
@pytest.mark.parametrize("seed", range(40))
def test_count_equals_a_model_for_any_history(seed):
    rng = random.Random(seed)
    owners = [*PATHS, (0, SystemCollection.TOKEN), (7, SystemCollection.KEY), (9, 1024)]
    end_us = rng.choice([BACKUP_US, 150, 200])
    expiries = {}
    pairs = []
    for ts in range(2, end_us + 1):
        document = (*rng.choice(owners), rng.randrange(6))
        us = rng.choice([50, end_us, end_us + 1, 120, 250, NOW_US, NOW_US + 1])
        forms = expiring(us), compressed(expiring(us)), with_original_ts(expiring(us), 1)
        raw = rng.choice([*forms, DELETED, encode_version({}, None)])
        expiries[document] = us if raw in forms else 0
        pairs.append(pair(document, ts, raw))
    found = counter(pairs[: BACKUP_US - 1], batch=rng.randint(1, 9))
    for each in pairs[BACKUP_US - 1 :]:
        found.add_transactions([Transaction(keys.key_ts(each[0]), 0, (each,))])

    lost = [PATHS.get(key[:2]) for key, us in expiries.items() if end_us < us <= NOW_US]
    assert {path: lost.count(path) for path in filter(None, lost)} == counts(found)


def one_in_each():
    return [pair((*owner, 1), 5, expiring(200)) for owner in PATHS]


def test_document_that_had_expired_at_the_target_time_does_not_count():
    assert 4 == len(counts(counter(one_in_each(), target_us=199)))
    assert () == counter(one_in_each(), target_us=200).warnings()


def test_one_database_counts_only_itself_and_its_descendants():
    assert {"A": 1, "eu/A": 1} == counts(counter(one_in_each()), top=7)


@pytest.mark.parametrize("ts", [BACKUP_US, BACKUP_US + 1], ids=["backup", "log"])
def test_deleted_collections_and_databases_do_not_count(ts):
    deletions = pair((0, COLLECTION, 1024), ts, DELETED), pair((0, DATABASE, 7), ts, DELETED)
    found = counter([*one_in_each(), *(deletions if ts == BACKUP_US else ())])
    found.add_transactions([Transaction(ts, 0, deletions if ts > BACKUP_US else ())])

    assert {"B": 1} == counts(found)


def test_loaded_database_counts_once_it_is_published():
    found = counter([])
    loaded = [
        pair((9, COLLECTION, 1024), 1, encode_version({"name": "C"}, None)),
        pair((9, 1024, 1), 3, expiring(200)),
        pair((9, 1024, 2), 3, DELETED),
        pair((9, 1024, 2), 2, expiring(200)),
    ]
    found.add_transactions([Transaction(101, 0, (), loaded=(each,)) for each in loaded])
    assert () == found.warnings()

    publication = pair((0, DATABASE, 9), 102, encode_version({"name": "copy"}, None))
    found.add_transactions([Transaction(102, 0, (publication,))])

    assert {"copy/C": 1} == counts(found)


def test_large_collection_is_estimated_and_a_small_one_stays_exact(monkeypatch):
    monkeypatch.setattr(expired_documents, "TRACKED_MAX", 2000)
    raw = encode_version({}, Time.from_micros(200))
    sizes = {1024: 20_000, 1025: 30}
    found = counter(pair((0, coll, n), 5, raw) for coll in sizes for n in range(sizes[coll]))

    assert {"A": pytest.approx(20_000, rel=0.1), "B": 30} == counts(found)
    assert "about" in found.warnings()[0]
    assert found._tracked_count <= 2000

    deletions = tuple(pair((0, 1024, n), 101, DELETED) for n in range(20_000))
    found.add_transactions([Transaction(101, 0, deletions)])
    assert {"B": 30} == counts(found)
    assert "about" not in found.warnings()[0]


def test_malformed_pairs_and_cycles_are_ignored():
    cycle = pair((8, DATABASE, 7), 5, encode_version({"name": "again"}, None))
    key = pair((0, 1024, 1), 5, b"")[0]
    raws = (
        b"",
        b"\x02",
        b"\x01\xc1",
        b"\x01\x81\xa4name\x01",
        b"\x01\x81\xa4name\xa1\xff",
        expiring(200),
    )
    for size in range(1, len(key) + 2):
        for whole in (key, pair((0, DATABASE, 3), 5, b"")[0]):
            for raw in raws:
                forged = (whole + b"x")[:size], raw
                found = counter([cycle, forged])
                found.add_transactions([Transaction(101, 0, (forged,))])
                found.warnings()
