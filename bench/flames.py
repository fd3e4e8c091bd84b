"""Generator of the flame graphs in `docs/internals/flames`.

    make bench NAME=flames ARGS="[GRAPH ...]"

The graphs `write-1`, `write-64` and `read-64` show the leader under the load of `versus_etcd`, with
that number of clients. The graph `simulator` shows one simulator process.

py-spy, from the package's `bench` extra, samples the running threads without pausing them. A
`runners.py` frame at the top of a stack is the event loop itself, including sockets and TLS.
"""

import argparse
import subprocess
import sys
from pathlib import Path

from bench.versus_etcd import build_loadgen, prepare_cluster

from support.process.cluster import cluster

ROOT = Path(__file__).parent.parent
FLAMES = ROOT / "docs" / "internals" / "flames"
NAMES = ("write-1", "write-64", "read-64", "simulator")
SECONDS = 10


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", default=NAMES, help="graphs to generate (default: all)")
    names = parser.parse_args().names
    if unknown := set(names) - set(NAMES):
        parser.error(f"unknown graphs: {', '.join(unknown)}; choose from {', '.join(NAMES)}")
    FLAMES.mkdir(exist_ok=True)
    for name in names:
        if name == "simulator":
            profile_simulator()
        else:
            profile_leader(*name.split("-"))


def profile_leader(work: str, clients: str) -> None:
    with cluster(3) as members:
        args = [str(build_loadgen()), "-endpoints", ",".join(prepare_cluster(members))]
        subprocess.run([*args, "-work=prepare"], check=True)
        leader = members.leader()
        load = [*args, f"-work={work}", f"-clients={clients}", f"-seconds={SECONDS}"]
        with subprocess.Popen(load):
            record(leader.pid, f"{work}-{clients}")


def profile_simulator() -> None:
    command = [sys.executable, "-m", "faunadb_sim", "--seeds=1000", "--jobs=1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as simulator:
        try:
            record(simulator.pid, "simulator")
        finally:
            simulator.kill()


def record(pid: int, name: str) -> None:
    """Sample a process with py-spy and write the graph `name`.

    The command line becomes the title of the graph, so it must not contain local paths.
    """
    args = ["py-spy", "record", "--nonblocking", "--nolineno", f"--duration={SECONDS}"]
    subprocess.run(
        [*args, f"--pid={pid}", f"--output={name}.svg"],
        executable=Path(sys.executable).with_name("py-spy"),
        cwd=FLAMES,
        check=True,
    )


if __name__ == "__main__":
    main()
