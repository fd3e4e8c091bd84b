"""Tests of `kubectl fauna volume`."""

from support.k8s.fake_kubectl import Plugin, put_cluster, put_pod, writes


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
