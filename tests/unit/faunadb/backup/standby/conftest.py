"""A source with a collection `A`, and a standby that has replayed it."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from support.node.sites import Site, Sites


@pytest.fixture
def sites(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sites]:
    result = Sites(monkeypatch)
    with closing(result.loop):
        yield result


@pytest.fixture
def east(sites: Sites) -> Site:
    source = sites.add(3)
    source.leader.data('Collection.create({name: "A"})')
    source.leader.data("A.create({id: 1, n: 0})")
    source.archive()
    return source


@pytest.fixture
def west(sites: Sites, east: Site) -> Site:
    standby = sites.add(3, follows=east)
    standby.replay()
    return standby
