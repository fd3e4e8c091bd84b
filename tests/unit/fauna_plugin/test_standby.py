"""Tests of the plugin's commands that change a role, with the real operator behind kubectl."""

import asyncio
import copy
import json
import math
import signal
from typing import Any

import pytest
from click.testing import CliRunner, Result

from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import StandbyRecord
from fauna_operator.model.role_changes import KIND
from fauna_plugin import output, waiting
from fauna_plugin.commands import standby
from fauna_plugin.kubectl import ROLE_CHANGE, Kubectl, NotFound, Refused
from fauna_plugin.withdrawal import INTERRUPTED
from support.k8s.fake_cluster import NAME
from support.k8s.fake_standby import StandbyEnvironment, StandbyOperator
from support.k8s.role_changes import new_standby, settle


class FakeKubectl(Kubectl):
    """A standby whose operator takes one step before each call."""

    def __init__(self, env: StandbyEnvironment) -> None:
        super().__init__("kubectl", "", "")
        self.env, self.operator = env, StandbyOperator(env)
        self.calls_until_interrupt = math.inf

    def _begin_call(self) -> None:
        asyncio.run(self.operator.tick())
        assert self.env.seconds < 1_000, "the command does not end"
        self.calls_until_interrupt -= 1
        if self.calls_until_interrupt == -1:
            raise KeyboardInterrupt

    def get(self, kind: str, name: str) -> Manifest:
        self._begin_call()
        key = KIND if kind == ROLE_CHANGE else names.KIND, name
        if key not in self.env.objects:
            raise NotFound(name)
        return copy.deepcopy(self.env.objects[key])

    def create(self, manifest: Manifest) -> Manifest:
        self.env.request_change(manifest["metadata"]["name"], **manifest["spec"])
        self._begin_call()
        return manifest

    def text(self, *arguments: str, stdin: str | None = None) -> str:
        self._begin_call()
        name = arguments[2].rpartition("/")[2]
        if arguments[0] == "patch":
            self.env.confirm_change(name, json.loads(arguments[-1])["spec"]["confirm"])
            return ""
        version = json.loads(stdin or "")["preconditions"]["resourceVersion"]
        if version != self.env.objects[KIND, name]["metadata"]["resourceVersion"]:
            raise Refused("Error from server (Conflict)")
        self.env.delete_change(name)
        return ""

    def run(self, command: Any, *arguments: str) -> Result:
        return CliRunner().invoke(command, [NAME, *arguments], obj=self, catch_exceptions=False)

    def requests(self) -> list[str]:
        return [name for kind, name in self.env.objects if kind == KIND]

    def status_text(self) -> str:
        return "\n".join(output.cluster_lines(self.get("", NAME), (), 0))


@pytest.fixture
def kubectl(monkeypatch: pytest.MonkeyPatch) -> FakeKubectl:
    monkeypatch.setattr(waiting, "POLL_S", 0)
    env = new_standby()
    settle(env)
    env.report_healthy_archive()
    return FakeKubectl(env)


def test_promotion_needs_a_token_or_consent(kubectl: FakeKubectl) -> None:
    with pytest.raises(Refused, match="Nothing was changed"):
        kubectl.run(standby.promote, "--force")
    assert 2 == kubectl.run(standby.promote, "--token=t", "--accept-data-loss").exit_code
    assert [] == kubectl.requests()


@pytest.mark.slow
def test_promotion_prints_the_last_transaction_and_can_be_repeated(kubectl: FakeKubectl) -> None:
    assert "read-only standby of east/orders, about 0s behind" in kubectl.status_text()
    for _ in range(2):
        assert "1970-01-01T00:00:00.000001Z" in kubectl.run(standby.promote, "--token=t").stdout

    assert (True, 1) == (kubectl.env.is_writable, len(kubectl.requests()))
    assert "primary since" in kubectl.status_text()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("obstacle", "message"),
    [("promotion_refused", "failed: not yet"), ("promotion_pending", "no progress.*not yet")],
)
def test_failed_request_ends_the_command(kubectl: FakeKubectl, obstacle: str, message: str) -> None:
    kubectl.env.promotion_obstacle = obstacle
    with pytest.raises(Refused, match=message):
        kubectl.run(standby.promote, "--token=t")


@pytest.mark.slow
@pytest.mark.sampled(1)
@pytest.mark.parametrize("obstacle", ["", "promotion_pending"])
def test_interrupt_at_any_moment_withdraws_the_request_or_reports_that_it_is_too_late(
    kubectl: FakeKubectl, obstacle: str
) -> None:
    outcomes = set()
    for calls in range(1, 9):
        interrupted = FakeKubectl(copy.deepcopy(kubectl.env))
        interrupted.calls_until_interrupt, interrupted.env.promotion_obstacle = calls, obstacle
        result = interrupted.run(standby.promote, "--accept-data-loss")
        interrupted.env.promotion_obstacle = ""
        settle(interrupted.env)

        is_cancelled = "The request was cancelled" in result.stderr
        assert INTERRUPTED == result.exit_code
        assert is_cancelled != interrupted.env.is_writable, result.stderr
        assert is_cancelled or "too late" in result.stderr or "already ended" in result.stderr
        outcomes.add(is_cancelled)
    assert ({True} if obstacle else {True, False}) == outcomes


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
@pytest.mark.parametrize("is_ignored", [False, True])
def test_signal_withdraws_the_request_unless_it_is_ignored(
    kubectl: FakeKubectl, monkeypatch: pytest.MonkeyPatch, number: int, *, is_ignored: bool
) -> None:
    def confirm_and_signal(name: str, code: str) -> None:
        StandbyEnvironment.confirm_change(kubectl.env, name, code)
        assert signal.SIG_DFL != signal.getsignal(number), "the signal would end the test run"
        signal.raise_signal(number)

    monkeypatch.setattr(kubectl.env, "confirm_change", confirm_and_signal)
    kubectl.env.promotion_obstacle = "" if is_ignored else "promotion_pending"
    handler = signal.SIG_IGN if is_ignored else signal.SIG_DFL
    previous = signal.signal(number, handler)
    try:
        result = kubectl.run(standby.promote, "--accept-data-loss")
    finally:
        remaining = signal.signal(number, previous)
    kubectl.env.promotion_obstacle = ""
    settle(kubectl.env)

    assert (0 if is_ignored else INTERRUPTED) == result.exit_code
    assert is_ignored == kubectl.env.is_writable
    assert handler == remaining


@pytest.mark.slow
def test_confirmation_whose_response_is_lost_is_withdrawn(
    kubectl: FakeKubectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    def confirm_and_fail(name: str, code: str) -> None:
        StandbyEnvironment.confirm_change(kubectl.env, name, code)
        raise Refused("kubectl timed out")

    monkeypatch.setattr(kubectl.env, "confirm_change", confirm_and_fail)
    kubectl.env.promotion_obstacle = "promotion_pending"
    with pytest.raises(Refused, match="timed out\nThe request was cancelled"):
        kubectl.run(standby.promote, "--accept-data-loss")


@pytest.mark.slow
def test_demote_does_not_wait_for_a_token_that_the_cluster_lacks(kubectl: FakeKubectl) -> None:
    kubectl.env.standbys[1] = StandbyRecord("")  # as after a restore to an earlier time
    with pytest.raises(Refused, match="has no token: it does not archive"):
        kubectl.run(standby.demote)


@pytest.mark.slow
def test_demotion_is_undone_or_reseeded_only_with_consent(kubectl: FakeKubectl) -> None:
    with pytest.raises(Refused, match="follows another cluster"):
        kubectl.run(standby.demote)
    assert "may be lost" in kubectl.run(standby.promote, "--accept-data-loss").stderr
    with pytest.raises(Refused, match="requires a standby"):
        kubectl.run(standby.reseed, "--accept-data-loss")

    for command, is_writable in ((standby.undo_demotion, True), (standby.reseed, False)):
        kubectl.run(standby.demote, "--no-wait")
        settle(kubectl.env)
        assert "its demotion token is not published" in kubectl.status_text()
        before = kubectl.requests()
        with pytest.raises(Refused, match="Nothing was changed"):
            kubectl.run(command)
        assert before == kubectl.requests()

        assert 0 == kubectl.run(command, "--accept-data-loss").exit_code
        assert is_writable == kubectl.env.is_writable
    assert 2 == kubectl.env.current_incarnation()
