"""CPU time that the query engine needs for each of twenty screens of four applications.

    make bench NAME=screens ARGS="[--against CHECKOUT] [--only NAME...] [--calls] [--profile]"

A screen is the query that an application sends to draw one page. It is sent with a token and with
tagged arguments, and is type checked. It is measured from the request body to the encoded data of
the response, on LMDB and with warm caches. HTTP, routing, replication and the move of a long query
to a worker are not included. The result is the median of all turns.

Each checkout runs in a process of its own, and the processes take turns. The ratio is the time of
this checkout divided by that of the other. It is the median over pairs of adjacent turns, which
other load affects alike. The exit status is 1 if the checkouts return different data.

The column `reader` is `loop` for the store reader of the event loop. It is `worker` if the screen
exceeds that reader's short limits on keys or memory, and is measured with the reader of a worker.
"""

import argparse
import hashlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from bench.compare.systems import python_of
from bench.screens.applications import APPLICATIONS, SCREENS

ROOT = Path(__file__).resolve().parents[2]
SOURCES = ("database", "clients/python", "tools", "tests")
RUNS_PER_TURN = 3


class Child:
    """A connection to the process that measures `checkout`."""

    def __init__(self, checkout: Path, process: subprocess.Popen[str]) -> None:
        self._checkout = checkout
        self._process = process

    def call(self, method: str, *arguments: object) -> Any:
        """Return the result of a method of `child.Session`. Exit if the process has failed."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(json.dumps([method, *arguments]), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        if not line:
            sys.exit(f"{method}{arguments} failed on {self._checkout}. See the traceback above.")
        return json.loads(line)


@contextmanager
def child_of(checkout: Path, data: Path, scale: float) -> Iterator[Child]:
    """Start a process with the screens of this checkout and the product of `checkout`."""
    folder = data / hashlib.sha256(bytes(checkout)).hexdigest()[:12]
    path = os.pathsep.join(str(checkout / source) for source in SOURCES)
    with subprocess.Popen(
        [python_of(checkout), "-m", "bench.screens.child", str(checkout), str(folder), str(scale)],
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": path, "PYTHONHASHSEED": "0"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        yield Child(checkout, process)


def comparable(data: Any) -> Any:
    """Return tagged data without the timestamps of documents and the bytes of cursors."""
    if isinstance(data, list):
        return [comparable(element) for element in data]
    if isinstance(data, dict):
        return {
            key: value is not None if key in {"ts", "after"} else comparable(value)
            for key, value in data.items()
        }
    return data


def take_turns(children: list[Child], name: str, turns: int) -> list[list[float]]:
    """Return, for each process, the median CPU time of a screen in each turn, in milliseconds."""
    times_ms: dict[Child, list[float]] = {child: [] for child in children}
    for turn in range(turns):
        for child in reversed(children) if turn % 2 else children:
            times_ms[child].append(median(child.call("times_ms", name, RUNS_PER_TURN)))
    return list(times_ms.values())


def report(children: list[Child], names: list[str], options: argparse.Namespace) -> list[str]:
    """Print a line for each screen, and return the screens whose data differs."""
    sides = ["this", "other"][: len(children)]
    headings = [f"{side} ms" for side in sides]
    headings += ["ratio"] if options.against else []
    headings += [f"{side} calls" for side in sides] if options.calls else []
    print_row("screen", [*headings, "reader"])
    ratios = []
    different = []
    for name in names:
        prepared = [child.call("prepare", name) for child in children]
        data = [comparable(each["data"]) for each in prepared]
        if json.dumps(data[0]) != json.dumps(data[-1]):
            different.append(name)
        times_ms = take_turns(children, name, options.turns)
        cells = [f"{median(times):.2f}" for times in times_ms]
        if options.against:
            ratios.append(median(this / other for this, other in zip(*times_ms, strict=True)))
            cells.append(f"{ratios[-1]:.2f}")
        if options.calls:
            cells += [f"{child.call('calls', name):,}" for child in children]
        print_row(name, [*cells, "/".join(dict.fromkeys(each["reader"] for each in prepared))])
        if options.show:
            print(json.dumps(data[0], ensure_ascii=False))
    if ratios:
        print_row("median ratio", ["", "", f"{median(ratios):.2f}"])
    return different


def print_row(name: str, cells: list[str]) -> None:
    print(f"{name:22}" + "".join(f"{cell:>13}" for cell in cells), flush=True)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--against", type=Path, metavar="CHECKOUT", help="compare with this other checkout")
    add(
        "--only",
        nargs="+",
        choices=[*(application.name for application in APPLICATIONS), *SCREENS],
        metavar="NAME",
        help="measure only these screens or applications: %(choices)s",
    )
    add("--calls", action="store_true", help="also count the calls of Python functions")
    add("--profile", action="store_true", help="also profile the screens on this checkout")
    add("--show", action="store_true", help="also print the data of each screen")
    add(
        "--data",
        type=Path,
        metavar="DIR",
        help="keep the stores here and reuse them; delete it if the storage format changes",
    )
    add("--scale", type=float, default=1.0, help="factor for the size of the large collections")
    add("--turns", type=int, default=11, help=f"number of turns, each of {RUNS_PER_TURN} runs")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    names = [
        name
        for name, (application, _) in SCREENS.items()
        if not options.only or name in options.only or application.name in options.only
    ]
    checkouts = [ROOT, options.against.resolve()] if options.against else [ROOT]
    with ExitStack() as stack:
        data = (options.data or Path(stack.enter_context(tempfile.TemporaryDirectory()))).resolve()
        children = [stack.enter_context(child_of(each, data, options.scale)) for each in checkouts]
        different = report(children, names, options)
        if options.profile:
            print(children[0].call("profile", names, options.turns))
    if different:
        sys.exit(f"The checkouts return different data for: {', '.join(different)}")


if __name__ == "__main__":
    main()
