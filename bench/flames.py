"""Where the time goes, as flame graphs in `docs/flames`: `python -m bench.flames [NAME …]`.

    write-1, write-64, read-64   the leader under the load of `versus_etcd`, with so many clients
    simulator                    one process of it

py-spy (the extra `bench` of the package) looks at the threads that run, without stopping them. A
line of `runners.py` at the top of a stack is the event loop itself: sockets and TLS.
"""

import argparse
import subprocess
import sys
from pathlib import Path

from bench.versus_etcd import build, prepared

from support.process.cluster import cluster

ROOT = Path(__file__).parent.parent
FLAMES = ROOT / "docs" / "flames"
NAMES = ("write-1", "write-64", "read-64", "simulator")
SECONDS = 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=NAMES)
    names = parser.parse_args().names
    if unknown := set(names) - set(NAMES):
        parser.error(f"unknown: {', '.join(unknown)}; there are {', '.join(NAMES)}")
    FLAMES.mkdir(exist_ok=True)
    for name in names:
        if name == "simulator":
            of_simulator()
        else:
            of_leader(*name.split("-"))


def of_leader(work: str, clients: str) -> None:
    with cluster(3) as members:
        words = [str(build()), "-endpoints", ",".join(prepared(members))]
        subprocess.run([*words, "-work=prepare"], check=True)
        leader = members.leader()
        load = [*words, f"-work={work}", f"-clients={clients}", f"-seconds={SECONDS}"]
        with subprocess.Popen(load):
            record(leader.pid, f"{work}-{clients}")


def of_simulator() -> None:
    command = [sys.executable, "-m", "faunadb_sim", "--seeds=1000", "--jobs=1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as simulator:
        try:
            record(simulator.pid, "simulator")
        finally:
            simulator.kill()


def record(pid: int, name: str) -> None:
    """Sample a process; the command is the picture's title, so it names no folder."""
    words = ["py-spy", "record", "--nonblocking", "--nolineno", f"--duration={SECONDS}"]
    subprocess.run(
        [*words, f"--pid={pid}", f"--output={name}.svg"],
        executable=Path(sys.executable).with_name("py-spy"),
        cwd=FLAMES,
        check=True,
    )


if __name__ == "__main__":
    main()
