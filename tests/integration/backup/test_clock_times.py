"""Restores to a time from a clock, after a restore has moved cluster time ahead."""

import json
import time
from pathlib import Path

import pytest

from faunadb.model.times import format_micros
from support.process.archive import create_backup, run_restore, running_archiver, write_mark
from support.process.cluster import cluster, run_program, wait_until

pytestmark = pytest.mark.process
LEAD_US = 70_000_000


def test_second_restore_to_a_time_from_a_clock_keeps_the_earlier_writes(tmp_path: Path) -> None:
    store = tmp_path / "store"
    with cluster(1) as members:
        member = members.leader()
        assert 200 == member.query('Collection.create({name: "Mark"})').status
        create_backup(members, store)
        member.kill()
        member.data_dir.rename(tmp_path / "old")
        lowest = f"--min-timestamp={time.time_ns() // 1000 + LEAD_US}"
        code, output = run_restore(store, members, member.data_dir, lowest, address=member.address)
        assert 0 == code, output
        member.arguments = [*member.arguments, "--incarnation=2", "--member-id=9"]
        member.start()
        wait_until(member.is_leader, "the restored member is the leader")
        create_backup(members, store, "--backup-id=base")
        members.enable_writes(1)
        with running_archiver(members, store, [member]) as archive:
            wait_until(archive.is_ready, "the archive is ready")
            kept_ts = write_mark(members, "kept")
            clock_s = int(time.time()) + 2
            wait_until(lambda: time.time() > clock_s + 1, "the target has passed")
            assert kept_ts > clock_s * 1_000_000, "cluster time must be ahead"
            last_ts = write_mark(members, "discarded")
            wait_until(lambda: archive.status()["read_point_ts"] > last_ts + 1e6, "it is archived")

    def restore(name: str, target: str, *source: str) -> str:
        """Return the last restored transaction time, or the error."""
        done = run_program(
            *("backup", "restore", f"--store=file://{store}", f"--data-dir={tmp_path / name}"),
            *(f"--cluster-id={members.cluster_id}", "--incarnation=3", "--member-id=10"),
            *("--name=m10", f"--from-cluster-id={members.cluster_id}", *source),
            f"--target-time={target}",
            check=False,
        )
        return done.stderr if done.returncode else format_micros(json.loads(done.stdout)["txn_ts"])

    clock, kept = format_micros(clock_s * 1_000_000), format_micros(kept_ts)
    assert kept == restore("selected", clock)
    assert kept == restore("named", clock, "--backup-id=base")
    assert f"give cluster:{kept}" in restore("copied", kept)
    assert kept == restore("marked", f"cluster:{kept}")
