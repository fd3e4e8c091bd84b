"""Tests of the retention that is recorded with backups."""

import itertools
from contextlib import suppress

import pytest

from faunadb.backup.catalog import read_catalog
from faunadb.backup.manifest import Retention
from faunadb.backup.retention import GRACE_S, expire, set_kept
from faunadb.backup.stores.object_store import StoreFailed, Subfolder
from faunadb.backup.verify import discard
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.recoverability.fakes import MemoryObjectStore

NOW_S = minute(100) / 1e6
BASE = Retention()


def run(at: int, keep_last: int = 2, max_age_s: int = 0, schedule: str = "daily") -> Retention:
    return Retention(schedule, minute(at) // 1_000_000, keep_last, max_age_s)


def filled(*policies: Retention | None, unverified: tuple[int, ...] = ()) -> MemoryObjectStore:
    """Return a store with the backups `b1`, `b2` and so on, which were taken at those minutes."""
    store = MemoryObjectStore()
    history = History(store)
    for at, policy in enumerate(policies, 1):
        verified = "none" if at in unverified else "checksum"
        history.write(at).backup(f"b{at}", at, verified=verified, retention=policy)
    return store


def folders(store: MemoryObjectStore) -> list[str]:
    return sorted({each.key.split("/")[1] for each in store.list(CLUSTER_ID)})


CASES: dict[str, tuple[list[Retention | None], list[str]]] = {
    "count": ([run(1), run(2), run(3), run(4)], ["b1", "b2"]),
    "age, except for the latest": ([run(1, 9, 60), run(2, 9, 60)], ["b1"]),
    "manual backup": ([None, run(2), run(3)], []),
    "manual backups displace nothing": ([run(1), None, None], []),
    "extra backup of a schedule": ([Retention("daily", 0, 2), run(2), run(3)], ["b1"]),
    "extra backups displace nothing": ([run(1, 1, 60), Retention("daily", 0, 1)], []),
    "repeated run counts once": ([run(1), run(2), run(2)], []),
    "late backup with an old name": ([run(1, 1), run(0, 1)], ["b2"]),
    "another schedule": ([run(1, 1), run(2, 1, schedule="hourly")], []),
    "policy was extended": ([run(1, 1), run(2, 3)], []),
    "policy was shortened": ([run(1, 3), run(2, 1)], []),
    "base backup": ([BASE, run(2), run(3)], ["b1"]),
    "base backup without a later run": ([run(1, 1, 60), BASE, BASE], []),
    "base backup that one schedule keeps": ([BASE, run(2, 1), run(3, 2, schedule="weekly")], []),
}


@pytest.mark.parametrize("case", CASES)
def test_backups_expire_under_their_recorded_policy(case: str) -> None:
    policies, expected = CASES[case]

    assert (expected, []) == expire(filled(*policies), CLUSTER_ID, (), NOW_S)


@pytest.mark.parametrize("count", [1, 2, 3])
def test_latest_and_latest_verified_backup_never_expire(count: int) -> None:
    times = range(1, count + 1)
    for kinds in itertools.product(("run", "unverified run", "base"), repeat=count):
        policies = [BASE if kinds[at - 1] == "base" else run(at, 1, 1) for at in times]
        unverified = tuple(at for at in times if "unverified" in kinds[at - 1])
        marked, _ = expire(filled(*policies, unverified=unverified), CLUSTER_ID, (), NOW_S)

        needed = {count, max(set(times) - set(unverified), default=count)}
        assert set() == {f"b{at}" for at in needed} & set(marked), kinds


def test_expired_backup_is_hidden_at_once_and_deleted_after_the_grace_period() -> None:
    store = filled(run(1, 1), run(2, 1))

    expire(store, CLUSTER_ID, (), NOW_S)
    catalog = read_catalog(store)
    assert ["b2"] == [each.manifest.backup_id for each in catalog.timelines[0].backups]
    assert () == catalog.unusable

    assert (["b1"], []) == expire(store, CLUSTER_ID, (), NOW_S + GRACE_S - 1)
    assert ([], ["b1"]) == expire(store, CLUSTER_ID, (), NOW_S + GRACE_S)
    assert ["b2"] == folders(store)


@pytest.mark.parametrize("change", ["spared", "kept", "successor deleted", "successor damaged"])
def test_marked_backup_returns_if_it_no_longer_expires(change: str) -> None:
    store = filled(run(1, 1), run(2, 1))
    expire(store, CLUSTER_ID, (), NOW_S)
    if change == "kept":
        set_kept(store, CLUSTER_ID, "b1", kept=True)
    elif change == "successor deleted":
        discard(store, CLUSTER_ID, "b2")
    elif change == "successor damaged":
        store.delete(min(each.key for each in store.list(f"{CLUSTER_ID}/b2")))

    spared = ["b1"] * (change == "spared")
    assert ([], []) == expire(store, CLUSTER_ID, spared, NOW_S + GRACE_S)
    assert "b1" == read_catalog(store).timelines[0].backups[0].manifest.backup_id


def test_other_cluster_ids_and_copies_are_not_touched() -> None:
    store = MemoryObjectStore()
    for history in (
        History(store, cluster_id="0a" * 16),
        History(Subfolder(store, "copy-0123abcd")),
    ):
        for at in (1, 2):
            history.write(at).backup(f"b{at}", at, retention=run(at, 1))
    before = set(store.list(""))

    assert ([], []) == expire(store, CLUSTER_ID, (), NOW_S)
    assert before == set(store.list(""))


@pytest.mark.parametrize("deletions", range(4))
def test_interrupted_deletion_is_finished_by_the_next_run(
    monkeypatch: pytest.MonkeyPatch, deletions: int
) -> None:
    store, calls = filled(run(1, 1), run(2, 1)), itertools.count()
    delete = store.delete
    expire(store, CLUSTER_ID, (), NOW_S)

    def fail_once(key: str) -> None:
        if next(calls) == deletions:
            raise StoreFailed("interrupted")
        delete(key)

    monkeypatch.setattr(store, "delete", fail_once)
    for _ in range(2):
        with suppress(StoreFailed):
            expire(store, CLUSTER_ID, (), NOW_S + GRACE_S)

    assert ["b2"] == folders(store)
