"""The log of contained failures, the pause after them, and their effect on tests."""

import asyncio
import contextlib
import inspect

import pytest

from faunadb.failures import FAILURES, Boundary
from faunadb.server.process.log import Logger, log_failures
from faunadb.server.storage.backoff import Backoff
from support import failures
from support.process.failure_logs import failures_in


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_failed_callback_is_logged(capsys: pytest.CaptureFixture[str], log_format: str) -> None:
    async def run() -> None:
        log_failures(Logger(log_format, "m"))
        asyncio.get_running_loop().call_soon(int, "x")
        await asyncio.sleep(0)

    asyncio.run(run())

    assert ["callback"] == [boundary for _, boundary in failures_in(capsys.readouterr().err)]


@pytest.mark.injects("backup")
def test_pause_doubles_up_to_a_limit_until_a_success() -> None:
    backoff = Backoff(Boundary.BACKUP, lambda: 0.0)

    def pause_s() -> int:
        backoff.fail(OSError())
        return backoff.remaining_s

    assert [2, 4, 8, 16, 32, 64, 128, 256, 300] == [pause_s() for _ in range(9)]
    backoff.reset()
    assert 2 == pause_s()


@pytest.mark.injects("backup")
def test_swallowed_failure_at_another_boundary_fails_a_test(request: pytest.FixtureRequest) -> None:
    fixture = inspect.unwrap(failures.contained_failures)(request)
    next(fixture)
    with contextlib.suppress(KeyError):
        FAILURES.contain(Boundary.QUERY, KeyError())

    with pytest.raises(pytest.fail.Exception, match="did not inject"):
        next(fixture)
