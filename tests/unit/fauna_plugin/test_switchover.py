"""Tests of `standby switchover` between two sites with the real operators.

The ledger of the world checks at every tick that the sites never both accept writes.
"""

import contextlib
import copy
import functools
import itertools
import json
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
from click.testing import CliRunner, Result

from fauna_operator.model.role_changes import KIND
from fauna_plugin import role_change, waiting
from fauna_plugin.commands import standby, switchover
from fauna_plugin.kubectl import Refused
from fauna_plugin.withdrawal import INTERRUPTED
from support.effort import IS_SMALL, by_effort
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME
from support.k8s.site_kubectl import SiteKubectl, Terminal
from support.k8s.site_world import DAY_S, EAST, OTHER, SITES, WEST, World, new_start, new_world

start = functools.cache(new_start)
PAUSE_TICKS_MAX = 6  # two reconciles of the primary, and four of the standby


class Killed(BaseException):
    """The end of the command's process, without any clean-up."""


@contextlib.contextmanager
def new_terminal(*, is_fenced: bool = False) -> Iterator[Terminal]:
    with new_world(start(is_fenced=is_fenced)) as world:
        terminal = Terminal(world)
        clock = SimpleNamespace(sleep=terminal.sleep, monotonic=world.sites[EAST].now)
        with mock.patch.object(waiting, "time", clock):
            yield terminal


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    with new_terminal() as each:
        yield each


def run(terminal: Terminal, site: str, command: str, *arguments: str) -> Result:
    kubectl = SiteKubectl(terminal, site)
    line = [command, NAME, *arguments]
    return CliRunner().invoke(standby.commands, line, obj=kubectl, catch_exceptions=False)


def switch(terminal: Terminal, source: str = EAST, *options: str) -> Result:
    return run(
        terminal, source, "switchover", f"--to={NAME}", f"--to-context={OTHER[source]}", *options
    )


def writable(world: World) -> list[str]:
    return [name for name, site in world.sites.items() if site.is_writable]


def operations(world: World, site: str) -> list[str]:
    changes = (change.record.operation for change in world.sites[site].changes)
    return [each for each in changes if each != "SetFencing"]


def assert_switched_once(world: World) -> None:
    old, new = (world.sites[name].serving for name in SITES)
    assert [WEST] == writable(world)
    assert (["Demote"], ["Promote"]) == (operations(world, EAST), operations(world, WEST))
    assert old is not None
    assert new is not None
    assert new.data.extends(old.data), "a write was lost"


def raising(error: BaseException, count: int) -> Callable[[], None]:
    """Return a function that raises `error` in the call after `count` others, and only then."""
    calls = itertools.count()

    def call() -> None:
        if next(calls) == count:
            raise error

    return call


@pytest.mark.slow
@pytest.mark.parametrize("is_fenced", [False, True])
def test_switchover_has_a_short_pause_and_can_be_repeated(*, is_fenced: bool) -> None:
    with new_terminal(is_fenced=is_fenced) as terminal:
        result = switch(terminal)
        ticks = list(terminal.writable)
        assert_switched_once(terminal.world)
        assert "west/orders in context west is the primary" in result.stdout
        assert "set its spec.standby.source" in result.stdout
        assert 1 >= ticks[ticks.index((WEST,)) + 1 :].count((WEST,)), "the report came late"
        assert PAUSE_TICKS_MAX >= len(ticks) - ticks.index(()) - 1
        assert "already the primary" not in result.stderr

        repeated = switch(terminal, EAST, "-o", "json")
        assert "west is already the primary. Nothing is changed." in repeated.stderr
        assert "west/orders" == json.loads(repeated.stdout)["primary"]
        assert_switched_once(terminal.world)


@pytest.mark.slow
def test_switchover_goes_back_only_once_the_old_primary_follows(terminal: Terminal) -> None:
    switch(terminal)
    with pytest.raises(Refused, match="east/orders in context east is not a standby that follows"):
        switch(terminal, WEST)
    terminal.world.apply(EAST, "own", "standby")
    terminal.world.resume(30)

    switch(terminal, WEST)

    assert [EAST] == writable(terminal.world)


def suspend_replayer(terminal: Terminal) -> None:
    """The status still says that the standby is replaying."""
    terminal.world.sites[WEST].replays_from_s = float("inf")


def stop_store(terminal: Terminal) -> None:
    terminal.world.stop(EAST, "store")
    terminal.world.run(2)


def stop_archiver(terminal: Terminal) -> None:
    terminal.world.sites[EAST].archives_from_s = float("inf")
    terminal.world.resume(60)


def change_spec(terminal: Terminal) -> None:
    site = terminal.world.sites[WEST]
    assert site.cluster is not None
    site.cluster["metadata"]["generation"] += 1


def follow_another_incarnation(terminal: Terminal) -> None:
    terminal.world.sites[EAST].status["incarnation"] += 1


def deny(site: str, verb: str) -> Callable[[Terminal], None]:
    return lambda terminal: terminal.denied.add((site, verb))


OBSTACLES: dict[str, Callable[[Terminal], None]] = {
    "waiting for the replayer": suspend_replayer,
    "is not replaying": stop_store,
    "behind, which is more than 30s": stop_archiver,
    "is not Ready": change_spec,
    "is not a standby that follows": follow_another_incarnation,
    **{
        f"may not {verb} .* of {site}/": deny(site, verb)
        for site in SITES
        for verb in ("create", "patch", "delete")
    },
}


@pytest.mark.sampled(3)
@pytest.mark.parametrize("message", OBSTACLES)
def test_obstacle_is_found_before_any_write_is_stopped(terminal: Terminal, message: str) -> None:
    OBSTACLES[message](terminal)
    with pytest.raises(Refused, match=message):
        switch(terminal)

    assert [] == operations(terminal.world, EAST)
    for site in terminal.world.sites.values():
        assert {"Failed"} >= {site.change_status(each)["phase"] for each in site.names_of(KIND)}


def test_unknown_standby_is_refused_with_advice(terminal: Terminal) -> None:
    with pytest.raises(Refused) as refusal:
        run(terminal, EAST, "switchover", "--to=ordres", f"--to-context={WEST}")

    assert "FaunaCluster west/ordres not found in context west" in str(refusal.value)
    assert "Check --to and --to-context" in str(refusal.value)
    assert "--context west --namespace west get faunaclusters.fauna.dev" in str(refusal.value)
    assert [] == terminal.world.sites[EAST].names_of(KIND)


@pytest.mark.slow
def test_no_write_is_stopped_while_the_operator_of_the_standby_is_down(terminal: Terminal) -> None:
    terminal.world.stop(WEST, "operator")
    terminal.on_step = raising(KeyboardInterrupt(), 40)
    result = switch(terminal)

    assert "no operator has seen this change" in result.stderr
    assert "The role of east/orders in context east is unchanged" in result.stderr
    assert [EAST] == writable(terminal.world)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("successor", ["", "another standby"])
def test_token_of_a_demotion_for_another_purpose_is_not_used(
    terminal: Terminal, successor: str
) -> None:
    run(terminal, EAST, "demote")
    east = terminal.world.sites[EAST]
    (name,) = east.names_of(KIND)
    if successor:
        east.objects[KIND, name]["metadata"]["annotations"] = {"fauna.dev/switchover-to": successor}

    with pytest.raises(Refused, match="was not demoted by a switchover to west/orders"):
        switch(terminal)


@pytest.mark.slow
@pytest.mark.parametrize("is_resumed", [False, True])
def test_suspended_command_does_not_use_the_token_of_a_later_demotion(
    terminal: Terminal, *, is_resumed: bool
) -> None:
    def await_later_token(*arguments: Any) -> str:
        for operation in ("UndoDemotion", "Demote"):
            terminal.world.change_role(EAST, operation)
        return role_change.await_token(*arguments)

    if is_resumed:
        killing = mock.patch.object(switchover, "await_token", side_effect=Killed)
        with killing, pytest.raises(Killed):
            switch(terminal)
    with (
        mock.patch.object(switchover, "await_token", await_later_token),
        pytest.raises(Refused, match="has changed its role again"),
    ):
        switch(terminal)

    terminal.world.run()
    assert ["Demote", "UndoDemotion", "Demote"] == operations(terminal.world, EAST)
    assert [] == writable(terminal.world)


@pytest.mark.slow
def test_timeout_limits_the_wait_for_the_token(terminal: Terminal) -> None:
    east = terminal.world.sites[EAST]

    def stop_archiver_after_the_offers() -> None:
        if any(east.objects[KIND, each]["spec"].get("confirm") for each in east.names_of(KIND)):
            east.archives_from_s = float("inf")

    terminal.on_step = stop_archiver_after_the_offers
    for _ in ("first run", "resumed run"):
        started_s = east.now()
        with pytest.raises(Refused, match=r"(?s)no token within 1m.*undo-demotion"):
            switch(terminal, EAST, "--timeout=1m")
        assert 60 <= east.now() - started_s < 120
    with pytest.raises(Refused, match=r"no token within 10s.*run this command again"):
        run(terminal, EAST, "demote", "--timeout=10s")
    assert [] == writable(terminal.world)

    terminal.on_step = lambda: None
    east.archives_from_s = 0
    switch(terminal)
    assert_switched_once(terminal.world)


@pytest.mark.slow
def test_promotion_is_not_offered_ahead_while_the_fencing_record_is_unusable() -> None:
    with new_terminal(is_fenced=True) as terminal:
        world, west = terminal.world, terminal.world.sites[WEST]
        world.stop(WEST, "record")
        world.run(4)
        west.request_change("early", "Promote")
        world.run(3)
        assert "Pending" == west.change_status("early")["phase"]
        assert "waiting for the fencing record" in west.change_status("early")["message"]

        west.reaches_records = True
        world.run(6)
        assert "AwaitingConsent" == west.change_status("early")["phase"]


@pytest.mark.slow
def test_promote_returns_as_soon_as_the_cluster_accepts_writes(terminal: Terminal) -> None:
    token = run(terminal, EAST, "demote").stdout.strip()
    run(terminal, WEST, "promote", f"--token={token}")

    west = terminal.world.sites[WEST]
    assert_switched_once(terminal.world)
    assert ["Committing"] == [west.change_status(each)["phase"] for each in west.names_of(KIND)]


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize("pause_s", [0, DAY_S])
@pytest.mark.parametrize("error", [Killed(), KeyboardInterrupt(), Refused("timed out")], ids=repr)
def test_command_continues_after_an_interruption_at_any_step(
    error: BaseException, pause_s: int
) -> None:
    states = set()
    for step in itertools.count(by_effort(35, 0), by_effort(1, 4, 1)):
        with new_terminal() as terminal:
            steps = mock.Mock(side_effect=raising(error, step))
            terminal.on_step = steps
            with contextlib.suppress(Killed, Refused):
                assert switch(terminal).exit_code in (0, INTERRUPTED, 1)  # 1: Ctrl-C in a read
            if steps.call_count <= step:
                break
            if pause_s:
                terminal.world.run(8)
                terminal.world.resume(pause_s)
            states.add(tuple(writable(terminal.world)))

            assert 0 == switch(terminal).exit_code, step
            assert_switched_once(terminal.world)
        if IS_SMALL:
            return
    assert {(EAST,), ()} <= states


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize("name", SITES)
@pytest.mark.parametrize("is_fenced", [False, True])
def test_switchover_survives_a_crash_of_an_operator_after_any_write(
    name: str, *, is_fenced: bool
) -> None:
    for write in itertools.count(by_effort(12, 0), by_effort(1, 3, 1)):
        with new_terminal(is_fenced=is_fenced) as terminal:
            writes = mock.Mock(side_effect=raising(Crash(), write))
            vars(terminal.world.sites[name])["_check_and_propose"] = writes
            assert 0 == switch(terminal).exit_code, write
            assert_switched_once(terminal.world)
        if IS_SMALL or writes.call_count <= write:
            break
    assert write > 8


@pytest.mark.slow
def test_token_is_withheld_until_the_config_map_has_the_demotion(terminal: Terminal) -> None:
    east, published = terminal.world.sites[EAST], set()
    crash = raising(Crash(), 0)

    def after_write() -> None:
        if east.status.get("standby", {}).get("demotionToken"):
            published.add(bool(east.standby_since_us()))
        if not east.status["internal"].get("clusterRole", {}).get("is_primary", True):
            crash()  # The next operator finds the demotion only in the status.

    vars(east)["_check_and_propose"] = after_write
    switch(terminal)

    assert {True} == published


@pytest.mark.slow
def test_switchover_waits_for_a_routine_step_of_the_standbys_operator(
    terminal: Terminal, monkeypatch: pytest.MonkeyPatch
) -> None:
    get, reads = SiteKubectl.get, itertools.count()

    def get_while_busy(kubectl: SiteKubectl, kind: str, name: str) -> Any:
        found = copy.deepcopy(get(kubectl, kind, name))
        is_standby = found.get("status", {}).get("role") == "Standby"
        if is_standby and not operations(terminal.world, EAST) and next(reads) % 3 != 2:
            ready = next(each for each in found["status"]["conditions"] if each["type"] == "Ready")
            ready |= {"status": "False", "reason": "Reconciling"}
        return found

    monkeypatch.setattr(SiteKubectl, "get", get_while_busy)

    switch(terminal)

    assert_switched_once(terminal.world)
