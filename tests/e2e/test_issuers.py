"""Renewals of the user's certificate, in Secrets as a private and a public issuer write them."""

import contextlib
import signal
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from devcluster import deploy
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from fauna_operator import pki
from fauna_operator.model.objects import secret_data
from support import issuers
from support.e2e.backups import STORE_REF, TIMEOUT_S, BackupEnv, backup_store, take_retained_backup
from support.e2e.markers import local_provider_only
from support.e2e.members import Members
from support.e2e.terminal import Terminal
from support.manual import manifests
from support.s3 import free_port

pytestmark = [pytest.mark.e2e, pytest.mark.extended, local_provider_only]

SPEC = manifests("docs/how-to/tls.md", "Use your own certificate")[1]
ROOT = issuers.issue("root", is_ca=True)
FIRST = issuers.issue("first", ROOT, is_ca=True)
SECOND = issuers.issue("second", ROOT, is_ca=True)
KEY_SECRETS = ("shop-storefront", "shop-reports")
SHELL = "echo 'Collection.all().count()' | kubectl fauna -n shop shell orders"


class Renewals:
    """The observations of a cluster that has a FaunaDatabase and a log archiver."""

    def __init__(self, env: BackupEnv, terminal: Terminal, console_url: str) -> None:
        self._env = env
        self._terminal = terminal
        self._console_url = console_url
        self.host = f"orders.{env.namespace}.svc"

    def entries(self, secret: str) -> dict[str, bytes]:
        path = f"/api/v1/namespaces/{self._env.namespace}/secrets/{secret}"
        return secret_data(self._env.cluster.api.get(path))

    def conditions(self) -> dict[tuple[str, str], tuple[str, str, str]]:
        """Return every condition with the time of its last change, which shows a brief one too."""
        api = self._env.cluster.api
        resources = self._env.database.resource(), api.get(self._env.path("faunadatabases", "shop"))
        return {
            (resource["kind"], each["type"]): (
                each["status"],
                each["reason"],
                each["lastTransitionTime"],
            )
            for resource in resources
            for each in resource["status"]["conditions"]
        }

    def presented(self, ca: bytes) -> set[str]:
        """Connect to each member as an application does, and return the fingerprints."""
        context = ssl.create_default_context(cadata=ca.decode())
        found = set()
        for pod in self._env.database.pods():
            with (
                socket.create_connection((pod["status"]["podIP"], 8443), timeout=60) as tcp,
                context.wrap_socket(tcp, server_hostname=self.host) as tls,
            ):
                pem = ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True) or b"")
                found.update(pki.fingerprints(pem.encode()))
        return found

    def renew(self, certificate: issuers.Issued, *, has_ca: bool) -> None:
        """Store it, and check every program until all members present the new certificate."""
        conditions = self.conditions()
        store(self._env, certificate, has_ca=has_ca)
        [new] = pki.fingerprints(certificate.pem)
        assert 0 == self._terminal.run(SHELL)[0]

        def is_loaded() -> bool:
            assert httpx.get(f"{self._console_url}/ping", timeout=60, trust_env=False).is_success
            assert conditions == self.conditions()
            return {new} == self.presented(
                self.entries("shop-storefront")["ca.crt"] if has_ca else ROOT.pem
            )

        wait_for("the members to load it", is_loaded, seconds_max=TIMEOUT_S, every=2)


def store(env: BackupEnv, certificate: issuers.Issued, *, has_ca: bool) -> None:
    files = certificate.files(has_ca=has_ca)
    env.cluster.apply(issuers.secret("orders-tls", files, namespace=env.namespace))


def create_cluster(env: BackupEnv) -> None:
    """Create the manual's cluster, and wait until nothing changes any more."""
    kubernetes = env.cluster
    store(env, issuers.issue(f"orders.{env.namespace}.svc", FIRST), has_ca=True)
    backup = {**STORE_REF, "archive": {"enabled": True}}
    env.database.create(deploy.manifest(kubernetes, backup=backup, **SPEC["spec"]))
    kubernetes.kubectl("apply", "-n", env.namespace, "-f", f"{REPOSITORY}/examples/database.yaml")
    env.database.await_ready()
    env.await_condition("Recoverable", "Archiving")
    env.await_database()


@contextlib.contextmanager
def running_console(terminal: Terminal) -> Iterator[str]:
    """Yield the URL of a command that runs throughout, and that opens a connection per request."""
    port = free_port("127.0.0.1")
    with terminal.start("console", "orders", "--no-browser", f"--port={port}") as process:
        assert process.stdout is not None
        try:
            process.stdout.readline()
            yield f"http://127.0.0.1:{port}"
        finally:
            process.send_signal(signal.SIGINT)


def test_renewal_fails_no_program_and_changes_no_condition(
    installed: Database, tmp_path: Path
) -> None:
    members = Members(installed)
    terminal = Terminal(installed, tmp_path)
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(backup_store(installed.cluster, installed.namespace, tmp_path))
        env = BackupEnv(installed, server)
        create_cluster(env)
        before = members.uids(), members.restarts()
        renewals = Renewals(env, terminal, stack.enter_context(running_console(terminal)))
        host = renewals.host

        renewals.renew(issuers.issue(host, FIRST), has_ca=True)
        current = issuers.issue(host, SECOND, uses_rsa=True)
        renewals.renew(current, has_ca=True)

        store(env, current, has_ca=False)
        wait_for(
            "the CA to leave the keys' Secrets",
            lambda: all("ca.crt" not in renewals.entries(each) for each in KEY_SECRETS),
            seconds_max=TIMEOUT_S,
        )
        env.await_database()
        renewals.renew(issuers.issue(host, FIRST), has_ca=False)

        take_retained_backup(env, "renewed")
        assert "" == env.archive_status()["problem"]
        assert before == (members.uids(), members.restarts())
