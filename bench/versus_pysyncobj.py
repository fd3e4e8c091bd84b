"""Writes a second beside PySyncObj, Raft in Python too: `python -m bench.versus_pysyncobj`.

Three processes of each in turn. PySyncObj is a library: its clients are callbacks inside the
leader's process, without a network between, and its journal is a mapped file that nothing syncs
before the answer. Ours are clients over HTTP, and every write is on two disks. The extra
`bench` of the package has to be installed.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from typing import Any

from bench import load
from bench.throughput import TEXT, prepare, writes

from support.k8s.apiserver import free_ports
from support.process.cluster import TIED, cluster

CLIENTS = (1, 64, 512)
WARM_S = 1.0
TICK_S = 0.002  # by default it sends entries ten times a second, which would flatter us


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=4.0)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--serve", nargs="+", help=argparse.SUPPRESS)  # journal, own and others
    options = parser.parse_args()
    if options.serve:
        journal, own, *others = options.serve
        serve(journal, own, others, options.seconds)
        return
    for number in range(options.rounds):
        measured = {"pysyncobj": theirs(options.seconds), "faunadb": ours(options.seconds)}
        print(json.dumps({"round": number + 1, **measured}), flush=True)


def ours(seconds: float) -> list[float]:
    """Return writes a second for each count of clients, all at the leader."""
    with cluster(3) as members:
        prepare(members)
        leader = members.leader()
        place = [(leader.place.host, leader.place.client_port)]
        return [load.run(place, count, writes, seconds).per_second for count in CLIENTS]


def theirs(seconds: float) -> list[float]:
    """The same of PySyncObj; the process that leads measures and says it."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(3)]  # it takes no other address
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-pysyncobj-"))
        running = []
        for number, own in enumerate(addresses):
            others = [address for address in addresses if address != own]
            words = [f"--seconds={seconds}", "--serve", f"{folder}/{number}", own, *others]
            command = [*TIED, sys.executable, "-m", "bench.versus_pysyncobj", *words]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            running.append(process)
        while True:
            for process in running:
                assert process.poll() in (None, 0)
                if process.poll() == 0 and process.stdout is not None:
                    found: list[float] = json.loads(process.stdout.read())
                    return found
            time.sleep(0.1)


def serve(journal: str, own: str, others: list[str], seconds: float) -> None:
    """Be a member; return when this one led and has measured."""
    from pysyncobj import SyncObj, SyncObjConf  # noqa: PLC0415 - only here
    from pysyncobj.batteries import ReplDict  # noqa: PLC0415

    state = ReplDict()
    conf = SyncObjConf(journalFile=journal, autoTickPeriod=TICK_S, appendEntriesPeriod=TICK_S)
    member: Any = SyncObj(own, others, consumers=[state], conf=conf)
    while not (member.isReady() and member._isLeader()):  # noqa: SLF001 - there is no other way
        time.sleep(0.1)
    print(json.dumps([Load(state, count).run(seconds) for count in CLIENTS]))


class Load:
    """Keeps so many writes under way."""

    def __init__(self, state: Any, clients: int) -> None:
        self._state, self._clients = state, clients
        self._answered = 0
        self._stopped = threading.Event()

    def run(self, seconds: float) -> float:
        """Return how many writes a second were answered."""
        for _ in range(self._clients):
            self._ask()
        time.sleep(WARM_S)
        before, began_s = self._answered, time.monotonic()
        time.sleep(seconds)
        per_s = (self._answered - before) / (time.monotonic() - began_s)
        self._stopped.set()
        time.sleep(0.5)  # what is under way ends
        return round(per_s, 1)

    def _ask(self, _: object = None, failed: int = 0) -> None:
        self._answered += not failed
        if not self._stopped.is_set():
            self._state.set(self._answered, TEXT, callback=self._ask)


if __name__ == "__main__":
    main()
