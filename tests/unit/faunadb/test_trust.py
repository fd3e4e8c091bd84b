"""The commands and the fetch of signing keys accept the same certificates on every Python."""

import asyncio
import ssl
from pathlib import Path

import pytest

from faunadb.api.auth.jwks import KeySets
from faunadb.cli.connection import Connection
from faunadb.trust import verifying_context
from support.plain_certificates import context_without_key_identifiers


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext | None, name: str) -> None:
    async def main() -> None:
        async with await asyncio.start_server(
            lambda _, writer: writer.close(), "127.0.0.1", ssl=server
        ) as listener:
            address = listener.sockets[0].getsockname()
            _, writer = await asyncio.open_connection(*address, ssl=client, server_hostname=name)
            writer.transport.abort()

    asyncio.run(main())


def test_ca_needs_no_key_usage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    server = context_without_key_identifiers(tmp_path)
    connection = Connection("https://127.0.0.1", "secret", ca_pem=(tmp_path / "ca.crt").read_text())

    shake_hands(server, connection.tls_context(), "127.0.0.1")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    shake_hands(server, KeySets(float)._tls, "127.0.0.1")


def test_issuer_and_name_are_verified(tmp_path: Path) -> None:
    server = context_without_key_identifiers(tmp_path)

    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(server, verifying_context(), "127.0.0.1")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(server, verifying_context((tmp_path / "ca.crt").read_text()), "other")
