"""Tests of the secret with which each request is sent."""

import asyncio
import contextlib
import inspect
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from fauna_client import AsyncClient, Client, Unauthorized
from support.fake_member import FakeMember, members, ok, unauthorized

MISSING = [None, "", " \n", b"", False]
UNUSABLE = [None, b"", b" \n", b"s3cret\ns3cret", b"s3cret\xff"]  # None is a missing file
Resolve = Callable[[Any], Any]


@pytest.fixture
def server() -> Iterator[FakeMember]:
    with members(1) as started:
        yield started[0]


@pytest.fixture
def resolve() -> Iterator[Resolve]:
    """A function that returns the result of a method of either client."""
    with asyncio.Runner() as runner:
        yield lambda value: runner.run(value) if inspect.iscoroutine(value) else value


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A secret file that is a symbolic link, as in a volume of Kubernetes."""
    return mount(tmp_path / "secret", b"secret\n")


def mount(file: Path, content: bytes | None) -> Path:
    target = file.with_name(f"version-{content and content.hex()}")
    if content is not None:
        target.write_bytes(content)
    file.unlink(missing_ok=True)
    file.symlink_to(target)
    return file


@pytest.fixture(params=[Client, AsyncClient])
def client(
    request: pytest.FixtureRequest, server: FakeMember, resolve: Resolve, file: Path
) -> Iterator[Any]:
    opened = request.param(server.url, connections=1, secret_file=file)
    if isinstance(opened, AsyncClient):
        resolve(opened.open())
    yield opened
    resolve(opened.close())


def sent(server: FakeMember, header: str) -> list[str | None]:
    return [headers.get(header) for headers, _ in server.requests]


@pytest.mark.parametrize("secret", MISSING)
@pytest.mark.parametrize("client_class", [Client, AsyncClient])
def test_missing_secret_does_not_select_that_of_the_environment(
    client_class: type, secret: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FAUNA_SECRET", "secret")

    with pytest.raises(ValueError, match="the secret must be"):
        client_class("http://127.0.0.1:1", secret=secret)


def test_with_secret_rejects_a_missing_secret(client: Any) -> None:
    for secret in MISSING:
        with pytest.raises(ValueError, match="the secret must be"):
            client.with_secret(secret)


def test_users_share_a_connection_but_no_credentials(
    client: Any, server: FakeMember, resolve: Resolve
) -> None:
    ada = client.with_secret("ada")
    with pytest.raises(Unauthorized):
        resolve(client.with_secret("wrong").query("1"))
    for each in (ada, ada.with_secret("eve"), client):
        resolve(each.query("1"))

    assert ["Bearer ada", "Bearer eve", "Bearer secret"] == sent(server, "authorization")
    assert [None] * 3 == sent(server, "cookie")
    assert 1 == server.peak_connections


def test_users_share_observed_times_but_no_assignments(
    client: Any, server: FakeMember, resolve: Resolve
) -> None:
    server.script = [ok(None, txn_ts=7)] * 3
    ada, eve = client.with_secret("ada"), client.with_secret("eve")
    eve.last_txn_ts, eve.query_timeout = 99, 50
    for each in (eve, ada, client):
        resolve(each.query("1"))

    assert ["99", "7", "7"] == sent(server, "x-last-txn-ts")
    assert (10, 10) == (ada.query_timeout, client.query_timeout)


@pytest.mark.parametrize(("closed", "expected"), [(0, [False] * 3), (1, [True, False, True])])
def test_only_the_original_client_closes_the_others(
    client: Any, resolve: Resolve, closed: int, expected: list[bool]
) -> None:
    clients = [client, client.with_secret("ada"), client.with_secret("eve")]
    subscription = clients[1].live("1")
    resolve(clients[closed].close())

    assert expected == [each.is_connected for each in clients]
    with pytest.raises(SystemError):
        resolve(clients[1].query("1"))
    with pytest.raises((StopIteration, StopAsyncIteration)):
        resolve((next if isinstance(client, Client) else anext)(subscription))


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # by the fake server
def test_derived_client_outlives_its_origin_and_survives_a_fork(server: FakeMember) -> None:
    ada = Client(server.url, connections=1).with_secret("ada")
    ada.query("1")
    child = os.fork()
    if not child:
        with contextlib.suppress(BaseException):
            ada.query("2")
            os._exit(0)
        os._exit(1)

    assert (child, 0) == os.waitpid(child, 0)
    assert ["Bearer ada"] * 2 == sent(server, "authorization")
    assert 2 == server.peak_connections


def test_arguments_precede_the_environment_and_a_file_precedes_a_variable(
    server: FakeMember, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FAUNA_SECRET", "wrong")
    monkeypatch.setenv("FAUNA_SECRET_FILE", str(mount(file.with_name("other"), b"ada")))
    choices: list[dict[str, Any]] = [{}, {"secret": "eve"}, {"secret_file": file}]
    for arguments in choices:
        with Client(server.url, connections=1, **arguments) as each:
            each.query("1")

    assert ["Bearer ada", "Bearer eve", "Bearer secret"] == sent(server, "authorization")
    with pytest.raises(ValueError, match="either secret or secret_file"):
        Client(server.url, secret="eve", secret_file=file)


def test_rejected_query_is_repeated_once_with_its_id_and_only_with_a_new_secret(
    client: Any, server: FakeMember, resolve: Resolve, file: Path
) -> None:
    def reject_and_mount(content: bytes) -> Any:
        mount(file, content)
        return unauthorized()

    server.script = [
        unauthorized(),
        lambda: reject_and_mount(b"ada"),
        lambda: reject_and_mount(b"eve"),
    ]
    for _ in range(2):
        with pytest.raises(Unauthorized):
            resolve(client.query("1"))

    assert ["Bearer secret", "Bearer secret", "Bearer ada"] == sent(server, "authorization")
    assert server.request_ids()[1] == server.request_ids()[2]


def test_rejected_user_is_not_retried_with_the_secret_of_the_file(
    client: Any, server: FakeMember, resolve: Resolve, file: Path
) -> None:
    mount(file, b"eve")
    server.script = [unauthorized()]
    ada = client.with_secret("ada")

    with pytest.raises(Unauthorized):
        resolve(ada.query("1"))
    resolve(ada.query("1"))

    assert ["Bearer ada"] * 2 == sent(server, "authorization")


def test_query_with_an_unknown_outcome_is_not_repeated_with_a_new_secret(
    client: Any, server: FakeMember, resolve: Resolve, file: Path
) -> None:
    mount(file, b"ada")
    server.script = [None, unauthorized()]
    with pytest.raises(Unauthorized) as rejected:
        resolve(client.query("1"))

    assert not rejected.value.certain
    assert ["Bearer secret"] * 2 == sent(server, "authorization")


def test_discovery_reads_the_file_again(file: Path, server: FakeMember, resolve: Resolve) -> None:
    client = AsyncClient(server.url, secret_file=mount(file, b"revoked"))
    mount(file, b"ada")
    resolve(client.open())

    assert 1 == resolve(client.get_node_count())
    resolve(client.close())


@pytest.mark.parametrize("content", UNUSABLE)
def test_unusable_file_is_named_without_its_content(
    server: FakeMember, file: Path, content: bytes | None
) -> None:
    with Client(server.url, connections=1, secret_file=file) as client:
        mount(file, content)
        server.script = [unauthorized()]
        with pytest.raises(Unauthorized, match=f"the secret file {file} ") as rejected:
            client.query("1")
    with pytest.raises(ValueError, match=f"the secret file {file} ") as refused:
        Client(server.url, secret_file=file)

    assert rejected.value.certain
    assert "s3cret" not in f"{rejected.value} {refused.value}"
