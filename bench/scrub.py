"""Benchmark of a complete scrub on an idle member.

    make bench NAME=scrub ARGS="[--pairs 1000000]"

A single member is loaded with small documents and their index entries, two pairs for each document.
A start makes every key range due. The result is the time from the start of the process until no
range is older than that start. It is saved in `bench/results/sizing.json`.
"""

import argparse
import time
from pathlib import Path

from bench.load import CREATE_COLLECTION, TEXT
from bench.preload import preload
from bench.sizing import RESULT, save

from support.process.cluster import cluster, wait_until

POLL_INTERVAL_S = 0.5  # each poll costs a TLS handshake, and a busy member scrubs more slowly
TIMEOUT_S = 3600.0


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--pairs", type=int, default=1_000_000, help="size of the state")
    parser.add_argument("--output", type=Path, default=RESULT, help="the result file")
    options = parser.parse_args()
    pairs = options.pairs
    with cluster(1) as members:
        member = members.leader()
        for query in (CREATE_COLLECTION, f'Bench.create({{id: 1, n: 1, text: "{TEXT}"}})'):
            assert member.query(query).data
        preload(members, range(2, pairs // 2 + 1), lambda _: TEXT)
        start_s = time.monotonic()
        members.leader()

        def is_scrubbed() -> bool:
            time.sleep(POLL_INTERVAL_S)
            return member.metric("faunadb_scrub_age_seconds") < time.monotonic() - start_s

        wait_until(is_scrubbed, "the scrub has ended", TIMEOUT_S)
        seconds = round(time.monotonic() - start_s, 1)
        is_direct = bool(member.metric("faunadb_scrub_direct_reads"))
    figures = {"pairs": pairs, "seconds": seconds, "direct_reads": is_direct}
    save("scrub", {"scrub": figures}, options.output)


if __name__ == "__main__":
    main()
