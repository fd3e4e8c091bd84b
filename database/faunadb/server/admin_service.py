"""The server's implementation of the admin API (`api.ports`).

`MemberAdmin` provides the status, membership and leadership operations. This module adds those that
need the data directory or the HTTP server: compaction, snapshot download, log streaming,
draining and metrics.
"""

import msgspec

from faunadb.api.ports import LogStream, SnapshotStream
from faunadb.api.transport.server_state import ServerState
from faunadb.net.tls import Credentials
from faunadb.node.admin.models import (
    AdminError,
    CertificatesReport,
    ClusterReport,
    CompactionReport,
    RootSecretSet,
)
from faunadb.node.admin.service import MemberAdmin, StartupIdentity
from faunadb.raft.entries import Index
from faunadb.server.context import MemberContext
from faunadb.server.drainer import Drainer
from faunadb.server.metrics import render_metrics
from faunadb.server.root_secrets import RootSecrets
from faunadb.server.storage.wal_stream import open_wal_stream


class AdminService(MemberAdmin):
    """Handles the admin requests of one `faunadb serve` process."""

    def __init__(
        self,
        startup: StartupIdentity,
        context: MemberContext,
        http_state: ServerState,
        drainer: Drainer,
        *,
        credentials: Credentials,
        root_secrets: RootSecrets,
    ) -> None:
        super().__init__(startup, context)
        self._credentials = credentials
        self._context, self._http_state = context, http_state
        self._drainer, self._root_secrets = drainer, root_secrets

    async def cluster(self) -> ClusterReport:
        """Return this member's status, including the progress of a drain."""
        loaded = self._credentials
        trusted = tuple(each.fingerprint for each in loaded.trusted)
        return msgspec.structs.replace(
            await super().cluster(),
            certificates=CertificatesReport(loaded.certificate.fingerprint, trusted),
            drain=self._drainer.state,
            root_secrets=self._root_secrets.report(),
        )

    async def set_root_secrets(self, request: RootSecretSet) -> None:
        """Accept these root secrets from now on. Raises `AdminError`."""
        await self._root_secrets.replace(request)

    def drain(self) -> None:
        """Begin to move this member's clients to other members, before it is removed."""
        self._drainer.before_removal()

    def ready(self) -> str:
        """Return "" if this member should receive new clients, otherwise a short reason code."""
        if self._root_secrets.is_outdated:
            return "root_secret_outdated"
        is_draining = self._drainer.state in ("draining", "drained")
        return super().ready() or ("draining" if is_draining else "")

    def compaction(self, *, start: bool) -> CompactionReport:
        """Report on the compaction of the state file. With `start`, queue one first."""
        self._require_recovered()
        running = self._context.running
        if running is None:
            raise AdminError("waiting", "the data directory is empty; there is nothing to compact")
        compactor = running.snapshots.policy.compactor
        if start:
            compactor.request()
        return CompactionReport(
            state=compactor.state,
            state_bytes=running.directory.engine.data_bytes(),
            expected_bytes=compactor.packed_bytes(),
            copied_bytes=compactor.copied_bytes(),
            completed=compactor.completed,
            error=compactor.error or None,
        )

    async def snapshot(self, offset: int, digest: str | None, *, fresh: bool) -> SnapshotStream:
        """Stream the newest snapshot, or the one with `digest`, from byte `offset`.

        `fresh` first takes a snapshot that includes every write committed before the call. Raises
        `AdminError` if no matching snapshot is available.
        """
        running = self._context.running
        if fresh and running is not None:
            await self.catch_up()
            if not await running.snapshots.take_now():
                raise AdminError(
                    "unavailable",
                    "cannot take a snapshot: disk space is low or the write rate is too high; retry"
                    " later",
                )
        retained = running.directory.snapshots.all() if running is not None else ()
        if not retained:
            raise AdminError("unavailable", "this member has no snapshot yet")
        matching = [
            candidate for candidate in retained if digest in {None, candidate.meta.digest.hex()}
        ]
        if not matching:
            raise AdminError(
                "snapshot_gone",
                "the requested snapshot is no longer retained; restart the download",
            )
        snapshot = matching[-1]
        source = self._context.open_snapshot(snapshot)
        return SnapshotStream(
            digest=source.digest.hex(),
            term=snapshot.id.term,
            index=snapshot.id.index,
            incarnation=snapshot.manifest.incarnation,
            incarnation_salt=snapshot.manifest.incarnation_salt.hex(),
            size_bytes=source.data_bytes,
            chunks=source.chunks(offset),
            close=source.close,
        )

    async def log(self, start: int) -> LogStream:
        """Stream the committed log from index `start`. Raises `AdminError`."""
        return await open_wal_stream(self.node, self._context.opener.files, start)

    def record_archived(self, incarnation_salt: str, index: int) -> None:
        """Keep the log after `index` for the archiver, unless that is of another incarnation."""
        running = self._context.running
        if running and running.directory.identity.incarnation_salt.hex() == incarnation_salt:
            running.retention.record_archived(Index(index))

    def metrics(self) -> bytes:
        """Return the member's metrics in the Prometheus text format."""
        return render_metrics(
            self._context.running,
            self._http_state,
            self._context.disk(),
            self._credentials,
            self._root_secrets,
        )
