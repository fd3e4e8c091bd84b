"""Tests of store URLs, credentials and the folder store. S3 is tested in `tests/integration`."""

from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

import pytest

from faunadb.backup.encrypted_store import secrets_warning
from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.object_store import (
    FolderObjectStore,
    InvalidStoreConfig,
    ObjectExists,
    ObjectMissing,
    ObjectTooLarge,
    StoreFailed,
    StoreUrl,
    parse_store_url,
)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("file:///var/backups", StoreUrl("file", "", "/var/backups")),
        ("file:///a%20b/c", StoreUrl("file", "", "/a b/c")),
        ("gs://bucket/a", StoreUrl("gs", "bucket", "a")),
        ("az://box/a?account=me", StoreUrl("az", "box", "a", {"account": "me"})),
        ("s3://bucket", StoreUrl("s3", "bucket", "")),
        ("s3://bucket/a/b/", StoreUrl("s3", "bucket", "a/b")),
        (
            "s3://b/p?region=eu-west-1&endpoint=http://host:9000&path_style=false",
            StoreUrl(
                "s3",
                "b",
                "p",
                {"region": "eu-west-1", "endpoint": "http://host:9000", "path_style": "false"},
            ),
        ),
    ],
)
def test_store_url_is_parsed(text: str, expected: StoreUrl) -> None:
    assert expected == parse_store_url(text)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "/var/backups",
        "file://host/folder",
        "file://folder",
        "file:///",
        "file:///x?region=1",
        "ftp://bucket/x",
        "gs://bucket/x?region=1",
        "az://bucket/x",
        "s3:///x",
        "s3://b?secret=x",
        "s3://b?region",
        "s3://b?path_style=yes",
    ],
)
def test_invalid_or_unsupported_store_url_is_rejected(text: str) -> None:
    """The error message quotes the URL."""
    with pytest.raises(InvalidStoreConfig) as caught:
        parse_store_url(text)
    assert repr(text) in str(caught.value)


def test_missing_credential_file_is_rejected_on_open(tmp_path: Path) -> None:
    with pytest.raises(InvalidStoreConfig, match="access-key-id"):
        open_store("s3://bucket/x", tmp_path)
    (tmp_path / "access-key-id").write_text("a\n")
    with pytest.raises(InvalidStoreConfig, match="secret-access-key"):
        open_store("s3://bucket/x", tmp_path)
    (tmp_path / "secret-access-key").write_text("b\n")
    open_store("s3://bucket/x", tmp_path)


class _Bucket(BaseHTTPRequestHandler):
    """A fake S3 endpoint that records the access key ID of each PUT, and rejects `typo`."""

    keys: list[str] = []  # noqa: RUF012 - only one test uses this class

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.keys.append(self.headers["authorization"].partition("Credential=")[2].split("/")[0])
        self.send_response(403 if self.keys[-1] == "typo" else 200)
        self.send_header("etag", '"1"')
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


@contextmanager
def _serving(bucket: type[_Bucket], credentials: Path) -> Iterator[str]:
    """Write the key `old` to the folder `credentials`, and yield the URL of a running bucket."""
    (credentials / "access-key-id").write_text("old")
    (credentials / "secret-access-key").write_text("x")
    with ThreadingHTTPServer(("127.0.0.1", 0), bucket) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"s3://b?endpoint=http://127.0.0.1:{server.server_port}&path_style=true"
        server.shutdown()


def test_rotated_credentials_replace_the_old_ones_once_they_work(tmp_path: Path) -> None:
    """An archiver runs for months, but a session token expires within hours."""
    with _serving(_Bucket, tmp_path) as url:
        events: list[str] = []
        store = open_store(url, tmp_path, log=lambda event, **_: events.append(event))
        for key_id in ("old", "typo", "typo", "", "new", "typo"):
            (tmp_path / "access-key-id").write_text(key_id)
            store.put("a", b"1")

    assert ["old", "typo", "old", "old", "old", "new", "typo", "new"] == _Bucket.keys
    assert ["credentials_rejected"] * 2 == events


class _ReadableBucket(_Bucket):
    """A bucket that `typo` may list."""

    keys: list[str] = []  # noqa: RUF012 - only one test uses this class

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"<ListBucketResult></ListBucketResult>")


def test_read_does_not_clear_the_warning_about_read_only_credentials(tmp_path: Path) -> None:
    with _serving(_ReadableBucket, tmp_path) as url:
        store, warns = open_store(url, tmp_path), []
        for key_id in ("typo", "typo", "new"):
            (tmp_path / "access-key-id").write_text(key_id)
            list(store.list(""))
            warns.append(bool(secrets_warning(store)))
            store.put("a", b"1")

    assert [False, True, False] == warns


class _LargeObject(_Bucket):
    """A bucket in which every object has four bytes."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("content-length", "4")
        self.end_headers()
        self.wfile.write(b"data")


def test_oversized_object_does_not_discredit_rotated_credentials(tmp_path: Path) -> None:
    with _serving(_LargeObject, tmp_path) as url:
        store = open_store(url, tmp_path)
        (tmp_path / "access-key-id").write_text("new")
        with pytest.raises(ObjectTooLarge):
            store.get("a", 3)

    assert "" == secrets_warning(store)


class _UnorderedBucket(_Bucket):
    """A bucket that lists its keys in descending order, and fails once on the second page."""

    names = tuple(f"{number:03}" for number in reversed(range(200)))
    has_failed = False

    def do_GET(self) -> None:
        query = dict(parse_qsl(urlsplit(self.path).query))
        names = [name for name in self.names if name > query.get("start-after", "")]
        start = int(query.get("continuation-token", 0))
        fails = start > 0 and not self.has_failed
        type(self).has_failed |= fails
        entry = "<Contents><Key>{}</Key><Size>1</Size><LastModified>{}</LastModified></Contents>"
        body = "".join(entry.format(name, "2030-01-01T00:00:00Z") for name in names[start:][:100])
        if len(names) > start + 100:
            body += f"<NextContinuationToken>{start + 100}</NextContinuationToken>"
        self.send_response(503 if fails else 200)
        self.end_headers()
        self.wfile.write(f"<ListBucketResult>{body}</ListBucketResult>".encode())


def test_unordered_listing_is_complete_after_a_failed_page(tmp_path: Path) -> None:
    """Retention deletes the segments of a backup that a listing omits."""
    with _serving(_UnorderedBucket, tmp_path) as url:
        listed = [each.key for each in open_store(url, tmp_path).list("")]

    assert _UnorderedBucket.has_failed
    assert list(_UnorderedBucket.names) == listed


def test_folder_store_puts_gets_lists_and_deletes(tmp_path: Path) -> None:
    """Deleting the last object in a folder also removes the folder."""
    objects = FolderObjectStore(tmp_path / "root")
    objects.put("a/b/one", b"1")
    objects.put("a/b/one", bytearray(b"one"))
    objects.put_new("a/two", b"two")
    objects.put("ab/three", b"3")

    assert b"one" == bytes(objects.get("a/b/one", 3))
    assert [("a/b/one", 3), ("a/two", 3)] == sorted(objects.list("a"))
    assert [("a/two", 3)] == list(objects.list("a", after="a/b/one"))
    objects.delete("a/b/one")
    objects.delete("a/b/one")
    objects.delete("a/two")
    assert ["ab"] == [path.name for path in (tmp_path / "root").iterdir()]
    assert [] == list(objects.list("nothing"))


def test_listing_tolerates_concurrent_deletion(tmp_path: Path) -> None:
    """Archive retention and backup deletion can run at any time."""
    objects = FolderObjectStore(tmp_path)
    for name in ("a/1", "a/2", "b/3", "b/4"):
        objects.put(name, b"x")
    listed = objects.list("")
    first = next(listed).key
    for name in {"a/1", "a/2", "b/3", "b/4"} - {first}:
        objects.delete(name)
    assert [] == list(listed)


def test_unreadable_folder_is_an_error_not_an_empty_listing(tmp_path: Path) -> None:
    """Given an empty listing, the archiver would start over without recording a gap."""
    (tmp_path / "a").write_bytes(b"a file where a folder should be")
    with pytest.raises(StoreFailed):
        list(FolderObjectStore(tmp_path).list("a"))


def test_folder_store_raises_distinct_errors(tmp_path: Path) -> None:
    """Covers a missing object, an oversized one, an existing one and an invalid path."""
    objects = FolderObjectStore(tmp_path)
    objects.put("x", b"12")
    with pytest.raises(ObjectMissing):
        objects.get("y", 10)
    with pytest.raises(StoreFailed, match="more than 1 bytes"):
        objects.get("x", 1)
    with pytest.raises(ObjectExists):
        objects.put_new("x", b"34")
    assert b"12" == bytes(objects.get("x", 2))
    (tmp_path / "file").touch()
    with pytest.raises(StoreFailed):
        objects.put("file/below", b"1")


def test_interrupted_put_does_not_create_the_object(tmp_path: Path) -> None:
    """The data has a temporary name until it is synced. It is listed so that it can be deleted."""
    objects = FolderObjectStore(tmp_path)
    (tmp_path / ".x.tmp").write_bytes(b"half")
    with pytest.raises(ObjectMissing):
        objects.get("x", 10)
    assert [".x.tmp"] == [stored.key for stored in objects.list("")]
    objects.put("x", b"whole")
    assert {"x": 5, ".x.tmp": 4} == dict(objects.list("")), "its writer may only be paused"


def test_lost_and_found_of_a_volume_is_not_listed(tmp_path: Path) -> None:
    """Only root can read that folder, so the check of a new cluster's store would always fail."""
    objects = FolderObjectStore(tmp_path)
    objects.put("a/b", b"1")
    objects.put("lost+found/#12", b"1")
    (tmp_path / "lost+found").chmod(0)

    assert ["a/b"] == [each.key for each in objects.list("")]


def test_two_writers_of_one_file_do_not_mix_their_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def overtake(_: int) -> None:
        monkeypatch.undo()
        FolderObjectStore(tmp_path).put("key", b"overtaking")

    monkeypatch.setattr("os.fsync", overtake)
    FolderObjectStore(tmp_path).put("key", b"slow")

    assert {"key": b"slow"} == {path.name: path.read_bytes() for path in tmp_path.iterdir()}


def test_failed_write_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: int) -> None:
        raise OSError("no space left")

    monkeypatch.setattr("os.fsync", fail)
    with pytest.raises(StoreFailed):
        FolderObjectStore(tmp_path).put("key", b"data")

    assert [] == list(tmp_path.iterdir())
