"""Where a query's processor time goes, without sockets: `python -m bench.query_profile
[--profile]`.

Three members in one process and one thread, in turn: the HTTP front, frames, consensus, the log's
frames and LMDB are the product's; there is no TLS, no fdatasync and no other thread. The figure is
the *least* that a slice of the run needed for each query, because whoever else uses the machine can
only make it larger. It tells a change of a few percent, which figures of real members do not.

`--tree` measures another checkout, `--profile` prints the functions that take longest.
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

from faunadb.api.auth.header import Authenticator  # noqa: E402 - the paths come first
from faunadb.api.auth.jwks import KeySets  # noqa: E402
from faunadb.api.limits import Limits  # noqa: E402
from faunadb.api.routes import Routes  # noqa: E402
from faunadb.api.streams import Streams  # noqa: E402
from faunadb.api.transport.http1 import Http1  # noqa: E402
from faunadb.api.transport.server import Front  # noqa: E402, F401 - the front's own imports
from faunadb.api.transport.server_state import Hub  # noqa: E402
from faunadb.disk.lmdb_engine import LmdbEngine  # noqa: E402
from faunadb.disk.wal.format import Append, FrameFlag, FrameKind, encode_data, encode_frame  # noqa: E402
from faunadb.net import frames  # noqa: E402
from faunadb.node.member import TICK_S  # noqa: E402
from faunadb.raft.entries import HardState, MemberId  # noqa: E402
from faunadb.raft.events import Write  # noqa: E402
from faunadb.raft.messages import decode_message, encode_message  # noqa: E402
from support.node.cluster import Cluster, Host  # noqa: E402

DOCUMENTS_COUNT = 1000
SHOWN_MAX = 90
TEXT = "v" * 256
MADE = 'Collection.create({name: "Bench", indexes: {byKey: {terms: [{field: ".key"}]}}})'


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


WORK = {"write": writes, "read": reads}


class Client:
    """One connection; asks again once it was answered. Stands in for asyncio's transport."""

    def __init__(self, hub: Hub) -> None:
        transport: Any = self
        self.http = Http1(hub, transport, lambda _: None)
        self.answers = 0
        self.idle = True

    def write(self, data: bytes) -> None:
        assert data.startswith(b"HTTP/1.1 200"), data
        self.answers += 1
        self.idle = True

    def is_closing(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return 0


class Door:
    """The database as the front sees it."""

    def __init__(self, host: Host) -> None:
        self.submit = host.member.submit


class Links:
    """The frames of one member to the others, as `net.channel` joins them."""

    def __init__(self, host: Host, cluster: Cluster) -> None:
        self.host, self.cluster = host, cluster
        self.inbox: deque[tuple[int, bytes]] = deque()
        self.out: dict[int, list[bytes]] = {}
        self.readers: dict[int, frames.FrameReader] = {}
        sender: Any = host
        sender.send, sender.send_node = self.send, self.send_node
        host.member._perform._peers = self  # noqa: SLF001
        host.member._peers = self  # noqa: SLF001

    def set_peers(self, configuration: Any) -> None:
        pass

    def send(self, to: int, message: Any) -> None:
        body = encode_message(message)
        self.out.setdefault(to, []).append(frames.encode_frame(frames.Kind.MESSAGE, body))

    def send_node(self, to: int, kind: int, body: bytes) -> bool:
        block = frames.encode_frame(frames.Kind.NODE, bytes((kind,)) + body)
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
                if frame.kind is frames.Kind.MESSAGE:
                    member.received(self.cluster.nonce(sender), decode_message(frame.body))
                else:
                    member.received_node_message(MemberId(sender), frame.body[0], frame.body[1:])


class Log:
    """Encodes frames as the WAL's thread does; durable in the next turn."""

    def __init__(self, host: Host) -> None:
        self.waiting: list[Write] = []
        self.hard_state = HardState()
        self.written = 0
        member: Any = host.member
        member._perform._log = member._log = self  # noqa: SLF001

    def submit(self, write: Any) -> None:
        self.waiting.append(write)

    def cut(self, through: int) -> None:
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


class Samples:
    """Where the processor is, asked every millisecond of its time; cProfile makes calls dear."""

    def __init__(self) -> None:
        self.inside: Counter[str] = Counter()  # the function itself
        self.under: Counter[str] = Counter()  # it or what it calls
        self.total = 0
        self.on = False
        signal.signal(signal.SIGPROF, self._sample)
        signal.setitimer(signal.ITIMER_PROF, 0.001, 0.001)

    def _sample(self, _number: int, frame: FrameType | None) -> None:
        if not self.on or frame is None:
            return
        self.total += 1
        self.inside[_name(frame)] += 1
        seen = set()
        while frame is not None:
            seen.add(_name(frame))
            frame = frame.f_back
        self.under.update(seen)

    def show(self) -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        for title, counts in (("itself", self.inside), ("with calls", self.under)):
            print(title)
            for name, count in counts.most_common(SHOWN_MAX):
                print(f"{100 * count / self.total:6.1f} %  {name}")


def _name(frame: FrameType) -> str:
    code = frame.f_code
    return f"{Path(code.co_filename).name}:{code.co_firstlineno} {code.co_qualname}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tree", type=Path, help="another checkout")
    parser.add_argument("--work", choices=WORK, default="write")
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--slices", type=int, default=80)
    parser.add_argument("--turns", type=int, default=10, help="of each slice")
    parser.add_argument("--profile", action="store_true")
    parser.add_argument("--only", choices=("leader", "followers"), help="profile these")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        asyncio.run(run(options, Path(folder)))


class Bench:
    """Three members with their clients; `turn` lets one of them do what is there to do."""

    def __init__(self, folder: Path, clients: int, requests: Iterator[bytes]) -> None:
        def made(member: int) -> LmdbEngine:
            (folder / str(member)).mkdir()
            return LmdbEngine(folder, str(member))

        self.cluster = cluster = Cluster(3, make_kv=made)
        self.leader = cluster.elect()
        self.leader.data(MADE)
        for n in range(1, DOCUMENTS_COUNT + 1):
            self.leader.data(f"Bench.create({{id: {n}, text: 'v'}}).id")
        cluster.tick(10)
        self.hosts = [self.leader, *cluster.others(self.leader)]
        self.links = {host.id: Links(host, cluster) for host in self.hosts}
        self.logs = {host.id: Log(host) for host in self.hosts}
        hubs = [hub_of(host) for host in self.hosts]
        self.clients: dict[int, list[Client]] = {host.id: [] for host in self.hosts}
        for _, (host, hub) in zip(
            range(clients), itertools.cycle(zip(self.hosts, hubs, strict=True)), strict=False
        ):
            self.clients[host.id].append(Client(hub))
        self.requests = requests
        self.spent_s = {host.id: 0.0 for host in self.hosts}

    @property
    def answers(self) -> int:
        return sum(client.answers for group in self.clients.values() for client in group)

    def turn(self, host: Host, *, ticks: bool) -> None:
        began_s = time.process_time()
        if ticks:
            host.member.tick()
        for client in self.clients[host.id]:
            if client.idle:
                client.idle = False
                client.http.feed(next(self.requests))
        self.links[host.id].deliver()
        self.logs[host.id].sync(host)
        host.member.end_of_turn()
        self.links[host.id].flush(self.links)
        self.spent_s[host.id] += time.process_time() - began_s


def hub_of(host: Host) -> Hub:
    door: Any = Door(host)  # of the port no more than is asked for
    limits = Limits()
    return Hub(
        Routes(door, Authenticator("secret"), Streams(door, limits), KeySets(time.monotonic)),
        limits,
        time.monotonic,
    )


async def run(options: argparse.Namespace, folder: Path) -> None:
    asked = WORK[options.work]()
    pool = [next(asked) for _ in range(20_000)]
    bench = Bench(folder, options.clients, itertools.cycle(pool))
    samples = Samples() if options.profile else None
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 20, 50)
    slices = [measure(bench, samples, options) for _ in range(options.slices)]
    best, middle = min(slices), sorted(slices)[len(slices) // 2]
    print(
        f"{options.work}, {options.clients} clients: {best[0]:.1f} µs, the leader {best[1]:.1f}; "
        f"median {middle[0]:.1f} and {middle[1]:.1f}; {best[2] / options.turns:.1f} answers a turn"
    )
    if samples is not None:
        samples.show()


def measure(
    bench: Bench, samples: Samples | None, options: argparse.Namespace
) -> tuple[float, float, int]:
    """Run one slice; return µs for each answer, those of the leader, and the answers."""
    before, answered = dict(bench.spent_s), bench.answers
    ticks_every = 2 if options.clients > 8 else 14  # turns: about what real members have
    for n in range(options.turns):
        bench.cluster.now_s += TICK_S / ticks_every
        for host in bench.hosts:
            leads = host is bench.leader
            if samples is not None:
                samples.on = options.only is None or (options.only == "leader") == leads
            bench.turn(host, ticks=n % ticks_every == 0)
    answers = max(1, bench.answers - answered)
    took = {n: (spent_s - before[n]) * 1e6 / answers for n, spent_s in bench.spent_s.items()}
    return sum(took.values()), took[bench.leader.id], answers


if __name__ == "__main__":
    main()
