"""Tests of the catalog of a store, and of the selection of a restore point from it."""

from pathlib import Path
from typing import Any

import pytest

from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.catalog import read_catalog
from faunadb.backup.progress import Progress
from faunadb.backup.replay import Target, make_plan, predict_end
from faunadb.backup.restore_point import RestoreQuery, select
from faunadb.backup.stores.object_store import FolderObjectStore, ObjectStore, Subfolder
from faunadb.model.times import format_micros
from support.backup import CLUSTER_ID
from support.backup.history import History, minute

OTHER_ID = "0a" * 16  # sorts before CLUSTER_ID, so that the order of IDs cannot decide
COPY = "copy-0123abcd"


@pytest.fixture
def objects(tmp_path: Path) -> ObjectStore:
    return FolderObjectStore(tmp_path)


@pytest.fixture
def orders(objects: ObjectStore) -> History:
    """Writes at minutes 1 to 6, backups after 2 and 4, and an archive of everything."""
    history = History(objects)
    history.write(1, 2).backup("b2", 2.5)
    history.write(3, 4).backup("b4", 4.5)
    history.write(5, 6).archive(1, 4)
    history.archive(5, 7)
    return history


def restore(objects: ObjectStore, at: float | None = None, **query: Any) -> tuple[str, float]:
    """Return the selected backup, and the minute of the last transaction that a replay reaches."""
    target = query.pop("target", Target(ts_us=None if at is None else minute(at)))
    point = select(read_catalog(objects), RestoreQuery(target=target, **query))
    objects = Subfolder(objects, point.subfolder)
    plan = make_plan(objects, point.manifest, point.target)
    end = predict_end(plan, objects, Progress(lambda _event, **_fields: None))
    return point.manifest.backup_id, (end.last_ts - minute(0)) / 60e6


def refusal(objects: ObjectStore, at: float | None = None, **query: Any) -> str:
    with pytest.raises(TargetUnreachable) as caught:
        restore(objects, at, **query)
    return f"{caught.value.reason}: {caught.value.detail}"


def warnings(objects: ObjectStore, **query: Any) -> str:
    return "; ".join(
        select(read_catalog(objects), RestoreQuery(accept_data_loss=True, **query)).warnings
    )


def windows(objects: ObjectStore) -> list[list[tuple[int, int]]]:
    return [timeline.windows() for timeline in read_catalog(objects).timelines]


@pytest.mark.usefixtures("orders")
def test_latest_and_times_use_the_nearest_earlier_backup(objects: ObjectStore) -> None:
    assert [[(minute(2), minute(6))]] == windows(objects)
    assert ("b4", 6) == restore(objects) == restore(objects, cluster="orders")
    assert ("b2", 3) == restore(objects, 3.5, cluster="shop/orders")
    assert ("b4", 4) == restore(objects, 4)
    assert ("b2", 3) == restore(objects, target=Target(index=4))
    assert "" == warnings(objects)


@pytest.mark.usefixtures("orders")
def test_named_backup_is_replayed_only_on_request(objects: ObjectStore) -> None:
    assert ("b2", 2) == restore(objects, backup_id="b2", replays=False)
    assert ("b2", 6) == restore(objects, backup_id="b2")


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize("at", [1.5, 6.5])
def test_time_outside_every_window_is_refused_with_the_windows(
    objects: ObjectStore, at: float
) -> None:
    assert f"{format_micros(minute(2))} to {format_micros(minute(6))}" in refusal(objects, at)


@pytest.mark.usefixtures("orders")
def test_only_a_time_after_the_archive_is_worth_another_attempt(objects: ObjectStore) -> None:
    assert [False, True] == ["try again" in refusal(objects, at) for at in (1.5, 6.5)]


@pytest.mark.usefixtures("orders")
def test_unknown_backup_is_refused_with_the_ids_of_its_cluster(objects: ObjectStore) -> None:
    assert refusal(objects, backup_id="b3").endswith("the usable backup IDs are b2, b4")
    assert "b2" not in refusal(objects, backup_id="b3", cluster="users")


def test_gap_ends_a_window_until_the_next_backup(objects: ObjectStore, orders: History) -> None:
    orders.write(7, 8, 9).archive(9, 10)

    assert refusal(objects).startswith("data_loss")
    assert ("b4", 6) == restore(objects, accept_data_loss=True)
    assert "entries 8 to 8 are missing" in warnings(objects)
    assert refusal(objects, 8).startswith("not_recoverable")
    orders.backup("b9", 9.5)
    orders.write(10).archive(11, 11)
    assert [[(minute(2), minute(6)), (minute(9), minute(10))]] == windows(objects)
    assert ("b9", 10) == restore(objects)


def test_damaged_last_segment_ends_the_window(objects: ObjectStore, orders: History) -> None:
    objects.put(orders.write(7).archive(8, 8), b"rotten")

    assert refusal(objects).startswith("data_loss")
    assert ("b4", 6) == restore(objects, accept_data_loss=True)
    assert "after entry 7 is damaged" in warnings(objects)


def test_partial_and_damaged_backups_are_listed_but_never_selected(
    objects: ObjectStore, orders: History
) -> None:
    orders.write(7).backup("partial", 7)
    objects.delete(f"{CLUSTER_ID}/partial/manifest.json")
    objects.put(orders.backup("short", 7), b"x")
    orders.backup("garbled", 7)
    objects.put(f"{CLUSTER_ID}/garbled/manifest.json", b"{")

    assert refusal(objects).startswith("data_loss")
    assert ("b4", 6) == restore(objects, accept_data_loss=True)
    assert "skipped: garbled, partial, short" in warnings(objects)


def test_unverified_backup_is_used_only_if_it_reaches_further(
    objects: ObjectStore, orders: History
) -> None:
    orders.backup("b6", 6.5, verified="none")
    assert ("b4", 6) == restore(objects)
    orders.write(7).backup("b7", 7.5, verified="none")
    assert ("b7", 7) == restore(objects)
    assert "b7 was not verified" in warnings(objects)


def test_latest_never_returns_to_an_abandoned_timeline(
    objects: ObjectStore, orders: History
) -> None:
    """The abandoned timeline has the higher log index and the later transactions."""
    restored = orders.restored_to(3)
    restored.backup("base", 10, is_open=False)

    assert ("base", 2) == restore(objects)
    assert ("b4", 6) == restore(objects, incarnation=1)
    objects.delete(f"{CLUSTER_ID}/base/manifest.json")
    restored.write(11).archive(4, 4)
    assert "incarnation 2 of cluster" in refusal(objects)


@pytest.mark.parametrize("is_open", [False, True])
def test_time_selects_the_timeline_that_was_current(
    objects: ObjectStore, orders: History, is_open: bool
) -> None:
    restored = orders.restored_to(3)
    restored.backup("base", 10, is_open=is_open)
    restored.write(11, 12).archive(4, 5)

    assert ("b4", 5) == restore(objects, 5.5)
    assert ("base", 2) == restore(objects, 10.5)
    assert ("base", 11) == restore(objects, 11.5)
    assert [(minute(10), minute(12))] == windows(objects)[1]


@pytest.mark.usefixtures("orders")
def test_reused_name_selects_the_newest_cluster_and_mentions_the_others(
    objects: ObjectStore,
) -> None:
    History(objects, cluster_id=OTHER_ID).write(30).backup("again", 31)

    assert ("again", 30) == restore(objects, cluster="orders")
    assert f"{CLUSTER_ID} until {format_micros(minute(6))}" in warnings(objects)
    assert ("b4", 6) == restore(objects, 6) == restore(objects, cluster_id=CLUSTER_ID)


def test_clusters_that_ran_concurrently_under_one_name_are_ambiguous(
    objects: ObjectStore, orders: History
) -> None:
    twin = History(objects, cluster_id=OTHER_ID)
    twin.write(3).backup("twin", 3)
    twin.write(40).archive(3, 3)
    orders.write(41).archive(8, 8)

    assert "at the same time" in refusal(objects)
    assert "at the same time" in refusal(objects, 30)
    assert ("twin", 40) == restore(objects, cluster_id=OTHER_ID)


def test_twin_that_was_restored_in_place_is_still_ambiguous(
    objects: ObjectStore, orders: History
) -> None:
    twin = History(objects, cluster_id=OTHER_ID)
    twin.write(3).backup("twin", 3)
    twin.restored_to(2).backup("base", 10, is_open=False)
    orders.write(41).archive(8, 8)

    assert "at the same time" in refusal(objects)


@pytest.mark.parametrize("successor", [{"incarnation": 2}, {"cluster_id": OTHER_ID}])
@pytest.mark.usefixtures("orders")
def test_damaged_backup_does_not_make_an_earlier_timeline_the_latest(
    objects: ObjectStore, successor: dict[str, Any]
) -> None:
    objects.delete(History(objects, **successor).write(30).backup("only", 31))

    assert "is the newest but has no usable backup" in refusal(objects)
    assert ("b4", 6) == restore(objects, 6)


@pytest.mark.usefixtures("orders")
def test_damaged_backup_is_not_replaced_by_one_from_another_namespace(objects: ObjectStore) -> None:
    objects.delete(History(objects, "staging/orders", OTHER_ID).write(30).backup("only", 31))

    refused = refusal(objects, cluster="orders", preferred_cluster="staging/orders")

    assert refused.startswith("no_backup")


@pytest.mark.usefixtures("orders")
def test_cluster_of_another_namespace_is_selected_with_a_warning(objects: ObjectStore) -> None:
    assert "" == warnings(objects, cluster="orders", preferred_cluster="shop/orders")
    assert "" == warnings(objects, cluster="shop/orders", preferred_cluster="staging/orders")
    assert "that of shop/orders, because the store has no usable backup of staging/orders" in (
        warnings(objects, cluster="orders", preferred_cluster="staging/orders")
    )


def test_backup_from_before_a_restore_points_to_the_later_incarnation(
    objects: ObjectStore, orders: History
) -> None:
    restored = orders.restored_to(3)
    restored.backup("base", 10, is_open=False)
    restored.write(11).archive(4, 4)

    assert "was replaced by incarnation 2" in warnings(objects, backup_id="b4")
    assert "" == warnings(objects, backup_id="base")
    manifest = select(read_catalog(objects), RestoreQuery(backup_id="b4")).manifest
    with pytest.raises(TargetUnreachable, match="use a backup of incarnation 2"):
        make_plan(objects, manifest, Target(ts_us=minute(11)))


def test_time_soon_after_a_restore_warns_that_cluster_time_was_ahead(
    objects: ObjectStore, orders: History
) -> None:
    restored = orders.restored_to(3)
    restored.backup("base", 10, is_open=False)
    restored.write(11, 12, 90).archive(4, 6)

    texts = [warnings(objects, target=Target(None, minute(at), True)) for at in (5, 11.5, 35, 85)]

    assert [False, True, True, False] == ["ahead of the wall clock" in text for text in texts]


@pytest.mark.usefixtures("orders")
def test_name_in_several_namespaces_must_be_qualified(objects: ObjectStore) -> None:
    History(objects, "staging/orders", OTHER_ID).write(30).backup("staged", 31)

    assert "shop/orders, staging/orders" in refusal(objects, cluster="orders")
    assert ("staged", 30) == restore(objects, cluster="staging/orders")
    assert ("b4", 6) == restore(objects, cluster="orders", preferred_cluster="shop/orders")


def test_unknown_name_is_refused_with_what_the_store_holds(tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path)
    assert refusal(objects).endswith("check the bucket and the prefix")
    History(objects).write(1).backup("b1", 1)
    History(FolderObjectStore(tmp_path / "a/b"), "shop/users").write(1).backup("b1", 1)

    assert (
        "no_match: the object store has no usable backup of cluster users;"
        " it has backups of shop/orders; it has backups under the prefix a/b"
    ) == refusal(objects, cluster="users")


def copy_of(original: History, name: str) -> History:
    """Return the cluster that starts from a copy of the volumes, with its first backup."""
    copy = History(Subfolder(original.objects, COPY), name, incarnation=2, log=original.log[:5])
    copy.backup("base", 10, is_open=False)
    copy.write(11, 12).archive(6, 7)
    return copy


def test_copy_that_replaced_its_original_is_the_latest(
    objects: ObjectStore, orders: History
) -> None:
    copy_of(orders, "shop/orders")

    assert ("base", 12) == restore(objects, cluster="orders")
    assert COPY in warnings(objects)
    assert (("base", 11), ("b4", 5)) == (restore(objects, 11.5), restore(objects, 5.5))
    assert ("base", 12) == restore(Subfolder(objects, COPY), cluster_id=CLUSTER_ID, incarnation=2)
    assert () == read_catalog(objects).other_prefixes


@pytest.mark.parametrize("name", ["shop/orders", "staging/orders"])
def test_copy_beside_a_running_original_is_never_mistaken_for_it(
    objects: ObjectStore, orders: History, name: str
) -> None:
    """The original is restored in place, so both have an incarnation 2."""
    copy_of(orders, name)
    orders.restored_to(7).write(30).backup("b30", 31)

    assert ("b30", 30) == restore(objects, cluster_id=CLUSTER_ID, incarnation=2)
    if name == orders.cluster:
        assert f"add {COPY} to the store's prefix" in refusal(objects, cluster=name)
    else:
        assert ("b30", 30) == restore(objects, cluster="shop/orders")
        assert ("base", 12) == restore(objects, cluster=name)


def test_own_archive_without_a_backup_is_not_replaced_by_another_namespace(
    objects: ObjectStore,
) -> None:
    History(objects, "bank/orders", OTHER_ID).write(1).backup("theirs", 2)
    own = History(objects).write(3)
    own.archive(1, 2)
    own.read_point(2, 4)

    found = refusal(objects, cluster="orders", preferred_cluster="shop/orders")

    assert found.startswith("no_backup")
