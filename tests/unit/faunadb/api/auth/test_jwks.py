"""Keys of access providers: fetched over HTTPS from a server of this test, and kept."""

import asyncio
import datetime as dt
import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from faunadb.api.auth import jwks
from faunadb.api.auth.jwks import AGAIN_S, KEPT_S, SET_BYTES_MAX, KeySets, parse_keys
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.errors import KeysUnreachable, Unauthorized
from support.jwt import jwk, private_key, published


class Issuer:
    """Publishes what `body` holds, and counts who asks."""

    def __init__(self) -> None:
        self.now_s, self.asked = 0.0, 0
        self.status, self.body, self.waits_s = 200, published("k1"), 0.0
        self.keys: KeySets
        self.uri = ""

    async def answer(self, request: web.Request) -> web.Response:
        self.asked += 1
        await asyncio.sleep(self.waits_s)
        return web.Response(status=self.status, body=self.body, headers={"location": self.uri})

    async def find(self, kid: str | None = "k1") -> Any:
        """Return the key, or the class of the error."""
        came = asyncio.get_running_loop().create_future()
        self.keys.find(self.uri, kid, came.set_result)
        found = await asyncio.wait_for(came, 30)
        return found if isinstance(found, RSAPublicKey) else type(found)


@asynccontextmanager
async def publishing(folder: Path) -> AsyncIterator[Issuer]:
    write_dev_ca(folder, "0" * 32, {"m": ["127.0.0.1"]}, now=dt.datetime.now(dt.UTC))
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(folder / "m" / "tls.crt", folder / "m" / "tls.key")
    issuer, app = Issuer(), web.Application()
    app.router.add_get("/keys", issuer.answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    issuer.uri = f"https://127.0.0.1:{runner.addresses[0][1]}/keys"
    trusted = ssl.create_default_context(cafile=str(folder / "ca.crt"))
    issuer.keys = KeySets(lambda: issuer.now_s, trusted)
    async with asyncio.TaskGroup() as group:
        fetching = group.create_task(issuer.keys.run())
        await asyncio.sleep(0)
        yield issuer
        fetching.cancel()
    await runner.cleanup()


@pytest.mark.parametrize(
    ("status", "body", "kid", "expected"),
    [
        (200, published("k1", "k2"), "k2", "k2"),
        (200, published("k1"), None, "k1"),
        (200, published("k1", "k2"), None, Unauthorized),
        (200, published("k1"), "k2", Unauthorized),
        (200, b"<html>", "k1", KeysUnreachable),
        (200, b" " * SET_BYTES_MAX + published("k1"), "k1", KeysUnreachable),
        (302, published("k1"), "k1", KeysUnreachable),
        (404, published("k1"), "k1", KeysUnreachable),
    ],
)
def test_a_key_is_found_by_its_name(
    tmp_path: Path, status: int, body: bytes, kid: str | None, expected: Any
) -> None:
    """A token that names none means the only one; what is no key set is told apart."""

    async def story() -> Any:
        async with publishing(tmp_path) as issuer:
            issuer.status, issuer.body = status, body
            return await issuer.find(kid)

    found = asyncio.run(story())
    wanted = private_key(expected).public_key() if isinstance(expected, str) else expected
    assert wanted == found


def test_keys_are_kept_for_an_hour(tmp_path: Path) -> None:
    """Who asks at once shares a fetch; a new name has them fetched again, but not every time."""

    async def story() -> None:
        async with publishing(tmp_path) as issuer:
            await asyncio.gather(*(issuer.find() for _ in range(5)))
            assert 1 == issuer.asked
            issuer.body = published("k1", "k2")
            assert Unauthorized is await issuer.find("k2")
            issuer.now_s += AGAIN_S
            assert isinstance(await issuer.find("k2"), RSAPublicKey)
            assert Unauthorized is await issuer.find("k3")
            assert 2 == issuer.asked
            issuer.now_s += AGAIN_S
            issuer.waits_s = 0.3
            late = asyncio.create_task(issuer.find("k3"))
            await asyncio.sleep(0)
            assert isinstance(await issuer.find(), RSAPublicKey), "nobody waits for a stranger"
            assert not late.done()
            assert Unauthorized is await late
            issuer.status, issuer.asked = 500, 2
            issuer.now_s += KEPT_S - 1
            assert isinstance(await issuer.find(), RSAPublicKey)
            assert 2 == issuer.asked
            issuer.now_s += 1
            assert KeysUnreachable is await issuer.find()
            assert KeysUnreachable is await issuer.find()
            assert 3 == issuer.asked
            issuer.status = 200
            issuer.now_s += AGAIN_S
            assert isinstance(await issuer.find(), RSAPublicKey)

    asyncio.run(story())


def test_who_cannot_be_reached_has_no_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody there, a stranger's certificate, no answer in time, plain HTTP."""
    monkeypatch.setattr(jwks, "FETCH_S", 0.5)

    async def story() -> None:
        async with publishing(tmp_path) as issuer:
            uri = issuer.uri
            for bad in (
                "https://127.0.0.1:1/keys",
                uri.replace("127.0.0.1", "localhost"),
                "https://",
            ):
                issuer.uri = bad
                assert KeysUnreachable is await issuer.find(), bad
            issuer.uri, issuer.waits_s = uri, 1.5
            assert KeysUnreachable is await issuer.find()

    asyncio.run(story())


@pytest.mark.parametrize(
    "change",
    [{"kty": "EC"}, {"use": "enc"}, {"n": "AQAB"}, {"n": "é"}, {"e": ""}, {"e": "_" * 20}],
)
def test_keys_that_do_not_fit_are_left_out(change: dict[str, str]) -> None:
    """The others count."""
    body = json.dumps({"keys": [{**jwk("k1"), **change}, jwk("k2")]}).encode()
    assert ["k2"] == [name for name, _ in parse_keys(body)]
