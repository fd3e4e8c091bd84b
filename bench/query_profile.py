"""Low-noise benchmark and profiler of the CPU time per query, without sockets.

    make bench NAME=query_profile ARGS="[--tree TREE] [--profile]"

Three members run round-robin in one thread. The HTTP parser, peer framing, Raft, WAL encoding and
LMDB are the production code, but there is no TLS, no fdatasync and no other thread. The run is
divided into slices, and the result is the minimum CPU time per query of any slice, because other
load on the machine can only increase it. This detects changes of a few percent, which benchmarks
with real processes cannot.
"""

import argparse
import asyncio
import gc
import itertools
import json
import random
import signal
import sys
import tempfile
import time
from collections import Counter, deque
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import FrameType
from typing import Any

ROOT = Path(__file__).parent.parent
TREE = Path(sys.argv[sys.argv.index("--tree") + 1]).resolve() if "--tree" in sys.argv else ROOT
sys.path[:0] = [str(TREE / "tests"), str(TREE / "database")]

from faunadb.api.auth.header import Authenticator  # noqa: E402 - --tree sets the path
from faunadb.api.auth.jwks import KeySets  # noqa: E402
from faunadb.api.endpoints.streams import Streams  # noqa: E402
from faunadb.api.limits import Limits  # noqa: E402
from faunadb.api.routes import Routes  # noqa: E402
from faunadb.api.transport.http1 import Http1  # noqa: E402
from faunadb.api.transport.intake import Intake  # noqa: E402
from faunadb.api.transport.server import HttpServer  # noqa: E402, F401 - import as the server does
from faunadb.api.transport.server_state import ServerState  # noqa: E402
from faunadb.disk.lmdb_engine import LmdbEngine  # noqa: E402
from faunadb.disk.wal.format import Append, FrameFlag, FrameKind, encode_data, encode_frame  # noqa: E402
from faunadb.net import frames  # noqa: E402
from faunadb.node.member import TICK_S  # noqa: E402
from faunadb.node.tenants.budget import MemoryBudget  # noqa: E402
from faunadb.raft.entries import HardState, MemberId  # noqa: E402
from faunadb.raft.events import Write  # noqa: E402
from faunadb.raft.messages import decode_message, encode_message  # noqa: E402
from support.node.cluster import Cluster, Host, HostDatabase  # noqa: E402

DOCUMENTS_COUNT = 1000
SHOWN_MAX = 90
TEXT = "v" * 256
CREATE_COLLECTION = (
    'Collection.create({name: "Bench", indexes: {byKey: {terms: [{field: ".key"}]}}})'
)


def request(template: list[object]) -> bytes:
    body = json.dumps({"query": {"fql": template}}, separators=(",", ":")).encode()
    head = (
        "POST /query/1 HTTP/1.1\r\nhost: bench\r\nauthorization: Bearer secret\r\n"
        f"x-format: tagged\r\ncontent-length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body


def writes() -> Iterator[bytes]:
    for _ in itertools.count():
        key = {"value": {"@int": str(random.randrange(10**9))}}
        yield request(["Bench.create({key: ", key, ", text: ", {"value": TEXT}, "}).id"])


def reads() -> Iterator[bytes]:
    for _ in itertools.count():
        value = {"value": str(random.randrange(DOCUMENTS_COUNT) + 1)}
        yield request(["Bench.byId(", value, ")!.text"])


WORKLOADS = {"write": writes, "read": reads}


class Client:
    """A closed-loop client on one connection. It stands in for the asyncio transport."""

    def __init__(self, server_state: ServerState) -> None:
        transport: Any = self
        self.intake = Intake(server_state.input, transport, lambda: None)
        self.intake.parser = self.http = Http1(server_state, transport, self.intake, lambda _: None)
        self.responses = 0
        self.idle = True

    def write(self, data: bytes) -> None:
        assert data.startswith(b"HTTP/1.1 200"), data
        self.responses += 1
        self.idle = True

    def is_closing(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return 0


class Links:
    """In-memory peer connections of one member, which batch frames as `net.channel` does."""

    def __init__(self, host: Host, cluster: Cluster) -> None:
        self.host, self.cluster = host, cluster
        self.inbox: deque[tuple[int, bytes]] = deque()
        self.out: dict[int, list[bytes]] = {}
        self.readers: dict[int, frames.FrameReader] = {}
        sender: Any = host
        sender.send, sender.send_node = self.send, self.send_node
        host.member._effects._peers = self  # noqa: SLF001
        host.member._messenger._peers = self  # noqa: SLF001

    def set_peers(self, configuration: Any) -> None:
        pass

    def send(self, to: int, message: Any) -> None:
        body = encode_message(message)
        self.out.setdefault(to, []).append(frames.encode_frame(frames.FrameType.MESSAGE, body))

    def send_node(self, to: int, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:  # noqa: ARG002
        block = frames.encode_frame(frames.FrameType.NODE, bytes((kind,)) + body)
        self.out.setdefault(to, []).append(block)
        return True

    def flush(self, all_links: "Mapping[MemberId, Links]") -> None:
        out, self.out = self.out, {}
        for to, blocks in out.items():
            all_links[MemberId(to)].inbox.append((self.host.id, b"".join(blocks)))

    def deliver(self) -> None:
        member = self.host.member
        while self.inbox:
            sender, block = self.inbox.popleft()
            reader = self.readers.get(sender)
            if reader is None:
                reader = self.readers[sender] = frames.FrameReader()
                reader.body_bytes_max = frames.FRAME_BYTES_MAX
            for frame in reader.feed(block):
                if frame.kind is frames.FrameType.MESSAGE:
                    member.received(self.cluster.nonce(sender), decode_message(frame.body))
                else:
                    member.received_node_message(MemberId(sender), frame.body[0], frame.body[1:])


class FakeLog:
    """Encodes frames as the WAL thread does and reports them as durable in the next step."""

    def __init__(self, host: Host) -> None:
        self.waiting: list[Write] = []
        self.hard_state = HardState()
        self.written = 0
        member: Any = host.member
        member._effects._log = member._log = self  # noqa: SLF001

    def submit(self, write: Any) -> None:
        self.waiting.append(write)

    def compact(self, through: int) -> None:
        pass

    def oldest_sync_age_s(self) -> float:
        return 0.0

    def sync(self, host: Host) -> None:
        if not self.waiting:
            return
        batch, self.waiting = self.waiting, []
        for write in batch:
            self.hard_state = write.hard_state or self.hard_state
        payload = encode_data(self.hard_state, [Append(w.entries) for w in batch if w.entries])
        block, _ = encode_frame(FrameKind.DATA, FrameFlag.JOINED, 1, payload, 7)
        self.written += len(block)
        host.member.persisted(batch[-1].token)


class Sampler:
    """Sampling profiler that fires every millisecond of CPU time.

    cProfile is not used because its overhead exaggerates the cost of function calls.
    """

    def __init__(self) -> None:
        self.self_counts: Counter[str] = Counter()  # samples in the function itself
        self.total_counts: Counter[str] = Counter()  # samples in the function or its callees
        self.total = 0
        self.enabled = False
        signal.signal(signal.SIGPROF, self._sample)
        signal.setitimer(signal.ITIMER_PROF, 0.001, 0.001)

    def _sample(self, _number: int, frame: FrameType | None) -> None:
        if not self.enabled or frame is None:
            return
        self.total += 1
        self.self_counts[_name(frame)] += 1
        seen = set()
        while frame is not None:
            seen.add(_name(frame))
            frame = frame.f_back
        self.total_counts.update(seen)

    def show(self) -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        for title, counts in (
            ("self time", self.self_counts),
            ("including callees", self.total_counts),
        ):
            print(title)
            for name, count in counts.most_common(SHOWN_MAX):
                print(f"{100 * count / self.total:6.1f} %  {name}")


def _name(frame: FrameType) -> str:
    code = frame.f_code
    return f"{Path(code.co_filename).name}:{code.co_firstlineno} {code.co_qualname}"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--tree", type=Path, help="measure this checkout instead")
    parser.add_argument("--work", choices=WORKLOADS, default="write")
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--slices", type=int, default=80, help="number of slices to measure")
    parser.add_argument("--steps", type=int, default=10, help="event-loop iterations per slice")
    parser.add_argument("--profile", action="store_true", help="print the most expensive functions")
    parser.add_argument(
        "--only", choices=("leader", "followers"), help="profile only these members"
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        asyncio.run(run(options, Path(folder)))


class Bench:
    """Three members and their clients. `step` runs one event-loop iteration of one member."""

    def __init__(self, folder: Path, clients: int, requests: Iterator[bytes]) -> None:
        def make_engine(member: int) -> LmdbEngine:
            (folder / str(member)).mkdir()
            return LmdbEngine(folder, str(member))

        self.cluster = cluster = Cluster(3, make_kv=make_engine)
        self.leader = cluster.elect()
        self.leader.data(CREATE_COLLECTION)
        for n in range(1, DOCUMENTS_COUNT + 1):
            self.leader.data(f"Bench.create({{id: {n}, text: 'v'}}).id")
        cluster.tick(10)
        self.hosts = [self.leader, *cluster.others(self.leader)]
        self.links = {host.id: Links(host, cluster) for host in self.hosts}
        self.logs = {host.id: FakeLog(host) for host in self.hosts}
        server_states = [make_server_state(host) for host in self.hosts]
        self.clients: dict[int, list[Client]] = {host.id: [] for host in self.hosts}
        for _, (host, server_state) in zip(
            range(clients),
            itertools.cycle(zip(self.hosts, server_states, strict=True)),
            strict=False,
        ):
            self.clients[host.id].append(Client(server_state))
        self.requests = requests
        self.spent_s = {host.id: 0.0 for host in self.hosts}

    @property
    def responses(self) -> int:
        return sum(client.responses for group in self.clients.values() for client in group)

    def step(self, host: Host, *, ticks: bool) -> None:
        start_s = time.process_time()
        if ticks:
            host.member.tick()
        for client in self.clients[host.id]:
            if client.idle:
                client.idle = False
                client.http.feed(next(self.requests))
        self.links[host.id].deliver()
        self.logs[host.id].sync(host)
        host.member.flush_batch()
        self.links[host.id].flush(self.links)
        self.spent_s[host.id] += time.process_time() - start_s


def make_server_state(host: Host) -> ServerState:
    database: Any = HostDatabase(host)  # implements only the methods that the benchmark reaches
    limits = Limits()
    return ServerState(
        Routes(
            database, Authenticator("secret"), Streams(database, limits), KeySets(time.monotonic)
        ),
        limits,
        MemoryBudget(),
        time.monotonic,
    )


async def run(options: argparse.Namespace, folder: Path) -> None:
    requests = WORKLOADS[options.work]()
    pool = [next(requests) for _ in range(20_000)]
    bench = Bench(folder, options.clients, itertools.cycle(pool))
    sampler = Sampler() if options.profile else None
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 20, 50)
    slices = [measure(bench, sampler, options) for _ in range(options.slices)]
    best, median = min(slices), sorted(slices)[len(slices) // 2]
    print(
        f"{options.work}, {options.clients} clients: {best[0]:.1f} µs, the leader {best[1]:.1f}; "
        f"median {median[0]:.1f} and {median[1]:.1f}; "
        f"{best[2] / options.steps:.1f} responses per step"
    )
    if sampler is not None:
        sampler.show()


def measure(
    bench: Bench, sampler: Sampler | None, options: argparse.Namespace
) -> tuple[float, float, int]:
    """Run one slice. Return the total and the leader's µs per response, and the response count."""
    before, responses_before = dict(bench.spent_s), bench.responses
    ticks_every = 2 if options.clients > 8 else 14  # steps per tick, as on real members
    for n in range(options.steps):
        bench.cluster.now_s += TICK_S / ticks_every
        for host in bench.hosts:
            is_leader = host is bench.leader
            if sampler is not None:
                sampler.enabled = options.only is None or (options.only == "leader") == is_leader
            bench.step(host, ticks=n % ticks_every == 0)
    responses = max(1, bench.responses - responses_before)
    cpu_us = {n: (spent_s - before[n]) * 1e6 / responses for n, spent_s in bench.spent_s.items()}
    return sum(cpu_us.values()), cpu_us[bench.leader.id], responses


if __name__ == "__main__":
    main()
