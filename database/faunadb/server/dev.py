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

from faunadb.api.auth.header import USABLE, Authenticator, is_usable
from faunadb.api.transport.server import Front
from faunadb.disk.crash_marker import report_crashes
from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.messages import Message
from faunadb.server.bootstrap import Opening
from faunadb.server.exit_codes import USAGE, fail
from faunadb.server.runtime import MemberDatabase, RunningMember
from faunadb.server.settings import Address, MemberSettings

CLUSTER_ID = hashlib.sha256(b"faunadb dev").digest()[:16]  # of all: a folder may be moved
KNOWN_TO_ALL = "secret"  # of the original development container, too
DRAIN_S = 3.0
POLL_S = 0.002


class NoPeers:
    """Implements `ports.Peers` for a member that is alone."""

    def set_peers(self, configuration: Configuration) -> None:
        """Connect to nobody."""
        assert len(configuration.everyone()) <= 1, "a member of `faunadb dev` is alone"

    def send(self, to: MemberId, message: Message) -> None:
        raise AssertionError(f"a message to member {to}, who cannot exist: {message}")

    def send_node(self, to: MemberId, kind: int, body: bytes) -> bool:  # noqa: ARG002 - the port's
        return False


def dev_settings(data_dir: Path, listen: Address, secret: str) -> MemberSettings:
    """Return the settings of a lone member; ends the program when nobody could log in."""
    if not is_usable(secret):
        fail(USAGE, "usage", f"--secret: {USABLE}")
    return MemberSettings(
        data_dir=data_dir,
        cluster_id=CLUSTER_ID,
        incarnation=1,
        member_id=MemberId(1),
        name=listen.host,
        root_secret=secret,
        client_listen=listen,
    )


def danger_of(settings: MemberSettings) -> str:
    """Return a warning when others can reach the data with the secret that everybody knows."""
    host = settings.client_listen.host
    if settings.root_secret != KNOWN_TO_ALL or host == "localhost" or host.startswith("127."):
        return ""
    return (
        f"Whoever reaches {settings.client_listen} can read and write everything: the secret is "
        "the one that everybody knows. Choose another with --secret."
    )


async def run_dev(settings: MemberSettings) -> None:
    """Serve until SIGTERM or SIGINT."""
    began_s = time.monotonic()
    if danger := danger_of(settings):
        click.echo(danger, err=True)
    opening = Opening(settings)
    report_crashes(opening.path)
    running = RunningMember(
        settings, opening, opening.open() or opening.found(), NoPeers(), transfer=None
    )
    database = MemberDatabase("http", settings.client_listen.port)
    front = Front(database, Authenticator(settings.root_secret))
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopped.set)
    async with asyncio.TaskGroup() as group:
        work = group.create_task(running.run())
        keys = group.create_task(front.run())
        await _lead_and_open(running)
        database.running = running
        port = await front.start(settings.client_listen.host, settings.client_listen.port)
        click.echo(
            f"faunadb dev is ready after {time.monotonic() - began_s:.2f} s: "
            f"http://{settings.client_listen.host}:{port}  data in {settings.data_dir}"
        )
        await stopped.wait()
        await front.drain(DRAIN_S)
        work.cancel()
        keys.cancel()
    await front.close()
    running.close()


async def _lead_and_open(running: RunningMember) -> None:
    """Elect the only member, and let clients write."""
    node = running.node
    node.act(node.member.campaign_now)
    while node.member.leadership is None:  # noqa: ASYNC110 - once in a process
        await asyncio.sleep(POLL_S)
    if not running.state.is_open:
        node.act(node.member.open)
    while not (running.state.is_open and node.member.leadership is not None):  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
