"""Tests of `kubectl fauna volume`."""

import pytest

from support.k8s.fake_kubectl import Plugin, put_cluster, put_pod, writes


@pytest.mark.slow
def test_destroy_needs_confirmation_and_a_majority_of_other_voters(plugin: Plugin) -> None:
    put_cluster(plugin)
    put_pod(plugin, "orders-2", deletionTimestamp="now")
    confirmed = ("volume", "delete", "orders", "orders-3", "--accept-data-loss")
    assert "not a majority" in str(plugin.run(*confirmed).exception)
    assert "still exists" in str(
        plugin.run("volume", "delete", "orders", "--accept-data-loss").exception
    )
    put_pod(plugin, "orders-2", labels={"fauna.dev/serving": "false"})
    assert "not a majority" in str(plugin.run(*confirmed).exception)
    put_pod(plugin, "orders-2")
    assert "Nothing was changed" in plugin.run(*confirmed[:4]).output
    assert [] == writes(plugin)

    assert 0 == plugin.run(*confirmed).exit_code

    assert ["label pvc", "delete pvc", "delete pods"] == [" ".join(w[:2]) for w in writes(plugin)]


def test_pvc_that_another_pod_refers_to_is_not_reported_as_deleted(plugin: Plugin) -> None:
    spec = {"volumes": [{"name": "tmp"}, {"persistentVolumeClaim": {"claimName": "data-gone-2"}}]}
    member = {"name": "gone-2", "labels": {"fauna.dev/component": "member"}}
    plugin.put(
        pvc__1={"metadata": {"name": "data-gone-1"}},
        pvc__2={"metadata": {"name": "data-gone-2"}},
        pods__job={"metadata": {"name": "back-restore-x"}, "spec": spec},
        pods__member={"metadata": member, "spec": spec},
    )

    deleted, held = plugin.run("volume", "delete", "gone", "--accept-data-loss").output.splitlines()

    assert "deleted data-gone-1" == deleted
    assert held.startswith("data-gone-2 stays Terminating")
    assert held.endswith("delete pod back-restore-x")
