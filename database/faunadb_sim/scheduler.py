"""What happens next: a heap of (time, sequence, event), one clock, one source of chance.

Time is microseconds since the world began. Everything random of a run is drawn from `chance`,
in the order of events, so that a seed is a whole run.

House rules: nothing here or above it looks at a real clock, an address or the order of a set.
Trap: the digest covers what every event said of itself; an event that says too little hides
that two runs of one seed went different ways.
"""

import hashlib
from collections import Counter
from collections.abc import Callable
from heapq import heappop, heappush
from math import floor
from random import Random

import msgspec

from faunadb_sim.transcript import Story

US_PER_MS = 1_000
US_PER_S = 1_000_000
EVENTS_WAITING_MAX = 200_000  # far more than the network and the clocks of five members hold
EPOCH_US = 1_700_000_000 * US_PER_S  # what a true wall clock shows at the beginning

Gate = Callable[[str, Callable[[], None]], None]  # gets a label and its event when they are due


class Violation(Exception):
    """A promise was broken."""


class World:
    """One run's time and chance. `story` is told what happens, if there is one."""

    def __init__(self, seed: int, story: Story | None = None) -> None:
        self.seed = seed
        self.chance = Random(seed)  # noqa: S311 - a run must be repeatable
        self.now_us = 0
        self.event_count = 0
        self.faults: Counter[str] = Counter()
        self.reached: Counter[str] = Counter()  # what the faults are there to bring about
        self._heap: list[tuple[int, int, str, Callable[[], None], Gate | None]] = []
        self._sequence = 0
        self._digest = hashlib.blake2b(digest_size=16)
        self._said: list[int | str] = []  # not in the digest yet
        self._story = story

    @property
    def is_traced(self) -> bool:
        """Say whether a person reads along, and wants to see where it broke."""
        return self._story is not None

    def after(
        self, delay_us: int, label: str, event: Callable[[], None], gate: Gate | None = None
    ) -> None:
        """Let `event` happen `delay_us` from now; with a `gate`, if and when that lets it."""
        assert delay_us >= 0
        self._sequence += 1
        heappush(self._heap, (self.now_us + delay_us, self._sequence, label, event, gate))

    def run(self, until_us: int) -> None:
        """Let events happen until a time."""
        heap, said = self._heap, self._said
        while heap and heap[0][0] <= until_us:
            self.now_us, _, label, event, gate = heappop(heap)
            self.event_count += 1
            said.append(self.now_us)
            said.append(label)
            if self._story is not None:
                self._story.detail(self.now_us, "", label)
            if gate is None:
                event()
            else:
                gate(label, event)
        self._take_said()
        assert len(heap) <= EVENTS_WAITING_MAX
        self.now_us = max(self.now_us, until_us)

    def say(self, what: str) -> None:
        """Make `what` part of the run's digest and of its story."""
        self._said += self.now_us, what
        if self._story is not None:
            self._story.tell(self.now_us, what)

    def mention(self, kind: str, what: str) -> None:
        """Say one of many of a kind, which the story sums up."""
        self._said += self.now_us, what
        if self._story is not None:
            self._story.detail(self.now_us, kind, what)

    def _take_said(self) -> None:
        self._digest.update(msgspec.msgpack.encode(self._said))
        self._said.clear()

    def fault(self, kind: str, what: str = "") -> None:
        """Count a fault that was fired."""
        self.faults[kind] += 1
        self.say(f"FAULT {kind} {what}")

    def small_fault(self, kind: str, what: str) -> None:
        """Count a fault that hit one message."""
        self.faults[kind] += 1
        self.mention(kind, f"FAULT {kind} {what}")

    def chosen(self, probability: float) -> bool:
        """Draw whether something of this probability happens."""
        return self.chance.random() < probability

    def between(self, low_us: float, high_us: float) -> int:
        """Draw a duration."""
        return floor(low_us + (high_us - low_us) * self.chance.random())

    def digest(self) -> str:
        """Return what two runs of one seed have in common."""
        self._take_said()
        return self._digest.hexdigest()


class SimClock:
    """`ports.Clock` of one member; its wall clock may be wrong by `skew_us`."""

    def __init__(self, world: World, skew_us: int = 0) -> None:
        self._world, self.skew_us = world, skew_us

    def monotonic_s(self) -> float:
        return self._world.now_us / US_PER_S

    def wall_us(self) -> int:
        return EPOCH_US + self._world.now_us + self.skew_us


class SimChance:
    """`ports.Random` over the chance of the run."""

    def __init__(self, world: World) -> None:
        self._chance = world.chance

    def random(self) -> float:
        return self._chance.random()

    def bytes(self, count: int) -> bytes:
        return self._chance.randbytes(count)
