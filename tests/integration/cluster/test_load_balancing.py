"""Tests that real members move their clients, with default settings and without a failed query."""

import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from functools import partial

import pytest

from faunadb.cli.dev_ca import write_dev_ca
from support.process.cluster import SECRET, Cluster, cluster, wait_until
from support.process.driver_load import driver_load
from support.process.service import service

pytestmark = pytest.mark.process

LOADS = 4  # each with one connection of each driver
REQUEST_COUNTS = range(250, 1001, 250)
# A member moves its busiest connections first, so these pauses select the driver.
PAUSES_MS = {"python": (), "javascript": (5, 5, 50)}


@contextmanager
def cluster_for_proxy(*, https: bool) -> Iterator[Cluster]:
    """Run three members whose certificates also name the address of the proxy."""
    with cluster(3, started=False, formed=False, https=https) as members:
        hosts = {
            f"m{each.address.id}": [each.address.host, "127.0.0.1"] for each in members.members
        }
        shutil.rmtree(members.folder / "tls")
        write_dev_ca(members.folder / "tls", members.cluster_id, hosts, now=datetime.now(UTC))
        for member in members.members:
            member.start()
        members.form()
        yield members


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("driver", PAUSES_MS)
def test_official_drivers_move_to_the_idle_members(driver: str, scheme: str) -> None:
    with cluster_for_proxy(https=scheme == "https") as members, ExitStack() as stack:
        first = members.followers()[0]
        proxy = stack.enter_context(service(first))
        endpoint = f"{scheme}://127.0.0.1:{proxy.port}"
        ca_file = str(members.folder / "tls" / "ca.crt")

        def total(name: str) -> float:
            return sum(each.metric(f"faunadb_{name}_total") for each in members.alive)

        def has_received(count: int) -> bool:
            time.sleep(0.5)  # A scrape costs as much as many queries.
            return total("requests") >= count

        with ExitStack() as loads:
            query = "Key.all().count()"
            results = [
                loads.enter_context(
                    driver_load(endpoint, SECRET, query, PAUSES_MS[driver], ca_file)
                )
                for _ in range(LOADS)
            ]
            connections = LOADS * (2 if PAUSES_MS[driver] else 1)
            wait_until(lambda: proxy.connections_total >= connections, "all drivers are connected")
            proxy.targets = members.followers()
            wait_until(lambda: len(proxy.busy) == 2, "the other follower has clients")
            for count in REQUEST_COUNTS:
                wait_until(partial(has_received, count), f"{count} requests have arrived")

        assert [] == [error for each in results for one in each.values() for error in one.errors]
        assert 0 < proxy.connections_total - connections <= total("connections_moved")
