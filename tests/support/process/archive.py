"""A log archiver process, and checks of the restores that its archive allows."""

import contextlib
import json
import os
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from faunadb.backup.archive_format import ArchiveListing, parse_listing
from faunadb.server.process.memory import anonymous_bytes
from faunadb.state_machine import describe
from support.disk.streams import read_unlocked
from support.process.cluster import (
    DIE_WITH_PARENT,
    LOGS,
    PROGRAM,
    SECRET,
    Cluster,
    MemberAddress,
    MemberProcess,
    free_addresses,
    make_certificates,
    run_program,
    serve_arguments,
    wait_until,
)

Store = Path | Sequence[str]  # a folder, or the options that name a bucket and its credentials


def store_options(store: Store) -> Sequence[str]:
    return ("--store", f"file://{store}") if isinstance(store, Path) else store


class ArchiveProcess:
    """A `faunadb backup archive` process that writes to `store`."""

    def __init__(
        self, source: Cluster, store: Store, seeds: Sequence[MemberProcess], *options: str
    ) -> None:
        host = free_addresses(1)[0]
        self.listen = f"{host.host}:{host.admin_port}"
        members = ",".join(f"{m.address.host}:{m.address.admin_port}" for m in seeds)
        self._args = [
            *("backup", "archive", "--members", members, "--cluster-id", source.cluster_id),
            *("--tls-dir", str(source.folder / "tls" / "backup"), *store_options(store)),
            *("--listen", self.listen, "--flush-interval", "2", *options),
        ]
        self.log = LOGS / source.folder.name / "archive.log"
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                [*DIE_WITH_PARENT, *PROGRAM, *self._args],
                stdout=log,
                stderr=log,
                stdin=subprocess.DEVNULL,
            )

    def kill(self, number: int = signal.SIGKILL) -> int:
        assert self._process is not None
        if self._process.poll() is None:
            os.kill(self._process.pid, number)
        return self._process.wait(60)

    def send_signal(self, number: int) -> None:
        assert self._process is not None
        self._process.send_signal(number)

    def anonymous_bytes(self) -> int:
        """Return the resident memory of the process without mapped files."""
        assert self._process is not None
        used = anonymous_bytes(self._process.pid)
        assert used > 0, "the process has ended"
        return used

    def status(self) -> dict[str, Any]:
        try:
            with urllib.request.urlopen(f"http://{self.listen}/status", timeout=10) as response:
                found: dict[str, Any] = json.loads(response.read())
                return found
        except OSError:
            return {}

    def metrics(self) -> str:
        with urllib.request.urlopen(f"http://{self.listen}/metrics", timeout=10) as response:
            return str(response.read().decode())

    def wait_for_reason(self, reason: str) -> None:
        wait_until(lambda: self.status().get("recovery", {}).get("reason") == reason, reason)

    def is_ready(self) -> bool:
        try:
            with urllib.request.urlopen(f"http://{self.listen}/readyz", timeout=10) as response:
                return bool(response.status == 200)
        except urllib.error.HTTPError as refusal:
            refusal.close()  # Python warns otherwise.
            return False
        except OSError:
            return False

    def wait_for(self, index: int) -> None:
        wait_until(lambda: self.status().get("archived_index", 0) >= index, f"{index} is archived")


@contextlib.contextmanager
def running_archiver(
    source: Cluster, store: Store, seeds: Sequence[MemberProcess], *options: str
) -> Iterator[ArchiveProcess]:
    archive = ArchiveProcess(source, store, seeds, *options)
    archive.start()
    try:
        yield archive
    finally:
        archive.kill()


def run_restore(
    store: Path, source: Cluster, data: Path, *extra_args: str, address: MemberAddress
) -> tuple[int, Any]:
    """Run `faunadb backup restore` and return its exit code and its JSON result or error."""
    args = [
        *(
            "backup",
            "restore",
            "--store",
            f"file://{store}",
            "--from-cluster-id",
            source.cluster_id,
        ),
        *("--backup-id", "b1", "--data-dir", str(data), "--cluster-id", source.cluster_id),
        *("--incarnation", "2", "--member-id", "9", "--name", address.name),
    ]
    completed = run_program(*args, *extra_args, check=False)
    output = completed.stdout if completed.returncode == 0 else completed.stderr
    return completed.returncode, json.loads(output.rstrip().rpartition("\n")[2])


def list_archive(store: Path, source: Cluster) -> ArchiveListing:
    return parse_listing(str(path) for path in (store / source.cluster_id / "log").glob("*/*"))


def applied_state(member: MemberProcess) -> tuple[int, str]:
    """Return the applied index and the state hash of a cleanly stopped member."""
    number = max(path.name for path in member.data_dir.glob("state-*"))
    with read_unlocked(member.data_dir / number) as reader:
        record = describe(reader)
    return record.applied[1], record.state_hash.hex()


def write_mark(source: Cluster, text: str) -> int:
    """Set the text of the `Mark` document and return the transaction's timestamp."""
    leader = source.leader()
    changed = f'd!.update({{t: "{text}"}})'
    created = f'Mark.create({{id: "1", t: "{text}"}})'
    response = leader.query(f'let d = Mark.byId("1")\nif (d.exists()) {changed} else {created}')
    assert 200 == response.status, response
    return int(response.body["txn_ts"])


def create_backup(source: Cluster, store: Store, *options: str) -> int:
    """Create a backup and return its log index."""
    admin = ",".join(f"{m.address.host}:{m.address.admin_port}" for m in source.alive)
    args = ["--cluster-id", source.cluster_id, "--backup-id", "b1", *store_options(store), *options]
    tls = str(source.folder / "tls" / "backup")
    completed = run_program("backup", "create", "--members", admin, "--tls-dir", tls, *args)
    return int(json.loads(completed.stdout)["index"])


def check_restore_to_index(
    source: Cluster, store: Path, folder: Path, index: int, state_hash: str
) -> None:
    address = free_addresses(1)[0]
    target = ("--target-index", str(index))
    code, dry_run = run_restore(
        store, source, folder / "dry", *target, "--dry-run", address=address
    )
    assert (0, index) == (code, dry_run["index"])
    assert not (folder / "dry").exists()
    code, result = run_restore(store, source, folder / "at", *target, address=address)
    assert (0, index, state_hash) == (code, result["index"], result["state_hash"])
    assert dry_run["txn_ts"] == result["txn_ts"]
    assert (0, result) == run_restore(store, source, folder / "at", *target, address=address), (
        "a retry"
    )


def check_restore_to_time(
    source: Cluster, store: Path, folder: Path, first: int, newest: int
) -> None:
    """Check that a restored member serves the data as of the target time."""
    address = free_addresses(1)[0]
    when = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(first // 1_000_000))
    target = ("--target-time", f"{when}.{first % 1_000_000:06d}Z")
    code, result = run_restore(
        store, source, folder / f"data-{address.id}", *target, address=address
    )
    assert (0, first) == (code, result["txn_ts"])
    make_certificates(folder / "tls", source.cluster_id, [address])
    (folder / "root-secret").write_text(SECRET)
    args = serve_arguments(folder, source.cluster_id, address)
    args[args.index("--incarnation") + 1] = "2"
    args[args.index("--member-id") + 1] = "9"
    log = LOGS / source.folder.name / "restored.log"
    member = MemberProcess(address, folder / "data-1", args, folder / "tls" / "operator", log)
    member.start()
    try:
        wait_until(member.is_leader, "the restored member is the leader")
        response = member.query('Mark.byId("1")!.t')
        assert newest <= member.status()["ts_ceiling"], "timestamps are not reused (safety rule 10)"
        assert "first" == response.data
    finally:
        member.kill()
