"""What one member costs the others that is slow, that hangs, or that goes in the middle of a copy.

Trap: the machine has few processors and much else to do; figures with and without the slow member
are taken in turn, and of the ratios the best is judged: what a slow member costs, it costs always.
"""

import http.client
import json
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from kind_test_helpers.bad_disk import BadDisk, compile_shim, slow
from support.process.cluster import SECRET, Cluster, MemberProcess, cluster, wait_until

pytestmark = [pytest.mark.process, pytest.mark.extended]

CLIENTS, WRITES, ROUNDS = 8, 300, 5  # writes of half a round
SLOW_S = 0.2  # of one sync
RATE_MIN, P99_MAX = 0.8, 2.0  # of those without a slow member; the aim is 0.9 in the median
STOP_S_MAX = 10.0  # what SIGTERM may take
DOCUMENT_BYTES, DOCUMENTS = 1024 * 1024, 70  # more than the log keeps for a short absence

Slowed = Callable[[], AbstractContextManager[None]]


@contextmanager
def hangs(member: MemberProcess) -> Iterator[None]:
    member.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        member.signal(signal.SIGCONT)


@pytest.mark.parametrize("how", ["hangs", "its disk is slow"])
def test_one_slow_member_costs_little(how: str, tmp_path: Path) -> None:
    """Writes go on about as fast without one of three, and their tail is about as long."""
    library = compile_shim(tmp_path)
    disks = {number: BadDisk(library, tmp_path / f"order-{number}") for number in (1, 2, 3)}
    environments = {number: disk.environment for number, disk in disks.items()}
    with cluster(3, environments=environments) as made:
        assert made.leader().query('Collection.create({ name: "Thing" })').status == 200
        rounds = []
        for _ in range(ROUNDS):
            leader, follower = made.leader(), made.followers()[0]
            times_s, took_s = written(leader, None)
            made.wait_until_all_agree()
            slow_times_s, slow_took_s = written(leader, slowed_by(how, follower, disks))
            made.wait_until_all_agree()
            rounds.append((took_s / slow_took_s, p99_of(slow_times_s) / p99_of(times_s)))

    rates, p99s = sorted(rate for rate, _ in rounds), sorted(p99 for _, p99 in rounds)
    print(
        f"one member {how}: {rates[ROUNDS // 2]:.2f} of the writes/s,"
        f" {p99s[ROUNDS // 2]:.2f} of the p99 (medians of {ROUNDS})"
    )
    assert rates[-1] >= RATE_MIN
    assert p99s[0] <= P99_MAX


def slowed_by(how: str, follower: MemberProcess, disks: dict[int, BadDisk]) -> Slowed:
    if how == "hangs":
        return lambda: hangs(follower)
    return lambda: disks[follower.place.id].obeys(slow(SLOW_S, "/wal/"))


def written(leader: MemberProcess, slowed: Slowed | None) -> tuple[list[float], float]:
    """Write `WRITES` documents; return the seconds of each, and of all."""
    if slowed is not None:
        with slowed():
            return written(leader, None)
    left, times_s = count(1), list[float]()

    def client() -> None:
        place = leader.place
        link = http.client.HTTPConnection(place.host, place.client_port, timeout=60)
        while next(left) <= WRITES:
            began_s = time.monotonic()
            body = json.dumps({"query": 'Thing.create({ text: "some text" }).id'})
            link.request("POST", "/query/1", body, {"authorization": f"Bearer {SECRET}"})
            response = link.getresponse()
            response.read()
            assert response.status == 200
            times_s.append(time.monotonic() - began_s)
        link.close()

    began_s = time.monotonic()
    threads = [threading.Thread(target=client) for _ in range(CLIENTS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert WRITES == len(times_s)
    return times_s, time.monotonic() - began_s


def p99_of(times_s: list[float]) -> float:
    return sorted(times_s)[len(times_s) * 99 // 100]


@pytest.mark.parametrize("who", ["sender", "receiver"])
def test_a_member_stops_in_the_middle_of_a_transfer(who: str) -> None:
    """A snapshot that is stuck on its way delays no stop, and goes on after it."""
    with cluster(2, formed=False) as made:
        sender, receiver = made.members
        begin_with_much(made, sender)
        wait_until(receiver.status, "the second member answers")
        added = {"id": 2, "name": receiver.place.name}
        made._change("add_learner", lambda _: added)
        wait_until(lambda: is_receiving(sender), "a snapshot is on its way")
        stopped, stuck = (sender, receiver) if who == "sender" else (receiver, sender)
        with hangs(stuck):
            stopped.signal(signal.SIGTERM)
            code = stopped.exit_code(STOP_S_MAX)
        stopped.start()
        made.wait_until_all_agree()
        wait_until(lambda: [DOCUMENTS] == count_on(receiver), "the receiver has all")

    assert 0 == code


def begin_with_much(made: Cluster, first: MemberProcess) -> None:
    """Found a cluster of one whose log no longer holds what its state holds."""
    wait_until(first.status, "the first member answers")
    body = {"cluster_id": made.cluster_id, "incarnation": 1}
    assert first.admin("/cluster/init", body).status == 200
    made.open(1)
    assert first.query('Collection.create({ name: "Large" })').status == 200
    text = f'Large.create({{ text: "{"x" * DOCUMENT_BYTES}" }}).id'
    for _ in range(DOCUMENTS):
        assert first.query(text).status == 200
    for _ in range(2):
        assert first.admin("/snapshot?fresh=true").status == 200


def is_receiving(sender: MemberProcess) -> bool:
    members: list[dict[str, Any]] = sender.status().get("members") or []
    return any(member.get("receiving_snapshot") for member in members)


def count_on(member: MemberProcess) -> list[int]:
    answer = member.query("Large.all().count()")
    return [answer.data] if answer.status == 200 else []
