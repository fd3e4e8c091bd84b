"""The termination messages of the real commands, compared with the recorded contract."""

import json
import signal
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest
from click.testing import CliRunner

from faunadb.backup.member_client import MemberClient
from faunadb.backup.space import RESERVED_VARIABLE
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli import results
from faunadb.cli.main import commands
from faunadb.model.loads import Load, LoadResponse, Origin
from support.backup import CLUSTER_ID
from support.backup.history import History
from support.job_results import CONTRACT

BACKUP = (f"--cluster-id={CLUSTER_ID}", "--backup-id=b2")
MEMBER = (f"--cluster-id={'ab' * 16}", "--incarnation=1", "--member-id=1", "--name=m1")
BY_ID = (f"--from-cluster-id={CLUSTER_ID}", "--backup-id=b2")
FOR_RESTORE = ("find-cluster", "shop/orders", "--for-restore", "--watch=0")


def run_commands(folder: Path, patch: pytest.MonkeyPatch) -> Iterator[tuple[str, Any]]:
    """Yield the name of each example in the contract, and the message that its command leaves."""
    message = folder / "termination-log"
    patch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    patch.setattr("faunadb.server.process.exit_codes.TERMINATION_MESSAGE", message)
    history = History(FolderObjectStore(folder / "store"))
    part = history.write(1, 2).backup("b2", 2.5)
    history.write(3).archive(1, 4)

    def run(*arguments: str) -> Any:
        message.write_text("")
        line = ["backup", *arguments, f"--store=file://{folder}/store"]
        line = ["volume", *arguments] if arguments[0] == "inspect" else line
        line = line[:-1] if arguments[0] == "abandon-restore" else line
        CliRunner().invoke(commands, line, catch_exceptions=False)
        return json.loads(message.read_text())

    # The backup exists, so the command verifies it and needs no member.
    backup = ("create", *BACKUP, "--members=m1:1", f"--tls-dir={folder}", "--allow-existing")
    yield "backup", run(*backup)
    yield "backup with archive check", run(*backup, "--verify-archive-until=2100-01-01T00:00:00Z")
    yield "verify", run("verify", *BACKUP)
    yield "verify with archive check", run("verify", *BACKUP, "--restore")
    with patch.context() as inner:
        inner.setenv(RESERVED_VARIABLE, "1")
        yield "failure for lack of space", run("verify", *BACKUP, "--restore")

    data, other = folder / "data", folder / "other"
    restore = ("restore", *MEMBER, f"--data-dir={data}")
    yield "dry run by ID", run(*restore, *BY_ID, "--dry-run")
    yield "dry run to an index", run(*restore, "--target-index=4", "--dry-run")
    yield "restore by ID", run(*restore, *BY_ID)
    yield "restore by name", run("restore", *MEMBER, f"--data-dir={other}", "--from-cluster=orders")

    origin = Origin("shop", "g1", 3, 4, 500, "shop/orders", CLUSTER_ID, 1, "", "b2", "index 4")
    published = Load("op", "copy", origin, 0, 7, 1, published_ts=9, global_id="g2", audience="a")
    patch.setattr(MemberClient, "load", AsyncMock(return_value=LoadResponse(published)))
    operation = "--members=m1:1", f"--tls-dir={folder}", BACKUP[0], "--operation-id=op"
    yield "database abandonment", run("abandon-restore", *operation)
    paths = "--from-database=shop", "--database=copy"
    yield "database restore", run("restore-database", *operation, *paths)

    yield "inspect member", run("inspect", "--summary", str(data))
    (data / "CHECKPOINT").write_bytes(b"damaged")
    yield "inspect corrupt", run("inspect", "--summary", str(data))
    (folder / "empty").mkdir()
    yield "inspect empty", run("inspect", "--summary", str(folder / "empty"))

    yield "find-cluster absent", run("find-cluster", "shop/other")
    yield "find-cluster found", run("find-cluster", "shop/orders")
    yield "find-cluster role", run("find-cluster", "shop/orders", "--role-only")
    yield "find-cluster restorable", run(*FOR_RESTORE)
    clock = SimpleNamespace(sleep=lambda _: history.write(4).archive(5, 5))
    with patch.context() as inner:
        inner.setattr("faunadb.cli.backup.namesakes.time", clock)
        yield "find-cluster archiving", run(*FOR_RESTORE)
    yield "keep", run("keep", *BACKUP)
    yield "expire", run("expire", f"--cluster-id={CLUSTER_ID}")
    history.objects.delete(part)
    yield "find-cluster failed", run(*FOR_RESTORE)

    patch.setattr("faunadb.cli.backup.run.time", SimpleNamespace(time_ns=lambda: 2 * 10**18))
    yield "prune", run("prune", CLUSTER_ID)
    yield "mark-moved", run("mark-moved", f"--cluster-id={CLUSTER_ID}")
    yield "delete", run("delete", *BACKUP, "--ignore-keep")
    yield "failure", run("verify", *BACKUP)


def shape(value: Any) -> Any:
    """Return the field names and the JSON types of a result, and the value of its `state`."""
    if isinstance(value, dict):
        return {key: each if key == "state" else shape(each) for key, each in value.items()}
    return type(value).__name__


def test_commands_report_exactly_the_fields_and_types_of_the_contract(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reported = dict(run_commands(tmp_path, monkeypatch))

    assert shape(CONTRACT) == shape(reported)
    assert "dry_run" == next(iter(reported["prune"])), "the plugin finds the line by it"


@pytest.mark.parametrize("name", [name for name in vars(results) if name.endswith("Result")])
def test_contract_has_an_example_of_every_field_of_a_result(name: str) -> None:
    result_type, recorded = getattr(results, name), set()
    for example in CONTRACT.values():
        try:
            decoded = msgspec.to_builtins(msgspec.convert(example, result_type))
        except msgspec.ValidationError:
            continue
        if decoded.keys() == example.keys():
            recorded |= example.keys()

    assert set(result_type.__struct_encode_fields__) == recorded
