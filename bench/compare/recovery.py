"""A backup, a restore and a new replica of the same documents, here and in PostgreSQL.

The CPU time is that of all commands and servers together, including the start of each command.
"""

import os
import subprocess
import tempfile
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from typing import NamedTuple

from bench.compare import systems, workloads
from bench.compare.measure import Meter, Row, cpu_s
from bench.compare.other_load import recording_other_load
from bench.compare.systems import Fauna, Postgres, System, postgres_command

from support.process.cluster import DIE_WITH_PARENT, cluster, free_addresses, wait_until
from support.texts import english_text

LOAD_BATCH = 250
SCRUB_S_MAX = 600.0


class Dataset(NamedTuple):
    """Items with two indexes. A small one has 256 bytes, and a large one 8 KB of random text."""

    size: str
    documents: int

    def load(self, system: System) -> None:
        keys = range(workloads.FIRST_KEY, workloads.FIRST_KEY + self.documents)
        items = [workloads.item(key) | {"description": self._text(key)} for key in keys]
        for batch in systems.batches(items, LOAD_BATCH):
            system.load("Item", batch)
        system.build_index()
        Meter(system, self.documents, 0).settle()

    def _text(self, key: int) -> str:
        if self.size == "small":
            return english_text(175, key)
        return b64encode(Random(key).randbytes(6000)).decode()

    @contextmanager
    def measured(self, operation: str) -> Iterator[Row]:
        """Yield a row that gets the times of the block. The CPU time is for each document."""
        row: Row = {"workload": f"{operation}-{self.size}", "errors": 0}
        with recording_other_load(row):
            before_s = _descendants_cpu_s()
            start_s = time.monotonic()
            yield row
            row["seconds"] = round(time.monotonic() - start_s, 2)
            row["cpu_us"] = round((_descendants_cpu_s() - before_s) * 1e6 / self.documents, 2)


def _descendants_cpu_s() -> float:
    return cpu_s(os.getpid()) - time.process_time()


def of_faunadb(checkout: Path, data: Dataset) -> Iterator[Row]:
    """The replica joins the restored member, which has no log and must send a snapshot."""
    program, environment = systems.program_of(checkout), systems.environment_of(checkout)
    programs, environments = dict.fromkeys((1, 2), program), dict.fromkeys((1, 2), environment)

    def backup(*arguments: str) -> None:
        store = f"--store=file://{restored.folder}/store", "--backup-id=first"
        command = [*DIE_WITH_PARENT, *program, "backup", *arguments, *store]
        subprocess.run(command, env=os.environ | environment, capture_output=True, check=True)

    with cluster(
        2, formed=False, started=False, programs=programs, environments=environments
    ) as restored:
        with systems.members_of(checkout, 1) as (source, _):
            data.load(Fauna(source))
            with data.measured("backup") as row:
                backup(
                    "create",
                    f"--members={source[1].address.host}:{source[1].address.admin_port}",
                    f"--tls-dir={source.folder}/tls/backup",
                    f"--cluster-id={source.cluster_id}",
                    "--verify=checksum",
                )
            yield row
        first, replica = restored.members
        with data.measured("restore") as row:
            backup(
                "restore",
                f"--from-cluster-id={source.cluster_id}",
                f"--cluster-id={restored.cluster_id}",
                f"--data-dir={first.data_dir}",
                f"--name={first.address.name}",
                "--member-id=1",
                "--incarnation=1",
            )
        yield row
        first.start()
        commit = restored.leader().status()["commit"]
        wait_until(lambda: _is_idle(first.pid), "the first scrub has ended", SCRUB_S_MAX)
        with data.measured("replica") as row:
            replica.start()
            systems.add_learner(restored, replica)
            systems.wait_until_applied(replica, commit)
        assert replica.query("Item.all().count()").data == data.documents
        yield row


def _is_idle(pid: int) -> bool:
    before_s = cpu_s(pid)
    time.sleep(1)
    return cpu_s(pid) - before_s < 0.03


def of_postgresql(data: Dataset) -> Iterator[Row]:
    """The backup is compressed with zstd. Each copy is synced and compared with its manifest."""

    def run(program: str, *arguments: object) -> str:
        return subprocess.check_output(postgres_command(program, *arguments), text=True)

    with systems.postgres(1) as system, ExitStack() as stack:
        assert isinstance(system, Postgres)
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-recovery-")))
        backup, restored, replica = (folder / name for name in ("backup", "restored", "replica"))
        source = "-d", system.url, "--checkpoint=fast"
        data.load(system)
        system.sql("checkpoint;")
        with data.measured("backup") as row:
            run("pg_basebackup", *source, "-D", backup, "--format=tar", "--compress=client-zstd")
            run("pg_verifybackup", "--no-parse-wal", backup)
        yield row
        with data.measured("restore") as row:
            restored.mkdir()
            tar = "tar", "--no-same-owner", f"--use-compress-program={postgres_command('zstd')[-1]}"
            subprocess.check_call([*tar, "-xf", backup / "base.tar.zst", "-C", restored])
            run("pg_verifybackup", "--no-parse-wal", "-m", backup / "backup_manifest", restored)
            run("initdb", "--sync-only", restored)
        yield row
        (address,) = free_addresses(1)
        with data.measured("replica") as row:
            run("pg_basebackup", *source, "-D", replica, "--write-recovery-conf")
            run("pg_verifybackup", "--no-parse-wal", replica)
            systems.start_postgres(stack, replica, address)
        url = f"postgresql://bench@{address.host}:{address.client_port}/postgres"
        assert int(run("psql", "-XAtc", "select count(*) from item", url)) == data.documents
        yield row
