"""Standby clusters of real processes, and the replayers that keep them up to date."""

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from typing import Any

from support.process.archive import Store, store_options
from support.process.cluster import (
    DIE_WITH_PARENT,
    LOGS,
    PROGRAM,
    Cluster,
    cluster,
    run_program,
    wait_until,
)


@contextlib.contextmanager
def seeded_standby(
    store: Store, count: int, *options: str, arguments: Sequence[str] = ()
) -> Iterator[Cluster]:
    """Run a standby with `count` voters.

    `options` are added to `faunadb backup restore`, and `arguments` to `faunadb serve`.
    """
    with cluster(count, formed=False, started=False, arguments=arguments) as members:
        first = members[1]
        run_program(
            *("backup", "restore", "--standby", *store_options(store), *options),
            *("--data-dir", str(first.data_dir), "--cluster-id", members.cluster_id),
            *("--incarnation", "1", "--member-id", "1", "--name", first.address.name),
        )
        for member in members.members:
            member.start()
        members.add_voters(members.members[1:])
        members.enable_writes(count)
        yield members


@contextlib.contextmanager
def running_replayer(
    standby: Cluster, store: Store, *options: str
) -> Iterator[subprocess.Popen[bytes]]:
    """Run `faunadb standby replay` from `store` to `standby`."""
    members = ",".join(f"{m.address.host}:{m.address.admin_port}" for m in standby.members)
    arguments = [
        *("standby", "replay", "--members", members, "--cluster-id", standby.cluster_id),
        *("--tls-dir", str(standby.folder / "tls" / "replay"), *store_options(store)),
    ]
    with (LOGS / standby.folder.name / "replay.log").open("ab") as log:
        command = [*DIE_WITH_PARENT, *PROGRAM, *arguments, *options]
        process = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def administer(members: Cluster, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run an admin command, such as `standby promote`, against the leader."""
    leader = members.leader()
    connection = "--endpoint", leader.address.admin_endpoint, "--tls-dir", str(leader.operator_tls)
    return run_program(*arguments, *connection, check=False)


def wait_for_replay(standby: Cluster, ts: int) -> None:
    """Wait until the standby has every transaction up to `ts`."""
    wait_until(lambda: standby_status(standby).get("read_ts", 0) >= ts, f"{ts} is replayed")


def wait_for_state(standby: Cluster, state: str) -> dict[str, Any]:
    """Wait until the replayer reports `state`, and return its report."""

    def report() -> dict[str, Any]:
        found = standby_status(standby).get("replay") or {}
        return found if found.get("state") == state else {}

    return wait_until(report, f"the replayer reports {state}")


def standby_status(standby: Cluster) -> dict[str, Any]:
    """Return the leader's `standby` report, or {} on a primary."""
    return standby.leader().status().get("standby") or {}
