"""Exceptions at the failure boundaries of real members (safety rule 41)."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.server.process.exit_codes import IO_ERROR
from support.fql.workers import SUM_IN_WORKER
from support.process.broken_functions import FOLDER_VARIABLE, PROGRAM
from support.process.cluster import (
    CONNECTION_ERRORS,
    Cluster,
    MemberProcess,
    cluster,
    run_program,
    wait_until,
)
from support.process.failure_logs import new_failures

pytestmark = pytest.mark.process
LONG = SUM_IN_WORKER


@pytest.fixture(scope="module")
def members() -> Iterator[Cluster]:
    folder = Path(tempfile.mkdtemp(prefix="fauna-process-"))
    environments = {1: {FOLDER_VARIABLE: str(folder)}}
    with cluster(1, programs={1: PROGRAM}, environments=environments, folder=folder) as started:
        assert started[1].query("Collection.create({name: 'A'})").data
        yield started


@contextlib.contextmanager
def broken(members: Cluster, function: str) -> Iterator[MemberProcess]:
    (members.folder / function).touch()
    try:
        yield members[1]
    finally:
        (members.folder / function).unlink()


def count(member: MemberProcess, boundary: str) -> float:
    return member.metric(f'faunadb_contained_failures_total{{boundary="{boundary}"}}')


@pytest.mark.parametrize(
    ("function", "text", "status", "boundary"),
    [
        ("read", "1", 500, "query"),
        ("worker", LONG, 500, "query"),
        ("worker", f"A.create({{n: {LONG}}})", 429, "query"),
        ("job", LONG, 429, "query"),
        ("result", f"A.create({{n: {LONG}}})", 429, "query"),
        ("completion", LONG, 500, "query"),
        ("response", "A.create({})", 500, "request"),
    ],
)
def test_failed_query_is_answered_counted_and_logged(
    members: Cluster, function: str, text: str, status: int, boundary: str
) -> None:
    before = count(members[1], boundary)
    with broken(members, function) as member:
        assert status == member.query(text).status

    assert member.query(text).data
    assert before + 1 == count(member, boundary)
    assert [boundary] == [logged for _, logged in new_failures()]


@pytest.mark.injects("request")
def test_failed_admin_request_is_counted(members: Cluster) -> None:
    before = count(members[1], "request")
    with broken(members, "admin") as member:
        assert 500 == member.admin("/readyz").status

    assert before + 1 == count(member, "request")


@pytest.mark.injects("backup")
def test_failed_backup_reports_the_reason(members: Cluster, tmp_path: Path) -> None:
    address = members[1].address
    command = (
        *("backup", "create", f"--members={address.host}:{address.admin_port}", "--backup-id=b"),
        *(f"--tls-dir={members.folder}/tls/backup", f"--cluster-id={members.cluster_id}"),
        f"--store=file://{tmp_path}",
    )
    with broken(members, "copy") as member:
        failed = run_program(*command, check=False)

    assert "Injected('copy')" in failed.stderr.splitlines()[-1]
    assert [] == [path for path in tmp_path.rglob("*") if path.is_file()]
    assert count(member, "backup") > 0
    wait_until(lambda: member.admin("/snapshot").status == 200, "the pause ends")


@pytest.mark.injects("compaction")
def test_failed_compaction_reports_the_reason(members: Cluster) -> None:
    endpoint, tls = members[1].address.admin_endpoint, members[1].operator_tls
    command = ("volume", "compact", "--local", f"--endpoint={endpoint}", f"--tls-dir={tls}")
    with broken(members, "copy") as member:
        failed = run_program(*command, check=False)

    assert "Injected('copy')" in failed.stderr
    assert 1 == len(list(member.data_dir.glob("state-*")))
    assert 1 == count(member, "compaction")
    run_program(*command)


@pytest.mark.injects("query", "compaction")
@pytest.mark.parametrize(
    "function",
    [
        "reader",
        "log",
        "log_write",
        "log_sync",
        "state_write",
        "state_sync",
        "checkpoint",
        "scrub",
        "switch",
        "cleanup",
    ],
)
def test_failure_outside_the_boundaries_ends_the_member(members: Cluster, function: str) -> None:
    document = members[1].query("A.create({}).id").data
    with broken(members, function) as member:
        with contextlib.suppress(*CONNECTION_ERRORS):
            member.query("1")
            member.query("A.create({})")
            member.admin("/compaction", {})
        assert IO_ERROR == member.exit_code()
    assert {"reason": "injected", "detail": function} == member.last_line()

    member.start()
    assert members.leader().query(f"A.byId('{document}').exists()").data
