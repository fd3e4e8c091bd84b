"""Google Cloud Storage and Azure Blob Storage, through their emulators."""

import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.object_store import ObjectExists, ObjectMissing, StoreFailed
from faunadb.backup.verify import discard
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.cloud_emulators import BUCKET, Emulator, azure_server, gcs_server

pytestmark = [pytest.mark.process, pytest.mark.extended]


@pytest.fixture(scope="module", params=[gcs_server, azure_server], ids=["gcs", "azure"])
def server(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Emulator]:
    with request.param(tmp_path_factory.mktemp("emulator")) as found:
        yield found


def test_store_puts_gets_lists_and_deletes(server: Emulator) -> None:
    objects = open_store(server.url, server.credentials)
    objects.put("a/b/one", b"1")
    objects.put("a/b/one", bytearray(b"one"))
    objects.put_new("a/two", bytes(3_000_000))
    objects.put("ab/three", b"3")

    assert b"one" == bytes(objects.get("a/b/one", 3))
    assert [("a/b/one", 3), ("a/two", 3_000_000)] == sorted(objects.list("a"))
    with pytest.raises(ObjectExists):
        objects.put_new("a/two", b"other")
    for key in ("a/b/one", "a/b/one", "a/two", "ab/three"):
        objects.delete(key)
    assert [] == list(objects.list("a"))
    with pytest.raises(ObjectMissing):
        objects.get("a/two", 3)


def test_store_lists_only_the_keys_after_a_given_one(server: Emulator) -> None:
    objects = open_store(server.url, server.credentials)
    for key in ("log/01-a", "log/02-a", "log/gap", "other/03"):
        objects.put(key, b"x")

    for after, expected in ("log/02", ["log/02-a", "log/gap"]), ("log/02-a", ["log/gap"]):
        assert expected == sorted(each.key for each in objects.list("log", after=after))


def test_latest_point_is_restored_by_cluster_name(server: Emulator, tmp_path: Path) -> None:
    objects = open_store(server.url, server.credentials)
    history = History(objects)
    history.write(1, 2).backup("b2", 2.5)
    history.write(3).archive(1, 4)
    command = [sys.executable, "-m", "faunadb", "backup", "restore", f"--store={server.url}"]
    command += [f"--credentials-dir={server.credentials}"] if server.credentials else []
    command += ["--from-cluster=orders", f"--data-dir={tmp_path}", f"--cluster-id={'ab' * 16}"]
    command += ["--incarnation=1", "--member-id=1", "--name=m1"]

    output = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=300).stdout

    assert minute(3) == json.loads(output)["txn_ts"]
    assert 2 == discard(objects, CLUSTER_ID, "b2")


def test_missing_bucket_and_wrong_key_are_summarized(server: Emulator, tmp_path: Path) -> None:
    stores = [open_store(server.url.replace(BUCKET, "missing"), server.credentials)]
    if server.credentials:
        (tmp_path / "account-key").write_bytes(base64.b64encode(b"wrong"))
        stores.append(open_store(server.url, tmp_path))

    # The emulator answers a wrong key with the code that Azure uses for its firewall.
    hints = "check the ", "check that the storage account's firewall "
    for objects, hint in zip(stores, hints, strict=False):
        with pytest.raises(StoreFailed, match=rf"^[^<\n]*HTTP 40[34][^<\n]*; {hint}[^<\n]*$"):
            objects.put("x", b"1")
