"""Tests of `kubectl fauna logs`."""

from support.k8s.fake_kubectl import Plugin


def test_logs_selects_all_members_by_label_or_one_by_name(plugin: Plugin) -> None:
    assert 0 == plugin.run("logs", "orders").exit_code
    assert 0 == plugin.run("logs", "orders", "orders-1", "--tail", "5").exit_code
    every, one = (args for args in plugin.kubectl_calls() if "logs" in args)
    assert "fauna.dev/cluster=orders,fauna.dev/component=member" in every
    assert ["logs", "orders-1", "--tail=5"] == [
        w for w in one if w in ("logs", "orders-1", "--tail=5")
    ]
