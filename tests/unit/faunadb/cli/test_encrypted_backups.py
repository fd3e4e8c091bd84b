"""Tests of encrypted backups and of `--manifest-sha256`, through the command line."""

import hashlib
import json
import shutil
import signal
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

import pytest
import zstandard
from click.testing import CliRunner, Result

from faunadb.backup.archive.archive_retention import trim
from faunadb.backup.archive_format import decode_segment, encode_segment
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.manifest import Retention
from faunadb.backup.stores.encryption import (
    MAGIC,
    Refused,
    decrypt,
    encrypt,
    encrypted_size,
    read_keyring,
)
from faunadb.backup.stores.object_store import FolderObjectStore, Subfolder
from faunadb.cli.main import commands
from faunadb.model.times import format_micros
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from support.backup import CLUSTER_ID
from support.backup.history import History, minute

KEY, NEXT_KEY = "1a" * 32, "2b" * 32
MANIFEST = f"{CLUSTER_ID}/b2/manifest.json"
BY_ID = (f"--from-cluster-id={CLUSTER_ID}", "--backup-id=b2")


def key_id(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()[:16]


@dataclass
class Env:
    """A store in `root/store` and its keys in `root/keys`."""

    root: Path

    def __post_init__(self) -> None:
        self.store, self.keys = self.root / "store", self.root / "keys"
        self.keys.mkdir(parents=True)
        (self.keys / "current").write_text(f"{KEY}\n")
        self.plain = FolderObjectStore(self.store)
        self.encrypted = EncryptedStore(self.plain, self.keys)

    def fill(self, *, encrypted: bool = True) -> dict[str, str]:
        """Write a backup and two segments, and return the keys of the objects."""
        self.history = History(self.encrypted if encrypted else self.plain)
        part = self.history.write(1, 2).backup("b2", 2.5)
        first = self.history.write(3).archive(1, 4)
        last = self.history.write(4).archive(5, 5)
        return {"manifest": MANIFEST, "part": part, "segment": first, "last segment": last}

    def run(self, *arguments: str, keys: bool = True) -> Result:
        options = [f"--store=file://{self.store}"]
        options += [f"--encryption-key-dir={self.keys}"] if keys else []
        return CliRunner().invoke(
            commands, ["backup", *arguments, *options], catch_exceptions=False
        )

    def restore(self, *arguments: str, keys: bool = True) -> Result:
        shutil.rmtree(self.root / "data", ignore_errors=True)
        identity = (f"--cluster-id={'ab' * 16}", "--incarnation=1", "--member-id=1", "--name=m1")
        return self.run("restore", f"--data-dir={self.root}/data", *identity, *arguments, keys=keys)


@pytest.fixture
def env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Env:
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    return Env(tmp_path)


def result(outcome: Result) -> Any:
    assert 0 == outcome.exit_code, outcome.output
    return json.loads(outcome.stdout)


def error(outcome: Result) -> str:
    assert 0 != outcome.exit_code, outcome.output
    return outcome.output


def test_store_holds_no_plaintext_and_restores_with_the_key(env: Env) -> None:
    for key in env.fill().values():
        block = (env.store / key).read_bytes()
        assert block.startswith(MAGIC)
        assert bytes(env.encrypted.get(key, 10**6))[:32] not in block or key == MANIFEST
        assert 0o600 == (env.store / key).stat().st_mode & 0o777
    manifest = json.loads(bytes(env.encrypted.get(MANIFEST, 10**6)))
    [part] = manifest["parts"]
    for secret in ("User", manifest["state_hash"], part["sha256"], part["last_key"]):
        assert secret.encode() not in (env.store / MANIFEST).read_bytes()

    assert minute(4) == result(env.restore())["txn_ts"]
    verify = ("verify", f"--cluster-id={CLUSTER_ID}", "--backup-id=b2", "--restore")
    assert "restore" == result(env.run(*verify))["verified"]


def test_listing_and_deletion_need_no_key(env: Env) -> None:
    plain = Env(env.root / "plain")
    env.fill()
    plain.fill(encrypted=False)

    [found], [expected] = (
        result(each.run("list", "-o", "json", keys=False))["timelines"] for each in (env, plain)
    )

    assert expected["recoverable"] == found["recoverable"]
    assert [{**expected["backups"][0], "key_id": key_id(KEY)}] == found["backups"]
    assert key_id(KEY) in env.run("list", keys=False).stdout
    delete = ("delete", f"--cluster-id={CLUSTER_ID}", "--backup-id=b2")
    assert 2 == result(env.run(*delete, keys=False))["objects_removed"]


def test_kept_backup_is_deleted_only_after_its_release_or_with_a_flag(env: Env) -> None:
    ids = (f"--cluster-id={CLUSTER_ID}", "--backup-id=b2")
    assert "no complete backup" in error(env.run("keep", *ids, keys=False))

    for way_out in (("delete", "--ignore-keep"), ("keep", "--release")):
        env.fill()
        result(env.run("keep", *ids, keys=False))
        assert "--ignore-keep" in error(env.run("delete", *ids, keys=False))
        result(env.run(*way_out, *ids, keys=False))
        result(env.run("delete", *ids, keys=False))
        assert [] == list(env.plain.list(f"{CLUSTER_ID}/b2"))


def test_expired_backup_is_refused_by_new_restores_until_it_is_kept(env: Env) -> None:
    history = History(env.encrypted)
    for at in (2, 3):
        history.write(at).backup(f"b{at}", at, retention=Retention("daily", at))
    expire = ("expire", f"--cluster-id={CLUSTER_ID}")

    assert 0 == result(env.run(*expire, keys=False))["marked"]
    assert 0 == result(env.run(*expire, "--spare=b2"))["marked"]
    assert 1 == result(env.run(*expire))["marked"]

    assert "has expired" in error(env.restore(*BY_ID, "--dry-run"))
    assert "b2" not in env.run("list", keys=False).stdout.split()
    result(env.restore(*BY_ID))  # as a restore that has passed its dry run does
    result(env.run("keep", f"--cluster-id={CLUSTER_ID}", "--backup-id=b2", keys=False))
    result(env.restore(*BY_ID, "--dry-run"))


def test_only_incomplete_leaves_a_backup_that_has_a_manifest(env: Env) -> None:
    env.fill()
    delete = ("delete", f"--cluster-id={CLUSTER_ID}", "--backup-id=b2", "--only-incomplete")

    assert 0 == result(env.run(*delete, keys=False))["objects_removed"]
    next(env.root.rglob(MANIFEST)).unlink()
    assert 1 == result(env.run(*delete, keys=False))["objects_removed"]


@pytest.mark.parametrize("arguments", [BY_ID, (), ("--dry-run",)])
def test_restore_without_key_names_the_key(env: Env, arguments: tuple[str, ...]) -> None:
    env.fill()

    output = error(env.restore(*arguments, keys=False))

    assert f"{MANIFEST} is encrypted with key {key_id(KEY)}" in output


@pytest.mark.parametrize("keys", ["wrong", "missing"])
def test_namesake_is_found_but_not_restored_without_its_key(env: Env, keys: str) -> None:
    env.fill()
    find = ("find-cluster", "shop/orders", "--watch=0", "--for-restore")
    assert "restorable" == result(env.run(*find))["state"]
    (env.keys / "current").write_text(NEXT_KEY)

    found = result(env.run(*find, keys=keys == "wrong"))

    assert "failed" == found["state"]
    assert key_id(KEY) in found["detail"]


def test_automatic_restore_believes_no_forged_record(env: Env) -> None:
    keys = env.fill()
    find = ("find-cluster", "shop/orders", "--watch=0", "--for-restore")
    env.plain.put(f"{keys['last segment']}.damaged", b"")
    assert 5 == result(env.run(*find))["source"]["index"]

    point = History(env.plain).read_point(4, 3.5)

    found = result(env.run(*find))
    assert ("failed", True) == (found["state"], point in found["detail"])


def with_foreign_key(env: Env, key: str) -> bytes:
    other = Env(env.root / "other")
    (other.keys / "current").write_text(NEXT_KEY)
    other.encrypted.put(key, bytes(env.encrypted.get(key, 10**6)))
    return (other.store / key).read_bytes()


def from_another_cluster(env: Env, key: str) -> bytes:
    """Return the same contents, encrypted with the same key for another cluster ID."""
    other = key.replace(CLUSTER_ID, "d2" * 16)
    EncryptedStore(FolderObjectStore(env.root / "other"), env.keys).put(
        other, bytes(env.encrypted.get(key, 10**6))
    )
    return (env.root / "other" / other).read_bytes()


def flipped(env: Env, key: str) -> bytes:
    block = bytearray((env.store / key).read_bytes())
    block[-20] ^= 1
    return bytes(block)


ATTACKS: dict[str, Callable[[Env, str], bytes]] = {
    "modified": flipped,
    "truncated": lambda env, key: (env.store / key).read_bytes()[:-16],
    "emptied": lambda _env, _key: b"",
    "plaintext": lambda env, key: bytes(env.encrypted.get(key, 10**6)),
    "foreign key": with_foreign_key,
    "another cluster": from_another_cluster,
}


@pytest.mark.sampled(3)
@pytest.mark.parametrize("attack", ATTACKS)
@pytest.mark.parametrize("kind", ["manifest", "part", "segment", "last segment"])
def test_tampered_object_is_refused_by_name(env: Env, kind: str, attack: str) -> None:
    key = env.fill()[kind]
    (env.store / key).write_bytes(ATTACKS[attack](env, key))
    at_end = f"--target-time={format_micros(minute(4))}"

    for arguments in ((), (at_end,), (*BY_ID, at_end), (*BY_ID, "--target-index=5")):
        output = error(env.restore(*arguments, "--dry-run"))
        assert key.rpartition("/")[2] in output, arguments
    assert key in error(env.restore(*BY_ID, "--target-index=5"))
    assert not (env.root / "data" / "IDENTITY").exists()


def test_swapped_segments_are_refused(env: Env) -> None:
    keys = env.fill()
    first, last = env.store / keys["segment"], env.store / keys["last segment"]
    blocks = first.read_bytes(), last.read_bytes()
    first.write_bytes(blocks[1])
    last.write_bytes(blocks[0])

    assert f"{keys['segment']} failed authentication" in error(env.restore())
    assert minute(2) == result(env.restore(*BY_ID))["txn_ts"]


def test_every_byte_and_the_order_of_chunks_are_authenticated(env: Env) -> None:
    keyring = read_keyring(env.keys)
    small = bytes(encrypt(keyring, "a", b"contents", b"summary"))
    data = Random(1).randbytes(3 * 16384)
    large = bytes(encrypt(keyring, "a", data, b""))
    one, two, three = (76 + number * 16400 for number in range(3))
    forgeries = [small[:at] + bytes([small[at] ^ 1]) + small[at + 1 :] for at in range(len(small))]
    forgeries += [small[:at] for at in range(len(small))]
    forgeries += [large[:one] + large[two:three] + large[one:two] + large[three:], large[:three]]

    assert (data, encrypted_size(len(data))) == (
        decrypt(keyring, "a", memoryview(large)),
        len(large),
    )
    for forgery in [*forgeries, small + b"x"]:
        with pytest.raises(Refused):
            decrypt(keyring, "a", memoryview(forgery))


def test_forged_backup_is_never_selected(env: Env) -> None:
    env.fill()
    History(env.plain).write(1, 2, 3, 4, 5).backup("forged", 5.5)

    assert 64 == env.restore().exit_code
    restored = result(env.restore("--accept-data-loss"))

    assert ("b2", minute(4)) == (restored["backup_id"], restored["txn_ts"])
    assert f"{CLUSTER_ID}/forged/manifest.json" in restored["warnings"][-1]
    assert "forged/manifest.json is not encrypted" in error(env.restore("--backup-id=forged"))


def test_archive_of_a_cluster_with_other_keys_is_not_downloaded(
    env: Env, monkeypatch: pytest.MonkeyPatch
) -> None:
    env.fill()
    neighbor = History(env.plain, "shop/users", "d2" * 16)
    neighbor.write(1).backup("b1", 1.5)
    segments = {neighbor.write(at).archive(at + 1, at + 1) for at in range(2, 50)}
    read, get = set(), FolderObjectStore.get
    monkeypatch.setattr(
        FolderObjectStore, "get", lambda self, key, limit: read.add(key) or get(self, key, limit)
    )

    assert minute(4) == result(env.restore("--from-cluster=orders", "--dry-run"))["txn_ts"]
    assert len(read & segments) < len(segments) / 4


def test_rotation_keeps_old_objects_readable_until_their_key_is_removed(env: Env) -> None:
    env.fill()
    (env.keys / "current").rename(env.keys / "2026")
    meanwhile = env.history.write(5).archive(6, 6)  # never falls back to plaintext
    assert bytes.fromhex(key_id(KEY)) in (env.store / meanwhile).read_bytes()
    (env.store / meanwhile).unlink()
    (env.keys / "current").write_text(NEXT_KEY)
    newest = env.history.archive(6, 6)

    assert bytes.fromhex(key_id(NEXT_KEY)) in (env.store / newest).read_bytes()
    assert minute(5) == result(env.restore())["txn_ts"]
    (env.keys / "2026").unlink()
    assert f"key {key_id(KEY)}, which is not configured" in error(env.restore(*BY_ID))


def test_invalid_key_is_a_usage_error_that_does_not_print_it(env: Env) -> None:
    (env.keys / "current").write_text("hunter2")

    outcome = env.restore()

    assert (64, False) == (outcome.exit_code, "hunter2" in outcome.output)
    assert "is not 64 hex digits" in outcome.output


def test_copy_is_readable_with_its_folder_in_the_url_or_not(env: Env) -> None:
    store = EncryptedStore(Subfolder(env.plain, "copy-0123abcd"), env.keys, "copy-0123abcd")
    History(store).write(1).backup("b2", 1.5)

    assert "copy-0123abcd" == result(env.restore())["subfolder"]


def test_retention_keeps_segments_of_plaintext_backups_and_ignores_forged_ones(env: Env) -> None:
    keys = env.fill(encrypted=False)
    env.history.backup("b4", 4.5)
    shutil.rmtree(env.store / CLUSTER_ID / "b2")
    assert 0 == trim(env.encrypted, CLUSTER_ID)

    env.history.objects = env.encrypted
    env.history.write(5).archive(6, 6)
    env.history.write(6).archive(7, 7)
    env.history.backup("b6", 6.5)

    assert 2 == trim(env.encrypted, CLUSTER_ID)
    assert not (env.store / keys["last segment"]).exists()


def test_salt_changes_the_name_of_a_segment_but_not_its_entries() -> None:
    entries = [Entry.make(Term(1), Index(1), EntryKind.DATA, b"guessable")]
    plain, plain_block = encode_segment("f", entries)
    salted, block = encode_segment("f", entries, b"s" * 16)

    assert plain.sha256 != salted.sha256
    assert entries == decode_segment(salted, block)
    with zstandard.ZstdDecompressor().stream_reader(block, read_across_frames=True) as reader:
        assert zstandard.decompress(plain_block) == reader.read()


@pytest.mark.sampled(3)
@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("target", [(), ("--target-time=latest",), ("--target-index=4",)])
def test_manifest_digest_refuses_a_replaced_backup(
    env: Env, target: tuple[str, ...], *, encrypted: bool
) -> None:
    env.fill(encrypted=encrypted)
    verify = ("verify", f"--cluster-id={CLUSTER_ID}", "--backup-id=b2")
    digest = result(env.run(*verify, keys=encrypted))["manifest_sha256"]
    arguments = (*BY_ID, *target, f"--manifest-sha256={digest}")
    for mode in ((), ("--dry-run",)):
        assert "b2" == result(env.restore(*arguments, *mode, keys=encrypted))["backup_id"]

    History(env.history.objects).write(1, 1.5).backup("b2", 2.5)

    for mode in ((), ("--dry-run",)):
        outcome = env.restore(*arguments, *mode, keys=encrypted)
        assert (78, True) == (outcome.exit_code, f"{MANIFEST} has SHA-256" in outcome.output)
