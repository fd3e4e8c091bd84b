"""x"""

from faunadb.api.ports import LogStream, SnapshotStream
from faunadb.api.transport.server_state import ServerState
from faunadb.node.admin.models import AdminError
from faunadb.node.admin.service import MemberAdmin, StartupIdentity
from faunadb.server.context import MemberContext
from faunadb.server.log_stream import open_log_stream
from faunadb.server.metrics import render_metrics


class AdminService(MemberAdmin):
    def __init__(
        self, startup: StartupIdentity, context: MemberContext, http_state: ServerState
    ) -> None:
        super().__init__(startup, context)
        self._context, self._http_state = context, http_state

    async def snapshot(self, offset: int, digest: str | None, *, fresh: bool) -> SnapshotStream:
        """Open the newest verified snapshot, or exactly `digest`, at `offset` bytes."""
        running = self._context.running
        if fresh and running is not None:
            await self.catch_up()
            if not await running.snapshots.take_now():
                raise AdminError(
                    "unavailable",
                    "cannot take a snapshot: disk space is low or the write rate is too high; retry"
                    " later",
                )
        kept = running.directory.snapshots.all() if running is not None else ()
        if not kept:
            raise AdminError("unavailable", "this member has no snapshot yet")
        wanted = [each for each in kept if digest in {None, each.meta.digest.hex()}]
        if not wanted:
            raise AdminError(
                "snapshot_gone",
                "the requested snapshot is no longer retained; restart the download",
            )
        found = wanted[-1]
        source = self._context.open_snapshot(found)
        return SnapshotStream(
            digest=source.digest.hex(),
            term=found.id.term,
            index=found.id.index,
            incarnation=found.manifest.incarnation,
            incarnation_salt=found.manifest.incarnation_salt.hex(),
            size_bytes=source.data_bytes,
            chunks=source.chunks(offset),
            close=source.close,
        )

    async def log(self, start: int) -> LogStream:
        return await open_log_stream(self.node, self._context.opener.files, start)

    def metrics(self) -> bytes:
        return render_metrics(self._context.running, self._http_state, self._context.disk())
