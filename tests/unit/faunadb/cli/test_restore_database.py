"""Tests of what `faunadb backup restore-database` reads, and of the space that it needs."""

import json
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from faunadb.backup.database import partial_copy
from faunadb.backup.manifest import Manifest
from faunadb.backup.member_client import MemberClient
from faunadb.backup.space import LIMIT_VARIABLE, RESERVED_VARIABLE
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli.main import commands
from faunadb.model.loads import LoadResponse
from faunadb.store.keyspace import keys
from support.backup import CLUSTER_ID
from support.backup.tenants import RecordedSite, store_backup, store_log

SHOP, NEIGHBOUR = 1, 2  # the numbers of the databases
FILL = "Set.sequence(0, 20).forEach(n => Note.create({}))"


@dataclass
class Env:
    """A cluster with two backups, in which `shop` has 20 notes. Its archive has 20 more."""

    folder: Path
    site: RecordedSite
    newest: Manifest

    def restore(self, *options: str, **environment: str) -> dict[str, Any]:
        """Copy `shop`, and return the result or the failure."""
        arguments = (
            *("backup", "restore-database", "--members=m1:1", f"--tls-dir={self.folder}"),
            *(f"--cluster-id={CLUSTER_ID}", f"--store=file://{self.folder}/store"),
            *("--from-database=shop", "--database=copy", *options),
        )
        outcome = CliRunner(env=environment).invoke(commands, arguments, catch_exceptions=False)
        output = outcome.stderr if outcome.exit_code else outcome.stdout
        return dict(json.loads(output.splitlines()[-1]))

    def damage_notes(self, number: int) -> str:
        """Damage a part of the newest backup that has only notes of a database. Return its name."""
        head = keys.collection_prefix(number, 1024).hex()
        name = next(
            part.name
            for part in self.newest.parts
            if part.first_key.startswith(head) and part.last_key.startswith(head)
        )
        flip_last_byte(self.folder / "store" / CLUSTER_ID / self.newest.backup_id / name)
        return name

    def copied_notes(self) -> Any:
        return self.site.run("Note.all().count()", "copy")


def flip_last_byte(path: Path) -> None:
    block = path.read_bytes()
    path.write_bytes(block[:-1] + bytes([block[-1] ^ 1]))


@pytest.fixture
def env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Env:
    site = RecordedSite()
    objects = FolderObjectStore(tmp_path / "store")
    for name in ("shop", "neighbour"):
        site.run(f"Database.create({{ name: '{name}' }})")
        site.run("Collection.create({ name: 'Note' })", name)
        site.run(FILL, name)
    store_backup(objects, site.log, 100, "older")
    site.run("Note.create({})", "neighbour")
    newest = store_backup(objects, site.log, 10, "newest")
    for name in ("shop", "neighbour", "neighbour"):
        site.run(FILL, name)
    store_log(objects, site.log, 1)
    site.cluster.tick()
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    send = AsyncMock(side_effect=lambda step: LoadResponse(site.send(step)))
    monkeypatch.setattr(MemberClient, "load", send)
    return Env(tmp_path, site, newest)


def test_parts_of_a_neighbour_are_not_read(env: Env) -> None:
    env.damage_notes(NEIGHBOUR)

    assert "newest" == env.restore()["backup_id"]
    assert 40 == env.copied_notes()


def test_damaged_backup_is_skipped_for_an_older_one(env: Env) -> None:
    env.damage_notes(SHOP)

    assert "older" == env.restore()["backup_id"]
    assert 40 == env.copied_notes()


def test_damaged_backup_that_was_named_is_refused(env: Env) -> None:
    name = env.damage_notes(SHOP)

    failure = env.restore(f"--from-cluster-id={CLUSTER_ID}", "--backup-id=newest")

    assert name in failure["detail"]
    assert "unauthorized" == env.copied_notes()


def test_damaged_segment_ends_the_restore_only_with_consent(env: Env) -> None:
    (segment,) = env.folder.rglob(f"{env.newest.index + 1:020d}-*.zst")
    flip_last_byte(segment)

    assert segment.name in env.restore()["detail"]
    assert "stops before a damaged segment" in str(env.restore("--accept-data-loss")["warnings"])
    assert 20 == env.copied_notes()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("options", [(), ("--dry-run",)])
def test_reservation_that_the_command_asks_for_suffices(env: Env, options: tuple[str]) -> None:
    failure = env.restore(*options, **{RESERVED_VARIABLE: "1"})
    while failure.get("reason") == "not_reserved":
        needed_bytes = failure["needed_bytes"]
        failure = env.restore(*options, **{RESERVED_VARIABLE: str(needed_bytes)})
        assert failure.get("needed_bytes") != needed_bytes

    assert "newest" == failure["backup_id"]


@pytest.mark.parametrize("is_limit", [True, False])
def test_small_directory_is_refused_before_a_document_is_copied(
    env: Env, is_limit: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    add = Mock(wraps=partial_copy.with_prefix)  # type: ignore[attr-defined]
    monkeypatch.setattr(partial_copy, "with_prefix", add)
    if not is_limit:
        monkeypatch.setattr("shutil.disk_usage", lambda _: Mock(free=10))

    failure = env.restore(**{LIMIT_VARIABLE: "10"} if is_limit else {})

    assert "only 10 are free" in failure["detail"]
    assert keys.DOCUMENTS + SHOP.to_bytes(4) not in [call.args[1] for call in add.call_args_list]
