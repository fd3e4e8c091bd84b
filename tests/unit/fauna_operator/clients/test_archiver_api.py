"""Tests of the client for the archiver's status against valid and hostile responses."""

import asyncio
from typing import Any

import msgspec
import pytest
from aiohttp import web

from fauna_operator.clients.admin_api import RESPONSE_BYTES_MAX, AdminSession
from fauna_operator.clients.archiver_api import read_report
from fauna_operator.errors import Refused
from fauna_operator.model.backups import ArchiverReport

VALID = {"checked_us": 9, "windows": [[1, 2], [4, 4]], "reason": ""}


def read(recovery: Any, status: int = 200) -> ArchiverReport:
    async def handle(_: web.BaseRequest) -> web.Response:
        body = msgspec.json.encode({"cluster_id": "ab", "lag_s": 0.5, "recovery": recovery})
        return web.Response(status=status, body=body)

    async def main() -> ArchiverReport:
        runner = web.ServerRunner(web.Server(handle, access_log=None))
        await runner.setup()
        try:
            await web.TCPSite(runner, "127.0.0.1", 0).start()
            async with AdminSession() as session:
                return await read_report(session, "shop", "127.0.0.1", runner.addresses[0][1])
        finally:
            await runner.cleanup()

    return asyncio.run(main())


def test_valid_report_is_returned_only_with_status_200() -> None:
    assert ((1, 2), (4, 4)) == read(VALID).recovery.windows
    for status in (302, 503):
        with pytest.raises(Refused):
            read(VALID, status)


@pytest.mark.parametrize(
    "change",
    [
        {"windows": []},
        {"windows": [[2, 1]]},
        {"windows": [[4, 5], [1, 2]]},
        {"windows": [[-1, 2]]},
        {"windows": [[1, 10**18]]},
        {"checked_us": "now"},
        {"reason": "Not a reason"},
        {"needs_backup": True},
        {"message": "a" * RESPONSE_BYTES_MAX},
    ],
)
def test_invalid_report_is_refused(change: dict[str, Any]) -> None:
    with pytest.raises(Refused):
        read(VALID | change)
