"""Tests of the behavior that the `kubectl fauna` commands share, and of those in the runbooks."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from fauna_plugin import waiting
from fauna_plugin.__main__ import commands
from fauna_plugin.kubectl import Refused
from support.k8s.fake_kubectl import ROOT, Object, Plugin, put_cluster, writes


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "page", sorted((ROOT / "docs/runbooks").glob("*.md")), ids=lambda p: p.stem
)
def test_runbook_commands_run(plugin: Plugin, page: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The fake kubectl has no admin API, and rotates no CA. Other tests cover those."""
    clock = {"time_us": 1_800_000_000_000_000, "offset_us": 0}
    monkeypatch.setattr("fauna_plugin.commands.cluster.confirm_clocks", lambda *_: clock)
    monkeypatch.setattr("fauna_plugin.commands.cluster.rotation_progress", lambda *_: ("", True))
    put_cluster(plugin)
    consent = {"code": "c-1", "loss": {}, "message": "", "expiresAt": "2026-01-01T00:00:00Z"}
    plugin.put(outcome={"phase": "Completed", "consent": consent})
    plugin.put(pvc__PVC={"metadata": {"name": "PVC", "labels": {"fauna.dev/quarantined": "true"}}})
    monkeypatch.setattr(waiting, "POLL_S", -1)  # A command that would poll for ever fails instead.
    for line in re.findall(r"kubectl fauna ([^`\n]+)", page.read_text()):
        args = line.replace("NAMESPACE", "shop").replace("NAME", "orders")
        result = plugin.run(*args.replace("POD", "orders-3").split())
        assert 0 == result.exit_code, result.output
        assert "shop" in plugin.kubectl_calls()[0][:4]


@pytest.mark.slow
def test_namespace_and_context_may_follow_the_command(plugin: Plugin) -> None:
    """As in kubectl, the later option wins."""
    plugin.run("-n", "other", "status", "orders", "--namespace", "shop", "--context", "east")
    assert ["--context", "east", "--namespace", "shop", "get"] == plugin.kubectl_calls()[0][:5]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("spec", "command", "message"),
    [
        ({}, "member replace orders orders-7", "members: orders-1, orders-2, orders-3"),
        ({}, "member replace orders other-1", "use a name such as orders-1"),
        ({}, "volume set-class orders typo", "StorageClass typo does not exist"),
        ({"paused": True}, "cluster hibernate orders", "set spec.paused to false"),
        ({"hibernated": True}, "cluster restart orders", "kubectl fauna cluster resume orders"),
        ({"hibernated": True}, "shell orders", "kubectl fauna cluster resume orders"),
        ({"hibernated": True}, "backup create orders", "kubectl fauna cluster resume orders"),
    ],
)
def test_command_that_cannot_succeed_changes_nothing(
    plugin: Plugin, spec: Object, command: str, message: str
) -> None:
    put_cluster(plugin, **spec)

    error = plugin.run(*command.split()).exception

    assert (Refused, True, []) == (type(error), message in str(error), writes(plugin))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "command",
    [
        "cluster hibernate orders",
        "cluster restart orders",
        "member replace orders 2",
        "volume set-class orders fast",
    ],
)
def test_command_fails_if_its_change_is_reverted(plugin: Plugin, command: str) -> None:
    """The cluster is Ready, but only because a GitOps tool has cancelled the operation."""
    put_cluster(plugin)
    plugin.put(reverts=True, storageclass__fast={})

    assert "make the change in Git" in str(plugin.run(*command.split()).exception)


def test_missing_kubectl_is_reported_without_traceback() -> None:
    result = CliRunner().invoke(commands, ["--kubectl", "/nowhere/kubectl", "status"])
    assert isinstance(result.exception, Refused)
    assert "cannot run /nowhere/kubectl: executable not found" == str(result.exception)
