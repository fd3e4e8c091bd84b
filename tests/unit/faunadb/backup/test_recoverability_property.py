"""Random histories that test the promise: if the status says that data can be restored, it can.

1. A restore to a time that the status lists, and has checked since the last damage, gives the state
   that the cluster had at that time.
2. If such a status is Recoverable, the promised recovery point can be restored.
3. After the faults end, the cluster becomes recoverable without help. Only if archiving is off must
   a user delete a read point that fails authentication, which the status then names.

Damage counts as checked as docs/reference/backups.md describes it: a missing or truncated object
after the next check, a changed segment after all segments were read again, and a changed part of a
backup after a verification. A failure prints the history, which its seed reproduces.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from fauna_operator.controllers.archive.base_backups import BACKOFF_S_MAX
from fauna_operator.controllers.archive.reconciler import POLL_S
from fauna_operator.model.backups import KIND
from fauna_operator.model.objects import Manifest
from faunadb.backup.archive.archiver import READY_LAG_S
from faunadb.backup.archive_format import READ_POINT
from faunadb.backup.manifest import MANIFEST
from faunadb.backup.monitor.checker import INTERVAL_S, REPEATED_READS_MAX
from faunadb.backup.replay import parse_time
from faunadb.backup.stores.object_store import DAMAGED
from faunadb.cli.backup import commands
from faunadb.model.times import format_micros
from support.effort import sample, seeds
from support.k8s.fake_jobs import backup
from support.k8s.stores import store_spec
from support.recoverability.fakes import MemoryObjectStore, State, VirtualLoop, virtual_time
from support.recoverability.world import FAILURES, LIMITS, NAME, World

STEPS = 40
SEEDS = (8, 20, 37)  # tests/mutation/backups.py relies on these
REFUSED_FIRST_WRITE_SEED = 70620003  # The segment after a backup of an empty cluster is modified.
UNRECORDED_DAMAGE_SEED = 223462498  # The segment after a restore is damaged in a read-only store.
LAG_US = int((READY_LAG_S + LIMITS.poll_s) * 1e6)
WEIGHTS = {
    "write": 10,
    "wait": 5,
    "take_backup": 3,
    "delete_backup": 1,
    "begin_outage": 2,
    "end_outage": 4,
    "compact": 2,
    "remove_object": 2,
    "truncate_object": 1,
    "flip_bit": 2,
    "verify": 2,
    "toggle_archiving": 1,
    "change_prefix": 1,
    "restart": 1,
    "restore": 2,
    "recreate": 1,
}


class Events:
    """The events of a history, which are the methods in `WEIGHTS`."""

    def __init__(self, world: World, random: Random) -> None:
        self._world, self._random = world, random
        self._noticed_us = 0  # a check that begins later has noticed all damage but `_flipped`
        self._flipped: list[tuple[MemoryObjectStore, str]] = []  # parts that await a verification

    @property
    def is_checked(self) -> bool:
        """Whether the status comes from a check that has noticed all damage."""
        checked = self._world.status.get("backup", {}).get("checkedTime")
        store = self._world.store
        is_hidden = any(each is store and key in store.data for each, key in self._flipped)
        return bool(checked) and parse_time(checked) > self._noticed_us and not is_hidden

    def write(self) -> None:
        for _ in range(self._random.randint(1, 3)):
            self._world.write()

    def wait(self) -> None:
        for _ in range(3):
            self._world.advance(POLL_S)

    def take_backup(self) -> None:
        self._world.env.put(backup(f"manual-{self._random.getrandbits(32):x}"))

    def delete_backup(self) -> None:
        if backups := self._world.backups():
            self._world.env.remove(KIND, self._random.choice(backups)["metadata"]["name"])
            self._damaged()

    def begin_outage(self) -> None:
        self._world.failing.update(self._random.choice([["write"], ["read", "write"]]))

    def end_outage(self) -> None:
        self._world.failing.clear()

    def compact(self) -> None:
        self.write()
        self._world.members.first = len(self._world.members.log) + 1

    def remove_object(self) -> str:
        self._world.store.data.pop(key := self._victim(), None)
        return key

    def truncate_object(self) -> str:
        if key := self._victim():
            self._world.store.data[key] = self._world.store.data[key][:-9]
        return key

    def flip_bit(self) -> str:
        store, key = self._world.store, self._victim()
        if data := bytearray(store.data.get(key, b"")):
            is_part = "/data-" in key
            # In the header of an encrypted part, a change cannot be told from a missing key.
            data[self._random.randrange(16 * is_part, len(data))] ^= 1 << self._random.randrange(8)
            store.data[key] = bytes(data)
            if is_part:
                self._flipped.append((store, key))
            elif key.endswith(".zst"):
                self._damaged(len(store.data) // REPEATED_READS_MAX[0] * INTERVAL_S)
        return key

    def verify(self) -> None:
        """Verify the backups with a flipped bit, and one other."""
        store = self._world.store
        if self._world.failing:
            return
        manifests = [key for key in store.data if key.endswith(MANIFEST)]
        flipped = [key for each, key in self._flipped if each is store]
        for key in flipped + self._random.sample(manifests, min(1, len(manifests))):
            cluster_id, backup_id, _ = key.split("/")
            ids = f"--cluster-id={cluster_id}", f"--backup-id={backup_id}"
            with suppress(*FAILURES):
                self._world.command(commands.verify, store, *ids, "--restore")
        if flipped:
            self._flipped = [each for each in self._flipped if each[0] is not store]
            self._damaged()

    def toggle_archiving(self) -> None:
        self._world.spec["backup"]["archive"]["enabled"] ^= True
        self._world.reconcile()

    def change_prefix(self) -> None:
        self._world.set_prefix(self._random.choice(["one", "two"]))
        self._world.reconcile()

    def restart(self) -> None:
        self._world.stop_archiver(flushes=False)
        self._world.restart_operator()

    def restore(self) -> str:
        times = [format_micros(each) for each in listed_times(self._world, self._random)]
        target = self._random.choice([*times, "latest"])
        self._world.restore_in_place(f"--target-time={target}", "--accept-data-loss")
        return target

    def recreate(self) -> str:
        """Lose the cluster, and apply its manifest again with `existingBackups: Restore`."""
        world, found = self._world, {}
        self.end_outage()
        with suppress(*FAILURES):
            args = NAME, "--for-restore", "--watch=0"
            found = world.command(commands.find_cluster, world.store, *args)
        if self.is_checked and world.status["backup"].get("recoverableRanges"):
            assert "absent" != found.get("state"), "the new cluster would start empty"
        if self.is_checked and is_recoverable(world) and "source" in found:
            assert world.cluster_id == found["source"]["clusterID"]
        world.recreate(found.get("source"))  # otherwise, the user chooses to start empty
        return str(found)

    def delete_refused_read_point(self) -> None:
        """Follow the status's advice if no archiver will write the read point again."""
        message = self._world.condition("Recoverable").get("message", "")
        key, _, _ = message.partition(" failed authentication;")
        if key.endswith(READ_POINT) and not self._world.spec["backup"]["archive"]["enabled"]:
            self._world.store.data.pop(key, None)

    def _victim(self) -> str:
        """Return the key of an object that is about to be damaged, or "" if there is none."""
        self._damaged()
        keys = [key for key in self._world.store.data if not key.endswith(DAMAGED)]
        own = [key for key in keys if key.startswith(self._world.cluster_id)]
        return self._random.choice(own[-self._random.choice([3, 10, 1000]) :] or [""])

    def _damaged(self, delay_s: float = 0.0) -> None:
        self._noticed_us = max(self._noticed_us, self._world.loop.now_us() + int(delay_s * 1e6))


def is_recoverable(world: World) -> bool:
    return world.condition("Recoverable").get("status") == "True"


def listed_times(world: World, random: Random) -> Iterator[int]:
    """Yield both ends of each range in the status, and a time in between."""
    for each in world.status.get("backup", {}).get("recoverableRanges", ()):
        first, last = parse_time(each["from"]), parse_time(each["to"])
        yield from dict.fromkeys((first, random.randint(first, last), last))


def state_at(world: World, time_us: int) -> State:
    return next(state for began_us, state in reversed(world.model) if began_us <= time_us)


def expected_state(world: World, time_us: int, incarnation: int) -> State:
    """Return the state at a time, with the manual's two exceptions for the times before a restore.

    Cluster time can be ahead of the clock, and the store may lack the abandoned incarnation. The
    range of the next one then starts with the transaction that it inherited.
    """
    start, ranges = world.starts[incarnation], world.status["backup"]["recoverableRanges"]
    is_first = any(parse_time(each["from"]) == start.state.last_ts for each in ranges)
    if time_us < start.cluster_us and (time_us >= start.clock_us or is_first):
        return start.state
    return state_at(world, time_us)


def trial_restore(world: World, *args: str) -> Manifest:
    """Restore from a copy of the store, which has no outage and keeps no damage record."""
    store = MemoryObjectStore(dict(world.store.data))
    try:
        return world.restore(store, f"--from-cluster-id={world.cluster_id}", *args)
    except FAILURES as error:
        raise AssertionError(f"{args} failed: {error}\n{world.status}") from error


def check_listed_times(world: World, random: Random) -> None:
    """Restore some listed times. Most restores are dry runs, which read the same objects."""
    times = list(listed_times(world, random))
    for time_us in random.sample(times, min(3, len(times))):
        target, is_dry = f"--target-time={format_micros(time_us)}", random.random() < 0.85
        restored = trial_restore(world, target, *["--dry-run"] * is_dry)
        expected = expected_state(world, time_us, restored["from_incarnation"])
        assert expected.last_ts == restored["txn_ts"], (target, restored, world.status)
        assert is_dry or expected.state_hash == restored["state_hash"]


def check_promised_point(world: World) -> None:
    restored = trial_restore(world, "--accept-data-loss", "--dry-run")
    number = world.members.incarnation.number
    assert number == restored["from_incarnation"]
    if world.spec["backup"]["archive"]["enabled"]:
        due_us = max(world.loop.now_us() - LAG_US, world.starts[number].cluster_us)
        assert state_at(world, due_us).last_ts <= restored["txn_ts"], world.status
        return
    checked = world.status["backup"]["checkedTime"]
    wanted = world.cluster_id, number, store_spec(world.spec["backup"]["storeRef"])
    for status in (each.get("status", {}) for each in world.backups()):
        is_own = wanted == tuple(map(status.get, ("clusterID", "incarnation", "storage")))
        if is_own and "error" not in status and status["completedAt"] < checked:
            assert parse_time(status["snapshotTime"]) <= restored["txn_ts"], (status, world.status)


@pytest.fixture
def loop(monkeypatch: pytest.MonkeyPatch) -> Iterator[VirtualLoop]:
    loop = virtual_time(monkeypatch)
    yield loop
    loop.close()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "seed", [*sample(SEEDS, 1), REFUSED_FIRST_WRITE_SEED, UNRECORDED_DAMAGE_SEED, *seeds(0, 0, 20)]
)
def test_what_the_status_lists_can_be_restored(
    loop: VirtualLoop, tmp_path: Path, seed: int
) -> None:
    random, world = Random(seed), World(loop, tmp_path, seed, has_key=bool(seed % 2))
    events = Events(world, random)

    def advance(seconds: float) -> None:
        world.advance(seconds)
        if events.is_checked:
            check_listed_times(world, Random(loop.now_us()))
            if is_recoverable(world):
                check_promised_point(world)

    try:
        for name in random.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS):
            condition = world.condition("Recoverable").get("reason")
            print(format_micros(loop.now_us()), condition, name, end=" ")
            print(getattr(events, name)() or "")
            advance(random.choice([1.0, 4.0, POLL_S, POLL_S]))

        events.end_outage()
        events.verify()
        # With neither archiving nor autoRestore, the operator takes no backups.
        world.spec["backup"]["autoRestore"] = {"enabled": True}
        world.write()
        ended_s = loop.time()
        while loop.time() < ended_s + 2 * READY_LAG_S or not is_recoverable(world):
            assert loop.time() < ended_s + BACKOFF_S_MAX + 600, world.status
            world.advance(2 * POLL_S)
            events.delete_refused_read_point()
        check_listed_times(world, random)
        check_promised_point(world)
    finally:
        world.stop_archiver(flushes=False)
