"""Random histories that test the promise: a time from a clock selects the state at that time.

The model knows only the wall clock. The cluster's time follows the shipped `SteadyTime`, and the
shipped archiver and backup record it. A failure prints the history, which its seed reproduces.
"""

import asyncio
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import msgspec
import pytest

from faunadb.backup.archive.archiver import ArchiveLimits, Archiver
from faunadb.backup.archive_format import Incarnation, TargetUnreachable
from faunadb.backup.catalog import read_catalog
from faunadb.backup.create import BackupContext, BackupOptions, make_backup
from faunadb.backup.progress import Progress
from faunadb.backup.replay import ReplayEnd, Target, make_plan, predict_end
from faunadb.backup.restore_point import RestorePoint, RestoreQuery, select
from faunadb.backup.snapshot_source import FetchedSnapshot, Rejection
from faunadb.cli.backup.selection import point_after
from faunadb.model.clock_leads import (
    JUMP_HOLD_US,
    PRECISION_US,
    SAMPLES_MAX,
    ClockSample,
    with_samples,
)
from faunadb.model.times import format_micros
from faunadb.node.admin.models import ReadPointReport
from faunadb.node.cluster.steady_time import SteadyTime
from faunadb.raft.entries import Entry
from support.effort import sample, seeds
from support.recoverability.fakes import Members, MemoryObjectStore, VirtualLoop, virtual_time

S = 1_000_000
STEPS = 14
OPENING = ("write", "restore", "write", "idle", "write")
SEEDS = (1, 2, 3)  # tests/mutation/backups.py relies on the first
WEIGHTS = {
    "write": 8,
    "idle": 1,
    "back_up": 1,
    "toggle_archiver": 1,
    "restore": 2,
    "recover": 1,
    "promote": 1,
}
PROGRESS = Progress(lambda *_args, **_fields: None)


class TimedMembers(Members):
    """Members whose cluster time starts at `time_us`, and whose timestamps exceed `issued_us`."""

    def __init__(
        self, number: int, loop: VirtualLoop, log: list[Entry], time_us: int, issued_us: int
    ) -> None:
        super().__init__(Incarnation(number, f"{number:032x}"), self.time_us, log, issued_us)
        self._loop, self._wall_us, self._time = loop, loop.now_us(), SteadyTime(time_us)
        self.time_us()

    def time_us(self) -> int:
        while (wall_us := min(self._wall_us + S, self._loop.now_us())) > self._wall_us:
            self._time = self._time.after(wall_us - self._wall_us).steered(wall_us, self.issued_us)
            self._wall_us = wall_us
        return self._time.now_us

    async def read_point(self, _address: str) -> ReadPointReport:
        point = await super().read_point(_address)
        return msgspec.structs.replace(point, clocks=(ClockSample(self._wall_us, point.ts),))

    async def fetch(
        self, folder: Path, _progress: Progress, rejection: Rejection | None
    ) -> FetchedSnapshot:
        fetched = await super().fetch(folder, _progress, rejection)
        clock = {"time_us": self.time_us(), "offset_us": self.time_us() - self._wall_us}
        fetched.candidate.report.update(clock=clock, ts_ceiling=self.timestamp() + S)
        return fetched


class History:
    """A cluster and its store. The events are the methods in `WEIGHTS`."""

    members: TimedMembers
    _steady_us: int  # from when the timestamps advance and are recorded

    def __init__(self, loop: VirtualLoop, folder: Path, random: Random) -> None:
        self.loop, self._folder, self._random = loop, folder, random
        self.store = MemoryObjectStore()
        self.model: list[tuple[int, int]] = []  # a time of the clock, and the state from then on
        self.certain: list[int] = []  # the times that must not be refused
        self.leads: list[tuple[int, int]] = []  # from the start of each lead to its latest end
        self._logs: dict[str, list[Entry]] = {}  # by backup ID
        self._cluster_id = "01" * 16
        self._archiver: asyncio.Task[None] | None = None
        self._start(1, [], 0, 0)

    def wait(self, seconds: float) -> None:
        self.loop.run_until_complete(asyncio.sleep(seconds))

    def write(self) -> None:
        for _ in range(3):
            self.wait(self._random.uniform(2.5, 9))
            self.members.write()
            self.model.append((self.loop.now_us(), self.members.state.last_ts))
        is_steady = self.members.issued_us <= self.members.time_us()
        time_us = self.loop.now_us() // S * S + 2 * S
        self.wait(20)
        if self._archiver and is_steady and self._steady_us < time_us - 10 * S:
            self.certain.append(time_us)
        elif not is_steady:
            self._steady_us = self.loop.now_us() + self.members.issued_us - self.members.time_us()

    def idle(self) -> None:
        self.wait(self._random.choice([700, 1500]))

    def back_up(self) -> None:
        name = f"b{len(self._logs)}"
        self._logs[name] = self.members.log
        options = BackupOptions(
            self._cluster_id, name, "none", self._folder, self.members, cluster="orders"
        )
        make_backup(options, BackupContext(self.store, PROGRESS, self._random.randbytes))

    def toggle_archiver(self) -> None:
        if self._archiver:
            self.stop_archiver()
            return
        limits, log = ArchiveLimits(poll_s=5), lambda *_args, **_fields: None
        archiver = Archiver(self._cluster_id, self.store, self.members, limits, log)
        self._archiver = self.loop.create_task(archiver.run())
        self._steady_us = max(self._steady_us, self.loop.now_us())

    def stop_archiver(self) -> None:
        if self._archiver:
            self._archiver.cancel()
            self.loop.run_until_complete(asyncio.wait([self._archiver]))
        self._archiver = None

    def restore(self) -> None:
        if self.certain:
            check_time(self, time_us := self._random.choice(self.certain))
            point = self.point(format_micros(time_us))
            self._replace(self._logs[point.manifest.backup_id][: self.end_of(point).index])

    def recover(self) -> None:
        self._replace(self.members.log[: len(self.members.log) - self._random.randrange(2)])

    def promote(self) -> None:
        """Continue in another cluster, whose timestamps stand still until its time catches up."""
        self.stop_archiver()
        self.wait(3)
        self._cluster_id = self._random.randbytes(16).hex()
        self._start(1, [*self.members.log], 0, self.members.timestamp() + S)

    def _replace(self, log: list[Entry]) -> None:
        self.stop_archiver()
        lowest_us = self.members.timestamp() + self._random.choice([1, 20, 60, 80]) * S
        self.wait(self._random.uniform(3, 20))
        self._start(self.members.incarnation.number + 1, log, lowest_us, lowest_us)

    def _start(self, number: int, log: list[Entry], time_us: int, issued_us: int) -> None:
        now_us = self.loop.now_us()
        if issued_us > now_us:  # A record that ends early leaves open whether the hold has passed.
            self.leads.append((now_us, now_us + 2 * JUMP_HOLD_US + 20 * (issued_us - now_us)))
        self._steady_us = max(now_us, 0 if time_us else issued_us)
        self.members = TimedMembers(number, self.loop, log, max(time_us, now_us), issued_us)
        self.model.append((now_us, self.members.state.last_ts))
        if not log:  # An empty log cannot be backed up.
            self.members.open()
        self.back_up()
        self.toggle_archiver()
        self.members.open()

    def point(self, time: str) -> RestorePoint:
        return select(read_catalog(self.store), RestoreQuery("orders", target=Target.at(time)))

    def end_of(self, point: RestorePoint) -> ReplayEnd:
        plan = make_plan(self.store, point.manifest, point.target)
        return predict_end(plan, self.store, PROGRESS)

    def states(self, first_us: int, last_us: int) -> list[int]:
        """Return the states that the cluster had between two times of the clock."""
        earlier = [state for at_us, state in self.model if at_us <= first_us]
        return earlier[-1:] + [state for at_us, state in self.model if first_us < at_us <= last_us]


def check_time(history: History, time_us: int) -> None:
    """The time selects its state, or a refusal names times that enclose that state."""
    time = format_micros(time_us)
    expected = history.states(time_us - PRECISION_US, time_us + PRECISION_US)
    refusal = None
    try:
        point = history.point(time)
    except TargetUnreachable as error:
        refusal = error
    if refusal is None:
        assert history.end_of(point).last_ts in expected, time
        named = point_after(history.store, point.manifest, Target.at(time))
        assert point.target.index or named.target == point.target, time
        return
    assert time_us not in history.certain, refusal.detail
    if refusal.reason != "ambiguous_time":
        return
    assert any(first <= time_us <= last for first, last in history.leads), refusal.detail
    *bounds, given = (Target.at(t).ts_us or 0 for t in re.findall(r"cluster:\S+Z", refusal.detail))
    assert time_us == given
    assert any(state <= bounds[0] for state in expected), refusal.detail
    earlier = history.states(0, time_us + PRECISION_US)
    later_writes = {state for _, state in history.model} - {*earlier}
    assert all(ts > bounds[-1] for ts in later_writes), refusal.detail


@pytest.fixture
def loop(monkeypatch: pytest.MonkeyPatch) -> Iterator[VirtualLoop]:
    with closing(virtual_time(monkeypatch)) as loop:
        yield loop


@pytest.mark.parametrize("seed", [*sample(SEEDS, 1), *seeds(0, 0, 20)])
def test_time_from_a_clock_selects_the_state_at_that_time(
    loop: VirtualLoop, tmp_path: Path, seed: int
) -> None:
    random = Random(seed)
    history = History(loop, tmp_path, random)
    try:
        for name in (*OPENING, *random.choices([*WEIGHTS], [*WEIGHTS.values()], k=STEPS)):
            print(format_micros(loop.now_us()), name)
            getattr(history, name)()
    finally:
        history.stop_archiver()

    near = [at_us // S * S + random.randint(-4, 4) * S for at_us, _ in history.model[1:]]
    for time_us in history.certain + random.sample(near, min(len(near), 20)):
        check_time(history, time_us)


def test_copied_timestamp_within_a_lead_is_refused_until_it_is_marked(
    loop: VirtualLoop, tmp_path: Path
) -> None:
    history = History(loop, tmp_path, Random(0))
    for event in (history.write, *[history.recover] * 3, *[history.write] * 9):
        event()
    history.stop_archiver()
    ts = history.model[-27][1]
    assert ts < loop.now_us()

    with pytest.raises(TargetUnreachable, match=f"give cluster:{format_micros(ts)}$") as refused:
        history.point(format_micros(ts))

    assert not refused.value.is_transient
    assert ts == history.end_of(history.point(f"cluster:{format_micros(ts)}")).last_ts


def test_record_of_a_lead_stays_small() -> None:
    members = TimedMembers(1, loop := VirtualLoop(), [], loop.now_us() + 80 * S, 0)
    samples: tuple[ClockSample, ...] = ()
    for _ in range(600):
        loop.run_until_complete(asyncio.sleep(5))
        samples = with_samples(samples, [ClockSample(loop.now_us(), members.time_us())])
    loop.close()
    erratic = with_samples(
        (), (ClockSample(n * 9 * S, (n * 9 + n % 2 * 5) * S) for n in range(2000))
    )

    assert len(samples) < 10
    assert (SAMPLES_MAX, 0) == (len(erratic), erratic[0].wall_us)
