"""Tests of `kubectl fauna cluster`."""

import pytest

from fauna_plugin.commands.cluster import rotation_progress
from support.k8s.fake_kubectl import Object, Plugin, put_cluster


@pytest.mark.parametrize(
    ("rotation", "expected"),
    [
        (None, ("the CA is replaced; the new one expires at 2040-01-01T00:00:00Z", True)),
        ({"phase": "Reissuing", "waitingFor": ["Pod a"]}, ("Reissuing: waiting for Pod a", False)),
        ({"phase": "Trusting", "switchAt": "2000-01-01T00:00:00Z"}, ("Trusting", False)),
        (
            {"phase": "Trusting", "switchAt": "2999-01-01T00:00:00Z"},
            ("the new CA is published; restart every client before 2999-01-01T00:00:00Z", True),
        ),
    ],
)
def test_rotate_ca_waits_until_only_the_publish_period_remains(
    rotation: Object | None, expected: tuple[str, bool]
) -> None:
    tls = {"observedRequest": "1", "caExpiresAt": "2040-01-01T00:00:00Z", "rotation": rotation}
    cluster = {"spec": {"tls": {"caRotation": {"requestedAt": "1"}}}, "status": {"tls": tls}}

    assert expected == rotation_progress(cluster, "1")


def test_restart_fails_if_the_rollout_is_stuck(plugin: Plugin) -> None:
    put_cluster(plugin, "RolloutStuck")

    assert "RolloutStuck" in str(plugin.run("cluster", "restart", "orders").exception)
