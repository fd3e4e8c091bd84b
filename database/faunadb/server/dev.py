"""The `faunadb dev` server: a single member for developing applications.

It uses the production WAL, fsync and recovery code, but needs no peers, certificates or Kubernetes.
The data directory persists across restarts.
"""

import asyncio
import hashlib
import signal
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import click

from faunadb.api.auth.header import ROOT_KEY_FORMAT, Authenticator, is_valid_root_secret
from faunadb.api.cors import BrowserPolicy
from faunadb.api.limits import Limits
from faunadb.api.transport.server import HttpServer
from faunadb.disk.crash_marker import enable_crash_marker
from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.messages import Message
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.database import MemberDatabase
from faunadb.server.process.descriptors import claim_descriptors
from faunadb.server.process.exit_codes import USAGE, fail
from faunadb.server.process.log import Logger, log_failures
from faunadb.server.process.memory import current_plan
from faunadb.server.runtime import RunningMember
from faunadb.server.settings import Address, MemberSettings, Tuning

# fixed, so that the directory can be moved
CLUSTER_ID = hashlib.sha256(b"faunadb dev").digest()[:16]
DEFAULT_SECRET = "secret"  # noqa: S105 - public; the same as in Fauna's development container
MEMBERS_FILE = "members.json"  # marks the directory of `faunadb dev --members`
DRAIN_S = 3.0
POLL_S = 0.002


class NoPeers:
    """The `ports.Peers` implementation for a cluster with one member."""

    def set_peers(self, configuration: Configuration) -> None:
        if len(configuration.all_peers()) > 1:
            fail(USAGE, "usage", "the data directory belongs to a cluster; use `faunadb serve`")

    def send(self, to: MemberId, message: Message) -> None:
        raise AssertionError(f"`faunadb dev` has no peers, but sent to member {to}: {message}")

    # required by `Peers`
    def send_node(self, to: MemberId, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:  # noqa: ARG002
        return False


def dev_settings(
    data_dir: Path,
    listen: Address,
    secret: str,
    jwks_allowed: tuple[str, ...] = (),
    *,
    has_console: bool = True,
    typechecked: bool = True,
    origins: Iterable[str] = (),
    hosts: Iterable[str] = (),
) -> MemberSettings:
    """Return the settings for `faunadb dev`. Exit if clients could not use `secret`.

    `origins` and `hosts` extend the `BrowserPolicy`.
    """
    if not is_valid_root_secret(secret):
        fail(USAGE, "usage", f"--secret: {ROOT_KEY_FORMAT}")
    return MemberSettings(
        data_dir=data_dir,
        cluster_id=CLUSTER_ID,
        incarnation=1,
        member_id=MemberId(1),
        name="localhost" if not listen.host or ":" in listen.host else listen.host,
        client_listen=listen,
        tuning=Tuning(jwks_allowed=jwks_allowed),
        has_console=has_console,
        typechecked=typechecked,
        cors_origins=frozenset(origins),
        is_development=True,
        allowed_hosts=frozenset(map(str.lower, (listen.host, *hosts))),
    )


def exposure_warning(settings: MemberSettings, secret: str) -> str:
    """Return a warning if the default secret is used on a non-loopback address, otherwise ""."""
    host = settings.client_listen.host
    is_loopback = host in ("localhost", "::1") or host.startswith("127.")
    if secret != DEFAULT_SECRET or is_loopback:
        return ""
    return (
        "WARNING: the default root secret is in use, so any client that can reach "
        f"{settings.client_listen} has full access. Set another with --secret."
    )


async def run_dev(settings: MemberSettings, secret: str, on_ready: Callable[[str], None]) -> None:
    """Serve until SIGTERM or SIGINT. `on_ready` gets the server's URL, on another thread."""
    if (settings.data_dir / MEMBERS_FILE).exists():
        detail = f"{settings.data_dir} belongs to a cluster; add --members or change --data-dir"
        fail(USAGE, "usage", detail)
    browsers = BrowserPolicy(
        settings.cors_origins,
        settings.is_development,
        settings.allowed_hosts,
        has_console=settings.has_console,
    )
    started_s = time.monotonic()
    if warning := exposure_warning(settings, secret):
        click.echo(warning, err=True)
    plan = current_plan()
    memory = plan.budget()
    limits = Limits(
        connections_max=claim_descriptors().client,
        streams_changes_max=plan.stream_changes_max,
        jwks_allowed=settings.tuning.jwks_allowed,
    )
    database = MemberDatabase("http", settings.client_listen.port)
    audit = Logger(settings.log_format, settings.name).audit
    http_server = HttpServer(
        database, Authenticator(secret), limits, browsers, audit, memory=memory
    )
    opener = DirectoryOpener(settings)
    enable_crash_marker(opener.path)
    running = RunningMember(
        settings,
        opener,
        opener.open() or opener.bootstrap(),
        NoPeers(),
        transfer=None,
        memory=memory,
        pipeline=http_server.pipeline,
        pacer=http_server.state.routes.pacer,
    )
    running.logger.stop_blocking()
    log_failures(running.logger)
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stopped.set)
    async with asyncio.TaskGroup() as group:
        member_task = group.create_task(running.run())
        http_task = group.create_task(http_server.run())
        await _elect_and_enable_writes(running)
        database.attach(running, http_server.state.queries)
        port = await http_server.start(settings.client_listen.host, settings.client_listen.port)
        address = Address(settings.client_listen.host or "localhost", port)
        await asyncio.to_thread(on_ready, f"http://{address}")
        click.echo(
            f"faunadb dev is ready after {time.monotonic() - started_s:.2f} s: "
            f"http://{address}  data in {settings.data_dir}"
        )
        await stopped.wait()
        await http_server.drain(DRAIN_S)
        member_task.cancel()
        http_task.cancel()
    await http_server.close()
    running.close()


async def _elect_and_enable_writes(running: RunningMember) -> None:
    """Elect the only member and enable client writes."""
    driver = running.driver
    while driver.member.leadership.leader is None:  # noqa: ASYNC110 - runs only at startup
        await asyncio.sleep(POLL_S)
    if not running.state.is_open:
        driver.act(driver.member.leadership.enable_writes)
    while not (running.state.is_open and driver.member.leadership.leader is not None):  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
