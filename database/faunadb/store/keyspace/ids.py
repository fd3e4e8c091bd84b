"""Generation of time-ordered document IDs.

    43 bits milliseconds since 1336258850000 | 10 bits sequence | 10 bits worker

The IDs of one generator strictly increase, and different worker numbers never produce the same ID.
The processes of one member share its worker number, and each uses every 16th sequence number.

Note: a restarted process may generate an ID that its predecessor already used. The caller must
check that no document has the ID, and generate another if one does (safety rule 27 in
`docs/internals/safety.md`).
"""

EPOCH_MS = 1_336_258_850_000
WORKERS_MAX = 1024
_SEQUENCES = 1024
SHARES = 16  # Share 0 belongs to the main process, and the others to its worker processes.
_MS_MAX = 2**43 - 1


class IdSource:
    """An ID generator for one process, given the leased `worker` number and its own `share`."""

    def __init__(self, worker: int, share: int = 0) -> None:
        assert 0 <= worker < WORKERS_MAX
        assert 0 <= share < SHARES
        self._worker = worker
        self._share = share
        self._last = share - SHARES  # The combined millisecond and sequence bits.

    def generate(self, now_us: int) -> int:
        """Return the next ID. Above 64 IDs per millisecond, IDs run ahead of `now_us`."""
        milliseconds = now_us // 1000 - EPOCH_MS
        assert milliseconds <= _MS_MAX
        self._last += SHARES
        if (earliest := milliseconds * _SEQUENCES + self._share) > self._last:
            self._last = earliest
        return self._last * WORKERS_MAX + self._worker
