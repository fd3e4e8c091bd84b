"""What the operator believes of an API server's answers, over real HTTP."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from email.utils import formatdate
from time import time

import pytest
from aiohttp import web
from kubernetes.aio.client import ApiClient, Configuration

from fauna_operator.clients.kube import CALLS_MAX, Kube, Object
from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable

HOUR_S = 3_600.0
LEASE = {"kind": "Lease", "metadata": {"name": "one"}}


async def asked(status: int, headers: Mapping[str, str], body: Object) -> Object | None:
    """Read one object from a server that answers so."""

    async def answer(_: web.Request) -> web.Response:
        return web.json_response(body, status=status, headers=headers)

    application = web.Application()
    application.add_routes([web.get("/{path:.*}", answer)])
    async with served(application) as host, ApiClient(Configuration(host=host)) as client:
        return await Kube(client).get("Lease", "space", "one")


@asynccontextmanager
async def served(application: web.Application) -> AsyncIterator[str]:
    """Serve on a free port while the block runs; gives the address."""
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


def test_few_calls_at_a_time_and_the_lease_waits_for_nobody() -> None:
    """Beyond `CALLS_MAX` calls wait; another `Kube` on the same client has calls of its own."""
    held, most = asyncio.Event(), 0

    async def answer(request: web.Request) -> web.Response:
        nonlocal most
        if request.path.endswith("/pods/one"):
            most += 1
            await held.wait()
        return web.json_response(LEASE)

    async def story() -> None:
        application = web.Application()
        application.add_routes([web.get("/{path:.*}", answer)])
        async with served(application) as host, ApiClient(Configuration(host=host)) as client:
            many, lease = Kube(client), Kube(client)
            async with asyncio.TaskGroup() as group:
                for _ in range(3 * CALLS_MAX):
                    group.create_task(many.get("Pod", "space", "one"))
                while most < CALLS_MAX:  # noqa: ASYNC110 the server of a test has nobody to tell
                    await asyncio.sleep(0.001)
                assert LEASE == await lease.get("Lease", "space", "one")
                assert CALLS_MAX == most
                held.set()

    asyncio.run(story())
    assert 3 * CALLS_MAX == most


@pytest.mark.parametrize("off_s", [-60.0, 0.0, 60.0])
def test_clocks_that_differ_a_little_are_fine(off_s: float) -> None:
    """A minute is nothing."""
    found = asyncio.run(asked(200, {"Date": formatdate(time() - off_s, usegmt=True)}, LEASE))

    assert LEASE == found


@pytest.mark.parametrize(("off_s", "where"), [(HOUR_S, "ahead of"), (-HOUR_S, "behind")])
def test_an_operator_of_another_time_does_nothing(off_s: float, where: str) -> None:
    """What goes by date would go too early: no answer is believed, and it says why."""
    with pytest.raises(Unreachable, match=f"60 minutes {where} that of the API server"):
        asyncio.run(asked(200, {"Date": formatdate(time() - off_s, usegmt=True)}, LEASE))


@pytest.mark.parametrize(
    ("status", "kind"),
    [(403, Refused), (409, Stale), (410, Stale), (429, Unreachable), (500, Unreachable)],
)
def test_the_kind_of_an_error_is_who_must_act(status: int, kind: type[OperatorError]) -> None:
    """A conflict is looked at again, a refusal is a person's, the rest passes."""
    if kind is Stale:
        assert asyncio.run(asked(status, {}, {"message": "no"})) is None
        return
    with pytest.raises(kind, match="no"):
        asyncio.run(asked(status, {}, {"message": "no"}))
