"""Benchmark of queries that take 10 to 350 ms, on three members.

    make bench NAME=medium ARGS="[--millicores 250 0] [--only invoices visitor]"

It counts the evaluations of contended orders and invoices, and runs ordinary queries beside two
long reports. It then measures small reads on the leader while a visitor sends the costliest queries
that the event loop accepts. The run takes about six minutes, and the CPU limit needs root.
"""

import argparse
import contextlib
import itertools
import json
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.overload import REPORT, loaded_cluster, percentiles

from support.process.cluster import SECRET, Cluster, MemberProcess, Response, run_program

CLIENTS = 8
SETUP = (
    '["Shop", "Line"].forEach(name => Collection.create({ name: name }))',
    'Shop.create({ id: "1", next: 0 }).id',
    """Role.create({ name: "user", membership: { resource: "Item" },
      privileges: { resource: "Item", actions: { read: true } } }).name""",
)
INVOICE = """let shop = Shop.byId("1")!
shop.update({ next: shop.next + 1 })
Array.sequence(0, %d).forEach(i => Line.create({ invoice: shop.next, position: i }))"""
BESIDE_REPORTS = {
    "a page of 250": "Item.all().take(250).toArray() { n }",
    "an invoice of 200 lines": INVOICE % 200,
    "a short query that needs a worker": '"ab".matches("(a*)*")',
}
LARGE_RESULT = "let a = Array.sequence(0, 16000); [a, a, a, a]"
COMPUTE = "Set.sequence(0, %d).fold(0, (sum, n) => sum + n)"


def send(member: MemberProcess, text: str, secret: str = SECRET, timeout_s: int = 30) -> Response:
    headers = {"authorization": f"Bearer {secret}", "x-query-timeout-ms": f"{timeout_s}000"}
    return member.query(text, timeout_s + 10, headers)


def totals(member: MemberProcess, word: str) -> Counter[str]:
    """Return the sums of `query top` for the shapes that contain `word`."""
    request = urllib.request.Request(
        f"{member.address.endpoint}/activity/1",
        json.dumps({"action": "top", "limit": 200}).encode(),
        {"authorization": f"Bearer {SECRET}"},
    )
    with urllib.request.urlopen(request) as response:
        shapes = [each for each in json.load(response)["shapes"] if word in each["query"]]
    names = ("calls", "evaluations", "cpu_s")
    return Counter({name: sum(shape[name] for shape in shapes) for name in names})


@contextlib.contextmanager
def repeating(action: Callable[[int], Response]) -> Iterator[Counter[int]]:
    """Call `action` with each client's number in a closed loop, and count the statuses."""
    stop = threading.Event()
    statuses = Counter[int]()

    def repeat(number: int) -> None:
        while not stop.is_set():
            statuses[action(number).status] += 1

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(repeat, number) for number in range(CLIENTS)]
        try:
            yield statuses
        finally:
            stop.set()
    for client in clients:
        client.result()


def orders(members: Cluster, seconds: int) -> Iterator[str]:
    leader = members.leader()
    options = (f"--endpoint={leader.address.endpoint}", f"--secret={SECRET}")
    only = ("--transaction=orders.new_order", "--transaction=orders.payment")
    run_program("workload", "run", "orders", f"--duration={seconds}s", *options, *only)
    used = totals(leader, "NewOrder.create")
    yield f"{used['calls']} orders, {used['evaluations'] / used['calls']:.3f} evaluations each"


def invoices(members: Cluster, seconds: int) -> Iterator[str]:
    leader = members.leader()
    for lines in (50, 400, 1600, 4000):
        text = INVOICE % lines
        before = totals(leader, "invoice")
        with repeating(lambda _, text=text: send(leader, text)) as statuses:  # type: ignore[misc]
            time.sleep(seconds / 2)
        used = totals(leader, "invoice") - before
        yield (
            f"{lines} lines: {dict(statuses)}, {used['evaluations'] / used['calls']:.3f} "
            f"evaluations each, {1e6 * used['cpu_s'] / used['calls'] / lines:.0f} us for a line"
        )


def reports(members: Cluster, seconds: int) -> Iterator[str]:
    leader = members.leader()
    key = send(leader, 'Key.create({ role: "server" }).secret').data
    report = f"Set.sequence(0, 100000).forEach(_ => {REPORT})"
    with ThreadPoolExecutor() as pool:
        for _ in range(2):
            pool.submit(send, leader, report, key, seconds)
        time.sleep(seconds / 2)
        for name, text in BESIDE_REPORTS.items():
            began_s = time.monotonic()
            status = send(leader, text, key, timeout_s=5).status
            yield f"{name}: HTTP {status} after {time.monotonic() - began_s:.2f} s"


def visitor(members: Cluster, seconds: int) -> Iterator[str]:
    """Each client of the visitor has an account. Another user sends the small reads."""
    leader = members.leader()
    create = "Token.create({ document: Item(%d) }).secret"
    user, *accounts = [send(leader, create % (1 + n)).data for n in range(1 + CLIENTS)]
    before = totals(leader, "fold")
    for _ in range(10):
        send(leader, COMPUTE % 10_000)
    per_ms = int(100 / (totals(leader, "fold") - before)["cpu_s"])
    names = itertools.count()
    attacks: dict[str, Callable[[], str]] = {
        "45 ms": lambda: COMPUTE % (45 * per_ms),
        "45 ms, new shapes": lambda: f"let v{next(names)} = 1; {COMPUTE % (45 * per_ms)}",
        "12 ms, new shapes": lambda: f"let v{next(names)} = 1; {COMPUTE % (12 * per_ms)}",
        "large results": lambda: f"let v{next(names)} = 1; {LARGE_RESULT}",
        "90 ms, new shapes": lambda: f"let v{next(names)} = 1; {COMPUTE % (90 * per_ms)}",
    }
    for name, text_of in attacks.items():

        def attack(number: int, text_of: Callable[[], str] = text_of) -> Response:
            return send(leader, text_of(), accounts[number])

        with repeating(attack) as statuses:
            times_s = percentiles(small_reads_s(leader, user, seconds))
        yield (
            f"{name}: {dict(statuses)}, small reads p50 {1000 * times_s[49]:.0f} ms, "
            f"p99 {1000 * times_s[98]:.0f} ms"
        )


def small_reads_s(member: MemberProcess, secret: str, seconds: int) -> list[float]:
    """Return the latencies of 20 reads a second, which are sent however slow the responses are."""

    def read() -> float:
        began_s = time.monotonic()
        assert send(member, 'Item.byId("7")!.n', secret).data == 7
        return time.monotonic() - began_s

    reads = []
    with ThreadPoolExecutor(64) as pool:
        for _ in range(20 * seconds):
            reads.append(pool.submit(read))
            time.sleep(0.05)
    return [each.result() for each in reads]


PARTS = {"orders": orders, "invoices": invoices, "reports": reports, "visitor": visitor}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--millicores", type=int, nargs="+", default=[250, 0], help="0 is no limit")
    parser.add_argument("--seconds", type=int, default=20, help="the length of each step")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    options = parser.parse_args()
    for millicores in options.millicores:
        print(f"{millicores}m CPU" if millicores else "No CPU limit")
        with loaded_cluster(millicores) as members:
            for text in SETUP:
                assert send(members.leader(), text).status == 200
            term = members.leader().status()["term"]
            for name in options.only:
                for line in PARTS[name](members, options.seconds):
                    print(f"  {name}: {line}", flush=True)
            print(f"  elections: {members.leader().status()['term'] - term}")


if __name__ == "__main__":
    main()
