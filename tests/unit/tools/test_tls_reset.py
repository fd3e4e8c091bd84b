"""A test of the repair of the standard library in `tests/conftest.py`."""

import select
import socket
import ssl
import struct

import pytest


def test_reset_before_the_tls_handshake_leaves_no_open_socket() -> None:
    """An open socket would cause a ResourceWarning, which fails the test."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as client,
    ):
        with server.accept()[0] as accepted:
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        select.select([client], [], [])

        with pytest.raises(ConnectionError):
            context.wrap_socket(client, server_hostname="localhost").close()
