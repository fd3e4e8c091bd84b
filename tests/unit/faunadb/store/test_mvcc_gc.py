"""Removal takes only what no snapshot from the horizon on can see."""

from hypothesis import example, given, settings
from hypothesis import strategies as st

from faunadb.model.codec import RemoveVersions
from faunadb.model.values import Time
from faunadb.state_machine import describe, state_hash_of
from faunadb.store.horizon import DAY_US, HISTORY_MIN_US
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.mvcc_gc import (
    QUERY_US_MAX,
    REST_US,
    VISITED_AT_ONCE_MAX,
    VISITED_BYTES_MAX,
    RemovalPlanner,
)
from support.store import World, collection, deleting, putting

COLL = collection(("by_n", ["n"], ["n"]))
MINUTE_US = 60_000_000
KEPT_US = HISTORY_MIN_US + QUERY_US_MAX  # who began before it could be read may still read


def picture(world: World, at: int) -> list[tuple[bytes, bytes]]:
    with world.kv.read() as reader:
        found = mvcc.scan_newest(reader, keys.DOCUMENTS, keys.successor(keys.INDEXES), at)
        return [(version.prefix, version.raw) for version in found if version.live_at(at)]


@settings(max_examples=150, deadline=None)
@given(
    st.lists(
        st.tuples(
            st.integers(1, 3),
            st.one_of(st.none(), st.integers(0, 2)),
            st.one_of(st.none(), st.integers(1, 30)),
        ),
        max_size=12,
    ),
    st.integers(0, 30),
    st.integers(1, 40),
)
@example([(1, 0, None), (1, None, None)], 4, 1)
def test_nothing_that_can_be_read_goes(
    operations: list[tuple[int, int | None, int | None]], horizon: int, keys_max: int
) -> None:
    """Snapshots from the horizon on are the same after a removal; old ones are gone in the end."""
    world = World()
    times = []
    for doc_id, number, ttl in operations:
        until = None if ttl is None else Time.from_micros(world.now_us + ttl)
        if number is None:
            world.run(deleting(COLL, doc_id))
        else:
            world.run(putting(COLL, doc_id, {"n": number}, until))
        times.append(world.now_us)
    at = 2_000_000_000_000_000 + horizon
    later = [at, *(time for time in times if time >= at), at + 10_000]
    before = [picture(world, time) for time in later]
    for _ in range(60):
        world.append(RemoveVersions(keys.DOCUMENTS, b"j", at, keys_max))
        world.apply()
    assert before == [picture(world, time) for time in later]
    with world.kv.read() as reader:
        assert state_hash_of(reader) == describe(reader).state_hash
        if keys_max == 40:
            for key, raw in reader.scan(keys.DOCUMENTS, b"j"):
                assert keys.ts_of(key) > at or mvcc.is_live(raw, at)


def run_planner(world: World, planner: RemovalPlanner, rounds: int) -> int:
    """Go round; return how many commands were needed."""
    commands = 0
    for _ in range(rounds):
        with world.kv.read() as reader:
            command = planner.next(reader, world.now_us)
        if command is not None:
            assert command.keys_max == VISITED_AT_ONCE_MAX, "the documents are small"
            world.append(command)
            world.apply()
            commands += 1
    return commands


def planner_of(world: World) -> RemovalPlanner:
    return RemovalPlanner(world.schemas.at)


def versions(world: World, coll: int) -> int:
    head = keys.collection_prefix(0, coll)
    return sum(key.startswith(head) for key in world.kv.pairs)


def test_history_goes_after_its_time_and_not_before() -> None:
    """15 minutes, or the collection's days longer; the present version stays."""
    world = World()
    short = world.define(1024, {"name": "Short", "indexes": {"by_n": {"terms": ["n"]}}})
    long = world.define(1025, {"name": "Long", "history_days": 1})
    for number in range(4):
        world.run(putting(short, 1, {"n": number}))
        world.run(putting(long, 1, {"n": number}))
    planner = planner_of(world)
    world.now_us += KEPT_US - MINUTE_US
    assert 0 == run_planner(world, planner, 10)
    world.now_us += 2 * MINUTE_US
    assert 0 < run_planner(world, planner, 10)
    assert (1, 4) == (versions(world, 1024), versions(world, 1025))
    assert 1 == sum(key.startswith(keys.INDEXES) for key in world.kv.pairs)
    world.now_us += DAY_US
    assert 0 < run_planner(world, planner, 10)
    assert (1, 1) == (versions(world, 1024), versions(world, 1025))
    assert 0 == run_planner(world, planner, 20)
    assert {"n": 3} == getattr(world.view().get(1025, 1), "data", None)


def test_a_slow_disk_makes_slices_short_and_history_goes_all_the_same() -> None:
    """A thousand keys that all come from the disk held the leader's loop until it was deposed."""
    world = World()
    coll = world.define(1024, {"name": "Thing"})
    for number in range(12):
        world.run(putting(coll, 1 + number % 3, {"n": number}))
    world.run(deleting(coll, 2))
    world.now_us += KEPT_US
    planner, before = planner_of(world), picture(world, world.now_us)
    for _ in range(200):
        world.now_us += REST_US
        with world.kv.read() as reader:
            command = planner.next(reader, world.now_us, is_late=lambda: True)
        if command is not None:
            assert 2 == command.keys_max
            world.append(command)
            world.apply()

    assert before == picture(world, world.now_us)
    assert 2 == versions(world, 1024)


def test_what_belongs_to_a_dropped_collection_goes_altogether() -> None:
    """Documents and entries go after 15 minutes, then the numbers are free again."""
    world = World()
    coll = world.define(1024, {"name": "Thing", "indexes": {"by_n": {"terms": ["n"]}}})
    world.run(lambda view: view.put(coll, 1, {"n": 1}, None))
    world.run(lambda view: view.delete_definition(1, 1024))
    planner = planner_of(world)
    assert 0 == run_planner(world, planner, 10)
    world.now_us += KEPT_US + MINUTE_US
    run_planner(world, planner, 10)
    assert not [key for key in world.kv.pairs if key[:1] in b"di" and b"\x04\x00" == key[7:9]]
    assert 0 == versions(world, 1024)
    assert 32768 == world.view().next_index_id()


def test_who_began_before_a_collection_was_dropped_reads_all_of_it() -> None:
    """A long query goes on at its snapshot, whatever the age of the documents; so does an index."""
    world = World()
    indexes = {"by_n": {"terms": ["n"]}}
    coll = world.define(1024, {"name": "Thing", "indexes": indexes})
    other = world.define(1025, {"name": "Other", "indexes": indexes})
    for each in (coll, other):
        world.run(putting(each, 1, {"n": 1}))
    world.now_us += DAY_US
    began = world.now_us
    before = picture(world, began)
    world.run(lambda view: view.delete_definition(1, 1024))
    world.define(1025, {"name": "Other"})
    planner = planner_of(world)
    world.now_us += KEPT_US - MINUTE_US
    run_planner(world, planner, 20)
    assert before == picture(world, began)
    world.now_us += 2 * MINUTE_US
    run_planner(world, planner, 20)
    assert 0 == versions(world, 1024)
    assert 0 == sum(key.startswith(keys.INDEXES) for key in world.kv.pairs)


def test_many_versions_of_one_document_go_in_slices() -> None:
    """A thing with more versions than a slice holds is worked off, and the walk goes on."""
    world = World()
    coll = world.define(1024, {"name": "Thing"})
    for number in range(2500):
        world.run(putting(coll, 1, {"n": number}), apply=False)
    world.run(putting(coll, 2, {"n": 0}), apply=False)
    world.run(putting(coll, 2, {"n": 1}), apply=False)
    world.apply()
    world.now_us += KEPT_US + MINUTE_US
    planner = planner_of(world)
    run_planner(world, planner, 20)
    assert 0 == run_planner(world, planner, 5), "it rests after a round"
    world.now_us += REST_US
    run_planner(world, planner, 20)
    assert 2 == versions(world, 1024)


def test_of_large_documents_few_are_looked_at_at_once() -> None:
    """Whoever reads a thousand of them in one go reads for seconds, and leads no more."""
    world, looked_at = World(), []
    coll = world.define(1024, {"name": "Thing"})
    for number in range(30):
        for text in ("old", "new"):
            large = {"text": text * (VISITED_BYTES_MAX // 9)}
            world.run(putting(coll, number, large), apply=False)
    world.apply()
    world.now_us += KEPT_US + MINUTE_US
    planner = planner_of(world)
    for _ in range(40):
        with world.kv.read() as reader:
            command = planner.next(reader, world.now_us)
        if command is not None and command.start < keys.INDEXES:
            looked_at.append(command.keys_max)
            world.append(command)
            world.apply()

    assert 30 == versions(world, 1024)
    assert set(looked_at) <= {2, 3, 4, VISITED_AT_ONCE_MAX}
    assert VISITED_AT_ONCE_MAX not in looked_at[:-1]


def test_a_deletion_goes_with_all_that_it_hides() -> None:
    """A slice that ends among the hidden versions does not bring them back."""
    world = World()
    coll = world.define(1024, {"name": "Thing"})
    for number in range(VISITED_AT_ONCE_MAX + 500):
        world.run(putting(coll, 1, {"n": number}), apply=False)
    world.run(deleting(coll, 1), apply=False)
    world.apply()
    world.now_us += KEPT_US + MINUTE_US
    planner, before = planner_of(world), picture(world, world.now_us)
    for _ in range(10):
        run_planner(world, planner, 1)
        assert before == picture(world, world.now_us)
    assert 0 == versions(world, 1024)


def test_an_empty_state_needs_nothing() -> None:
    """The planner has nothing to say about nothing."""
    world = World()
    assert 0 == run_planner(world, planner_of(world), 3)
