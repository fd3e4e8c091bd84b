"""Timeouts that adapt to the measured speed of the disks and the network.

There are two timeouts, so that slow disks do not delay the detection of a failed leader:

- The contact timeout limits the wait for a message that needs no disk, such as a heartbeat. It
  depends only on the round-trip time.
- The election timeout limits the wait for an election that has begun, in which the voters must sync
  their votes. It also depends on the sync time, and doubles with each election that fails.

Both equal the configured minimum on fast hardware, and return to it when the hardware recovers. All
times are in ticks.

Note: these values affect only availability. No safety rule depends on a timeout.
"""

from collections import deque

GROWTH_MAX = 16  # No part of a timeout exceeds this multiple of the minimum.
ROUND_TRIPS_PER_TIMEOUT = 3
SYNCS_PER_TIMEOUT = 3  # A write waits for the running sync and for its own. The third is a margin.
SLOWER_FACTOR = 2  # A disk counts as slower than another only if it takes this many times as long.
SYNC_SAMPLES_MAX = 8
SYNC_SAMPLE_LIFETIME_TIMEOUTS = 20
LARGE_WRITE_BYTES = 1024 * 1024
LARGE_WRITE_TIMEOUTS = 2


class Timing:
    """One member's measurements, and the timeouts that follow from them.

    - `minimum` is the configured lower limit of both timeouts.
    - `stall` is the age of the oldest pending local sync.
    - `sync` is the time that the local disk has recently needed for a sync.
    - `peer_sync` is the longest such time that is known of another voter.
    - `round_trip` is the round-trip time to a quorum, as measured by the latest leader.
    - `elections` counts the terms that began since this member's term last committed an entry.
    - `is_electing` is True from the start of a term until its leader is known or its election has
      timed out.
    - `deferred_until` is the tick before which this member starts no pre-vote.
    - `peers_busy_until` is the tick until which a leader's followers may be decoding a large write.
    """

    def __init__(self, minimum: int) -> None:
        self.minimum = minimum
        self.stall = self.sync = self.peer_sync = self.round_trip = self.elections = 0
        self.is_electing = False
        self.deferred_until = self.peers_busy_until = 0
        self._deferred_in_term: int | None = None
        self._sync_started_at = 0
        self._syncs: deque[tuple[int, int]] = deque(maxlen=SYNC_SAMPLES_MAX)  # (end, duration)

    # ------------------------------------------------------------ measurements

    def start_sync(self, now: int) -> None:
        """Record that an idle disk has received a write."""
        self._sync_started_at = now

    def finish_sync(self, now: int) -> None:
        """Record a completed sync. If more writes are pending, their sync starts now.

        The estimate is the second longest of the recent syncs, and at least the latest one. It
        therefore covers a disk whose speed varies, but forgets a single stall with the next sync.
        """
        duration = now - self._sync_started_at
        self._sync_started_at = now
        self._syncs.append((now, duration))
        if duration or self.sync:
            since = now - SYNC_SAMPLE_LIFETIME_TIMEOUTS * self.minimum
            recent = sorted([ticks for end, ticks in self._syncs if end >= since])
            self.sync = max([duration, *recent[:-1]])

    def start_election(self) -> None:
        """Record the start of a term."""
        self.elections += 1
        self.is_electing = True

    def defer_campaign(self, term: int, now: int) -> None:
        """Give a pre-candidate the time to sync its own vote, before which it cannot request any.

        This happens only once per term, because the pre-candidate may be unable to win.
        """
        if term != self._deferred_in_term:
            self._deferred_in_term, self.deferred_until = term, now + self.sync_allowance

    # ------------------------------------------------------------ timeouts

    @property
    def contact_timeout(self) -> int:
        """The time without a message after which a leader or a follower counts as failed."""
        return max(self.minimum, self._capped(ROUND_TRIPS_PER_TIMEOUT * self.round_trip))

    @property
    def backoff_timeout(self) -> int:
        """The contact timeout, doubled for each failed election since the last commit.

        This finds a sufficient timeout while there is no leader to measure the round-trip time.
        """
        failed_count = min(max(0, self.elections - 1), GROWTH_MAX)
        return self._capped(self.contact_timeout << failed_count)

    @property
    def sync_allowance(self) -> int:
        """The additional time for a step that waits for the disks of the voters."""
        return self.allowance_for(max(self.sync, self.peer_sync))

    @property
    def election_timeout(self) -> int:
        """The shortest time for which a member waits for the result of an election."""
        return self.backoff_timeout + self.sync_allowance

    @property
    def quorum_timeout(self) -> int:
        """The time for which a leader waits for a quorum. It is longer before the first commit."""
        return self.election_timeout if self.elections else self.contact_timeout

    def allowance_for(self, sync: int) -> int:
        """Return the additional time for a step that waits for a disk with the sync time `sync`."""
        return self._capped(SYNCS_PER_TIMEOUT * sync)

    def write_allowance(self, size_bytes: int) -> int:
        """Return the time that a follower may need to sync or decode a write. It is 0 if small."""
        return LARGE_WRITE_TIMEOUTS * self.minimum if size_bytes >= LARGE_WRITE_BYTES else 0

    def random_timeout(self, random: float) -> int:
        """Return the time until the next pre-vote. `random` is in [0, 1)."""
        if self.is_electing:
            return self.election_timeout + int(random * self.backoff_timeout)
        return self.contact_timeout + int(random * self.contact_timeout)

    # ------------------------------------------------------------ disks

    @property
    def own_disk_hangs(self) -> bool:
        return self.is_hanging(self.stall, self.sync)

    def is_hanging(self, stall: int, sync: int) -> bool:
        """Return True if a sync of age `stall` is overdue on a disk with the sync time `sync`."""
        return stall >= self.minimum + self._capped(SLOWER_FACTOR * sync)

    def is_slower_than(self, sync: int) -> bool:
        """Return True if the pending local sync is long, and much longer than `sync`."""
        return self.stall >= max(self.minimum, SLOWER_FACTOR * sync)

    def _capped(self, ticks: int) -> int:
        return min(ticks, GROWTH_MAX * self.minimum)


class RoundTrip:
    """The round-trip time to one peer, measured with one heartbeat at a time.

    `latest` is the last sample. `ticks` is the lower of the last two, so that a pause of the peer
    does not extend a timeout.
    """

    __slots__ = ("_round", "_sent_at", "latest", "ticks")

    def __init__(self, ticks: int) -> None:
        self.ticks = self.latest = ticks
        self._round = self._sent_at = 0

    def on_sent(self, round_: int, now: int) -> None:
        """Time the heartbeat of `round_`, unless an earlier one is still being timed."""
        if not self._round:
            self._round = round_
            self._sent_at = now

    def on_response(self, round_: int, now: int) -> None:
        """Take a sample, or abandon it if the response is to a later heartbeat."""
        if round_ == self._round != 0:
            sample = now - self._sent_at
            self.ticks = min(sample, self.latest)
            self.latest = sample
        if round_ >= self._round:
            self._round = 0
