"""The warning of `faunadb backup restore` about documents whose `ttl` has passed."""

import json
import signal
from collections import Counter
from pathlib import Path

import pytest
from click.testing import CliRunner

from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli.main import commands
from faunadb.model.codec import RemoveVersions, Transaction, encode_payload
from faunadb.model.schema import SystemCollection
from faunadb.model.times import format_micros
from faunadb.model.values import Time
from faunadb.state_machine import DATA
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import encode_version
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.store import LogEntry

BY_ID = f"--from-cluster-id={CLUSTER_ID}", "--backup-id=b"


def append(history: History, payload) -> None:
    data = memoryview(encode_payload(payload))
    history.log.append(LogEntry(1, len(history.log) + 1, DATA, data))


def key(doc_id: int, at: float, coll: int = 1024) -> bytes:
    return keys.document_prefix(0, coll, doc_id) + keys.suffix(minute(at))


def write(history: History, at: float, expiries: dict[int, float | None]) -> None:
    pairs = tuple(
        (key(doc_id, at), encode_version({}, until and Time.from_micros(minute(until))))
        for doc_id, until in expiries.items()
    )
    append(history, Transaction(minute(at), minute(at), pairs))


@pytest.fixture(autouse=True)
def orders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The backup has two orders that expire, and the log rescues one and adds two. It is 09:00."""
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    monkeypatch.setattr("time.time_ns", lambda: minute(60) * 1000)
    history = History(FolderObjectStore(tmp_path / "store"))
    definition = key(1024, 0, SystemCollection.COLLECTION), encode_version({"name": "Order"}, None)
    append(history, Transaction(minute(0), minute(0), (definition,)))
    write(history, 1, {1: 10, 2: 10, 3: 61, 4: None})
    history.backup("b", 1.5)
    write(history, 2, {2: None})
    write(history, 3, {5: 10, 6: 5})
    append(history, RemoveVersions(minute(20), (key(1, 1), key(5, 3), key(6, 3))))
    write(history, 40, {7: None})
    history.archive(1, len(history.log))
    history.read_point(len(history.log), 60)


def warnings(tmp_path: Path, *arguments: str) -> list[str]:
    places = f"--store=file://{tmp_path}/store", f"--data-dir={tmp_path}/data"
    identity = f"--cluster-id={'ab' * 16}", "--incarnation=1", "--member-id=1", "--name=m1"
    result = CliRunner().invoke(commands, ["backup", "restore", *places, *identity, *arguments])
    assert 0 == result.exit_code, result.output
    return json.loads(result.stdout).get("warnings", [])


def at(number: float) -> str:
    return f"--target-time={format_micros(minute(number))}"


@pytest.mark.parametrize(
    ("arguments", "count"),
    [
        (BY_ID, 2),
        (("--backup-id=b",), 2),
        ((*BY_ID, at(2)), 1),
        ((at(3),), 3),  # The replay includes the removal of these versions.
        ((at(6),), 2),
        ((), 0),
        ((*BY_ID, "--standby"), 0),
    ],
)
def test_dry_run_restore_and_retry_have_the_same_warning(tmp_path, arguments, count):
    dry_run = warnings(tmp_path, *arguments, "--dry-run")

    assert [f"({count} in Order)" in text for text in dry_run] == [True] * bool(count)
    assert dry_run == warnings(tmp_path, *arguments)
    assert dry_run == warnings(tmp_path, *arguments)


@pytest.mark.parametrize(("arguments", "reads"), [(("--dry-run",), 1), ((), 2)])
def test_count_reads_no_part_again(tmp_path, monkeypatch, arguments, reads):
    """A restore reads each part to select the backup, and then to load it."""
    read = Counter[str]()
    get = FolderObjectStore.get

    def counted(store, name, bytes_max):
        read[name] += 1
        return get(store, name, bytes_max)

    monkeypatch.setattr(FolderObjectStore, "get", counted)

    assert warnings(tmp_path, at(3), *arguments)
    assert [reads] == [count for name, count in read.items() if "/data-" in name]
