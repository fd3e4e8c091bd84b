"""Tests of a standby that is promoted while its source builds an index in parts."""

from collections.abc import Callable

import pytest

from faunadb.node.leader.tip import LeaderTip
from faunadb.store.catalog import build_parts, definitions, index_backfill
from support.node.cluster import query
from support.node.helpers import SECONDS, value
from support.node.sites import Site, Sites, served

DECLARE = """A.definition.update({indexes: {byKind: {
    terms: [{field: "kind"}], values: [{field: "n"}], aggregates: [{kind: "sum", field: ".n"}]
}}}).name"""
SCAN = "A.all().map(doc => doc)"  # The planner cannot replace it with the index.


def result(site: Site, text: str) -> object:
    return value(served(site.leader, query(text)))


def change_documents(site: Site, first: int) -> None:
    result(site, f"[{first}, {first + 20}].forEach(id => A.byId(id)!.update({{n: -id, kind: 0}}))")
    result(site, f"[{first + 1}, {first + 21}].forEach(id => A.byId(id)!.delete())")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("parts", [1, 3])
def test_standby_that_is_promoted_between_two_parts_finishes_the_build(
    sites: Sites, east: Site, west: Site, monkeypatch: pytest.MonkeyPatch, parts: int
) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    for module in (build_parts, index_backfill):
        monkeypatch.setattr(module, "PART_ENTRIES_MAX", 10)
    result(east, "Set.sequence(2, 41).forEach(n => A.create({id: n, kind: n % 2, n: n}))")
    held: list[Callable[[], None]] = []
    with monkeypatch.context() as patch:
        patch.setattr(LeaderTip, "when_stored", lambda _, work: held.append(work))
        result(east, DECLARE)
        sites.tick(SECONDS // 4)
        change_documents(east, 2)
        for _ in range(parts - 1):
            east.leader.state.run_queue.defer(held.pop())
            sites.tick(2)
        assert 1 == len(held)
        east.archive()
        west.replay()
        assert "building" == result(west, "A.definition.indexes.byKind.status")

    assert "" == west.promote(accept_data_loss=True)
    change_documents(west, 4)
    sites.tick(SECONDS)

    assert "complete" == result(west, "A.definition.indexes.byKind.status")
    for kind in (0, 1):
        scanned = f"{SCAN}.where(.kind == {kind}).order(.n).map(.n).toArray()"
        assert result(west, scanned) == result(west, f"A.byKind({kind}).map(.n).toArray()")
    groups = ".groupBy(.kind, {n: Set.sum(.n)}).toArray()"
    report = served(west.leader, query(f"A.all(){groups}"))
    assert "aggregates A.byKind" == report.plan
    assert result(west, f"{SCAN}{groups}") == value(report)
    for host in west.cluster.hosts:
        host.state.flush()
    assert 1 == len({host.state.record.state_hash for host in west.cluster.hosts})
