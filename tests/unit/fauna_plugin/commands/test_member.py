"""Tests of `kubectl fauna member`."""

import json

import pytest

from fauna_plugin.kubectl import Refused
from support.k8s.fake_kubectl import (
    Plugin,
    put_cluster,
    writes,
)


def test_transfer_leader_skips_current_leader_and_rejects_non_voter(plugin: Plugin) -> None:
    assert (
        "orders-1 is the leader already\n"
        == plugin.run("member", "transfer-leader", "orders", "orders-1").output
    )
    result = plugin.run("member", "transfer-leader", "orders", "orders-9")
    assert Refused is type(result.exception)
    assert "orders-9 is not a voter of orders (voters: orders-1, orders-2)" == str(result.exception)


@pytest.mark.slow
def test_replace_appends_to_the_list_once(plugin: Plugin) -> None:
    put_cluster(plugin, replaceMembers=[9])

    assert 0 == plugin.run("member", "replace", "orders", "orders-2").exit_code
    assert 0 == plugin.run("member", "replace", "orders", "9").exit_code

    (patch,) = writes(plugin)
    assert [{"op": "add", "path": "/spec/replaceMembers/-", "value": 2}] == json.loads(patch[-1])
