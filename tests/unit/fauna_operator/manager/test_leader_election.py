"""Tests of the operator's leader election through a Kubernetes Lease."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from fauna_operator.errors import Unreachable
from fauna_operator.manager import leader_election
from fauna_operator.manager.leader_election import Lease, LeaseLost, LeaseTimings
from support.k8s.fake_cluster import NAMESPACE, ClusterEnvironment

FAST = LeaseTimings(lease_s=1.2, renew_s=1.0, retry_s=0.05)
HANG_S = 10.0


def candidate(env: ClusterEnvironment, name: str) -> Lease:
    return Lease(env, NAMESPACE, "fauna-operator", name, FAST)


def holder(env: ClusterEnvironment) -> str:
    return str(env.objects["Lease", "fauna-operator"]["spec"]["holderIdentity"])


@pytest.mark.slow
def test_standby_cannot_acquire_lease_that_is_being_renewed() -> None:
    env = ClusterEnvironment()

    async def hold_and_wait() -> None:
        first, second = candidate(env, "first"), candidate(env, "second")
        await first.acquire()
        async with asyncio.timeout(FAST.lease_s * 2), asyncio.TaskGroup() as group:
            group.create_task(first.hold())
            group.create_task(second.acquire())

    with pytest.raises(TimeoutError):
        asyncio.run(hold_and_wait())
    assert "first" == holder(env)


@pytest.mark.slow
def test_unrenewed_lease_is_taken_over_after_full_duration() -> None:
    env = ClusterEnvironment()

    async def main() -> None:
        await candidate(env, "first").acquire()
        started = asyncio.get_running_loop().time()
        async with asyncio.timeout(HANG_S):
            await candidate(env, "second").acquire()
        assert asyncio.get_running_loop().time() - started >= FAST.lease_s

    asyncio.run(main())
    assert "second" == holder(env)


@pytest.mark.slow
def test_leader_steps_down_when_renewal_keeps_failing() -> None:
    env = ClusterEnvironment()

    async def main() -> None:
        lease = candidate(env, "first")
        await lease.acquire()
        env.faults.refuse_reads = env.faults.refuse_writes = 1_000_000
        async with asyncio.timeout(HANG_S):
            await lease.hold()

    with pytest.raises(LeaseLost, match="the API server is unavailable"):
        asyncio.run(main())


@pytest.mark.parametrize("taken_over", [False, True])
def test_frozen_leader_cannot_act_until_it_has_renewed(
    monkeypatch: pytest.MonkeyPatch, *, taken_over: bool
) -> None:
    env, now_s = ClusterEnvironment(), [0.0]
    clock = SimpleNamespace(monotonic=lambda: now_s[0], time=time.time)
    monkeypatch.setattr(leader_election, "time", clock)

    async def main() -> None:
        first, second = candidate(env, "first"), candidate(env, "second")
        await first.acquire()
        first.require_held()
        standby = asyncio.create_task(second.acquire())
        await asyncio.sleep(0)
        now_s[0] += 60
        with pytest.raises(Unreachable, match="has not renewed its Lease"):
            first.require_held()
        if taken_over:
            await standby
            with pytest.raises(LeaseLost):
                await first.hold()
        else:
            standby.cancel()
            holding = asyncio.create_task(first.hold())
            while not (first.is_held or holding.done()):  # noqa: ASYNC110 - no event to await
                await asyncio.sleep(FAST.retry_s)
            assert holding.cancel()
        assert (not taken_over, taken_over) == (first.is_held, second.is_held)

    asyncio.run(main())


def test_repeated_acquire_error_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    """A missing permission or a skewed clock must be visible without flooding the log."""
    env = ClusterEnvironment()
    env.faults.refuse_reads = 5

    asyncio.run(candidate(env, "first").acquire())

    assert [
        "cannot acquire or renew Lease fauna-operator: the API server is unavailable"
    ] == caplog.messages


def test_released_lease_can_be_acquired_immediately() -> None:
    env = ClusterEnvironment()

    async def main() -> None:
        first = candidate(env, "first")
        await first.acquire()
        await first.release()
        assert not holder(env)
        async with asyncio.timeout(HANG_S):
            await candidate(env, "second").acquire()

    asyncio.run(main())
    assert "second" == holder(env)


def test_release_by_non_holder_has_no_effect() -> None:
    env = ClusterEnvironment()

    async def main() -> None:
        await candidate(env, "first").acquire()
        await candidate(env, "second").release()

    asyncio.run(main())
    assert "first" == holder(env)
