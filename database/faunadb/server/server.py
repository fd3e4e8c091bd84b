"""`faunadb serve`: a member of a cluster, from an empty directory to the end of the process.

    empty     the client and admin ports answer; the peer port waits to be added
    (net/join_listener.py)
              or `POST /cluster/init` founds the cluster here
    member    everything runs
    removed   an applied configuration holds this id no more; it answers admin only

SIGTERM: leadership is handed over, clients are drained, the log ends, CLEAN is written.
"""

import asyncio
import signal
from importlib.metadata import version

from faunadb.api.admin import AdminServer
from faunadb.api.auth.header import Authenticator
from faunadb.api.limits import Limits
from faunadb.api.transport.server import HttpServer
from faunadb.disk.crash_marker import enable_crash_marker
from faunadb.disk.directory import DataDirectory
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.snapshot_transfer import Receiver
from faunadb.net.join_listener import JoinListener
from faunadb.net.peers import PeerNetwork
from faunadb.net.tls import Credentials
from faunadb.node.admin.service import StartupIdentity
from faunadb.raft.state import Restored
from faunadb.server.admin_service import AdminService
from faunadb.server.bootstrap import DirectoryOpener, describe
from faunadb.server.context import MemberContext
from faunadb.server.exit_codes import IO_ERROR, fail
from faunadb.server.log import Logger, log_raft_changes, log_stalls
from faunadb.server.memory import (
    configure_malloc,
    encrypted_connections_max,
    trim_heap_periodically,
)
from faunadb.server.peer_inbox import PeerInbox
from faunadb.server.runtime import MemberDatabase, RunningMember
from faunadb.server.settings import MemberSettings
from faunadb.server.snapshot_transport import IncomingSnapshots

DRAIN_S = 3.0  # with the hand-over before it and the sync after it, a stop takes five
POLL_S = 0.01
RELOAD_S = 60.0


class MemberServer:
    def __init__(self, settings: MemberSettings, credentials: Credentials) -> None:
        startup = StartupIdentity(
            settings.cluster_id,
            settings.incarnation,
            settings.member_id,
            settings.name,
            version("faunadb-kubernetes"),
        )
        self._settings, self._credentials, self._version = settings, credentials, startup.version
        self._log = Logger(settings.log_format, settings.name)
        self._context = MemberContext(DirectoryOpener(settings))
        scheme = "http" if credentials.api_server is None else "https"
        self._database = MemberDatabase(scheme, settings.client_listen.port)
        limits = Limits()
        if credentials.api_server is not None:
            limits = Limits(connections_max=encrypted_connections_max())
        self._front = HttpServer(self._database, Authenticator(settings.root_secret), limits)
        self._admin_service = AdminService(startup, self._context, self._front.state)
        self._admin = AdminServer(self._admin_service, settings.cluster_id.hex())
        self._stopped = asyncio.Event()

    async def run(self) -> None:
        """Serve until SIGTERM or SIGINT."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._stopped.set)
        listen, admin = self._settings.client_listen, self._settings.admin_listen
        assert admin is not None
        self._log.event(
            "server_starting", version=self._version, data_dir=str(self._settings.data_dir)
        )
        enable_crash_marker(self._context.opener.path)
        self._admin_service.recovering = (
            True  # until the member runs, or its directory is known to be empty
        )
        await self._admin.start(admin.host, admin.port, self._credentials.admin_server)
        opened = await self._recover()
        await self._front.start(listen.host, listen.port, self._credentials.api_server)
        async with asyncio.TaskGroup() as group:
            chores = [
                group.create_task(work)
                for work in (
                    self._reload_certificates(),
                    self._front.run(),
                    trim_heap_periodically(),
                )
            ]
            if opened is None:
                self._log.event(
                    "waiting_for_cluster",
                    message="the data directory is empty; waiting to be initialized or added",
                )
                opened = await self._wait_until_told()
            if opened is not None:
                await self._serve(opened, group)
            for chore in chores:
                chore.cancel()
        await self._front.close()
        await self._admin.close()
        if self._context.running is not None:
            self._context.running.close()
        self._log.event("server_stopped", clean=self._context.running is not None)
        self._context.transfer_executor.shutdown()

    async def _recover(self) -> tuple[DataDirectory, Restored] | None:
        """Open the directory beside the loop: probes do not wait for a large state."""
        try:
            opened = await asyncio.to_thread(self._context.opener.open)
        except BaseException:
            await self._admin.close()
            raise
        self._admin_service.recovering = opened is not None
        return opened

    async def _wait_until_told(self) -> tuple[DataDirectory, Restored] | None:
        """Be founded, be added, or be stopped (None)."""
        settings, peers = self._settings, self._settings.peer_listen
        assert peers is not None
        room = JoinListener(
            settings.cluster_id, settings.incarnation, settings.member_id, self._credentials
        )
        await room.start(peers.host, peers.port)
        while not (room.salt or self._context.bootstrapped or self._stopped.is_set()):  # noqa: ASYNC110 - once
            await asyncio.sleep(POLL_S)
        room.close()
        if self._context.bootstrapped is None and room.salt:
            self._context.opener.join(room.salt)
            return self._context.opener.open()
        return self._context.bootstrapped

    async def _serve(
        self, opened: tuple[DataDirectory, Restored], group: asyncio.TaskGroup
    ) -> None:
        directory, _ = opened
        peers = self._settings.peer_listen
        assert peers is not None
        receiver = Receiver(
            self._context.opener.files,
            LmdbEngines(self._context.opener.path),
            directory.identity,
            directory.snapshots,
            describe,
        )
        inbox = PeerInbox(self._context, self._log, self._on_removed)
        network = self._context.network = PeerNetwork(
            identity=directory.identity,
            name=self._settings.name,
            version=self._version,
            credentials=self._credentials,
            handler=inbox,
            sink=IncomingSnapshots(receiver, self._context.transfer_executor, inbox.on_snapshot),
        )
        running = self._context.running = RunningMember(
            self._settings, self._context.opener, opened, network, self._context.send_snapshot
        )
        self._admin_service.node, self._database.running = running.node, running
        self._admin_service.recovering = False
        await network.start(peers.host, peers.port)
        links = group.create_task(network.run())
        work = group.create_task(running.run())
        watch = group.create_task(log_raft_changes(running.node.member, self._log))
        stalls = group.create_task(log_stalls(running.wal, running.node.delays, self._log))
        for note in directory.notes:
            self._log.event("storage_recovery", message=note)
        await self._stopped.wait()
        self._log.event("server_stopping")
        watch.cancel()
        stalls.cancel()
        await running.transfer_leadership()
        await self._front.drain(DRAIN_S)
        network.close()
        await links
        work.cancel()

    async def _reload_certificates(self) -> None:
        """Take renewed certificates without a restart; ones that do not fit are read again."""
        while True:
            await asyncio.sleep(RELOAD_S)
            try:
                self._credentials.reload()
            except OSError as error:
                self._log.event(
                    "certificate_reload_failed",
                    level="warning",
                    error=str(error),
                    message="the previous certificates remain in use",
                )

    def _on_removed(self) -> None:
        self._admin_service.removed = True
        if self._context.running is not None:
            self._context.running.node.stop()
        self._front.state.streams.abort_all()


async def serve_member(settings: MemberSettings) -> None:
    """Run a member until it is told to stop."""
    assert settings.tls_dir is not None
    try:
        credentials = Credentials(settings.tls_dir, settings.client_tls_dir)
    except OSError as error:
        fail(
            IO_ERROR,
            "certificates",
            f"cannot load the TLS certificates: {error}. Check that the files exist and that"
            " tls.key matches tls.crt.",
        )
    configure_malloc()
    await MemberServer(settings, credentials).run()
