"""Standbys that follow a bucket, with read-only credentials where the server checks any."""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.object_store import StoreFailed
from support.cloud_emulators import azure_server, gcs_server, read_only_sas_token
from support.process.archive import create_backup, running_archiver, write_mark
from support.process.cluster import cluster
from support.process.standby import administer, running_replayer, seeded_standby, wait_for_replay
from support.s3 import s3_server

pytestmark = [pytest.mark.process, pytest.mark.extended]
READ_MARK = 'Mark.byId("1")!.t'


@dataclass(frozen=True)
class Access:
    """The URL of a bucket, and the folder with the credentials if it needs any."""

    url: str
    credentials: Path | None

    @property
    def options(self) -> list[str]:
        credentials = [f"--credentials-dir={self.credentials}"] if self.credentials else []
        return [f"--store={self.url}", *credentials]


@contextmanager
def s3(folder: Path) -> Iterator[tuple[Access, Access]]:
    with (
        s3_server(folder / "writer") as writer,
        s3_server(folder / "reader", read_only_view_of=writer) as reader,
    ):
        yield (
            Access(writer.url("backups/east"), writer.credentials),
            Access(reader.url("backups/east"), reader.credentials),
        )


@contextmanager
def azure(folder: Path) -> Iterator[tuple[Access, Access]]:
    with azure_server(folder) as server:
        (reader := folder / "reader").mkdir()
        (reader / "sas-token").write_text(read_only_sas_token(server))
        yield Access(server.url, server.credentials), Access(server.url, reader)


@contextmanager
def gcs(folder: Path) -> Iterator[tuple[Access, Access]]:
    with gcs_server(folder) as server:
        yield Access(server.url, None), Access(server.url, None)


@pytest.mark.parametrize("bucket", [s3, azure, gcs])
def test_standby_is_seeded_follows_and_takes_over(
    bucket: Callable[[Path], AbstractContextManager[tuple[Access, Access]]], tmp_path: Path
) -> None:
    """A promotion with a token also proves that the state hashes of both clusters are equal."""
    with ExitStack() as stack:
        writer, reader = stack.enter_context(bucket(tmp_path))
        if reader.credentials:
            with pytest.raises(StoreFailed, match="HTTP 403"):
                open_store(reader.url, reader.credentials).put("probe", b"")
        source = stack.enter_context(cluster(1))
        stack.enter_context(running_archiver(source, writer.options, source.members))
        assert 200 == source.leader().query('Collection.create({name: "Mark"})').status
        create_backup(source, writer.options)
        standby = stack.enter_context(seeded_standby(reader.options, 1))

        with running_replayer(standby, reader.options):
            for text in "first", "second", "third":
                wait_for_replay(standby, write_mark(source, text))
                assert text == standby.leader().query(READ_MARK).data

        write_mark(source, "without a replayer")
        stack.enter_context(running_replayer(standby, reader.options))
        token = json.loads(administer(source, "standby", "demote").stdout)["token"]
        promoted = administer(standby, "standby", "promote", "--token", token)

        assert 0 == promoted.returncode, promoted.stderr
        assert "without a replayer" == standby.leader().query(READ_MARK).data
        write_mark(standby, "promoted")
