"""The processes that copy a log to an object store, and from there to a standby cluster.

`faunadb standby replay` reports its state to the standby's leader, and has no endpoints. `faunadb
backup archive` also applies archive retention and serves three endpoints:

    GET /readyz   200 while the archive lags by at most 60 s, and always with --check-only
    GET /status   archived_index, archived_ts, read_point_ts, commit, lag_s, gaps, problem, recovery
    GET /metrics  the same facts for Prometheus

They use plain HTTP because they expose no secrets and the kubelet has no client certificate.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable

import msgspec
from aiohttp import web
from prometheus_client import CONTENT_TYPE_LATEST

from faunadb.backup.archive.archive_retention import trim_periodically
from faunadb.backup.archive.archiver import ArchiveLimits, Archiver
from faunadb.backup.encrypted_store import store_health
from faunadb.backup.manifest import MIB
from faunadb.backup.member_client import MemberClient
from faunadb.backup.monitor.checker import StoreChecker
from faunadb.backup.monitor.metrics import render_archiver_metrics
from faunadb.backup.standby.replayer import Replayer
from faunadb.backup.standby.source import SourceSelector
from faunadb.backup.stores.object_store import ObjectStore, StoreFailed
from faunadb.cli.backup.runner import open_objects
from faunadb.cli.backup.settings import (
    ArchiveSettings,
    LogCopySettings,
    ReplaySettings,
    Values,
    parse_settings,
)
from faunadb.net.http_listener import HttpLimits, HttpListener
from faunadb.server.process.exit_codes import IO_ERROR, fail, primary_exception
from faunadb.server.process.log import Logger
from faunadb.server.process.memory import configure_malloc, trim_heap_periodically

FINAL_FLUSH_TIMEOUT_S = 5.0  # shorter than the pod's termination grace period


def run_archive(values: Values) -> None:
    """Archive the log until SIGTERM or SIGINT. Exit with an error code if archiving cannot run."""
    options = parse_settings(ArchiveSettings, values)
    _run(options, _archive)


def run_replay(values: Values) -> None:
    """Replay an archive until SIGTERM or SIGINT. Exit with an error code if that cannot run."""
    options = parse_settings(ReplaySettings, values)
    _run(options, _replay)


def _run[Copy: LogCopySettings](
    options: Copy, work: Callable[[Copy, ObjectStore], Awaitable[None]]
) -> None:
    objects = open_objects(options, Logger(options.log_format, "store").event)
    failure: BaseException | None = None
    try:
        asyncio.run(_with_heap_trimming(work(options, objects)))
    except* OSError as group:
        # exiting here would wrap SystemExit in an exception group
        failure = primary_exception(group)
    if failure is not None:
        fail(IO_ERROR, "io", str(failure))


async def _with_heap_trimming(work: Awaitable[None]) -> None:
    """Run `work`, and return the buffers of large segments to the system when they are freed."""
    configure_malloc()
    async with asyncio.TaskGroup() as group:
        trimming = group.create_task(trim_heap_periodically())
        await work
        trimming.cancel()


def _on_stop_signal(handler: Callable[[], object]) -> None:
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, handler)


def _exit_now() -> None:
    sys.stderr.flush()
    os._exit(0)  # a normal exit would wait for threads that are blocked on the object store


async def _replay(options: ReplaySettings, objects: ObjectStore) -> None:
    _on_stop_signal(_exit_now)
    own_id = options.cluster_id
    logger = Logger(options.log_format, "replay")
    selector = SourceSelector(own_id, options.from_cluster, options.from_cluster_id)
    async with MemberClient(options.members, options.tls_dir, own_id) as link:
        await Replayer(objects, link, selector, options.delay, logger.event).run()


async def _archive(options: ArchiveSettings, objects: ObjectStore) -> None:
    stopped = asyncio.Event()
    listen = options.listen
    _on_stop_signal(stopped.set)
    limits = ArchiveLimits(options.segment_mib * MIB, options.flush_interval)
    logger = Logger(options.log_format, "archive")
    async with MemberClient(options.members, options.tls_dir, options.cluster_id) as source:
        salt = os.urandom(16) if options.encryption_key_dir else b""
        archive = Archiver(
            options.cluster_id,
            objects,
            source,
            limits,
            logger.event,
            salt=salt,
            cluster=options.cluster_name,
        )
        checker = StoreChecker(objects, archive.status, archives=not options.check_only)
        if checker.archives:
            source.archived = lambda: _position(archive)
        listener = HttpListener(_status_application(archive, checker, objects), HttpLimits())
        port = await listener.start(listen.host, listen.port)
        logger.event("status_server_started", address=(listen.host, port))
        try:
            async with asyncio.TaskGroup() as group:
                archive_task = group.create_task(
                    archive.run() if checker.archives else archive.follow_incarnation()
                )
                check_task = group.create_task(checker.run())
                retention_task = group.create_task(
                    _apply_retention(archive, objects, options.cluster_id, logger)
                )
                await stopped.wait()
                archive_task.cancel()
                check_task.cancel()
                retention_task.cancel()
        finally:
            await listener.close()
        try:
            await asyncio.wait_for(archive.finish(), FINAL_FLUSH_TIMEOUT_S)
        except (StoreFailed, TimeoutError) as error:
            logger.event(
                "final_flush_failed",
                level="warning",
                error=str(error) or "the object store did not respond in time",
            )
        _exit_now()


def _position(archive: Archiver) -> tuple[str, int]:
    status = archive.status()
    return status.incarnation_salt, status.archived_index


async def _apply_retention(
    archive: Archiver, objects: ObjectStore, cluster_id: str, logger: Logger
) -> None:
    """Start retention once the archiver has listed the store and reached its cluster.

    The first listing would see deletions as gaps. An archiver that has no cluster, such as one that
    a namespace restore has duplicated, must not delete anything.
    """
    await archive.has_connected.wait()
    await trim_periodically(objects, cluster_id, logger.event)


def _status_application(
    archive: Archiver, checker: StoreChecker, objects: ObjectStore
) -> web.Application:
    async def ready(_: web.Request) -> web.Response:
        status = archive.status()
        is_ready = archive.is_ready or not checker.archives
        text = "ready" if is_ready else status.problem or f"{status.lag_s} s behind"
        return web.Response(status=200 if is_ready else 503, text=f"{text}\n")

    async def status(_: web.Request) -> web.Response:
        body = msgspec.json.encode(
            {**msgspec.to_builtins(archive.status()), "recovery": checker.recovery()}
        )
        return web.Response(body=body, content_type="application/json")

    async def metrics(_: web.Request) -> web.Response:
        body = render_archiver_metrics(
            archive.status() if checker.archives else None,
            checker.recovery(),
            store_health(objects).retries,
        )
        return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE_LATEST})

    app = web.Application()
    app.router.add_get("/readyz", ready)
    app.router.add_get("/status", status)
    app.router.add_get("/metrics", metrics)
    return app
