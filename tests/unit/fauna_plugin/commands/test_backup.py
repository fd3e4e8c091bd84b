"""Tests of `kubectl fauna backup create`."""

import time
from types import SimpleNamespace

import pytest

from fauna_plugin import waiting
from fauna_plugin.kubectl import NotFound
from support.k8s.fake_kubectl import CLUSTER, Plugin, matches_schema, schema


@pytest.mark.slow
def test_waiting_for_backup_survives_transient_api_errors(plugin: Plugin) -> None:
    plugin.put(transient_failures=2)
    result = plugin.run("backup", "create", "orders", "--name", "b-1")

    assert (0, True) == (result.exit_code, "b-1: Completed" in result.output)
    assert "TLS handshake timeout" in result.output


def test_backup_creates_valid_resource_and_prints_result(plugin: Plugin) -> None:
    result = plugin.run("backup", "create", "orders", "--verify", "restore", "--name", "b-1")

    assert (0, True) == (result.exit_code, "b-1: Completed, 1Ki, 3 documents" in result.output)
    created = plugin.created("faunabackups")
    assert {"clusterRef": {"name": "orders"}, "verify": "Restore"} == created["spec"]
    assert matches_schema({"spec": created["spec"]}, schema("backup"))


@pytest.mark.slow
def test_running_backup_shows_the_bytes_that_its_cluster_has_sent(
    plugin: Plugin, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = {"done": "1Mi", "total": "4Mi", "restarts": 0, "remaining": "9s"}
    cluster = {**CLUSTER, "status": {"members": [{"name": "orders-2", "backup": sent}]}}
    plugin.put(**{"faunaclusters.fauna.dev/orders": cluster}, outcome={"phase": "Running"})

    def complete(_seconds: float) -> None:
        backup = {**plugin.created("faunabackups"), "status": {"phase": "Completed"}}
        plugin.put(**{"faunabackups.fauna.dev/b-1": backup})

    monkeypatch.setattr(waiting, "time", SimpleNamespace(monotonic=time.monotonic, sleep=complete))
    result = plugin.run("backup", "create", "orders", "--name", "b-1")

    assert "Running, orders-2  1Mi of 4Mi, about 9s left, restarts: 0" in result.output


@pytest.mark.slow
def test_failed_backup_prints_error_and_exits_with_1(plugin: Plugin) -> None:
    plugin.put(outcome={"phase": "Failed", "error": "no bucket"})
    result = plugin.run("backup", "create", "orders")
    assert (1, True) == (result.exit_code, "Failed, no bucket" in result.output)


def test_backup_of_unknown_cluster_creates_nothing(plugin: Plugin) -> None:
    result = plugin.run("backup", "create", "order")
    assert isinstance(result.exception, NotFound)
    assert "NotFound" in str(result.exception)
    assert not [args for args in plugin.kubectl_calls() if "create" in args]
