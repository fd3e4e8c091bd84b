"""The addresses from which a member may fetch the keys of an access provider.

The administrator of any database chooses the URI. Without this check, a tenant could make members
send requests to services inside the cluster's network (server-side request forgery).

Note: the caller must connect to exactly the addresses that were checked. A second DNS lookup could
return different ones.
"""

import asyncio
import contextlib
import re
import socket
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

_HOST_NAME = re.compile(r"([a-z0-9]([-a-z0-9]*[a-z0-9])?\.)*[a-z]([-a-z0-9]*[a-z0-9])?")
_GLOBAL_UNICAST = IPv6Network("2000::/3")
_NAT64 = IPv6Network("64:ff9b::/96")
_PROTOCOL_ASSIGNMENTS = IPv4Network("192.0.0.0/24")  # `is_global` includes most of it


def parse_allowed(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of host names, addresses and networks. Raises ValueError."""
    entries = tuple(entry.strip().lower() for entry in text.split(",") if entry.strip())
    for entry in entries:
        if not _HOST_NAME.fullmatch(entry):
            try:
                ip_network(entry, strict=False)
            except ValueError:
                raise ValueError(f"{entry!r} is not a host name, IP address or network") from None
    return entries


class Destinations:
    """Public addresses, and the host names and networks in `allowed` (see `parse_allowed`)."""

    def __init__(self, allowed: Iterable[str] = ()) -> None:
        self._hosts = frozenset(allowed)
        self._networks: list[IPv4Network | IPv6Network] = []
        for entry in self._hosts:
            with contextlib.suppress(ValueError):
                self._networks.append(ip_network(entry, strict=False))

    async def resolve(self, host: str) -> list[str] | None:
        """Return the permitted addresses of `host`, or None if the name itself is allowed.

        Raises `OSError` if it has no address, and `PermissionError` if none is permitted.
        """
        if host.lower().removesuffix(".") in self._hosts:
            return None
        found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
        addresses = [str(each[4][0]) for each in found if self.permits(str(each[4][0]))]
        if not addresses:
            raise PermissionError(f"{host} has no public or allowed address")
        return addresses

    def permits(self, text: str) -> bool:
        """Return whether the IP address `text` is public or in an allowed network."""
        address = _unwrapped(ip_address(text))
        if any(address in network for network in self._networks):
            return True
        if isinstance(address, IPv6Address):
            return address in _GLOBAL_UNICAST and address.is_global
        return address.is_global and not (address.is_multicast or address in _PROTOCOL_ASSIGNMENTS)


def _unwrapped(address: IPv4Address | IPv6Address) -> IPv4Address | IPv6Address:
    """Return the IPv4 address to which an IPv6 address is translated, if it is."""
    if isinstance(address, IPv4Address):
        return address
    if address in _NAT64:
        return IPv4Address(address.packed[-4:])
    return address.ipv4_mapped or address.sixtofour or address
