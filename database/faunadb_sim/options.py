"""The parameters of a run, generated from its seed: cluster size, workload and fault rates.

Each seed disables a random subset of the fault kinds. This is swarm testing (Groce et al., 2012): a
run without some kinds of fault reaches states that a run with all of them never does.
"""

from random import Random

import msgspec

from faunadb.model.codec import FEATURE_LEVEL

LINK_MESSAGES_MAX = 5_000  # messages in flight on a healthy link
ITEMS = 130  # too many to index in the transaction that defines the index
ITEMS_IN_PARTS = 2000  # a step of the build has three parts


class Options(msgspec.Struct, frozen=True):
    """The parameters of one run.

    `loss`, `duplication` and `reordering` are probabilities per message. `without_request_id` and
    `long_queries` are probabilities per query. The other faults are rates per second of virtual
    time. 0 disables a fault.
    """

    voters: int
    learner: bool  # start with an additional non-voting member
    fault_phase_s: float

    loss: float
    duplication: float
    reordering: float
    latency_ms: float
    partitions: float  # half of them are one-way
    clogs: float  # a link holds its messages back and then delivers them all at once
    narrow_links: float  # the links of a member have little bandwidth for a while
    link_messages_max: int  # in flight per link during fault injection; more are dropped

    disk_ms: float  # typical latency of a write and sync
    stalls: float
    slow_disks: float
    disk_errors: float
    full_disks: float
    small_volumes: float  # a volume shrinks until little more than its reserves are free
    compactions: float  # requests to compact a state file
    bit_rot: float
    lost_volumes: float
    power_at_operation: float  # power losses in the middle of a sequence of disk operations

    power_losses: float
    kills: float
    clean_stops: float
    pauses: float
    blackouts: float  # all machines lose power at once
    short_restarts: bool

    skew_s: float  # offset of one member's wall clock
    clock_jumps: float  # that clock jumps between the skewed and the true time
    clock_leaps: float  # a majority of the wall clocks, or all, jump together for a while
    schema_changes: float
    index_builds: float  # of a large collection, which is written meanwhile
    items: int  # the documents in that collection
    changes: float  # membership changes
    transfers: float  # leadership transfers
    slow_checkpoints: bool
    log_entries_kept: int

    clients: int
    think_ms: float
    burst_ms: int  # the requests of each such period reach one member together; 0 for no bursts
    without_request_id: float
    turn_ends: float  # the probability that an evaluation pauses after a read of the store
    long_queries: float  # writes that exceed the event loop's step budget

    offload_pause_s: float  # for which members leave a contended write to the leader

    release_s: float  # virtual time between software releases; 0 for a single version

    quorum_first: bool  # after fault injection, a minority stays down until a write succeeds
    disaster: str  # "", "recover", "restore" or "lose": see `run.py`

    # The final phase of lasting slowness, which is skipped if both times are 0.
    slow_sync_ms: float  # of a random subset of the disks
    slow_link_ms: float  # added to the latency of every link

    large_writes: float  # the probability that a write also creates more keys than fit in a step
    reports_s: float  # the duration of the phase with `Reports`, or 0
    column_bytes: int  # the limit of each member's column cache
    mode_changes_s: float  # the duration of the phase with `ModeChanges`, or 0
    loads_s: float  # the duration of the phase with `Loads`, or 0
    role_changes_s: float  # the duration of the last phase (`fencing/role_changes.py`), or 0

    def feature_level_at(self, now_us: int) -> int:
        """Return the feature level of a process that starts at `now_us`."""
        return FEATURE_LEVEL + (int(now_us / 1_000_000 / self.release_s) if self.release_s else 0)


def generate_options(seed: int) -> Options:
    """Return the options for `seed`."""
    rng = Random(f"options {seed}")  # noqa: S311 - a run must be repeatable

    def maybe(probability: float, low: float, high: float) -> float:
        value = rng.uniform(low, high)
        return value if rng.random() < probability else 0.0

    options = Options(
        voters=rng.choice([1, 3, 3, 3, 3, 5]),
        learner=rng.random() < 0.3,
        fault_phase_s=rng.uniform(5, 9),
        loss=maybe(0.6, 0.001, 0.15),
        duplication=maybe(0.6, 0.001, 0.1),
        reordering=maybe(0.6, 0.001, 0.2),
        latency_ms=rng.choice([0.3, 1, 1, 5, 20]),
        partitions=maybe(0.6, 0.3, 2.0),
        disk_ms=rng.choice([0.2, 0.5, 2, 10]),
        stalls=maybe(0.4, 0.3, 1.2),
        slow_disks=maybe(0.4, 0.3, 1.2),
        disk_errors=maybe(0.5, 0.5, 3.0),
        power_at_operation=maybe(0.5, 0.5, 3.0),
        power_losses=maybe(0.6, 0.2, 1.5),
        kills=maybe(0.6, 0.2, 1.5),
        clean_stops=maybe(0.4, 0.3, 1.0),
        pauses=maybe(0.4, 0.5, 1.5),
        blackouts=maybe(0.4, 0.2, 0.8),
        short_restarts=rng.random() < 0.7,
        skew_s=rng.choice([0, 0, 0, 2, -3, 3600, -3600]),
        changes=maybe(0.4, 0.5, 3.0),
        transfers=maybe(0.4, 0.5, 2.0),
        slow_checkpoints=rng.random() < 0.7,
        log_entries_kept=rng.choice([0, 5, 50]),
        clients=rng.choice([2, 4, 6]),
        think_ms=rng.choice([2, 10, 30]),
        without_request_id=maybe(0.5, 0.05, 0.5),
        long_queries=maybe(0.4, 0.01, 0.05),
        full_disks=maybe(0.4, 0.3, 1.0),
        bit_rot=maybe(0.4, 0.5, 2.0),
        lost_volumes=maybe(0.4, 0.3, 1.0),
        clock_jumps=maybe(0.5, 0.5, 3.0),
        schema_changes=maybe(0.5, 0.5, 4.0),
        disaster=rng.choice(["", "", "", "recover", "restore", "lose"]),
        release_s=maybe(0.5, 1.0, 4.0),
        clogs=maybe(0.4, 0.3, 2.0),
        link_messages_max=rng.choice([4, 16, LINK_MESSAGES_MAX, LINK_MESSAGES_MAX]),
        quorum_first=rng.random() < 0.5,
        clock_leaps=maybe(0.5, 0.3, 1.0),
        small_volumes=maybe(0.4, 0.5, 2.0),
        compactions=maybe(0.5, 0.5, 3.0),
        burst_ms=rng.choice([0, 0, 10, 40]),
        narrow_links=maybe(0.3, 0.3, 1.0),
        slow_sync_ms=maybe(0.2, 300, 2000),
        slow_link_ms=maybe(0.15, 50, 400),
        index_builds=maybe(0.25, 0.3, 1.0),
        items=ITEMS,
        role_changes_s=maybe(0.1, 60, 120),
        mode_changes_s=maybe(0.25, 3, 6),
        large_writes=maybe(0.2, 0.02, 0.05),
        loads_s=maybe(0.25, 4, 7),
        turn_ends=maybe(0.5, 0.02, 0.3),
        reports_s=maybe(0.15, 0.5, 2.5),
        column_bytes=rng.choice([0, 12_000, 12_000, *[10**6] * 5]),
        offload_pause_s=rng.choice([0.0, 0.1, 5.0]),
    )
    if 0 < options.index_builds < 0.4:  # a few of these seeds concentrate on large builds
        options = msgspec.structs.replace(options, index_builds=2.0, items=ITEMS_IN_PARTS)
    if options.burst_ms > 10:  # only the IDs that a member generates share an idempotency record
        return msgspec.structs.replace(options, clients=8, without_request_id=0.7)
    return options
