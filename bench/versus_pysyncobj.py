"""Comparison of write throughput with PySyncObj, another Raft implementation in Python.

    make bench NAME=versus_pysyncobj ARGS="[--seconds 4] [--rounds 3]"

Each system runs as three processes, one system at a time. The two do different amounts of work.
PySyncObj is a library: its clients are callbacks in the leader's process, and its journal is a
memory-mapped file that is not synced before a write is acknowledged. This database serves clients
over HTTP and syncs every write to two disks. Requires the package's `bench` extra.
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
from support.process.cluster import DIE_WITH_PARENT, cluster

CLIENTS = (1, 64, 512)
WARMUP_S = 1.0
TICK_S = 0.002  # PySyncObj's default of ten batches per second would be unfair to it


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=4.0)
    parser.add_argument("--rounds", type=int, default=3)
    # journal path, own address, peer addresses
    parser.add_argument("--serve", nargs="+", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        journal, own_address, *others = options.serve
        serve(journal, own_address, others, options.seconds)
        return
    for number in range(options.rounds):
        results = {
            "pysyncobj": measure_pysyncobj(options.seconds),
            "faunadb": measure_faunadb(options.seconds),
        }
        print(json.dumps({"round": number + 1, **results}), flush=True)


def measure_faunadb(seconds: float) -> list[float]:
    """Return the writes per second for each client count, with all clients at the leader."""
    with cluster(3) as members:
        prepare(members)
        leader = members.leader()
        addresses = [(leader.address.host, leader.address.client_port)]
        return [load.run(addresses, count, writes, seconds).per_second for count in CLIENTS]


def measure_pysyncobj(seconds: float) -> list[float]:
    """Return the writes per second for each client count, as printed by the leader process."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(3)]  # PySyncObj accepts no other host
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-pysyncobj-"))
        running = []
        for number, own_address in enumerate(addresses):
            others = [address for address in addresses if address != own_address]
            args = [f"--seconds={seconds}", "--serve", f"{folder}/{number}", own_address, *others]
            command = [*DIE_WITH_PARENT, sys.executable, "-m", "bench.versus_pysyncobj", *args]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            running.append(process)
        while True:
            for process in running:
                assert process.poll() in (None, 0)
                if process.poll() == 0 and process.stdout is not None:
                    rates: list[float] = json.loads(process.stdout.read())
                    return rates
            time.sleep(0.1)


def serve(journal: str, own_address: str, others: list[str], seconds: float) -> None:
    """Run one PySyncObj member. If it becomes the leader, measure, print the result and return."""
    from pysyncobj import SyncObj, SyncObjConf  # noqa: PLC0415 - optional dependency
    from pysyncobj.batteries import ReplDict  # noqa: PLC0415

    state = ReplDict()
    conf = SyncObjConf(journalFile=journal, autoTickPeriod=TICK_S, appendEntriesPeriod=TICK_S)
    member: Any = SyncObj(own_address, others, consumers=[state], conf=conf)
    while not (member.isReady() and member._isLeader()):  # noqa: SLF001 - no public equivalent
        time.sleep(0.1)
    print(json.dumps([Load(state, count).run(seconds) for count in CLIENTS]))


class Load:
    """Keeps `clients` writes in flight."""

    def __init__(self, state: Any, clients: int) -> None:
        self._state, self._clients = state, clients
        self._completed = 0
        self._stopped = threading.Event()

    def run(self, seconds: float) -> float:
        """Return the number of completed writes per second."""
        for _ in range(self._clients):
            self._send_request()
        time.sleep(WARMUP_S)
        before, start_s = self._completed, time.monotonic()
        time.sleep(seconds)
        per_s = (self._completed - before) / (time.monotonic() - start_s)
        self._stopped.set()
        time.sleep(0.5)  # let writes in flight finish
        return round(per_s, 1)

    def _send_request(self, _: object = None, failed: int = 0) -> None:
        self._completed += not failed
        if not self._stopped.is_set():
            self._state.set(self._completed, TEXT, callback=self._send_request)


if __name__ == "__main__":
    main()
