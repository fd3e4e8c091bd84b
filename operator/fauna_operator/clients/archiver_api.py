"""The client for the log archiver's `GET /status`.

Note: the author of a FaunaCluster controls what responds. The response is limited in size and time
like a member's, and it affects only that cluster's status and base backups.
"""

from collections.abc import Awaitable, Callable
from http import HTTPStatus

from fauna_operator.clients.admin_api import (
    RESPONSE_BYTES_MAX,
    STATUS_TIMEOUT_S,
    AdminSession,
    bracketed,
    decode,
)
from fauna_operator.errors import Refused
from fauna_operator.model.backups import ArchiverReport
from fauna_operator.model.names import ARCHIVE_PORT

ReadReport = Callable[[str], Awaitable[ArchiverReport]]  # takes the IP address of the pod


async def read_report(
    session: AdminSession, namespace: str, ip: str, port: int = ARCHIVE_PORT
) -> ArchiverReport:
    """Return the status of the archiver at `ip`. Raises `Unreachable` or `Refused`."""
    async with session.slots.hold(namespace):
        status, text = await session.request(
            f"http://{bracketed(ip)}:{port}/status",
            None,
            {},
            tls=False,
            host="",
            timeout_s=STATUS_TIMEOUT_S,
            bytes_max=RESPONSE_BYTES_MAX,
        )
    report = decode(text, ArchiverReport) if status == HTTPStatus.OK else None
    if report is None:
        raise Refused("the response is not a valid archiver status; check the image")
    return report
