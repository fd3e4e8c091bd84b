"""The components of a `faunadb serve` process that only exist once the member has started.

The admin API listens before the data directory is open. `MemberServer` fills in this context as
startup proceeds, and `AdminService` and `PeerInbox` read it.
"""

from contextlib import closing
from functools import partial

from faunadb.disk.directory import DataDirectory
from faunadb.disk.space import data_limit_bytes, volume_bytes
from faunadb.net.peers import PeerNetwork
from faunadb.net.snapshot_transfer import Outcome
from faunadb.node.admin.models import AdminError, DiskReport, InitRequest, PeerRejectionReport
from faunadb.node.admin.service import PeerInfo
from faunadb.ports import Identity
from faunadb.raft.entries import EntryId, MemberId
from faunadb.raft.events import SendSnapshot
from faunadb.raft.state import Restored
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.runtime import RunningMember
from faunadb.server.storage.snapshot_transport import OutgoingSnapshot
from faunadb.server.storage.transfer_log import TransferLog


class MemberContext:
    """The data directory, peer network and running member. Implements `ServerContext`."""

    def __init__(self, opener: DirectoryOpener, transfer_log: TransferLog) -> None:
        self.opener = opener
        self.transfer_log = transfer_log
        # Set when `POST /cluster/init` has bootstrapped a cluster in the empty directory.
        self.bootstrapped: tuple[DataDirectory, Restored] | None = None
        # Both are None during recovery and while the data directory is empty.
        self.network: PeerNetwork | None = None
        self.running: RunningMember | None = None

    def peer_info(self, member: MemberId) -> PeerInfo | None:
        hello = self.network.last_hello(member) if self.network is not None else None
        return PeerInfo(hello.nonce, hello.version, hello.feature_level) if hello else None

    def disk(self) -> DiskReport:
        files = self.opener.files
        running = self.running
        free_bytes = files.free_bytes()
        policy = running.snapshots.policy if running else None
        admission = policy.admission if policy else None
        available_data_bytes = admission.available if admission else data_limit_bytes(free_bytes)
        return DiskReport(
            free_bytes=free_bytes,
            state_bytes=running.directory.engine.data_bytes() if running else 0,
            log_bytes=running.directory.wal.total_bytes() if running else 0,
            total_bytes=files.total_bytes(),
            available_bytes=volume_bytes(available_data_bytes),
            writes=running.driver.member.disk_admission.local_level().label if running else "all",
            snapshot_lacking_bytes=policy.replacement.lacking_bytes if policy else 0,
        )

    def checkpoint(self) -> EntryId | None:
        running = self.running
        return running.directory.checkpoints.durable.description.applied if running else None

    def refused_by(self) -> tuple[PeerRejectionReport, ...]:
        rejections = self.network.rejections if self.network is not None else {}
        return tuple(
            PeerRejectionReport(member, rejection.reason.value, rejection.detail)
            for member, rejection in sorted(rejections.items())
        )

    async def bootstrap(self, request: InitRequest) -> Identity:  # noqa: ARG002 - already validated
        """Bootstrap a cluster in the empty directory. `MemberServer` then starts the member."""
        if self.bootstrapped is not None:
            raise AdminError(
                "unavailable", "the member is still starting after initialization; retry"
            )
        self.bootstrapped = self.opener.bootstrap()
        return self.bootstrapped[0].identity

    async def send_snapshot(self, request: SendSnapshot) -> bool:
        """Send a snapshot to a peer and return whether the peer stored it."""
        assert self.network is not None
        assert self.running is not None
        manager = self.running.snapshots
        log = self.transfer_log
        offer = self.running.directory.offer(manager.policy.compactor.packed_bytes())
        step = log.start(request.to, offer.size_bytes)
        on_failed = partial(log.failed, "snapshot_send_failed", step)
        with closing(OutgoingSnapshot(manager, offer, request)) as source:
            outcome = await self.network.send_snapshot(request.to, source, on_failed)
        if outcome is Outcome.STORED:
            log.succeeded("snapshot_sent", step, source.index)
        elif outcome is Outcome.MISMATCH:
            on_failed("the pairs do not match the state hash; verifying this member's state")
            self.running.on_snapshot_mismatch()
        return outcome is Outcome.STORED
