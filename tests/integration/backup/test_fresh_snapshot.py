"""The guarantee of `GET /snapshot?fresh=true`, on which every backup relies, and its damage."""

import pytest

from faunadb.disk.stream.blocks import LENGTH, Block, decode
from faunadb.store.replicated.metadata import decode_metadata
from support.process.cluster import Cluster, cluster, wait_until

pytestmark = pytest.mark.process


def last_block(download: bytes) -> Block:
    start = end = 0
    while end < len(download):
        start = end + LENGTH.size
        end = start + LENGTH.unpack_from(download, end)[0]
    return decode(download[start:end], Block)


def test_fresh_snapshot_has_the_last_acknowledged_write(shared_cluster: Cluster) -> None:
    """A member defers storing a small write, and a read does not make it store the write."""
    leader = shared_cluster.leader()
    assert leader.query('Collection.create({name: "Fresh"})').status == 200
    for member in shared_cluster.members * 3:
        written_ts = leader.query("Fresh.create({}).id").body["txn_ts"]

        block = last_block(member.admin("/snapshot?fresh=true").body)

        assert decode_metadata(block.metadata).last_ts >= written_ts


def test_reported_mismatch_raises_the_alert_and_stops_no_intact_member() -> None:
    with cluster(1) as running:
        member, finding = running.leader(), 'part="snapshot",wrong_writes="possible"'

        assert 200 == member.admin("/snapshot/mismatch", {}).status

        wait_until(lambda: finding in member.admin("/metrics").body, "the finding")
        assert 200 == member.query('Collection.create({name: "After"})').status
