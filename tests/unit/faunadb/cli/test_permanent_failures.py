"""The classification of every failure of the backup commands as permanent or transient."""

import errno
import json
import re
import signal
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from fauna_operator.render.workloads import PERMANENT_CODE_ENV, PERMANENT_EXIT_CODE
from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.snapshot_source import MemberRefused, NoMemberAvailable
from faunadb.backup.space import NotReserved
from faunadb.backup.stores.object_store import FolderObjectStore, StoreFailed, record_damage
from faunadb.cli.backup import run as backup_commands
from faunadb.cli.main import commands
from faunadb.disk.files import DirectoryInUse
from faunadb.disk.stream.outrun import CopyOutrun
from faunadb.errors import Corrupt
from faunadb.model.times import format_micros
from support.backup import CLUSTER_ID
from support.backup.history import History, minute

PACKAGE = Path(backup_commands.__file__).parents[2]
REASON = re.compile(r'\b(?:fail\(\s*\w+,|TargetUnreachable\(|PruneRefused\()\s*"([a-z_-]+)"')
PERMANENT, TRANSIENT = True, False
RESTORE = f"restore --cluster-id={'ab' * 16} --incarnation=1 --member-id=1 --name=m1 --data-dir=DIR"
ORDERS = f"{RESTORE} --from-cluster=orders"
B2 = f"{RESTORE} --from-cluster-id={CLUSTER_ID} --backup-id=b2"
FOLDER = f"--cluster-id={CLUSTER_ID} --backup-id"
CREATE = f"create {FOLDER}=new --members=m1:1 --tls-dir=DIR"


def at(minutes: float) -> str:
    return f"--target-time={format_micros(minute(minutes))}"


def intact(_history: History) -> None:
    pass


def gap(history: History) -> None:
    history.write(5, 6).archive(7, 7)


def gap_and_later_backup(history: History) -> None:
    gap(history)
    history.backup("b6", 6.5)


def damaged_segment(history: History) -> None:
    record_damage(history.objects, history.write(5).archive(6, 6), "a test")


def damaged_backup(history: History) -> None:
    history.objects.put(history.backup("b4", 4.5), b"damaged")


def restored_in_place(history: History) -> None:
    history.restored_to(3).write(7).archive(1, 4)


def namesake(history: History) -> None:
    History(history.objects, "other/orders", "0a" * 16).write(1).backup("b1", 1.5)


def nameless_cluster(history: History) -> None:
    history.objects.put(f"{'0a' * 16}/b1/manifest.json", b"damaged")


# The store, the commands, and the reason, the ordinary exit code and the class of the last one's
# failure. Every store has a backup of minute 2, and an archive up to minute 4 and entry 5.
CASES: list[tuple[Callable[[History], None], str, str, int, bool]] = [
    (intact, f"{ORDERS} --target-time=yesterday", "usage", 64, PERMANENT),
    (intact, f"{RESTORE} --from-cluster=mistyped", "no_match", 64, PERMANENT),
    (namesake, ORDERS, "ambiguous_cluster", 64, PERMANENT),
    (gap, ORDERS, "data_loss", 64, PERMANENT),
    (intact, f"{ORDERS} {at(1)}", "not_recoverable", 1, PERMANENT),
    (intact, f"{ORDERS} --target-index=1", "not_recoverable", 1, PERMANENT),
    (gap_and_later_backup, f"{ORDERS} {at(5)}", "not_recoverable", 1, PERMANENT),
    (gap_and_later_backup, f"{ORDERS} --target-index=6", "not_recoverable", 1, PERMANENT),
    (intact, f"{ORDERS} {at(5)}", "not_recoverable", 1, TRANSIENT),
    (intact, f"{ORDERS} --target-index=6", "not_recoverable", 1, TRANSIENT),
    (intact, f"{B2} {at(1)}", "before_backup", 1, PERMANENT),
    (intact, f"{B2} --target-index=1", "before_backup", 1, PERMANENT),
    (intact, f"{B2} {at(5)}", "beyond_archive", 1, TRANSIENT),
    (intact, f"{B2} --target-index=6", "beyond_archive", 1, TRANSIENT),
    (gap, f"{B2} {at(6)}", "archive_gap", 1, PERMANENT),
    (damaged_segment, f"{B2} {at(5)}", "archive_damaged", 1, PERMANENT),
    (intact, f"{B2}-mistyped", "no_backup", 1, PERMANENT),
    (intact, f"verify {FOLDER}=mistyped", "no_backup", 1, PERMANENT),
    (intact, f"keep {FOLDER}=mistyped", "no_backup", 1, PERMANENT),
    (intact, CREATE.replace("=new", "=b2"), "backup_exists", 1, PERMANENT),
    (restored_in_place, ORDERS, "no_backup", 1, TRANSIENT),
    (intact, f"{B2}; {B2} {at(3)}", "directory_taken", 1, PERMANENT),
    (intact, f"keep {FOLDER}=b2; delete {FOLDER}=b2", "kept", 1, PERMANENT),
    (damaged_backup, f"verify {FOLDER}=b4", "backup", 78, PERMANENT),
    (nameless_cluster, "find-cluster shop/new", "unknown_cluster", 1, PERMANENT),
    (intact, f"prune {CLUSTER_ID} --min-idle=3000000000", "cluster_active", 1, TRANSIENT),
]
# The errors with which taking a backup can end, and the same three facts.
ERRORS: list[tuple[Exception, str, int, bool]] = [
    (StoreFailed("cannot connect"), "store", 74, TRANSIENT),
    (NoMemberAvailable("no response"), "no_member", 74, TRANSIENT),
    (OSError(errno.ENOSPC, "no space"), "io", 74, TRANSIENT),
    (NotReserved(2, 1), "not_reserved", 1, PERMANENT),
    (DirectoryInUse("locked"), "in-use", 74, TRANSIENT),
    (CopyOutrun("too slow"), "backup_outrun", 1, TRANSIENT),
    (Corrupt("state_hash", "one member is damaged"), "state_hash", 78, TRANSIENT),
    (MemberRefused("forbidden", "another certificate"), "forbidden", 1, TRANSIENT),
    # `integration/backup/test_restore_database.py` causes these two with real members.
    (TargetUnreachable("ambiguous_time", "within a lead"), "ambiguous_time", 1, PERMANENT),
    (TargetUnreachable("no_database", "another path"), "no_database", 1, PERMANENT),
    (TargetUnreachable("source_mismatch", "reopened"), "source_mismatch", 1, PERMANENT),
]


def failure(line: str, folder: Path, environment: dict[str, str]) -> tuple[str, int]:
    """Run a backup command, and return the reason and the exit code of its failure."""
    arguments = line.replace("=DIR", f"={folder}/data").split()
    store = f"--store=file://{folder}/store"
    result = CliRunner().invoke(commands, ["backup", *arguments, store], env=environment)
    if result.exit_code == 0:
        return "", 0
    return json.loads(result.stderr.splitlines()[-1])["reason"], result.exit_code


@pytest.mark.parametrize("address", ["https://localhost:1", "localhost:1/", "localhost:x", ":1"])
@pytest.mark.parametrize("command", ["create --backup-id=b", "archive"])
def test_malformed_member_address_is_a_usage_error(command, address, tmp_path):
    line = f"{command} --members=localhost:1,{address} --cluster-id={CLUSTER_ID}"
    folders = f"--tls-dir={tmp_path}", f"--store=file://{tmp_path}"

    result = CliRunner().invoke(commands, ["backup", *line.split(), *folders])

    assert 64 == result.exit_code
    assert repr(address) in json.loads(result.stderr)["detail"]


def assert_classified(line: str, folder: Path, reason: str, code: int, is_permanent: bool) -> None:
    in_job = {PERMANENT_CODE_ENV["name"]: PERMANENT_CODE_ENV["value"]}
    assert (reason, code) == failure(line, folder, {})
    assert (reason, PERMANENT_EXIT_CODE if is_permanent else code) == failure(line, folder, in_job)


@pytest.fixture
def history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> History:
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    (tmp_path / "data").mkdir()
    history = History(FolderObjectStore(tmp_path / "store"))
    history.write(1, 2).backup("b2", 2.5)
    history.write(3, 4).archive(1, 5)
    return history


@pytest.mark.sampled(8)
@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case[2]}-{case[0].__name__}")
def test_rejected_request_is_retried_only_if_waiting_can_help(
    case: tuple[Callable[[History], None], str, str, int, bool], history: History, tmp_path: Path
) -> None:
    prepare, lines, reason, code, is_permanent = case
    prepare(history)
    *earlier, last = lines.split("; ")
    for line in earlier:
        assert ("", 0) == failure(line, tmp_path, {})

    assert_classified(last, tmp_path, reason, code, is_permanent)


@pytest.mark.usefixtures("history")
@pytest.mark.parametrize("case", ERRORS, ids=lambda case: case[1])
def test_failed_backup_is_retried(
    case: tuple[Exception, str, int, bool], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    error, reason, code, is_permanent = case
    monkeypatch.setattr(backup_commands, "make_backup", Mock(side_effect=error))

    assert_classified(CREATE, tmp_path, reason, code, is_permanent)


@pytest.mark.usefixtures("history")
def test_retry_of_a_job_accepts_the_backup_of_its_earlier_attempt(tmp_path: Path) -> None:
    in_job = {"FAUNADB_ALLOW_EXISTING_BACKUP": "true"}  # as the operator of 0.6.0 sets it

    assert ("", 0) == failure(CREATE.replace("=new", "=b2"), tmp_path, in_job)


def test_every_reason_is_classified() -> None:
    """Corrupt data is classified by its type. A command that is `stopped` has not failed."""
    sources = [*PACKAGE.glob("backup/**/*.py"), *PACKAGE.glob("cli/backup/*.py")]
    reasons = {reason for path in sources for reason in REASON.findall(path.read_text())}

    classified = {case[2] for case in CASES} | {case[1] for case in ERRORS}
    assert {"stopped"} == reasons - classified
