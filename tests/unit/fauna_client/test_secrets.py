"""Tests of the secret with which each request is sent."""

import asyncio
import contextlib
import inspect
import os
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from fauna_client import AsyncClient, Client, Unauthorized
from support.fake_member import FakeMember, members, ok

MISSING = [None, "", " \n", b"", False]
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


@pytest.fixture(params=[Client, AsyncClient])
def client(request: pytest.FixtureRequest, server: FakeMember, resolve: Resolve) -> Iterator[Any]:
    opened = request.param(server.url, connections=1)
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
