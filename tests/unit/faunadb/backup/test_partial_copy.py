"""Tests of the copy of one database: it equals a full restore, and reads little of the others."""

from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache, partial
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest

from corpus.layout import ALL, Corpus
from faunadb.backup import create, replay
from faunadb.backup.catalog import read_catalog
from faunadb.backup.create import BackupContext, BackupOptions, make_backup
from faunadb.backup.database import partial_copy
from faunadb.backup.database.partial_copy import Copier, Copy
from faunadb.backup.database.source import SourceTree, find_database, similar_paths
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.expired_documents import ExpiredDocuments
from faunadb.backup.manifest import MANIFEST, Manifest
from faunadb.backup.progress import Progress
from faunadb.backup.replay import Target
from faunadb.backup.restore import load_backup
from faunadb.backup.space import RESERVED_VARIABLE, NotReserved
from faunadb.backup.stores.encryption import is_encrypted
from faunadb.backup.stores.object_store import FolderObjectStore, ObjectStore, Subfolder
from faunadb.backup.verify import base_pairs
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import Engine
from faunadb.errors import Corrupt
from faunadb.model.codec import (
    Change,
    RemoveVersions,
    Replay,
    Standby,
    Transaction,
    decode_payload,
    encode_payload,
    transactions_in,
)
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.times import TIME_US_MAX
from faunadb.raft.entries import Entry, EntryKind, Index
from faunadb.state_machine import StateMachine, describe
from faunadb.store.catalog import build_parts
from faunadb.store.catalog.databases import all_databases
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import encode_version
from support.backup import CLUSTER_ID, FileSnapshotSource
from support.backup.tenants import MemoryObjects, RecordedSite, store_backup, store_log
from support.disk.history import in_memory
from support.disk.streams import pairs_of
from support.effort import by_effort, seeds

QUIET = Progress(lambda _event, **_fields: None)
NAMES = "abc"
NOTES = "Collection.create({ name: 'Note', indexes: { byN: { terms: [{ field: '.n' }] } } })"
FILL = "Set.sequence(0, 8).forEach(n => Note.create({ n: n }))"
ADD_INDEX = "Note.definition.update({ indexes: { NAME: { values: [{ field: '.NAME' }] } } })"
CHANGES = (
    FILL,
    "Note.all().take(3).forEach(note => note.update({ n: note.n + 1 }))",
    "Note.all().take(2).forEach(note => note.delete())",
    "Note.create({ n: 1, ttl: Time.now().add(1, 'minutes') })",
    "Note.create({ n: 2, ttl: Time.now().add(1, 'days') })",
    ADD_INDEX,
    "Note.definition.update({ indexes: { byN: null } })",
    "Note.definition.delete()",
    NOTES,
    "Key.create({ role: 'admin' })",
)


@pytest.fixture(autouse=True)
def scratch_in_memory(monkeypatch: pytest.MonkeyPatch) -> list[Engine]:
    """Keep the copies in memory, and return them in the order of their rounds."""
    engines = []

    @contextmanager
    def scratch_state(*_: object) -> Iterator[Engine]:
        engines.append(in_memory())
        yield engines[-1]

    monkeypatch.setattr(partial_copy, "scratch_state", scratch_state)
    return engines


def add_database(site: RecordedSite, path: str) -> None:
    parent, _, name = path.rpartition("/")
    site.run(f"Database.create({{ name: '{name}' }})", parent)
    site.run(NOTES, path)
    site.run(FILL, path)


def paths_in(engine: Any) -> list[str]:
    with engine.read() as reader:
        return [path[:-1] for _, path in all_databases(reader, keys.TS_MAX)]


def change_randomly(site: RecordedSite, rng: Random) -> None:
    """Make one change, which may be refused. The few names make paths change their database."""
    site.leader.state.flush()
    path = rng.choice(paths_in(site.leader.kv))
    name, other = rng.sample(NAMES, 2)
    child = f"{path}/{name}".lstrip("/")
    match rng.choices(range(7), (5, 2, 1, 1, 1, 1, 10))[0]:
        case 0:
            add_database(site, child)
        case 1:
            site.run(f"Database.byName('{name}')?.update({{ name: '{other}' }})", path)
        case 2:
            site.run(f"Database.byName('{name}')?.delete()", path)
        case 3 if path:
            attempt = site.backup().to(site, path, name, operation=str(len(site.log)))
            site.run(f"Database.byName('{name}')?.update({{ name: 'old{len(site.log)}' }})")
            attempt.refusal()
        case 4:
            site.cluster.now_s += 1800  # History is removed during the next changes.
            site.cluster.tick(150)
        case 5:
            site.run("Set.sequence(0, 140).forEach(n => Note.create({ n: n }))", path)
            site.run(ADD_INDEX.replace("NAME", name), path)
            site.cluster.tick(20)
        case _:
            site.run(rng.choice(CHANGES), path)


def payloads_of(log: list[Entry]) -> list[Any]:
    return [decode_payload(each.payload) for each in log if each.kind is EntryKind.DATA]


def as_on_a_standby(entry: Entry) -> Entry:
    changes = tuple(each for each in payloads_of([entry]) if isinstance(each, Change))
    if not changes:
        return entry
    payload = encode_payload(Replay(Standby("", 0, 0, 0), 0, changes))
    return Entry.make(entry.term, entry.index, entry.kind, payload)


def copier_of(objects: ObjectStore, manifest: Manifest, target: Target) -> Copier:
    plan = replay.make_plan(objects, manifest, target)
    count = partial(ExpiredDocuments, manifest, target, TIME_US_MAX)
    return Copier(objects, plan, None, QUIET, count)


def restore_fully(copier: Copier) -> tuple[Engine, ExpiredDocuments]:
    engine = in_memory()
    expired = copier.count_expired()
    manifest = copier.plan.manifest
    load_backup(engine, manifest, expired.observe(base_pairs(copier.objects, manifest, QUIET)))
    replay.apply(copier.plan, copier.objects, engine, QUIET, expired.add_transactions)
    return engine, expired


def contents(copy: Copy, path: str) -> dict[str, Any]:
    """Return everything that a load takes from a copy."""
    record = describe(copy.reader)
    point = {"applied": record.applied, "last_ts": record.last_ts}
    found = find_database(copy.reader, path)
    if found is None:
        return point | {"similar": similar_paths(copy.reader, path)}
    tree = SourceTree(copy.reader, *found)
    return point | {
        "databases": tree.databases,
        "pairs": [pair for block in tree.pairs(100) for pair in block],
        "issuers": tree.bound_issuers(),
        "warnings": copy.expired.warnings(found[0]),
    }


def copied(copier: Copier, path: str) -> dict[str, Any]:
    with copier.database(path) as copy:
        return contents(copy, path)


def assert_equals_full_restore(copier: Copier, rng: Random) -> None:
    engine, expired = restore_fully(copier)
    paths = paths_in(engine)[1:]
    with engine.read_in_bulk() as reader:
        for path in (*rng.sample(paths, min(len(paths), 3)), "a/b"):
            assert contents(Copy(reader, expired), path) == copied(copier, path), path


@pytest.mark.parametrize("seed", seeds(1, 12, 30))
def test_copy_equals_a_full_restore(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build_parts, "PART_ENTRIES_MAX", 30)
    rng = Random(seed)
    monkeypatch.setattr(partial_copy, "PACE_BYTES", rng.choice((1, 10_000, 10**9)))
    site = RecordedSite()
    for path in ("a", "b", "a/b"):
        add_database(site, path)
    for _ in range(by_effort(15, 50)):
        change_randomly(site, rng)
    log = [as_on_a_standby(each) if rng.random() < 0.2 else each for each in site.log]

    for _ in range(by_effort(1, 4)):
        objects = MemoryObjects()
        first = rng.randint(1, len(log))
        manifest = store_backup(objects, log[:first], rng.choice((3, 40, 10**6)))
        store_log(objects, log, rng.randint(1, 200))
        times = [one.ts for each in payloads_of(log[first:]) for one in transactions_in(each)]
        targets = [Target(index=len(log)), Target(index=rng.randint(first, len(log)))]
        targets += [Target(ts_us=rng.choice(times))] if times else []
        for target in targets:
            assert_equals_full_restore(copier_of(objects, manifest, target), rng)


@pytest.mark.slow
@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_copy_from_the_store_of_each_version_equals_a_full_restore(
    corpus: Corpus, tmp_path: Path
) -> None:
    data = corpus.unpack("data", tmp_path)
    compared = 0
    for folder in (data / "stores").iterdir():
        has_key = is_encrypted(memoryview(next(folder.rglob(MANIFEST)).read_bytes()))
        store = EncryptedStore(FolderObjectStore(folder), data / "keys" if has_key else None)
        for timeline in read_catalog(store).timelines:
            objects = Subfolder(store, timeline.subfolder)
            for backup in timeline.backups:
                copier = copier_of(objects, backup.manifest, Target(index=backup.last_index))
                assert_equals_full_restore(copier, Random(0))
                compared += 1

    assert compared


@pytest.mark.slow
def test_random_histories_have_every_kind_of_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build_parts, "PART_ENTRIES_MAX", 30)
    site = RecordedSite()
    rng = Random(0)
    for _ in range(150):
        change_randomly(site, rng)
    kinds = Counter[str]()

    for payload in payloads_of(site.log):
        if isinstance(payload, RemoveVersions):
            kinds["dropped" if payload.dropped else "old versions"] += 1
        for each in transactions_in(payload):
            is_build = {key[:1] for key, _ in each.writes} == {keys.INDEXES}
            kinds["load" if each.loaded else "part of a build" if is_build else "write"] += 1

    assert {"dropped", "old versions", "load", "part of a build", "write"} == kinds.keys()


# ---------------------------------------------------------------- a small database and neighbours

SHOP = "team/shop"


@cache
def small_history() -> tuple[list[Entry], int]:
    """Return a log in which `SHOP` lies between two neighbours, and an index in its middle."""
    site = RecordedSite()
    for path in ("before", "team", SHOP, f"{SHOP}/eu", "after"):
        add_database(site, path)
    middle = len(site.log)
    for path in ("before", SHOP, f"{SHOP}/eu", "after"):
        site.run(FILL, path)
    return site.log, middle


def small_store(objects: ObjectStore) -> Copier:
    log, middle = small_history()
    manifest = store_backup(objects, log[:middle], 10)
    store_log(objects, log, 2)
    return copier_of(objects, manifest, Target(index=len(log)))


def with_neighbours(log: list[Entry], documents: int) -> list[Entry]:
    """Return `log` with that many more documents in the root and in each database beside `SHOP`."""
    ts = max(one.ts for each in payloads_of(log) for one in transactions_in(each)) + 1
    rng = Random(ts)
    prefixes = (
        keys.document_prefix(number, USER_COLLECTION_MIN, each)
        for number in (0, 1, 2, 5)
        for each in range(documents)
    )
    writes = tuple(
        (prefix + keys.suffix(ts), encode_version({"data": rng.randbytes(8000)}, None))
        for prefix in prefixes
    )
    payload = encode_payload(Transaction(ts, ts, writes))
    return [*log, Entry.make(log[-1].term, Index(len(log) + 1), EntryKind.DATA, payload)]


def back_up(objects: ObjectStore, log: list[Entry], folder: Path) -> Manifest:
    """Take a backup with the product's own division into parts."""
    folder.mkdir()
    with closing(LmdbEngine(folder, ".", map_bytes=1 << 30)) as engine:
        machine = StateMachine(engine)
        machine.apply(log)
    source = FileSnapshotSource(folder / "data.mdb", machine.record)
    options = BackupOptions(CLUSTER_ID, "b1", "none", folder, source)
    return make_backup(options, BackupContext(objects, QUIET, Random(0).randbytes))


@pytest.mark.slow
def test_bytes_read_from_a_backup_do_not_grow_with_the_neighbours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(create, "SHARED_PART_BYTES", 10_000)
    read_bytes = []
    for documents in (100, 400):
        objects = MemoryObjects()
        log = with_neighbours(small_history()[0], documents)
        manifest = back_up(objects, log, tmp_path / str(documents))
        objects.reads.clear()
        assert copied(copier_of(objects, manifest, Target()), SHOP)["pairs"]
        read_bytes.append(sum(len(objects.blocks[key]) for key in objects.reads))

    assert read_bytes[1] < 1.5 * read_bytes[0]


def test_number_of_short_parts_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(create, "SHARED_PART_BYTES", 1)
    monkeypatch.setattr(create, "SHORT_PARTS_MAX", 2)

    manifest = back_up(MemoryObjects(), with_neighbours(small_history()[0], 50), tmp_path / "state")

    assert 3 == len(manifest.parts)


def test_neighbours_add_no_pair_and_no_round(scratch_in_memory: list[Engine]) -> None:
    log, middle = small_history()
    busy = with_neighbours(log, 20)
    rounds = []
    for entries, first in ((log, middle), (busy, middle), (log, len(log)), (busy, len(busy))):
        objects = MemoryObjects()
        manifest = store_backup(objects, entries[:first], 10)
        store_log(objects, entries, 2)
        scratch_in_memory.clear()
        copied(copier_of(objects, manifest, Target(index=len(entries))), SHOP)
        rounds.append([pairs_of(engine).keys() for engine in scratch_in_memory])

    assert rounds[0] == rounds[1]
    assert rounds[2] == rounds[3]


def test_each_segment_is_read_once() -> None:
    objects = MemoryObjects()
    copier = small_store(objects)
    objects.reads.clear()

    copied(copier, SHOP)

    assert [each.key for each in copier.plan.path] == [k for k in objects.reads if "/log/" in k]


def test_audiences_that_the_root_binds_are_found() -> None:
    site = RecordedSite()
    add_database(site, "shop")
    site.run("""AccessProvider.create({ name: 'id', issuer: 'id', jwks_uri: 'https://id/keys',
        audiences: { own: "https://db.fauna.com/db/#{Database.byName('shop')!.global_id}" } })""")
    objects = MemoryObjects()
    manifest = store_backup(objects, site.log, 10)

    assert ["id"] == copied(copier_of(objects, manifest, Target()), "shop")["issuers"]


def test_definitions_on_other_paths_are_copied() -> None:
    with small_store(MemoryObjects()).database("before", [f"{SHOP}/eu"]) as copy:
        assert find_database(copy.reader, f"{SHOP}/eu")


@pytest.mark.parametrize("has_key", [False, True])
def test_damage_is_detected_in_each_object_that_is_used(has_key: bool, tmp_path: Path) -> None:
    (tmp_path / "current").write_text("1a" * 32)
    objects = MemoryObjects()
    copier = small_store(EncryptedStore(objects, tmp_path if has_key else None))
    objects.reads.clear()
    expected = copied(copier, SHOP)
    used = set(objects.reads)
    intact = dict(objects.blocks)

    def damaged(block: bytes) -> bytes:
        return block[:-1] + bytes([block[-1] ^ 1])

    for key in used:
        objects.blocks = intact | {key: damaged(intact[key])}
        with pytest.raises(Corrupt, match=key):
            copied(copier, SHOP)
    objects.blocks = {key: intact[key] if key in used else damaged(intact[key]) for key in intact}
    assert expected == copied(copier, SHOP)
    assert any("/data-" in key for key in intact.keys() - used)


def test_damage_in_the_scratch_directory_is_detected(
    scratch_in_memory: list[Engine], monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose_a_pair(event: str, *_total: int, **_fields: object) -> None:
        if event == "verify_state":
            engine = scratch_in_memory[-1]
            lost = [key for key in pairs_of(engine) if key.startswith(keys.INDEXES)][:1]
            with engine.write() as writer:
                writer.delete_many(lost)

    monkeypatch.setattr(QUIET, "stage", lose_a_pair)

    with pytest.raises(Corrupt, match="state hash"):
        copied(small_store(MemoryObjects()), SHOP)


def test_data_of_a_later_version_is_refused() -> None:
    copier = small_store(MemoryObjects())
    manifest = msgspec.structs.replace(copier.plan.manifest, feature_level=99)

    with pytest.raises(Corrupt, match="feature level 99"):
        copied(copier_of(copier.objects, manifest, Target()), SHOP)


def test_reservation_is_requested_once_for_the_backup_and_once_for_the_log(
    scratch_in_memory: list[Engine], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(partial_copy, "PACE_BYTES", 1)
    site = RecordedSite()
    add_database(site, "shop")
    objects = MemoryObjects()
    manifest = store_backup(objects, site.log, 10)
    for _ in range(20):
        site.run(FILL, "shop")
    log = site.log
    store_log(objects, log, 5)
    copier = copier_of(objects, manifest, Target(index=len(log)))
    reserved_bytes = 1000

    for _ in range(2):
        monkeypatch.setenv(RESERVED_VARIABLE, str(reserved_bytes))
        with pytest.raises(NotReserved) as refusal:
            copied(copier, "shop")
        written = pairs_of(scratch_in_memory[-1])
        assert sum(map(len, [*written, *written.values()])) <= reserved_bytes
        reserved_bytes = refusal.value.needed_bytes

    monkeypatch.setenv(RESERVED_VARIABLE, str(reserved_bytes))
    assert copied(copier, "shop")["pairs"]
