"""The discrete-event scheduler, with the virtual clock and the random number generator of a run.

Time is in microseconds since the start of the run. All randomness comes from `Scheduler.rng`, in
event order, so a seed determines the entire run.

Invariants: no simulator code depends on a real clock, a memory address or the order of a set.

Note: the digest covers only event labels and recorded messages. If they carry too little detail,
two runs of one seed can diverge and still have the same digest.
"""

import hashlib
from collections import Counter
from collections.abc import Callable
from heapq import heappop, heappush
from math import floor
from random import Random

import msgspec

from faunadb_sim.transcript import Transcript

US_PER_MS = 1_000
US_PER_S = 1_000_000
EVENTS_WAITING_MAX = 200_000  # far more than five members and their network need
EPOCH_US = 1_700_000_000 * US_PER_S  # the true wall-clock time at the start of a run

# Receives a due event with its label, and runs, postpones or drops it.
Gate = Callable[[str, Callable[[], None]], None]


class Violation(Exception):
    """A safety or liveness property does not hold."""


class Scheduler:
    """The event queue of one run. Events are also reported to `transcript`, if there is one."""

    def __init__(self, seed: int, transcript: Transcript | None = None) -> None:
        self.seed = seed
        self.rng = Random(seed)  # noqa: S311 - a run must be repeatable
        self.now_us = 0
        self.event_count = 0
        self.faults: Counter[str] = Counter()
        self.coverage: Counter[str] = Counter()  # counts of situations that faults should provoke
        self._heap: list[tuple[int, int, str, Callable[[], None], Gate | None]] = []
        self._sequence = 0
        self._digest = hashlib.blake2b(digest_size=16)
        self._undigested: list[int | str] = []
        self._transcript = transcript

    @property
    def is_traced(self) -> bool:
        """Whether the run has a transcript. A traced run raises its failure with a traceback."""
        return self._transcript is not None

    def after(
        self, delay_us: int, label: str, event: Callable[[], None], gate: Gate | None = None
    ) -> None:
        """Schedule `event` in `delay_us`. If `gate` is given, it decides whether the event runs."""
        assert delay_us >= 0
        self._sequence += 1
        heappush(self._heap, (self.now_us + delay_us, self._sequence, label, event, gate))

    def run(self, until_us: int) -> None:
        """Run all events that are due up to `until_us`, and advance the clock to that time."""
        heap, undigested = self._heap, self._undigested
        while heap and heap[0][0] <= until_us:
            self.now_us, _, label, event, gate = heappop(heap)
            self.event_count += 1
            undigested.append(self.now_us)
            undigested.append(label)
            if self._transcript is not None:
                self._transcript.detail(self.now_us, "", label)
            if gate is None:
                event()
            else:
                gate(label, event)
        self._update_digest()
        assert len(heap) <= EVENTS_WAITING_MAX
        self.now_us = max(self.now_us, until_us)

    def record(self, message: str) -> None:
        """Add `message` to the digest and the transcript."""
        self._undigested += self.now_us, message
        if self._transcript is not None:
            self._transcript.write_line(self.now_us, message)

    def record_detail(self, kind: str, message: str) -> None:
        """Record a frequent message, which the transcript normally only counts under `kind`."""
        self._undigested += self.now_us, message
        if self._transcript is not None:
            self._transcript.detail(self.now_us, kind, message)

    def _update_digest(self) -> None:
        self._digest.update(msgspec.msgpack.encode(self._undigested))
        self._undigested.clear()

    def record_fault(self, kind: str, message: str = "") -> None:
        """Count and record an injected fault."""
        self.faults[kind] += 1
        self.record(f"FAULT {kind} {message}")

    def record_message_fault(self, kind: str, message: str) -> None:
        """Count an injected fault that affects one network message, and record it as a detail."""
        self.faults[kind] += 1
        self.record_detail(kind, f"FAULT {kind} {message}")

    def occurs(self, probability: float) -> bool:
        """Return True with the given probability."""
        return self.rng.random() < probability

    def uniform_us(self, low_us: float, high_us: float) -> int:
        """Return a uniformly distributed duration."""
        return floor(low_us + (high_us - low_us) * self.rng.random())

    def digest(self) -> str:
        """Return a hash of the run so far. It is the same for every run of a seed."""
        self._update_digest()
        return self._digest.hexdigest()


class SimClock:
    """The `Clock` of one member. Its wall clock is offset by `skew_us` and `leap_us`."""

    def __init__(self, scheduler: Scheduler, skew_us: int = 0) -> None:
        self._scheduler, self.skew_us = scheduler, skew_us
        self.leap_us = 0  # a jump that it shares with a majority of the clocks
        self.busy_until_us = 0

    def spend(self, duration_us: int) -> None:
        """Let the current work take time. The member's next batch does not end before that."""
        self.busy_until_us = max(self.busy_until_us, self._scheduler.now_us) + duration_us

    def cpu_s(self) -> float:
        return self.monotonic_s()

    def disk_wait_s(self) -> float:
        return 0.0

    def monotonic_s(self) -> float:
        return max(self._scheduler.now_us, self.busy_until_us) / US_PER_S

    def uptime_us(self) -> int:
        return self._scheduler.now_us

    def wall_us(self) -> int:
        return EPOCH_US + self._scheduler.now_us + self.skew_us + self.leap_us


class SimRandom:
    """A `Random` port backed by the run's random number generator."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._rng = scheduler.rng

    def random(self) -> float:
        return self._rng.random()

    def bytes(self, count: int) -> bytes:
        return self._rng.randbytes(count)
