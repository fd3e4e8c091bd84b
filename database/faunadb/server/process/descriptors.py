"""File descriptor limits for each port.

A failed `open` in the WAL is fatal, so the ports together may use only what remains after a reserve
(see `docs/internals/safety.md`).
"""

from typing import NamedTuple

from faunadb.net.listener import CLOSING_MAX, INTERNAL_CONNECTIONS_MAX
from faunadb.server.process.exit_codes import USAGE, fail
from faunadb.syscalls import raise_open_files_limit

CONNECTIONS_MAX = 4096
DESCRIPTORS_MIN = 128
# For the event loop, the WAL, states, snapshots, workers, name resolution and JWKS requests.
RESERVED_DESCRIPTORS = 64


class ConnectionLimits(NamedTuple):
    """The connection limit of the client port, and that of each of the admin and peer ports."""

    client: int
    internal: int


def connection_limits(descriptors: int) -> ConnectionLimits:
    """Return limits that fit into `descriptors`, which is at least `DESCRIPTORS_MIN`."""
    internal = min(INTERNAL_CONNECTIONS_MAX, descriptors // 16)
    # An admin connection may hold a file open, and a peer connection has an outbound counterpart.
    left = descriptors - RESERVED_DESCRIPTORS - 2 * (2 * internal + CLOSING_MAX)
    return ConnectionLimits(min(CONNECTIONS_MAX, left), internal)


def claim_descriptors() -> ConnectionLimits:
    """Raise the soft limit on open files to the hard one, and divide it. Exit if it is too low."""
    descriptors = raise_open_files_limit()
    if descriptors < DESCRIPTORS_MIN:
        fail(
            USAGE,
            "usage",
            f"the limit on open files is {descriptors}, but a member needs at least"
            f" {DESCRIPTORS_MIN}; raise it with `ulimit -n` or LimitNOFILE",
        )
    return connection_limits(descriptors)
