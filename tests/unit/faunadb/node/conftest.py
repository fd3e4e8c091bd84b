"""In-memory clusters that have an elected leader and a collection `A`."""

import pytest

from support.node import Cluster, Host


@pytest.fixture
def one() -> Host:
    leader = Cluster(1).elect()
    leader.data('Collection.create({name: "A", constraints: [{unique: ["name"]}]})')
    return leader


@pytest.fixture
def three() -> Cluster:
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data('Collection.create({name: "A", constraints: [{unique: ["name"]}]})')
    leader.data('A.create({id: 1, name: "stock", left: 5})')
    return cluster
