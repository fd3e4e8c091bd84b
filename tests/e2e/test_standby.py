"""A standby in a second namespace, driven by the commands of the disaster recovery guide.

The tests print the measurements that the guide reports.
"""

import contextlib
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database, exists
from fauna_client import FaunaError, QueryError, fql
from fauna_operator.model.api.units import epoch, seconds
from kind_test_helpers.faults import Faults
from support.e2e import sites as guide
from support.e2e.backups import TIMEOUT_S, BackupEnv, take_retained_backup
from support.e2e.lost_writes import Writers, presence_runs
from support.e2e.restores import format_target_time
from support.e2e.sessions import connect
from support.e2e.sites import Sites, await_following, await_reason, await_status, two_sites
from support.e2e.topology import FAST_UPDATES
from support.e2e.workload import Workload

pytestmark = pytest.mark.e2e

WRITES = 50  # between two steps
NUMBERS = "T.all().order(.n).map(.n).toArray()"


def write(site: Database, text: str) -> int:
    """Run a query and return its transaction time in microseconds."""
    with connect(site) as client:
        return client.run(fql(text)).txn_ts


def await_numbers(site: Database, expected: list[int]) -> None:
    def has_numbers() -> bool:
        with connect(site) as client, contextlib.suppress(QueryError):  # the collection is missing
            return bool(client.query(NUMBERS) == expected)
        return False

    wait_for(f"{expected} in {site.namespace}", has_numbers, seconds_max=TIMEOUT_S / 2, every=0.5)


def assert_read_only(site: Database) -> None:
    with pytest.raises(QueryError) as refusal:
        write(site, 'Collection.create({name: "Refused"}).name')
    assert "read_only_standby" == refusal.value.code


def access(site: Database) -> tuple[list[str], str, str | None]:
    return [site.endpoint()], site.secret(), site.ca_file()


@contextlib.contextmanager
def clients(site: Database, *, is_paced: bool = False) -> Iterator[Workload]:
    """Run clients against a site, and check their history at the end."""
    endpoints, secret, ca_file = access(site)
    with Workload(endpoints, secret, ca_file=ca_file, clients=2, is_paced=is_paced) as workload:
        yield workload
    print(workload.report())
    workload.assert_linearizable(acknowledged_min=WRITES)


def switch(sites: Sites, workload: Workload, to: Database, commands: str = "") -> None:
    """Switch over under load, and wait until the old primary follows."""
    guide.await_ready_standby(to)
    workload.run_until(writes=WRITES)
    guide.switch_over(sites, workload, to, commands)
    workload.run_until(writes=WRITES)
    old = sites.east if to is sites.west else sites.west
    assert_read_only(old)
    # It follows only if its state hash equals the one with which the standby was promoted.
    await_following(old)


def fail_over(sites: Sites) -> None:
    """Destroy the source under load, and check that the standby has a prefix of its writes."""
    with Writers(sites.east, is_paced=True) as writers:
        writers.run_until(writes=WRITES)
        first = min(writers.acknowledged)
        wait_for("the first write", lambda: has_kept(sites.west, first), seconds_max=TIMEOUT_S)
        writers.run_until(writes=WRITES)
        guide.destroy(sites.east)
        began_s = time.monotonic()
        output = sites.run(guide.FAIL_OVER)
        after = write(sites.west, 'Collection.create({name: "After"}).name')
        took_s = time.monotonic() - began_s
    present, last = writers.read_back(sites.west), sites.west.status()["promotion"]
    last_us = round(epoch(last["lastTransactionTime"]) * 1e6)
    assert last["lastTransactionTime"] in output
    assert presence_runs(writers.acknowledged, present) in ([True], [True, False])
    assert all((ts <= last_us) == (n in present) for n, ts in writers.acknowledged.items())
    assert last_us < after
    lost_s = max(0, max(writers.acknowledged.values()) - last_us) / 1e6
    print(f"failover: {took_s:.1f} s until the first write, {lost_s:.1f} s of writes lost")


def has_kept(site: Database, number: int) -> bool:
    with connect(site) as client, contextlib.suppress(QueryError):  # the collection is missing
        return bool(client.query(f"Kept.where(.number == {number}).count()"))
    return False


def test_standby_follows_switches_over_and_back_and_fails_over(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with two_sites(Database(kubernetes, namespace), tmp_path) as sites:
        east, west = sites.east, sites.west
        await_status(east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {}))
        assert f"read-only standby of {namespace}/orders" in sites.run(guide.CREATE)
        assert "Standby" in sites.run(guide.LIST)
        assert_read_only(west)

        with clients(east) as workload:
            switch(sites, workload, west)
            switch(sites, workload, east)

        fail_over(sites)
        await_status(west, "a backup", lambda status: "backupName" in status["promotion"])


def run_with_faults(sites: Sites, commands: str, site: Database) -> str:
    """Run commands while the store is down and the site's operator and leader are killed.

    A change of role that is held up for too long fails without effect, and is requested again.
    """
    cluster, faults = site.cluster, Faults.of(site.cluster)

    def seen_changes() -> tuple[int, int]:
        path = f"/apis/fauna.dev/v1beta1/namespaces/{site.namespace}/faunarolechanges"
        requests = sum("confirm" in each["spec"] for each in cluster.api.items(path))
        status = site.status() if exists(cluster, site.path) else {}
        return requests, status.get("observedGeneration", 0)

    before = seen_changes()
    sites.server.kill()
    with ThreadPoolExecutor() as pool:
        output = pool.submit(sites.run, commands)
        try:
            wait_for("the step to begin", lambda: seen_changes() > before, seconds_max=60)
            for selector in ("fauna.dev/role=leader", "app.kubernetes.io/name=fauna-operator"):
                for pod in guide.pod_names(cluster, site.namespace, selector):
                    faults.kill(site.namespace, pod)
        finally:
            sites.server.start()
        try:
            return output.result()
        except AssertionError as failure:
            if not re.search("made no progress|the request expired at", str(failure)):
                raise
    return sites.run(commands)


@pytest.mark.extended
def test_every_step_survives_the_loss_of_the_operator_the_leader_and_the_store(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with two_sites(Database(kubernetes, namespace), tmp_path, standby_replicas=3) as sites:
        east, west = sites.east, sites.west
        await_status(east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {}))
        run_with_faults(sites, guide.CREATE, west)

        with clients(east) as workload:
            run_with_faults(sites, "kubectl fauna -n west member replace orders 1", west)
            for old, new in ((east, west), (west, east)):
                workload.run_until(writes=WRITES)
                run_with_faults(
                    sites, f"kubectl fauna -n {old.namespace} standby demote orders", old
                )
                token = old.status()["standby"]["demotionToken"]
                promote = (
                    f"kubectl fauna -n {new.namespace} standby promote orders --token '{token}'"
                )
                run_with_faults(sites, promote, new)
                assert sites.export(old) == sites.export(new) != {}
                workload.move(*access(new))
                sites.run(guide.FOLLOW_NEW_SOURCE)
                await_following(old)

        write(east, 'Collection.create({name: "T"}).name')
        write(east, "T.create({n: 1}).n")
        await_numbers(west, [1])
        exported = sites.export(east)
        guide.destroy(east)
        run_with_faults(sites, guide.FAIL_OVER, west)
        assert exported == sites.export(west)
        write(west, "T.create({n: 2}).n")


@pytest.mark.extended
def test_standby_is_reseeded_after_a_gap_and_undoes_a_mistake_with_a_delay(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with two_sites(Database(kubernetes, namespace), tmp_path) as sites:
        east, west, source = sites.east, sites.west, BackupEnv(sites.east, sites.server)
        sites.run(guide.CREATE)  # the source may have no backup yet
        write(east, 'Collection.create({name: "T"}).name')

        def write_and_archive(number: int) -> int:
            ts = write(east, f"T.create({{n: {number}}}).n")
            archived = lambda: source.archive_status().get("archived_ts", 0) >= ts  # noqa: E731
            wait_for("the write to be archived", archived, seconds_max=TIMEOUT_S)
            return ts

        def segments() -> set[Path]:
            return set(sites.server.data.glob("backups/east/*/log/*/*.zst"))

        write_and_archive(1)
        await_numbers(west, [1])

        # A segment is lost while the delay keeps the standby from reading it.
        sites.run(guide.DELAY)
        sites.run("kubectl -n west rollout status deployment/orders-replay")
        await_status(west, "the delay", lambda status: seconds(status["standby"]["lag"]) > 20)
        known = segments()
        write_and_archive(2)
        lost = segments() - known
        write_and_archive(3)
        for segment in lost:
            segment.unlink()
        sites.run(guide.DELAY.replace("1h", "0s"))
        await_reason(west, "Replaying", "ArchiveGap")
        await_numbers(west, [1])
        sites.run(guide.RESEED_AFTER_GAP)
        take_retained_backup(source, "after-gap")
        await_status(west, "the reseed", lambda s: s["incarnation"] == 2 and "recovery" not in s)
        await_following(west)
        await_numbers(west, [1, 2, 3])
        assert_read_only(west)

        sites.run(guide.DELAY)
        sites.run("kubectl -n west rollout status deployment/orders-replay")
        await_status(west, "the delay", lambda status: seconds(status["standby"]["lag"]) > 20)
        before = format_target_time(write_and_archive(4))
        write(east, "T.all().forEach(.delete())")
        write_and_archive(5)
        await_numbers(west, [1, 2, 3])
        began_s = time.monotonic()
        sites.run(guide.PROMOTE_AT_TIME.replace("2026-11-22T10:00:00Z", before))
        write(west, "T.create({n: 6}).n")
        print(f"delayed standby: {time.monotonic() - began_s:.1f} s until the first write")
        await_numbers(west, [1, 2, 3, 4, 6])


@pytest.mark.extended
def test_roles_change_only_with_consent(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with two_sites(Database(kubernetes, namespace), tmp_path) as sites:
        east, west = sites.east, sites.west
        write(east, 'Collection.create({name: "T"}).name')
        write(east, "T.create({n: 1}).n")
        sites.run(guide.CREATE)
        await_numbers(west, [1])

        # The standby's manifest does not stop the source's writes, or redirect its archive.
        backup = east.resource()["spec"]["backup"]
        accepted = east.status()["internal"]["accepted"]["backup"]
        sites.run("kubectl -n east apply -f standby.yaml")
        status = await_reason(east, "Ready", "SpecContradictsRole")
        assert accepted == status["internal"]["accepted"]["backup"]
        write(east, "T.all().forEach(.update({seen: true}))")
        kubernetes.api.merge(east.path, {"spec": {"standby": None, "backup": backup}})

        # A demoted cluster is not Ready, and is writable again only on request.
        sites.run("kubectl fauna -n east standby demote orders")
        await_reason(east, "Ready", "SpecContradictsRole")
        assert_read_only(east)
        assert "undo the demotion" in sites.run(guide.FAIL_OVER.replace("west", "east"), code=1)
        sites.run(guide.UNDO_DEMOTION)
        write(east, "T.create({n: 2}).n")
        await_numbers(west, [1, 2])

        # A failover that is interrupted while the store is down does not run when it returns.
        sites.server.kill()
        output = sites.run(f"timeout -s INT 15 {guide.FAIL_OVER}", code=124)
        assert "The request was cancelled" in output
        sites.server.start()
        await_following(west)
        assert_read_only(west)

        # The standby is promoted while its source runs, and its old manifest is applied again.
        assert "may be lost" in sites.run(guide.REQUEST_BY_MANIFEST)
        sites.run(guide.CONFIRM_BY_MANIFEST)
        sites.run(guide.CREATE)
        write(west, "T.create({n: -1}).n")
        write(east, "T.create({n: 3}).n")

        # Its own write is discarded only with consent.
        sites.run("kubectl fauna -n west standby demote orders")
        await_reason(west, "Replaying", "Diverged")
        assert "Nothing was changed" in sites.run(
            "kubectl fauna -n west standby reseed orders", code=1
        )
        await_numbers(west, [-1, 1, 2])
        began_s = time.monotonic()
        sites.run(guide.RESEED)
        print(f"reseed: {time.monotonic() - began_s:.1f} s")
        await_following(west)
        await_numbers(west, [1, 2, 3])

        sites.server.kill()
        sites.run(guide.FORCE)
        write(west, "T.create({n: 4}).n")
        await_numbers(west, [1, 2, 3, 4])


def assert_lease_expired(site: Database) -> None:
    await_reason(site, "Ready", "LeaseExpired")
    with pytest.raises(FaunaError, match="renew its lease"):
        write(site, 'Collection.create({name: "Refused"}).name')


@pytest.mark.extended
def test_fenced_failover_stops_a_running_primary_with_three_members_in_each_site(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    source = Database(kubernetes, namespace)
    with two_sites(source, tmp_path, replicas=3, standby_replicas=3) as sites:
        east, west = sites.east, sites.west
        sites.server.url("fencing")
        await_status(east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {}))
        sites.run(guide.CREATE)
        sites.run(guide.TURN_FENCING_ON)
        sites.run(guide.SHORTEN_LEASE)
        sites.run(guide.SHORTEN_LEASE.splitlines()[0].replace("east", "west"))
        await_status(west, "the record", lambda status: status.get("fencing", {}).get("required"))
        sites.run(guide.ROTATE_FENCING_KEY)

        with clients(east) as workload:
            switch(sites, workload, west)
            switch(sites, workload, east)

        # A lost record stops the writes, until the lease is overridden or the record is claimed.
        (record,) = sites.server.data.glob("fencing/orders/*.primary")
        record.unlink()
        assert_lease_expired(east)
        sites.run(guide.OVERRIDE_LEASE)
        write(east, 'Collection.create({name: "Overridden"}).name')
        sites.run(guide.RECLAIM_RECORD)
        await_reason(east, "Ready", "AllMembersReady")

        # The members stop without their operator, and the standby has all that they acknowledged.
        kubernetes.api.merge(east.path, {"spec": {"standby": None}})
        operator = "kubectl -n east scale deployment -l app.kubernetes.io/name=fauna-operator"
        sites.run(f"{operator} --replicas=0")
        destination = access(west)
        with clients(east) as workload:
            workload.run_until(writes=WRITES)
            with workload.fault("fenced failover"):
                sites.run(guide.FAIL_OVER)
                workload.move(*destination)
            workload.run_until(writes=WRITES)
        assert_read_only(east)
        sites.run(f"{operator} --replicas=1")
        await_reason(east, "Ready", "Fenced")
        assert f'"holder":"{west.namespace}/orders"' in sites.run(guide.SHOW_FENCING)

        # The new primary lacks none of its writes, so it can follow that one without a reseed.
        sites.run(guide.FOLLOW_NEW_SOURCE)
        await_following(east)
        assert_read_only(east)


def kill_leader(site: Database) -> None:
    (pod,) = guide.pod_names(site.cluster, site.namespace, "fauna.dev/role=leader")
    Faults.of(site.cluster).kill(site.namespace, pod)


@pytest.mark.extended
def test_sites_never_write_at_once_in_a_failover_without_operators_and_leaders(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    """The old primary's members cannot read the record, so only their leases stop them."""
    source, faults = Database(kubernetes, namespace), Faults.of(kubernetes)
    scale = "kubectl -n {} scale deployment -l app.kubernetes.io/name=fauna-operator --replicas={}"
    with two_sites(
        source, tmp_path, replicas=3, standby_replicas=3, updateStrategy=FAST_UPDATES
    ) as sites:
        east, west = sites.east, sites.west
        sites.server.url("fencing")
        await_status(east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {}))
        sites.run(guide.CREATE)
        sites.run(guide.TURN_FENCING_ON.replace("60s", "30s"))
        await_status(west, "the record", lambda status: status.get("fencing", {}).get("required"))
        (record,) = sites.server.data.glob("fencing/orders/*.primary")
        sites.run(scale.format("east", 0))

        with (
            contextlib.ExitStack() as outage,
            Writers(east, is_paced=True) as old,
            clients(east, is_paced=True) as workload,
            ThreadPoolExecutor() as pool,
        ):
            old.run_until(writes=WRITES)
            workload.run_until(writes=WRITES)
            for pod in east.pods():
                outage.enter_context(faults.blocked(pod, sites.server.port))
            with workload.fault("failover"):
                promotion = pool.submit(sites.run, guide.FAIL_OVER)
                wait_for("the claim", lambda: b"Claimed" in record.read_bytes(), seconds_max=60)
                claimed_count = len(old.acknowledged)
                sites.run(scale.format("west", 0))
                kill_leader(east)
                kill_leader(west)
                assert_read_only(west)
                sites.run(scale.format("west", 1))
                promotion.result()
                workload.move(*access(west))
            promoted_count = len(old.acknowledged)
            print(f"{promoted_count - claimed_count} writes in the old primary after the claim")
            sites.run(scale.format("west", 0))
            with workload.fault("loss of the new leader"):
                kill_leader(west)
            workload.run_until(writes=WRITES)
            with pytest.raises(FaunaError, match="renew its lease"):
                write(east, 'Collection.create({name: "Refused"}).name')

        sites.run(scale.format("east", 1))
        await_reason(east, "Ready", "Fenced")
        assert_read_only(east)
        assert promoted_count == len(old.acknowledged)
        assert old.acknowledged.keys() <= old.read_back(west)
