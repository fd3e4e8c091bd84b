"""Two processes that do the same work, as a pod on an unreachable node and its successor do."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from faunadb.backup.manifest import Retention
from faunadb.backup.retention import expire
from faunadb.backup.stores.object_store import FolderObjectStore
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.process.archive import (
    check_restore_to_time,
    create_backup,
    list_archive,
    running_archiver,
    store_options,
    write_mark,
)
from support.process.cluster import cluster, run_program
from support.process.load import load
from support.process.standby import administer, running_replayer, seeded_standby, wait_for_replay

pytestmark = pytest.mark.process
BACKUPS = 60
LONG_AGO = -1_000_000  # in the minutes of `History`


def run_twice(*args: str) -> list[CompletedProcess[str]]:
    with ThreadPoolExecutor(2) as pool:
        return list(pool.map(lambda _: run_program(*args, check=False), range(2)))


def test_two_archivers_backups_and_replayers_reproduce_the_source(tmp_path: Path) -> None:
    """A promotion with a token proves that the standby has the state hash of its source."""
    store = tmp_path / "store"
    with ExitStack() as stack:
        source = stack.enter_context(cluster(1))
        archivers = [
            stack.enter_context(running_archiver(source, store, source.members)) for _ in range(2)
        ]
        assert 200 == source.leader().query('Collection.create({name: "Mark"})').status
        with load(source, 2, is_paced=True) as running:
            with ThreadPoolExecutor(2) as pool:
                options = ["--allow-existing"] * 2
                assert 1 == len(set(pool.map(create_backup, [source] * 2, [store] * 2, options)))
            standby = stack.enter_context(seeded_standby(store, 1))
            replayers = [stack.enter_context(running_replayer(standby, store)) for _ in range(2)]
            wait_for_replay(standby, first_ts := write_mark(source, "first"))
            for archiver, replayer in zip(archivers, replayers, strict=True):
                for number in (signal.SIGSTOP, signal.SIGCONT):
                    archiver.send_signal(number)
                    replayer.send_signal(number)
                    running.wait_for_writes(50)
                    wait_for_replay(standby, write_mark(source, "later"))
        check_restore_to_time(source, store, tmp_path, first_ts, first_ts)

        token = json.loads(administer(source, "standby", "demote").stdout)["token"]
        promoted = administer(standby, "standby", "promote", "--token", token)
        assert 0 == promoted.returncode, promoted.stderr
        listing = list_archive(store, source)
        assert any(later.first <= earlier.last for earlier, later in pairwise(listing.segments))
        assert ([], (), frozenset()) == (listing.holes(), listing.gaps, listing.damaged)
        for archiver in archivers:
            archiver.wait_for_reason("")


@pytest.mark.parametrize(
    ("command", "remaining"),
    [
        (("expire", "--cluster-id", CLUSTER_ID), [BACKUPS - 1, BACKUPS]),
        (("delete", "--cluster-id", CLUSTER_ID, "--backup-id", "b1"), range(2, BACKUPS + 1)),
        (("prune", CLUSTER_ID, "--accept-data-loss"), []),
    ],
    ids=["expire", "delete", "prune"],
)
def test_two_deletions_remove_only_what_one_would(
    tmp_path: Path, command: tuple[str, ...], remaining: list[int]
) -> None:
    store, other_id = FolderObjectStore(tmp_path), "0a" * 16
    History(store, cluster_id=other_id).write(1).backup("other", 1)
    history = History(store)
    for number in range(1, BACKUPS + 1):
        at = LONG_AGO + number
        policy = Retention("daily", minute(at) // 1_000_000, 2)
        history.write(at).backup(f"b{number}", at, verified="checksum", retention=policy)
    expire(store, CLUSTER_ID, (), minute(LONG_AGO) / 1e6)  # marks what the next run deletes
    folders = (other_id, *(f"{CLUSTER_ID}/b{at}" for at in remaining))
    expected = {each for folder in folders for each in store.list(folder)}

    runs = run_twice("backup", *command, *store_options(tmp_path))

    assert any(each.returncode == 0 for each in runs), runs
    assert not any("Traceback" in each.stderr for each in runs)
    assert expected == set(store.list(""))
