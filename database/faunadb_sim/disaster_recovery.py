"""What follows when a majority of the machines is gone for good.

    recover   a survivor goes on alone in a later incarnation          (`--recover-single`)
    restore   a backup becomes the first member of a later incarnation

Both are done by the product's own code, and power may be lost at any step of them.

When they strike after a storm all members had everything and no client waited: nothing that was
answered may be missing, and the clients' history goes on. In the middle of one the survivor may
never have had what the others acknowledged: `Loss` begins another history with what is left.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from faunadb.backup.manifest import Manifest
from faunadb.backup.parts import Pair, PartWriter, iter_copy_pairs, read_copy, read_part
from faunadb.backup.restore import RestoreOptions, Restorer, RestoreResult
from faunadb.raft.entries import EntryId, HardState, Index, MemberId, Term
from faunadb.state_machine import describe as describe_state
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from faunadb_sim.history import Operation, Outcome
from faunadb_sim.host import CLUSTER, LIMITS, Host
from faunadb_sim.scheduler import Violation, World

OPERATIONS_AHEAD_MAX = 150  # of the disk, within which power is lost
ATTEMPTS_MAX = 50


def recover(world: World, survivor: Host, floor_us: int) -> None:
    """Let a survivor begin the next incarnation, however often power is lost meanwhile.

    `floor_us`: the newest time that anybody was told.
    """
    survivor.kill()
    number = survivor.incarnation.number + 1
    for _ in range(ATTEMPTS_MAX):
        _lose_power_soon(world, survivor.disk)
        survivor.go_on_alone(number, floor_us)
        if survivor.is_up:
            survivor.disk.plan = None
            return
    raise Violation(f"member {survivor.id} cannot be recovered")


class Loss(NamedTuple):
    """A majority was lost at `at`, in the middle of a storm; `left` is what can be read since."""

    at: int  # nanoseconds
    left: tuple[Operation, ...]

    def histories(self, operations: Iterable[Operation]) -> Iterator[list[Operation]]:
        """Yield what was before and what came after: each must fit one order.

        Who asked before and was answered after may have been served by either.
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
    """The state of a member, as it lies in an object store."""

    def __init__(self, host: Host) -> None:
        assert host.process is not None
        host.member.state.flush()  # a backup reads first, and reading puts all into the store
        directory, engines = host.process.directory, SimEngines(host.disk)
        snapshot = directory.snapshots.take(directory.engine) or directory.snapshots.newest()
        assert snapshot is not None
        record = read_copy(engines, snapshot.path, describe_state)
        writer = PartWriter(1, "0" * 8)
        for pairs in iter_copy_pairs(engines, snapshot.path):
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
            feature_level=1,
            state_hash=record.state_hash.hex(),
            pairs=self._part.pairs,
            documents={},
            parts=(self._part,),
        )

    def restore(self, world: World, member: MemberId, incarnation: int) -> SimDisk:
        """Return a disk with the restored directory of `member`."""
        disk = SimDisk(world.chance)
        order = RestoreOptions(CLUSTER.hex(), "backup", CLUSTER, incarnation, member, f"m{member}")
        for _ in range(ATTEMPTS_MAX):
            _lose_power_soon(world, disk)
            try:
                done = self._attempt(world, disk, order)
            except PowerLoss:
                disk.lose_power()
                continue
            disk.plan = None
            if done.state_hash != self._manifest.state_hash:
                raise Violation("a restored state has another hash than its backup")
            return disk
        raise Violation("a backup cannot be restored")

    def _attempt(self, world: World, disk: SimDisk, order: RestoreOptions) -> RestoreResult:
        restoring = Restorer(
            disk,
            SimEngines(disk),
            order,
            random_bytes=world.chance.randbytes,
            created_us=0,
            pause=lambda: None,
            limits=LIMITS,
        )
        return restoring.find_completed() or restoring.run(self._manifest, self._pairs())

    def _pairs(self) -> Iterator[list[Pair]]:
        return read_part(self._part, memoryview(self._block), "backup")

    @property
    def hard_state(self) -> HardState:
        """With what a restored member begins."""
        return HardState(self.at.term, MemberId(0), self.at.index)


def _lose_power_soon(world: World, disk: SimDisk) -> None:
    left = world.chance.randrange(OPERATIONS_AHEAD_MAX)

    def plan(_: int, operation: str, path: str) -> None:
        nonlocal left
        left -= 1
        if left < 0:
            disk.plan = None
            world.fault("power in a disaster", f"{operation} {path}")
            raise PowerLoss

    disk.plan = plan
