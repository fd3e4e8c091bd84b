"""Quick cases of a faulty store. `tests/integration/backup/test_faulty_store.py` has them all."""

from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from unittest.mock import Mock

import pytest

from faunadb.backup.stores import retries
from faunadb.backup.stores.checked_reads import get_checked
from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.object_store import ObjectStore
from faunadb.errors import Corrupt
from support.store_proxy import CHECKSUM, Fault, StoreProxy, store_proxy


class OneObject(BaseHTTPRequestHandler):
    """A bucket with one object, which every write requires to be absent."""

    data = b""

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        status, OneObject.data = (412 if self.data else 200), self.data or body
        self.respond(status, b"")

    def do_GET(self) -> None:
        self.respond(200 if self.data else 404, self.data)

    do_HEAD = do_GET  # noqa: N815 - the base class calls it

    def respond(self, status: int, body: bytes) -> None:
        self.send_response_only(status)
        self.send_header("etag", '"1"')
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Iterator[StoreProxy]:
    monkeypatch.setattr(OneObject, "data", b"")
    with ThreadingHTTPServer(("127.0.0.1", 0), OneObject) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        with store_proxy(f"s3://b?endpoint=http://127.0.0.1:{server.server_port}") as running:
            yield running
        server.shutdown()


@pytest.fixture
def objects(proxy: StoreProxy, tmp_path: Path) -> ObjectStore:
    for name in "access-key-id", "secret-access-key":
        (tmp_path / name).write_text("key")
    return open_store(proxy.url, tmp_path)


def test_upload_has_the_checksum_of_its_body(proxy: StoreProxy, objects: ObjectStore) -> None:
    objects.put("key", b"data")

    [upload] = proxy.uploads()
    assert upload.digest == upload.headers.get(CHECKSUM)


def test_creation_succeeds_if_its_first_response_is_lost(
    proxy: StoreProxy, objects: ObjectStore
) -> None:
    proxy.spoil(1, Fault.RESET_RESPONSE)

    assert None is failure_of(lambda: objects.put_new("key", b"data"))
    assert 2 == len(proxy.uploads())


def test_one_short_read_is_no_damage(proxy: StoreProxy, objects: ObjectStore) -> None:
    def check(block: memoryview) -> None:
        if block != b"data":
            raise Corrupt("archive", "the object is cut short")

    objects.put("key", b"data")
    proxy.spoil(0, Fault.SHORTEN)

    assert None is failure_of(lambda: get_checked(objects, "key", 4, check))


@pytest.mark.parametrize(("error", "count"), [(TimeoutError, 1), (ConnectionError, 0)])
def test_connections_are_discarded_after_a_stall(error: type[Exception], count: int) -> None:
    retrier, reconnect = retries.Retrier(None, repeats=True), Mock()

    retrier.run(retries.Request("PUT key"), Mock(side_effect=[error, None]), reconnect)

    assert count == reconnect.call_count
    assert retries.StoreHealth(retries=1) == retrier.health


def failure_of(operation: Callable[[], object]) -> Exception | None:
    try:
        operation()
    except (OSError, Corrupt) as error:
        return error
    return None
