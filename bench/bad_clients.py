"""What a client notices of another that means harm: `python -m bench.bad_clients [--rounds 5]`.

Three members; one client writes and reads small things, and another one sends one kind of bad input
after the other, to each member in turn, as fast as it is answered. Printed: the 99th percentile of
the first client's times alone and beside each kind, and the median of their ratios. "good queries"
is a second client that does no harm: what sharing two processors costs by itself. The result goes
to `bench/results/<date>-hostile.json`.

Trap: what was written before is flushed by the kernel for seconds, and fsyncs wait for it.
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

from integration.test_bad_input import LIES, OPENINGS, knock
from support.process.background_client import Beside
from support.process.cluster import SECRET, MemberProcess, cluster

RESULTS = Path(__file__).parent / "results"
HARM_S = 2.0
CALL_S = 30.0
CHANCE = random.Random(1)
Harm = Callable[[MemberProcess], object]


def post(body: bytes, **headers: str) -> Harm:
    return lambda member: member.post(body, headers=headers)


def knocks(port: str) -> Harm:
    return lambda member: knock(
        member.place.host,
        getattr(member.place, port),
        CHANCE.choice(OPENINGS) + CHANCE.randbytes(2000),
    )


def lie(member: MemberProcess) -> None:
    body = json.dumps({"query": "a", "arguments": {"a": CHANCE.choice(LIES)}}).encode()
    member.post(body, headers={"x-format": "tagged"})


KINDS: Mapping[str, Harm] = {
    "nothing": lambda _: time.sleep(0.01),
    "good queries": post(b'{"query":"1 + 1"}'),
    "body over the limit": post(b'{"query":"' + b"1" * (9 << 20) + b'"}'),
    "broken JSON": post(b'{"query":'),
    "lying tags": lie,
    "deep JSON": post(b'{"query":' + b"[" * 200_000 + b"]" * 200_000 + b"}"),
    "deep query": post(b'{"query":"' + b"(" * 100_000 + b")" * 100_000 + b'"}'),
    "endless recursion": post(b'{"query":"let f = (f, x) => f(f, x + 1)\\nf(f, 0)"}'),
    "wrong secret": post(b'{"query":"1"}', authorization="Bearer wrong"),
    "random bytes, client port": knocks("client_port"),
    "random bytes, admin port": knocks("admin_port"),
    "random bytes, peer port": knocks("peer_port"),
    "a loop without end": lambda member: member.query(
        "Set.sequence(0, 1000000000).forEach((x) => x)", CALL_S, {"x-query-timeout-ms": "1500"}
    ),
}


def measure(rounds: int) -> dict[str, dict[str, float]]:
    """Return for each kind the medians: milliseconds alone and beside it, and the ratio."""
    found: dict[str, list[tuple[float, float]]] = {kind: [] for kind in KINDS}
    with cluster(3) as members:
        door = members.leader().place

        def beside() -> Beside:
            return Beside(door.host, door.client_port, SECRET)

        for _ in range(rounds):
            for kind, harm in KINDS.items():
                os.sync()
                alone_s, client = beside().p99_s(), beside()
                end_s, turn = time.monotonic() + HARM_S, 0
                while time.monotonic() < end_s:
                    harm(members.members[turn % 3])
                    turn += 1
                found[kind].append((alone_s, client.p99_s()))
    return {
        kind: {
            "alone_ms": statistics.median(alone for alone, _ in pairs) * 1000,
            "beside_ms": statistics.median(during for _, during in pairs) * 1000,
            "ratio": statistics.median(during / alone for alone, during in pairs),
        }
        for kind, pairs in found.items()
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=5, help="measurements of each kind")
    rounds = parser.parse_args().rounds
    folder = Path(tempfile.gettempdir())
    before = calibrate.measure(folder)
    kinds = measure(rounds)
    for kind, said in kinds.items():
        alone, during, ratio = said.values()
        sys.stdout.write(f"{kind:26} {alone:5.1f} -> {during:5.1f} ms  x{ratio:.2f}\n")
    result = {"rounds": rounds, "kinds": kinds, "yardstick": [before, calibrate.measure(folder)]}
    path = RESULTS / f"{dt.datetime.now(dt.UTC):%Y-%m-%d}-hostile.json"
    path.write_text(json.dumps(result, indent=1) + "\n")


if __name__ == "__main__":
    main()
