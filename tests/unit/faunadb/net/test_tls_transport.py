"""Tests that TLS work is spread over iterations. On the queues' clock, each piece takes 4 ms."""

import asyncio

import pytest

from faunadb.net import tls_transport, turn_queue
from faunadb.net.tls import Credentials
from faunadb.net.tls_transport import PIECE_BYTES, TlsPort, TlsTransport
from support.tls_peer import TlsPeer, new_credentials


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Credentials:
    return new_credentials(tmp_path_factory.mktemp("tls"))


@pytest.fixture(autouse=True)
def pieces(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return a list that receives the remote host of each piece that OpenSSL gets."""
    hosts: list[str] = []
    process = TlsTransport._process_input
    monkeypatch.setattr(
        TlsTransport, "_process_input", lambda self: (hosts.append(self.host), process(self))
    )
    monkeypatch.setattr(turn_queue, "monotonic", lambda: 0.004 * len(hosts))
    monkeypatch.setattr(turn_queue, "REST_S_MAX", 0)
    return hosts


@pytest.mark.sampled(2)
@pytest.mark.parametrize("held_bytes", [1, 10**6], ids=["last byte", "whole"])
@pytest.mark.parametrize("context", ["api_server", "admin_server", "peer_server"])
def test_messages_that_arrive_together_are_spread_over_iterations(
    keys: Credentials, pieces: list[str], context: str, held_bytes: int
) -> None:
    async def main() -> None:
        port = TlsPort(lambda: getattr(keys, context), 99)
        peers = [TlsPeer(port, keys.client) for _ in range(8)]
        for data in (b"", b"", bytes(4 * PIECE_BYTES)):
            flights = {peer: peer.flight(data) for peer in peers}
            for peer, flight in flights.items():
                await peer.exchange(flight[:-held_bytes])
            before = len(pieces)
            for peer, flight in flights.items():
                peer.send(flight[-held_bytes:])
            assert len(pieces) - before <= 2
            while any(peer.is_waiting for peer in peers):
                before = len(pieces)
                await asyncio.sleep(0)
                assert len(pieces) - before <= 2
        assert all(peer.server._protocol for peer in peers)

    asyncio.run(main())


@pytest.mark.parametrize(("context", "is_paced"), [("api_server", True), ("peer_server", False)])
def test_only_a_certificate_exempts_a_connection(
    keys: Credentials, context: str, is_paced: bool
) -> None:
    async def main() -> None:
        peer = TlsPeer(TlsPort(lambda: getattr(keys, context), 99), keys.client)
        for _ in range(2):
            await peer.exchange(peer.flight())
        peer.server.set_authenticated()

        peer.send(peer.flight(bytes(20 * PIECE_BYTES)))

        assert is_paced == peer.is_waiting

    asyncio.run(main())


@pytest.mark.parametrize("host", ["flood", "member"])
def test_member_does_not_wait_for_the_queued_handshakes_of_a_flood(
    keys: Credentials, pieces: list[str], host: str
) -> None:
    async def main() -> None:
        port = TlsPort(lambda: keys.peer_server, 99)
        hello = TlsPeer(port, keys.client).flight()
        flood = [TlsPeer(port, keys.client, "flood") for _ in range(100)]
        for peer in flood:
            peer.send(hello)

        member = TlsPeer(port, keys.client, host)
        for _ in range(3):
            await member.exchange(member.flight(b"hello"))
        for peer in flood:
            peer.close()
        await asyncio.sleep(0)

        assert member.server.get_extra_info("peercert")
        assert len(pieces) <= 12
        assert not port.anonymous_queue._waiting

    asyncio.run(main())


def test_only_unfinished_hellos_of_the_busiest_host_are_displaced(
    keys: Credentials, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls_transport, "UNFINISHED_HELLOS_MAX", 3)

    async def main() -> None:
        port = TlsPort(lambda: keys.peer_server, 99)
        peers = [TlsPeer(port, keys.client, host) for host in "abaaa"]

        await peers[0].exchange(peers[0].flight())
        for peer in peers[1:]:
            await peer.exchange(peer.flight()[:-1])

        assert [False, False, True, False, False] == [peer.is_closed for peer in peers]

    asyncio.run(main())


@pytest.mark.parametrize("sent_bytes", [0, 1, 10**6])
def test_unfinished_handshake_times_out(keys: Credentials, sent_bytes: int) -> None:
    async def main() -> None:
        peer = TlsPeer(TlsPort(lambda: keys.peer_server, 0.01), keys.client)
        await peer.exchange(peer.flight()[:sent_bytes])
        await asyncio.sleep(0.02)

        assert peer.is_closed

    asyncio.run(main())


def test_connections_that_end_together_are_released_over_iterations(
    keys: Credentials, pieces: list[str]
) -> None:
    class Slow(asyncio.Protocol):
        def connection_lost(self, exc: Exception | None) -> None:
            pieces.append("lost")

    async def main() -> None:
        port = TlsPort(lambda: keys.api_server, 99)
        peers = [TlsPeer(port, keys.client, protocol=Slow) for _ in range(6)]
        for peer in 2 * peers:
            await peer.exchange(peer.flight())
        for peer in peers:
            peer.close()
        counts = []
        for _ in range(6):
            await asyncio.sleep(0)
            counts.append(pieces.count("lost"))

        assert [2, 4, 6] == sorted(set(counts))

    asyncio.run(main())
