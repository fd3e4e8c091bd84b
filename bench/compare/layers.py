"""CPU profile of this database by layer, for a workload of the comparison.

    make bench NAME=compare.layers ARGS="WORKLOAD[:CLIENTS][:http2] ..."

An example is `create:64 read:64:http2 count index-build`. py-spy samples the running threads of all
members and their workers. A sample counts for the innermost package of `faunadb` on its stack, so
a layer includes the libraries and system calls that it uses.
"""

import argparse
import re
import signal
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench.compare import parts, results, workloads
from bench.compare.programs import PY_SPY, install

from support.process.cluster import DIE_WITH_PARENT

FRAME = re.compile(r"(.*) \(.*/database/faunadb/(.*)\.py\)")
EVENT_LOOP = "event loop, sockets and TLS"
LAYERS_SHOWN, FUNCTIONS_SHOWN = 10, 5
ONCE = ("bulk-load", "index-build", "catch-up")


class Sampler:
    """Counts samples by layer and by function."""

    def __init__(self) -> None:
        self.layers, self.functions = Counter[str](), Counter[str]()

    @contextmanager
    def __call__(self, pids: Sequence[int]) -> Iterator[None]:
        """Sample the processes, and replace the counts of any earlier measurement."""
        self.layers.clear()
        self.functions.clear()
        options = ("--nonblocking", "--nolineno", "--subprocesses", "--full-filenames", "-fraw")
        with tempfile.TemporaryDirectory() as folder:
            with ExitStack() as stack:
                for pid in pids:
                    command = [*DIE_WITH_PARENT, str(install(PY_SPY)), "record", *options]
                    command += [f"--pid={pid}", f"--output={folder}/{pid}"]
                    spy = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
                    stack.callback(spy.communicate)
                    stack.callback(spy.send_signal, signal.SIGINT)
                    assert spy.stdout is not None
                    assert spy.stdout.readline(), "py-spy could not attach to a member"
                yield
            for path in Path(folder).iterdir():
                for line in path.read_text(errors="replace").splitlines():
                    self.add(line)

    def add(self, line: str) -> None:
        """Count a line of py-spy's raw output: frames from the outermost, and a sample count."""
        stack, _, count = line.rpartition(" ")
        layer = function = EVENT_LOOP
        for frame in stack.split(";"):
            if found := FRAME.fullmatch(frame):
                *packages, module = found[2].split("/")
                layer = "/".join(packages[:2]) or module
                function = f"{found[2].replace('/', '.')}.{found[1]}"
            elif "asyncio/runners.py" in frame:
                layer = function = EVENT_LOOP
        self.layers[layer] += int(count)
        if function != EVENT_LOOP:
            self.functions[function] += int(count)


def run(settings: parts.Settings, name: str, clients: int, *, multiplexed: bool) -> None:
    """Run a workload of this checkout as the last measurement of a session."""
    if name == "catch-up":
        list(parts.new_member(settings))
    elif name in ("count", "filtered-scan", "index-page", *ONCE):
        (row,) = parts.large_operations(settings, "faunadb", only=name)
        assert not row["errors"], row
    else:
        with settings.start("faunadb", 3) as system:
            meter = settings.meter(system, settings.documents)
            meter.load(*workloads.workloads(0)[name].collections)
            row = meter.run(name, clients, multiplexed=multiplexed)
            assert not row["errors"], row


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, defaults = parser.add_argument, parts.Settings
    add("workloads", nargs="+", metavar="WORKLOAD", help="64 clients unless specified")
    add("--seconds", type=float, default=4, help="length of each run")
    add("--documents", type=int, default=defaults.documents, help="size of each collection")
    add("--large-documents", type=int, default=defaults.large_documents, help="at least 6400")
    add("--catch-up-mib", type=int, default=256, help="data for a new member")
    options = parser.parse_args(arguments)
    names = (*(name for name, each in workloads.workloads(0).items() if each.collections), *ONCE)
    pattern = re.compile(rf"({'|'.join(names)})(?::(\d+))?(:http2)?")
    found = [each for each in map(pattern.fullmatch, options.workloads) if each]
    if len(found) < len(options.workloads):
        parser.error(f"expected WORKLOAD[:CLIENTS][:http2] with one of {', '.join(names)}")
    sampler = Sampler()
    sizes = (options.documents, options.large_documents, options.catch_up_mib)
    settings = parts.Settings({"faunadb": results.ROOT}, 1, *sizes, options.seconds, sampler)
    for each in found:
        run(settings, each[1], int(each[2] or 64), multiplexed=bool(each[3]))
        total = sampler.layers.total()
        assert total, f"py-spy took no samples of {each[0]}; use a longer run or more documents"
        layers = sampler.layers.most_common(LAYERS_SHOWN)
        functions = sampler.functions.most_common(FUNCTIONS_SHOWN)
        print(f"{each[0]}: {total} samples")
        print(*(f"{n / total:6.0%}  {name}" for name, n in layers + functions), sep="\n")


if __name__ == "__main__":
    main()
