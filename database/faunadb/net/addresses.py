"""The IP addresses at which a member looks for its peers, before those that DNS returns.

A restarted pod keeps its name but changes its address, and a DNS cache may return the old address,
or none, for half a minute. A member therefore also learns addresses from three other sources:

- A peer that connects reveals its own address.
- Each peer announces the addresses at which it has reached the others, so two members that have
  restarted find each other through a third.
- The operator passes the addresses of the pods, which covers a restart of all members.

Note: an address is only a suggestion. Another pod may have it by now, and a proxy may have replaced
the source of a connection. The certificate and the handshake prove which member answers.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, Mapping
from ipaddress import ip_address

import msgspec

from faunadb.errors import Malformed
from faunadb.raft.entries import MemberId

ADDRESSES_MESSAGE_KIND = 7
PEER_ADDRESSES_MAX = 3


class PeerAddresses:
    """The known addresses of each peer, the most promising one first."""

    def __init__(self) -> None:
        self._known: dict[MemberId, list[str]] = {}

    def reached(self, member: MemberId, address: str) -> None:
        """Record a completed handshake at `address`, which makes the other addresses obsolete."""
        self._known[member] = [address]

    def suggest(self, member: MemberId, address: str, *, is_connected: bool) -> None:
        """Add an address. It does not displace that of a working connection."""
        known = self._known.get(member, [])
        kept = known[:1] if is_connected else []
        self._known[member] = [*dict.fromkeys([*kept, address, *known])][:PEER_ADDRESSES_MAX]

    async def candidates(
        self, member: MemberId, host: str, timeout_s: float
    ) -> AsyncGenerator[str]:
        """Yield the known addresses, and then the others that DNS returns within `timeout_s`.

        A `host` that is an IP address is the only candidate. Raises OSError if the lookup fails.
        """
        if is_ip_address(host):
            yield host
            return
        known = self._known.get(member, [])
        for address in known:
            yield address
        try:
            async with asyncio.timeout(timeout_s):
                loop = asyncio.get_running_loop()
                found = await loop.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
        except ValueError as error:
            raise OSError(f"invalid host name {host}: {error}") from None
        for address in dict.fromkeys(str(info[4][0]) for info in found):
            if address not in known:
                yield address


def is_ip_address(text: str) -> bool:
    """Return whether `text` is an IP address, and not a name.

    >>> is_ip_address("fd00::1"), is_ip_address("orders-1")
    (True, False)
    """
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def encode_addresses(addresses: Mapping[MemberId, str]) -> bytes:
    """Encode addresses as a JSON object whose keys are member IDs."""
    return msgspec.json.encode(addresses)


def decode_addresses(body: bytes | memoryview | str) -> dict[MemberId, str]:
    """Decode the result of `encode_addresses`. Raises `Malformed`."""
    try:
        addresses = msgspec.json.decode(body, type=dict[MemberId, str])
    except (msgspec.MsgspecError, UnicodeError) as error:
        raise Malformed(f"invalid addresses: {error}") from error
    if not all(map(is_ip_address, addresses.values())):
        raise Malformed("invalid addresses: each must be an IP address")
    return addresses
