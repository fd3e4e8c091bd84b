"""The inputs of the recovery time, from a real member to the types of the operator."""

import json
from pathlib import Path

import msgspec
import pytest

from fauna_operator.model.backups import ArchiverReport, RestoreWork
from fauna_operator.model.results.jobs import BackupResult, ValidationResult
from support.process.archive import create_backup, run_restore, running_archiver
from support.process.cluster import Cluster, cluster, free_addresses, run_program

pytestmark = pytest.mark.process

DOCUMENTS = 500
TEXT_BYTES = 200


def write(members: Cluster) -> int:
    """Create `DOCUMENTS` documents, and return the commit index."""
    create = f'Set.sequence(0, 5).forEach(n => T.create({{text: "{"x" * TEXT_BYTES}" + n}}))'
    for _ in range(DOCUMENTS // 5):
        assert 200 == members.leader().query(create).status
    return int(members.leader().status()["commit"])


def test_archiver_predicts_the_work_that_a_verification_measures(tmp_path: Path) -> None:
    store = tmp_path / "store"
    with cluster(1) as members:
        assert 200 == members.leader().query('Collection.create({name: "T"})').status
        write(members)
        first_index = create_backup(members, store)
        with running_archiver(members, store, members.members) as archive:

            def latest() -> RestoreWork:
                archive.wait_for_reason("")
                found = msgspec.convert(archive.status(), ArchiverReport).recovery.latest
                assert found is not None
                return found

            archive.wait_for(first_index)
            before = latest()
            index = write(members)
            archive.wait_for(index)
            predicted = latest()
            archive.kill()
            archive.start()
            after_restart = latest()

            address = members.leader().address
            created = run_program(
                *("backup", "create", f"--members={address.host}:{address.admin_port}"),
                *(f"--tls-dir={members.folder / 'tls' / 'backup'}", f"--store=file://{store}"),
                *(f"--cluster-id={members.cluster_id}", "--backup-id=b2"),
                "--verify-archive-until=2100-01-01T00:00:00Z",
            )
        options = f"--target-index={index}", "--dry-run"
        _, dry_run = run_restore(store, members, tmp_path, *options, address=free_addresses(1)[0])

    steps = msgspec.convert(json.loads(created.stdout), BackupResult).measurements
    assert {"read", "load", "fetch", "replay"} == steps.keys()
    # The new backup is loaded too if the archive has not reached its last entry.
    assert steps["load"].bytes - before.backup.bytes in (0, steps["read"].bytes)
    assert steps["replay"].milliseconds > 0
    assert steps["replay"].bytes > DOCUMENTS * 50
    assert before.log.pairs < DOCUMENTS / 10
    fetched = msgspec.convert(dry_run, ValidationResult).measurements["fetch"]
    # A segment that begins before the backup counts in proportion to its entries.
    for log in (predicted.log, after_restart.log, fetched):
        assert steps["replay"].pairs == pytest.approx(log.pairs, rel=0.15)
        assert steps["replay"].bytes == pytest.approx(log.bytes, rel=0.15)
