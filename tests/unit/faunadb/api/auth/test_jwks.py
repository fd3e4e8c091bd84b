"""Tests of fetching and caching access providers' signing keys from a local HTTPS server."""

import asyncio
import datetime as dt
import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import jwt
import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from faunadb.api.auth import jwks
from faunadb.api.auth.destinations import Destinations, parse_allowed
from faunadb.api.auth.jwks import (
    CACHE_TTL_S,
    FETCH_ATTEMPTS,
    REFETCH_INTERVAL_S,
    SET_BYTES_MAX,
    KeySets,
    parse_keys,
)
from faunadb.api.auth.jwt import SigningKey
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.errors import KeysUnreachable, TooManyPending, Unauthorized
from support.jwt import jwk, private_key, published


class Issuer:
    """A key set endpoint that serves `body` and counts its requests."""

    def __init__(self) -> None:
        self.now_s, self.fetches = 0.0, 0
        self.status, self.body, self.delay_s = 200, published("k1"), 0.0
        self.keys: KeySets
        self.uri = ""

    async def handle(self, request: web.Request) -> web.Response:
        self.fetches += 1
        await asyncio.sleep(self.delay_s)
        return web.Response(status=self.status, body=self.body, headers={"location": self.uri})

    async def find(self, kid: str | None = "k1") -> Any:
        """Return the key, or the type of the error."""
        future = asyncio.get_running_loop().create_future()
        self.keys.find(self.uri, kid, future.set_result)
        result = await asyncio.wait_for(future, 30)
        if isinstance(result, SigningKey):
            return result.public
        return Unauthorized if isinstance(result, Unauthorized) else type(result)


@asynccontextmanager
async def running_issuer(
    folder: Path, allowed: tuple[str, ...] = ("127.0.0.0/8",)
) -> AsyncIterator[Issuer]:
    write_dev_ca(folder, "0" * 32, {"m": ["127.0.0.1", "issuer.test"]}, now=dt.datetime.now(dt.UTC))
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(folder / "m" / "tls.crt", folder / "m" / "tls.key")
    issuer, app = Issuer(), web.Application()
    app.router.add_get("/keys", issuer.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    issuer.uri = f"https://127.0.0.1:{runner.addresses[0][1]}/keys"
    trusted = ssl.create_default_context(cafile=str(folder / "ca.crt"))
    issuer.keys = KeySets(lambda: issuer.now_s, trusted, allowed)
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
def test_key_is_found_by_key_id(
    tmp_path: Path, status: int, body: bytes, kid: str | None, expected: Any
) -> None:
    """A token without a key ID matches a sole key. An invalid key set is a different error."""

    async def scenario() -> Any:
        async with running_issuer(tmp_path) as issuer:
            issuer.status, issuer.body = status, body
            return await issuer.find(kid)

    result = asyncio.run(scenario())
    expected_result = private_key(expected).public_key() if isinstance(expected, str) else expected
    assert expected_result == result


@pytest.mark.slow
def test_keys_outlast_an_outage_of_up_to_an_hour(tmp_path: Path) -> None:
    """Concurrent lookups share one fetch. An unknown key ID causes a rate-limited refetch."""

    async def scenario() -> None:
        async with running_issuer(tmp_path) as issuer:
            await asyncio.gather(*(issuer.find() for _ in range(5)))
            assert 1 == issuer.fetches
            issuer.body = published("k1", "k2")
            assert Unauthorized is await issuer.find("k2")
            issuer.now_s += REFETCH_INTERVAL_S
            assert isinstance(await issuer.find("k2"), RSAPublicKey)
            assert Unauthorized is await issuer.find("k3")
            assert 2 == issuer.fetches
            issuer.now_s += REFETCH_INTERVAL_S
            issuer.delay_s = 0.3
            unknown_key_lookup = asyncio.create_task(issuer.find("k3"))
            await asyncio.sleep(0)
            assert isinstance(await issuer.find(), RSAPublicKey), "cached key was not returned"
            assert not unknown_key_lookup.done()
            assert Unauthorized is await unknown_key_lookup
            issuer.status, issuer.fetches, issuer.delay_s = 500, 0, 0
            issuer.now_s += CACHE_TTL_S - 1
            assert isinstance(await issuer.find(), RSAPublicKey)
            issuer.now_s += 1
            assert KeysUnreachable is await issuer.find()
            assert KeysUnreachable is await issuer.find()
            assert FETCH_ATTEMPTS == issuer.fetches
            issuer.status = 200
            issuer.now_s += REFETCH_INTERVAL_S
            assert isinstance(await issuer.find(), RSAPublicKey)

    asyncio.run(scenario())


@pytest.mark.slow
def test_unreachable_issuer_gives_keys_unreachable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Covers a refused connection, a certificate for another host, an invalid URL and a timeout."""
    monkeypatch.setattr(jwks, "FETCH_S", 0.5)

    async def scenario() -> None:
        async with running_issuer(tmp_path) as issuer:
            uri = issuer.uri
            for bad in (
                "https://127.0.0.1:1/keys",
                uri.replace("127.0.0.1", "localhost"),
                "https://",
            ):
                issuer.uri = bad
                assert KeysUnreachable is await issuer.find(), bad
            issuer.uri, issuer.delay_s = uri, 1.5
            assert KeysUnreachable is await issuer.find()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    "change",
    [{"kty": "EC"}, {"use": "enc"}, {"n": "AQAB"}, {"n": "é"}, {"e": ""}, {"e": "_" * 20}],
)
def test_unusable_keys_are_skipped(change: dict[str, str]) -> None:
    """The other keys in the set are still used."""
    body = json.dumps({"keys": [{**jwk("k1"), **change}, jwk("k2")]}).encode()
    assert ["k2"] == [name for name, _ in parse_keys(body)]


@pytest.mark.parametrize(
    "address",
    ["127.0.0.1", "0.0.0.0", "10.96.0.1", "172.16.0.1", "192.168.1.1", "169.254.169.254",
     "100.64.0.1", "192.0.0.192", "224.0.0.1", "::", "::1", "fe80::1", "fd00::1", "fec0::1",
     "::ffff:127.0.0.1", "::127.0.0.1", "64:ff9b::a9fe:a9fe", "2002:a00:1::"],
)  # fmt: skip
def test_internal_address_is_not_permitted(address: str) -> None:
    assert not Destinations().permits(address)


def test_public_and_allowed_addresses_are_permitted() -> None:
    destinations = Destinations(parse_allowed("sso.auth.svc, 10.1.0.0/16,fd00::1"))

    assert all(map(destinations.permits, ["8.8.8.8", "2606:4700::1", "10.1.2.3", "fd00::1"]))
    assert not destinations.permits("10.2.0.1")
    with pytest.raises(ValueError, match="not a host name"):
        parse_allowed("https://sso")


def test_loopback_is_not_contacted_by_default(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running_issuer(tmp_path, allowed=()) as issuer:
            uri = issuer.uri
            for host in ("127.0.0.1", "localhost", "2130706433", "[::ffff:127.0.0.1]"):
                issuer.uri = uri.replace("127.0.0.1", host)
                assert KeysUnreachable is await issuer.find()
            assert 0 == issuer.fetches

    asyncio.run(scenario())


def test_checked_address_is_used_without_a_second_lookup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The name does not exist in DNS. A URI with credentials is never fetched."""

    async def resolve(self: Destinations, host: str) -> list[str]:
        return ["127.0.0.1"]

    monkeypatch.setattr(Destinations, "resolve", resolve)
    monkeypatch.setenv("no_proxy", "*")

    async def scenario() -> None:
        async with running_issuer(tmp_path) as issuer:
            issuer.uri = issuer.uri.replace("127.0.0.1", "issuer.test")
            assert isinstance(await issuer.find(), RSAPublicKey)
            issuer.uri = issuer.uri.replace("//", "//user:word@")
            assert KeysUnreachable is await issuer.find()
            assert 1 == issuer.fetches

    asyncio.run(scenario())


def test_one_database_cannot_start_all_fetches(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running_issuer(tmp_path) as issuer:
            refused: list[object] = []
            for n in range(100):
                issuer.keys.find(f"https://10.0.0.1/{n}", None, refused.append, (1, n))
            assert {TooManyPending} == set(map(type, refused))
            other = asyncio.get_running_loop().create_future()
            issuer.keys.find(issuer.uri, "k1", other.set_result, (2,))
            assert isinstance(await other, SigningKey)

    asyncio.run(scenario())


def test_key_decides_the_algorithm() -> None:
    signers: dict[str, Any] = {
        **{f"{kind}S{bits}": private_key("k1") for kind in "RP" for bits in (256, 384, 512)},
        "ES256": ec.generate_private_key(ec.SECP256R1()),
        "ES384": ec.generate_private_key(ec.SECP384R1()),
        "ES512": ec.generate_private_key(ec.SECP521R1()),
        "EdDSA": ed25519.Ed25519PrivateKey.generate(),
        "HS256": "s" * 32,
    }
    tokens = {
        name: jwt.encode({}, key and jwt.Key.load(key, name), name)
        for name, key in {**signers, "none": None}.items()
    }
    for name, signer in signers.items():
        fields = jwt.get_algorithm_by_name(name).to_jwk(signer, as_dict=True)
        for declared in (name, None):
            keys = parse_keys(json.dumps({"keys": [{**fields, "alg": declared}]}).encode())
            accepted = [
                alg for _, key in keys for alg in tokens if not key.refusal(tokens[alg], alg)
            ]
            expected = [name] if declared else [alg for alg in signers if signers[alg] is signer]
            assert ([] if name == "HS256" else expected) == accepted


def test_verification_loads_no_key_and_leaves_it_equal(monkeypatch: pytest.MonkeyPatch) -> None:
    text = jwt.encode({}, jwt.Key.load(private_key("k1"), "RS256"))
    body = json.dumps({"keys": [jwk("k1")]}).encode()
    ((_, key),) = parse_keys(body)
    assert key.refusal(text, "RS256") is None
    monkeypatch.delattr(jwt.Key, "load")

    assert key.refusal(text, "RS256") is None
    assert jwks.KeySet(parse_keys(body), 0, 0).lists("k1", key)


@pytest.mark.parametrize("kid", [None, "k1"])
def test_key_of_another_type_does_not_hide_the_only_rsa_key(kid: str | None) -> None:
    other = jwt.algorithms.OKPAlgorithm.to_jwk(ed25519.Ed25519PrivateKey.generate(), as_dict=True)
    keys = parse_keys(json.dumps({"keys": [{**other, "kid": "k1"}, jwk("k1")]}).encode())

    assert keys[1][1] is jwks.KeySet(keys, 0, 0).find(kid)


def test_event_loop_runs_between_slow_verifications(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running_issuer(tmp_path) as issuer:

            def verify(_: object) -> None:
                issuer.now_s += 1

            for _ in range(10):
                issuer.keys.find(issuer.uri, "k1", verify)
            while (before_s := issuer.now_s) < 10:
                await asyncio.sleep(0)
                assert issuer.now_s <= before_s + 1

    asyncio.run(scenario())
