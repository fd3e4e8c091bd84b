"""Event feeds and streams through the official drivers, on every member and across restarts."""

import signal
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
from fauna import fql
from fauna.client import Client, FeedOptions, StreamOptions
from fauna.errors import FaunaError
from fauna.http.httpx_client import HTTPXClient
from fauna.query import EventSource
from fauna.query.models import Module

from support.process.cluster import SECRET, TIMEOUT_S, Cluster, MemberProcess, cluster, wait_until
from support.process.javascript import run_script

pytestmark = pytest.mark.process
EVERY_MEMBER = pytest.mark.parametrize("number", [1, 2, 3])
RETRY_OPTIONS = StreamOptions(max_attempts=200, max_backoff=1)


class CollectionClient:
    """A driver connected to one member. `${items}` is the collection `name`."""

    def __init__(self, member: MemberProcess, name: str) -> None:
        self.endpoint = member.address.endpoint
        self.client = Client(endpoint=self.endpoint, secret=SECRET)
        self.items = Module(name)

    def query(self, text: str, **values: Any) -> Any:
        return self.client.query(fql(text, items=self.items, **values)).data

    def source(self, text: str = "${items}.all().eventSource()") -> EventSource:
        source: EventSource = self.query(text)
        return source


class Listener:
    """Reads a stream in a thread and collects its `events`.

    It has its own connection pool and closes the stream in its own thread. Otherwise the garbage
    collector could finalize a stream while the shared pool's lock is held, and deadlock.
    """

    def __init__(
        self, endpoint: str, source: EventSource, options: StreamOptions, secret: str = SECRET
    ) -> None:
        self.events: list[Any] = []
        self.error: Exception | None = None
        http_client = HTTPXClient(httpx.Client(timeout=httpx.Timeout(None, connect=5.0)))
        client = Client(endpoint=endpoint, secret=secret, http_client=http_client)
        self._stream = client.stream(source, options)
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            with self._stream as stream:
                self.events.extend(iter(stream))
        except Exception as error:  # noqa: BLE001 - the test inspects it
            self.error = error.with_traceback(None)

    def wait_for(self, count: int) -> list[Any]:
        """Return the events once there are `count`. The timeout starts again at each new event."""

        def has_more_than(received: int) -> bool:
            assert self.error is None, self.error
            return len(self.events) > received

        while (received := len(self.events)) < count:
            wait_until(partial(has_more_than, received), f"event {received + 1} of {count} arrives")
        assert self.error is None, self.error
        return self.events


def summarize(events: Iterator[Any] | list[Any]) -> list[tuple[str, int]]:
    return [(event["type"], event["data"]["n"]) for event in events]


@pytest.fixture
def connect(
    shared_cluster: Cluster, request: pytest.FixtureRequest
) -> Callable[[int], CollectionClient]:
    """Create a collection and return a function that connects to it through a given member."""
    name = "S" + str(abs(hash(request.node.name)))
    CollectionClient(shared_cluster[1], name).query("Collection.create({name: ${name}})", name=name)
    return lambda number: CollectionClient(shared_cluster[number], name)


@EVERY_MEMBER
def test_feed_returns_every_event_once(
    connect: Callable[[int], CollectionClient], number: int
) -> None:
    """Events are available on any member as soon as another has acknowledged the write."""
    local, remote = connect(number), connect(number % 3 + 1)
    source = local.source()
    remote.query("Set.sequence(0, 5).forEach(n => ${items}.create({n: n}))")
    remote.query("${items}.where(.n == 2).first()!.update({n: 22})")
    pages = list(local.client.feed(source, FeedOptions(page_size=2)))

    expected = [("add", n) for n in range(5)] + [("update", 22)]
    assert expected == [event for page in pages for event in summarize(iter(page))]
    assert [2, 2, 2] == [len(page) for page in pages]
    remote.query("${items}.where(.n == 4).first()!.delete()")
    rest = local.client.feed(source, FeedOptions(cursor=pages[-1].cursor)).flatten()
    assert [("remove", 4)] == summarize(rest)


@EVERY_MEMBER
def test_stream_delivers_writes_made_through_other_members(
    connect: Callable[[int], CollectionClient], number: int
) -> None:
    """It first replays the events since the source was created, then delivers new ones."""
    local, remote = connect(number), connect(number % 3 + 1)
    source = local.source("${items}.where(.n < 50).eventSource()")
    remote.query("${items}.create({n: 0}); ${items}.create({n: 100})")
    listener = Listener(local.endpoint, source, StreamOptions())
    listener.wait_for(1)
    remote.query("${items}.where(.n == 0).first()!.update({n: 1})")
    remote.query("${items}.where(.n == 1).first()!.update({n: 70})")
    remote.query("${items}.where(.n == 100).first()!.update({n: 2})")

    expected = [("add", 0), ("update", 1), ("remove", 1), ("add", 2)]
    assert expected == summarize(listener.wait_for(4))


@EVERY_MEMBER
def test_javascript_driver_feeds_and_streams(shared_cluster: Cluster, number: int) -> None:
    """The JavaScript driver uses HTTP/2."""
    script = Path(__file__).parents[2] / "support/process/streams.cjs"
    endpoint = shared_cluster[number].address.endpoint
    completed = run_script(script, endpoint, f"Streams{number}", timeout_s=2 * TIMEOUT_S)

    assert ("feed\nstream\nrefusals\n", 0) == (completed.stdout, completed.returncode), (
        completed.stderr
    )


def test_evaluation_error_ends_only_the_affected_stream(
    connect: Callable[[int], CollectionClient],
) -> None:
    local = connect(1)
    source = local.source("${items}.all().map(i => 10 / i.n).eventSource()")
    healthy = Listener(local.endpoint, local.source(), StreamOptions())
    failing = Listener(local.endpoint, source, StreamOptions())
    local.query("${items}.create({n: 5})")
    failing.wait_for(1)
    local.query("${items}.create({n: 0})")
    wait_until(lambda: failing.error, "the error reaches the driver")

    assert isinstance(failing.error, FaunaError)
    assert "divide_by_zero" == failing.error.code
    assert [("add", 5), ("add", 0)] == summarize(healthy.wait_for(2))


def test_deleting_key_ends_its_stream_at_next_event(
    connect: Callable[[int], CollectionClient],
) -> None:
    local = connect(3)
    secret = local.query('Key.create({role: "server"}).secret')
    listener = Listener(local.endpoint, local.source(), StreamOptions(), secret)
    local.query("${items}.create({n: 1})")
    listener.wait_for(1)
    local.query("Key.all().forEach(key => key.delete())")
    local.query("${items}.create({n: 2})")
    wait_until(lambda: listener.error, "the error reaches the driver")

    assert isinstance(listener.error, FaunaError)
    assert "permission_loss" == listener.error.code
    assert [("add", 1)] == summarize(listener.events)


def test_stream_replays_at_most_128_events(connect: Callable[[int], CollectionClient]) -> None:
    """Feeds have no such limit."""
    local = connect(2)
    source = local.source()
    local.query("Set.sequence(0, 128).forEach(n => ${items}.create({n: n}))")
    enough = Listener(local.endpoint, source, StreamOptions())
    assert 128 == len(enough.wait_for(128))
    local.query("${items}.create({n: 128})")
    many = Listener(local.endpoint, source, StreamOptions())
    wait_until(lambda: many.error, "the error reaches the driver")

    assert isinstance(many.error, FaunaError)
    assert "stream_replay_volume_exceeded" == many.error.code
    assert 129 == len(list(local.client.feed(source).flatten()))


def test_stream_survives_a_large_transaction_and_resumes_within_it(
    connect: Callable[[int], CollectionClient],
) -> None:
    local = connect(2)
    source = local.source()
    live = Listener(local.endpoint, source, StreamOptions())
    local.query("${items}.create({n: -1})")
    live.wait_for(1)
    local.query("Set.sequence(0, 4200).forEach(n => ${items}.create({n: n}))")
    local.query("${items}.create({n: 4200})")

    events = live.wait_for(4202)
    assert [("add", n) for n in range(-1, 4201)] == summarize(events)
    resumed = Listener(local.endpoint, source, StreamOptions(cursor=events[3900]["cursor"]))
    assert summarize(events[3901:]) == summarize(resumed.wait_for(301))


@pytest.mark.extended
@pytest.mark.parametrize("count", [5_000, 50_000])
@pytest.mark.parametrize("is_limited", [False, True])
def test_stream_delivers_a_large_update_once_although_its_member_is_killed(
    count: int, is_limited: bool
) -> None:
    """The collection keeps no history. The limited role can read every second document."""
    with cluster(3) as members:
        leader, (victim, _) = members.leader(), members.followers()
        for text in (
            "Collection.create({ name: 'D', history_days: 0 })",
            f"Set.sequence(0, {count}).forEach(n => D.create({{ id: n, n: n }}))",
            """Role.create({ name: "even",
              privileges: { resource: "D", actions: { read: "d => d.n % 2 == 0" } } })""",
        ):
            assert 200 == leader.query(text, TIMEOUT_S).status
        secret = leader.query("Key.create({ role: 'even' }).secret").data if is_limited else SECRET
        source = Client(endpoint=victim.address.endpoint, secret=secret).query(
            fql("D.all().map(d => { n: d.n, changed: d.changed }).eventSource()")
        )
        listener = Listener(victim.address.endpoint, source.data, RETRY_OPTIONS, secret)
        assert leader.query("D(0)!.update({ changed: false }).id").data
        listener.wait_for(1)
        update = "D.all().forEach(.update({ changed: true }))"
        assert 200 == leader.query(update, TIMEOUT_S).status
        assert leader.query("D.create({ n: -2 }).id").data
        listener.wait_for(count // 10)
        victim.kill()
        assert len(listener.events) < count // (1 + is_limited)
        victim.start()

        updates = [("update", n) for n in (0, *range(0, count, 1 + is_limited))]
        assert [*updates, ("add", -2)] == summarize(listener.wait_for(len(updates) + 1))


def test_stream_resumes_after_member_restart() -> None:
    """The driver reconnects with its cursor, and no event is lost or duplicated."""
    with cluster(3) as members:
        victim = members.followers()[0]
        others = [member for member in members.members if member is not victim]
        writer, reader = CollectionClient(others[0], "D"), CollectionClient(victim, "D")
        writer.query('Collection.create({name: "D"})')
        listener = Listener(reader.endpoint, reader.source(), RETRY_OPTIONS)
        shutdowns: list[Callable[[], None]] = [victim.kill, partial(stop, victim), victim.kill]
        for number, shut_down in enumerate(shutdowns):
            first = number * WRITES_PER_ROUND
            thread = threading.Thread(
                target=write, args=(writer, range(first, first + WRITES_PER_ROUND))
            )
            thread.start()
            listener.wait_for(first + WRITES_PER_ROUND // 4)
            shut_down()
            thread.join(TIMEOUT_S)
            victim.start()
            listener.wait_for(first + WRITES_PER_ROUND)

        assert [("add", n) for n in range(3 * WRITES_PER_ROUND)] == summarize(listener.events)


WRITES_PER_ROUND = 80  # must stay below the replay limit of 128 events


def write(writer: CollectionClient, numbers: range) -> None:
    for number in numbers:
        writer.query("${items}.create({n: ${n}})", n=number)


def stop(member: MemberProcess) -> None:
    member.signal(signal.SIGTERM)
    assert 0 == member.exit_code()
