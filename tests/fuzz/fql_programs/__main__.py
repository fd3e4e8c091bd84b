"""Command that fuzzes a range of seeds and prints the programs that crash or are slow.

Each distinct crash location is printed once, with its traceback and the first program that reached
it. The exit code is 1 if any program crashed.
"""

import argparse
import sys
import traceback
from functools import partial

from fuzz.fql_programs import FuzzFailure, fuzz_queries
from support.fql.deep_stack import on_deep_stack

PROGRAMS_PER_SEED = 40
SLOW_S = 0.1  # ten times as long as a query should block the event loop


def main() -> None:
    parser = argparse.ArgumentParser(prog="fql_programs", description="Run random programs.")
    parser.add_argument(
        "--seeds",
        type=int,
        default=1000,
        help=f"number of seeds, {PROGRAMS_PER_SEED} programs each",
    )
    parser.add_argument("--first", type=int, default=0, help="first seed")
    args = parser.parse_args()
    locations = set[tuple[str, int | None]]()
    for seed in range(args.first, args.first + args.seeds):
        try:
            on_deep_stack(partial(_run_seed, seed))
        except FuzzFailure as failure:
            frame = traceback.extract_tb(failure.error.__traceback__)[-1]
            if (frame.filename, frame.lineno) not in locations:
                traceback.print_exception(failure.error, limit=-8)
                print(f"{failure}\n", flush=True)
            locations.add((frame.filename, frame.lineno))
    print(f"{args.seeds * PROGRAMS_PER_SEED} programs, {len(locations)} distinct crashes")
    sys.exit(bool(locations))


def _run_seed(seed: int) -> None:
    elapsed_s, program = fuzz_queries(seed, PROGRAMS_PER_SEED)
    if elapsed_s > SLOW_S:
        print(f"seed {seed} blocked the event loop for {elapsed_s:.2f} s:\n{program}\n", flush=True)


if __name__ == "__main__":
    main()
