"""Recovery from the permanent loss of a majority of the members.

    recover   a survivor continues alone in a new incarnation (`--recover-single`)
    restore   a backup becomes the first member of a new incarnation

Both run the product's own code, and power can be lost at any step.

If the disaster strikes a converged cluster with no pending queries, no acknowledged write may be
lost, and the client history continues. If it strikes during fault injection, the survivor may lack
acknowledged writes. `Loss` then starts a second history from the surviving data.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from faunadb.backup.manifest import Manifest
from faunadb.backup.parts import Pair, PartWriter, read_part
from faunadb.backup.restore import RestoreOptions, Restorer, RestoreResult
from faunadb.backup.scratch_copy import data_pairs
from faunadb.model.codec import FEATURE_LEVEL_BASE
from faunadb.raft.entries import EntryId, HardState, Index, MemberId, Term
from faunadb.state_machine import describe as describe_state
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from faunadb_sim.history import Operation, Outcome
from faunadb_sim.host import CLUSTER, LIMITS, Host
from faunadb_sim.scheduler import Scheduler, Violation

OPERATIONS_AHEAD_MAX = 150  # power is lost within this many disk operations
ATTEMPTS_MAX = 50


def recover(scheduler: Scheduler, survivor: Host, floor_us: int) -> None:
    """Start the next incarnation on `survivor`, retrying after each injected power loss.

    `floor_us` is the highest timestamp that any client has received.
    """
    survivor.kill()
    number = survivor.incarnation.number + 1
    for _ in range(ATTEMPTS_MAX):
        _plan_power_loss(scheduler, survivor.disk)
        survivor.recover_as_survivor(number, floor_us)
        if survivor.is_up:
            survivor.disk.plan = None
            return
    raise Violation(f"member {survivor.id} cannot be recovered")


class Loss(NamedTuple):
    """The loss of a majority at time `at`. `left` holds the surviving values as initial writes."""

    at: int  # nanoseconds
    left: tuple[Operation, ...]

    def histories(self, operations: Iterable[Operation]) -> Iterator[list[Operation]]:
        """Yield the histories before and after the loss. Each must be linearizable by itself.

        An operation that spans the loss appears in both, with an unknown outcome.
        """
        before: list[Operation] = []
        after = [*self.left]
        for operation in operations:
            if operation.start < self.at < operation.end:
                unknown = msgspec.structs.replace(operation, outcome=Outcome.UNKNOWN, result=None)
                before.append(unknown)
                after.append(unknown)
            else:
                (before if operation.end <= self.at else after).append(operation)
        yield before
        yield after


class Backup:
    """A backup of one member's state, held in memory in the object store's format."""

    def __init__(self, host: Host) -> None:
        assert host.process is not None
        host.member.state.flush()  # a real backup starts with a read, which flushes the state
        writer = PartWriter(1, "0" * 8)
        with host.process.directory.engine.read_in_bulk() as reader:
            record = describe_state(reader)
            for pairs in data_pairs(reader):
                writer.add(pairs)
        self._part, self._block = writer.finish()
        self.at = EntryId(Term(record.applied[0]), Index(record.applied[1]))
        self._manifest = Manifest(
            cluster_id=CLUSTER.hex(),
            incarnation=host.incarnation.number,
            incarnation_salt=host.incarnation.salt.hex(),
            backup_id="backup",
            member=host.peer.name,
            created="2023-11-14T22:13:20+00:00",
            term=self.at.term,
            index=self.at.index,
            last_ts=record.last_ts,
            ceiling=record.ceiling,
            open_for_clients=record.open_for_clients,
            feature_level=FEATURE_LEVEL_BASE,
            state_hash=record.state_hash.hex(),
            pairs=self._part.pairs,
            documents={},
            parts=(self._part,),
        )

    def restore(self, scheduler: Scheduler, member: MemberId, incarnation: int) -> SimDisk:
        """Return a disk with the restored directory of `member`."""
        disk = SimDisk(scheduler.rng)
        options = RestoreOptions(
            CLUSTER.hex(), "backup", CLUSTER, incarnation, member, f"m{member}"
        )
        for _ in range(ATTEMPTS_MAX):
            _plan_power_loss(scheduler, disk)
            try:
                result = self._attempt(scheduler, disk, options)
            except PowerLoss:
                disk.lose_power()
                continue
            disk.plan = None
            if result.state_hash != self._manifest.state_hash:
                raise Violation("the hash of the restored state differs from that of its backup")
            return disk
        raise Violation("a backup cannot be restored")

    def _attempt(
        self, scheduler: Scheduler, disk: SimDisk, options: RestoreOptions
    ) -> RestoreResult:
        restorer = Restorer(
            disk,
            SimEngines(disk),
            options,
            random_bytes=scheduler.rng.randbytes,
            created_us=0,
            limits=LIMITS,
        )
        return restorer.find_completed() or restorer.run(self._manifest, self._pairs())

    def _pairs(self) -> Iterator[list[Pair]]:
        return read_part(self._part, memoryview(self._block), "backup")

    @property
    def hard_state(self) -> HardState:
        """The initial Raft hard state of a restored member."""
        return HardState(self.at.term, MemberId(0), self.at.index)


def _plan_power_loss(scheduler: Scheduler, disk: SimDisk) -> None:
    remaining = scheduler.rng.randrange(OPERATIONS_AHEAD_MAX)

    def plan(_: int, operation: str, path: str) -> None:
        nonlocal remaining
        remaining -= 1
        if remaining < 0:
            disk.plan = None
            scheduler.record_fault("power loss during recovery", f"{operation} {path}")
            raise PowerLoss

    disk.plan = plan
