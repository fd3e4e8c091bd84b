"""Play many seeds; show each program on which the language breaks, and those that take long.

A fault is shown once, with its way and the first program that met it; there the exit code is 1.
"""

import argparse
import sys
import traceback
from functools import partial

from fuzz.fql_programs import Broken, play
from support.fql.deep_stack import on_deep_stack

LENGTH = 40
LONG_S = 0.1  # ten times what a query may hold the event loop


def main() -> None:
    parser = argparse.ArgumentParser(prog="fql_programs", description="Run random programs.")
    parser.add_argument("--seeds", type=int, default=1000, help=f"each has {LENGTH} programs")
    parser.add_argument("--first", type=int, default=0, help="the seed to begin with")
    asked = parser.parse_args()
    places = set[tuple[str, int | None]]()
    for seed in range(asked.first, asked.first + asked.seeds):
        try:
            on_deep_stack(partial(_play, seed))
        except Broken as broken:
            last = traceback.extract_tb(broken.fault.__traceback__)[-1]
            if (last.filename, last.lineno) not in places:
                traceback.print_exception(broken.fault, limit=-8)
                print(f"{broken}\n", flush=True)
            places.add((last.filename, last.lineno))
    print(f"{asked.seeds * LENGTH} programs, {len(places)} faults")
    sys.exit(bool(places))


def _play(seed: int) -> None:
    took_s, program = play(seed, LENGTH)
    if took_s > LONG_S:
        print(f"seed {seed} held the event loop for {took_s:.2f} s:\n{program}\n", flush=True)


if __name__ == "__main__":
    main()
