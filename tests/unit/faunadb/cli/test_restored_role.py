"""Tests of the role that a restore gives a cluster, for each path and kind of evidence."""

import json
import signal
from pathlib import Path

import pytest
from click.testing import CliRunner

from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.role_records import UNREADABLE, record_role
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli.main import commands
from faunadb.disk.state_dirs import state_path
from faunadb.model.role import Role
from faunadb.model.times import format_micros
from faunadb.store.replicated.metadata import StateMetadata, read_metadata
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.disk.streams import read_unlocked

NEW_ID, OTHER_ID, NAME = "ab" * 16, "cd" * 16, "--cluster-name=shop/orders"
DEMOTED = Role("demoted", is_primary=False, changed_us=minute(4))
PROMOTED = Role("promoted", is_primary=True, changed_us=minute(5), epoch=7)
IN_PLACE = (f"--cluster-id={CLUSTER_ID}", "--incarnation=2")
NEW = (f"--cluster-id={NEW_ID}", "--incarnation=1")
OWN_BACKUP = (f"--from-cluster-id={CLUSTER_ID}", "--backup-id=b2")
POINTS = {
    "backup": OWN_BACKUP,
    "earlier time": (*OWN_BACKUP, f"--target-time={format_micros(minute(2.5))}"),
    "latest": (*OWN_BACKUP, "--target-time=latest"),
}
# The arguments of each path, and whether it continues the cluster.
PATHS = {
    "in place": (IN_PLACE, True),
    "in place, by name": ((*IN_PLACE, NAME), True),
    "created again": ((*NEW, NAME), True),
    "independent": (NEW, False),
    "independent, by name": ((*NEW, "--cluster-name=shop/clone"), False),
    "copied volumes with another name": ((*IN_PLACE, "--cluster-name=shop/clone"), False),
    "in place of a namesake": ((f"--cluster-id={NEW_ID}", "--incarnation=2", NAME), False),
}


@pytest.fixture
def orders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> History:
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys/current").write_text("1a" * 32)
    history = History(EncryptedStore(FolderObjectStore(tmp_path / "store"), tmp_path / "keys"))
    history.write(1, 2).backup("b2", 2.5)
    return history.write(3)


def run(folder: Path, *arguments: str) -> str:
    store = f"--store=file://{folder}/store", f"--encryption-key-dir={folder}/keys"
    outcome = CliRunner().invoke(commands, ["backup", *arguments, *store], catch_exceptions=False)
    assert 0 == outcome.exit_code, outcome.output
    return outcome.stdout


def restore(folder: Path, *arguments: str) -> StateMetadata:
    run(folder, "restore", f"--data-dir={folder}/data", "--member-id=9", "--name=m", *arguments)
    with read_unlocked(folder / "data" / state_path(1)) as reader:
        record = read_metadata(reader)
    assert record.role.is_primary == (record.standby is None)
    return record


def found_role_id(folder: Path, *arguments: str) -> str:
    return str(json.loads(run(folder, "find-cluster", "shop/orders", *arguments))["role"]["id"])


@pytest.mark.sampled(4)
@pytest.mark.parametrize("changes", [(), (DEMOTED,), (DEMOTED, PROMOTED)], ids=len)
@pytest.mark.parametrize("point", POINTS)
@pytest.mark.parametrize("path", PATHS)
def test_rebuilt_cluster_has_its_latest_role_and_any_other_is_a_new_primary(
    tmp_path: Path, orders: History, path: str, point: str, changes: tuple[Role, ...]
) -> None:
    for role in changes:
        orders.change_role(role)
    orders.archive(1, len(orders.log))
    arguments, is_continued = PATHS[path]

    record = restore(tmp_path, *arguments, *POINTS[point])

    assert (changes[-1] if changes and is_continued else Role()) == record.role
    assert (record.role == DEMOTED and point == "latest") == bool(record.demotion_token)


def test_restore_of_a_foreign_backup_in_place_keeps_the_own_role(
    tmp_path: Path, orders: History
) -> None:
    orders.change_role(DEMOTED)
    History(orders.objects, "shop/users", OTHER_ID).write(1).change_role(PROMOTED).backup("b", 6)

    record = restore(tmp_path, *IN_PLACE, NAME, f"--from-cluster-id={OTHER_ID}", "--backup-id=b")

    assert DEMOTED == record.role


def test_role_of_a_name_comes_from_its_latest_cluster(tmp_path: Path, orders: History) -> None:
    History(orders.objects, cluster_id=OTHER_ID).write(3).change_role(DEMOTED).backup("b", 6)

    assert DEMOTED == restore(tmp_path, *NEW, NAME, *OWN_BACKUP).role
    assert DEMOTED.id == found_role_id(tmp_path, "--role-only")
    assert DEMOTED.id == found_role_id(tmp_path, "--for-restore", "--watch=0")


@pytest.mark.sampled(3)
@pytest.mark.parametrize("point", ["backup", "latest"])
@pytest.mark.parametrize("damage", ["garbage", "forged", "renamed"])
@pytest.mark.parametrize("role", [DEMOTED, PROMOTED], ids=["demoted", "promoted"])
def test_unreadable_record_never_makes_a_cluster_writable(
    tmp_path: Path, orders: History, role: Role, damage: str, point: str
) -> None:
    orders.change_role(role).archive(1, len(orders.log))
    (record,) = (tmp_path / "store").glob("*/log/role-*")
    primary = Role("forged", changed_us=role.changed_us)
    if damage == "garbage":
        record.write_bytes(b"\xff")
    elif damage == "forged":
        record_role(FolderObjectStore(tmp_path / "store"), CLUSTER_ID, primary)
    else:
        record_role(orders.objects, CLUSTER_ID, Role("earlier", changed_us=1))
        min(record.parent.glob("role-*")).replace(record)

    restored = restore(tmp_path, *IN_PLACE, *POINTS[point]).role

    expected = (role.id, role.is_primary) if point == "latest" else (UNREADABLE, False)
    assert expected == (restored.id, restored.is_primary)
    assert UNREADABLE == found_role_id(tmp_path, "--role-only")


def test_forged_name_does_not_lend_a_cluster_the_promotion_of_another(
    tmp_path: Path, orders: History
) -> None:
    orders.change_role(DEMOTED)
    History(orders.objects, "dr/orders", OTHER_ID).write(1).change_role(PROMOTED)
    History(FolderObjectStore(tmp_path / "store"), cluster_id=OTHER_ID).read_point(1, 1)

    assert DEMOTED == restore(tmp_path, *NEW, NAME, *OWN_BACKUP).role
    assert DEMOTED.id == found_role_id(tmp_path, "--role-only")


@pytest.mark.parametrize("flags", [("--role-only",), ("--for-restore", "--watch=0")], ids=min)
def test_search_reports_that_the_newest_cluster_of_a_name_has_moved(
    tmp_path: Path, orders: History, flags: tuple[str, ...]
) -> None:
    def has_moved() -> object:
        output = run(tmp_path, "find-cluster", "shop/orders", *flags)
        return json.loads(output.splitlines()[-1])["has_moved"]

    assert not has_moved()
    run(tmp_path, "mark-moved", f"--cluster-id={CLUSTER_ID}")
    assert has_moved()
    assert Role() == restore(tmp_path, *IN_PLACE, *OWN_BACKUP).role, "a restore ignores the mark"

    History(orders.objects, cluster_id=OTHER_ID).write(3).backup("b", 6)
    assert not has_moved()
