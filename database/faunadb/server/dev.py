"""`faunadb dev`: one member that is alone, for people who write programs against it.

It is the real thing (log, fsync, recovery) without peers, certificates and Kubernetes. Data
stay in a folder; the next start goes on with them.
"""

import asyncio
import hashlib
import signal
import time
from pathlib import Path

import click

from faunadb.api.auth.header import ROOT_KEY_FORMAT, Authenticator, is_valid_root_secret
from faunadb.api.transport.server import HttpServer
from faunadb.disk.crash_marker import enable_crash_marker
from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.messages import Message
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.exit_codes import USAGE, fail
from faunadb.server.runtime import MemberDatabase, RunningMember
from faunadb.server.settings import Address, MemberSettings

CLUSTER_ID = hashlib.sha256(b"faunadb dev").digest()[:16]  # of all: a folder may be moved
DEFAULT_SECRET = "secret"  # noqa: S105 - public; the same as in Fauna's development container
DRAIN_S = 3.0
POLL_S = 0.002


class NoPeers:
    """Implements `ports.Peers` for a member that is alone."""

    def set_peers(self, configuration: Configuration) -> None:
        """Connect to nobody."""
        assert len(configuration.all_peers()) <= 1, "`faunadb dev` has exactly one member"

    def send(self, to: MemberId, message: Message) -> None:
        raise AssertionError(f"`faunadb dev` has no peers, but sent to member {to}: {message}")

    def send_node(self, to: MemberId, kind: int, body: bytes) -> bool:  # noqa: ARG002 - the port's
        return False


def dev_settings(data_dir: Path, listen: Address, secret: str) -> MemberSettings:
    """Return the settings of a lone member; ends the program when nobody could log in."""
    if not is_valid_root_secret(secret):
        fail(USAGE, "usage", f"--secret: {ROOT_KEY_FORMAT}")
    return MemberSettings(
        data_dir=data_dir,
        cluster_id=CLUSTER_ID,
        incarnation=1,
        member_id=MemberId(1),
        name=listen.host,
        root_secret=secret,
        client_listen=listen,
    )


def exposure_warning(settings: MemberSettings) -> str:
    """Return a warning when others can reach the data with the secret that everybody knows."""
    host = settings.client_listen.host
    if settings.root_secret != DEFAULT_SECRET or host == "localhost" or host.startswith("127."):
        return ""
    return (
        "WARNING: the default root secret is in use, so any client that can reach "
        f"{settings.client_listen} has full access. Set another with --secret."
    )


async def run_dev(settings: MemberSettings) -> None:
    """Serve until SIGTERM or SIGINT."""
    started_s = time.monotonic()
    if warning := exposure_warning(settings):
        click.echo(warning, err=True)
    opener = DirectoryOpener(settings)
    enable_crash_marker(opener.path)
    running = RunningMember(
        settings, opener, opener.open() or opener.bootstrap(), NoPeers(), transfer=None
    )
    database = MemberDatabase("http", settings.client_listen.port)
    front = HttpServer(database, Authenticator(settings.root_secret))
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stopped.set)
    async with asyncio.TaskGroup() as group:
        member_task = group.create_task(running.run())
        http_task = group.create_task(front.run())
        await _elect_and_enable_writes(running)
        database.running = running
        port = await front.start(settings.client_listen.host, settings.client_listen.port)
        click.echo(
            f"faunadb dev is ready after {time.monotonic() - started_s:.2f} s: "
            f"http://{settings.client_listen.host}:{port}  data in {settings.data_dir}"
        )
        await stopped.wait()
        await front.drain(DRAIN_S)
        member_task.cancel()
        http_task.cancel()
    await front.close()
    running.close()


async def _elect_and_enable_writes(running: RunningMember) -> None:
    """Elect the only member, and let clients write."""
    node = running.node
    node.act(node.member.campaign_now)
    while node.member.leadership is None:  # noqa: ASYNC110 - once in a process
        await asyncio.sleep(POLL_S)
    if not running.state.is_open:
        node.act(node.member.enable_writes)
    while not (running.state.is_open and node.member.leadership is not None):  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
