"""Benchmark of how much a misbehaving client increases the latency of another client.

    make bench NAME=bad_clients ARGS="[--rounds 5]"

One client sends small reads and writes to a three-member cluster. A second client sends one kind of
bad input at a time, to each member in rotation, as fast as it gets responses. For each kind, the
output is the first client's p99 latency without and with the second client, and the median ratio.
"good queries" is the control: it shows the cost of merely sharing the CPUs. The result is saved to
`bench/results/<date>-hostile.json`.

Note: the kernel flushes earlier writes for several seconds, which delays fsync. Each measurement
therefore starts with a sync.
"""

import argparse
import datetime as dt
import json
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from bench import calibrate

from integration.security.test_bad_input import INVALID_TAGGED_VALUES, PROTOCOL_PREFIXES, send_raw
from support.process.background_client import BackgroundClient
from support.process.cluster import SECRET, MemberProcess, cluster

RESULTS = Path(__file__).parent / "results"
ATTACK_S = 2.0
QUERY_TIMEOUT_S = 30.0
RNG = random.Random(1)
Attack = Callable[[MemberProcess], object]


def post(body: bytes, **headers: str) -> Attack:
    return lambda member: member.post(body, headers=headers)


def random_bytes_to(port: str) -> Attack:
    return lambda member: send_raw(
        member.address.host,
        getattr(member.address, port),
        RNG.choice(PROTOCOL_PREFIXES) + RNG.randbytes(2000),
    )


def send_invalid_tag(member: MemberProcess) -> None:
    body = json.dumps(
        {"query": "a", "arguments": {"a": RNG.choice(INVALID_TAGGED_VALUES)}}
    ).encode()
    member.post(body, headers={"x-format": "tagged"})


KINDS: Mapping[str, Attack] = {
    "nothing": lambda _: time.sleep(0.01),
    "good queries": post(b'{"query":"1 + 1"}'),
    "body over the limit": post(b'{"query":"' + b"1" * (9 << 20) + b'"}'),
    "broken JSON": post(b'{"query":'),
    "lying tags": send_invalid_tag,
    "deep JSON": post(b'{"query":' + b"[" * 200_000 + b"]" * 200_000 + b"}"),
    "deep query": post(b'{"query":"' + b"(" * 100_000 + b")" * 100_000 + b'"}'),
    "endless recursion": post(b'{"query":"let f = (f, x) => f(f, x + 1)\\nf(f, 0)"}'),
    "wrong secret": post(b'{"query":"1"}', authorization="Bearer wrong"),
    "random bytes, client port": random_bytes_to("client_port"),
    "random bytes, admin port": random_bytes_to("admin_port"),
    "random bytes, peer port": random_bytes_to("peer_port"),
    "a loop without end": lambda member: member.query(
        "Set.sequence(0, 1000000000).forEach((x) => x)",
        QUERY_TIMEOUT_S,
        {"x-query-timeout-ms": "1500"},
    ),
}


def measure(rounds: int) -> dict[str, dict[str, float]]:
    """Return for each kind the median p99 latency in ms without and with it, and their ratio."""
    samples: dict[str, list[tuple[float, float]]] = {kind: [] for kind in KINDS}
    with cluster(3) as members:
        leader = members.leader().address

        def background_client() -> BackgroundClient:
            return BackgroundClient(leader.host, leader.client_port, SECRET)

        for _ in range(rounds):
            for kind, attack in KINDS.items():
                os.sync()
                baseline_s, client = background_client().p99_s(), background_client()
                end_s, count = time.monotonic() + ATTACK_S, 0
                while time.monotonic() < end_s:
                    attack(members.members[count % 3])
                    count += 1
                samples[kind].append((baseline_s, client.p99_s()))
    return {
        kind: {
            "alone_ms": statistics.median(baseline for baseline, _ in pairs) * 1000,
            "beside_ms": statistics.median(during for _, during in pairs) * 1000,
            "ratio": statistics.median(during / baseline for baseline, during in pairs),
        }
        for kind, pairs in samples.items()
    }


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=5, help="measurements per kind of input")
    rounds = parser.parse_args().rounds
    folder = Path(tempfile.gettempdir())
    before = calibrate.measure(folder)
    kinds = measure(rounds)
    for kind, medians in kinds.items():
        baseline, during, ratio = medians.values()
        sys.stdout.write(f"{kind:26} {baseline:5.1f} -> {during:5.1f} ms  x{ratio:.2f}\n")
    result = {"rounds": rounds, "kinds": kinds, "yardstick": [before, calibrate.measure(folder)]}
    path = RESULTS / f"{dt.datetime.now(dt.UTC):%Y-%m-%d}-hostile.json"
    path.write_text(json.dumps(result, indent=1) + "\n")


if __name__ == "__main__":
    main()
