"""The clients over TLS, configured only by the variables that the TLS guide names.

The member's certificate and the published CA come from the operator's code.
"""

import os
import re
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from devcluster.paths import REPOSITORY
from fauna_operator import pki
from support.process import golang
from support.process.cluster import SECRET, TIMEOUT_S, cluster, free_addresses
from support.process.javascript import run_script

pytestmark = pytest.mark.process

PAGE = (REPOSITORY / "docs/how-to/tls.md").read_text()
VARIABLES = dict(re.findall(r"^\| (.+) \| `(\w+)` \|$", PAGE, re.MULTILINE))
PYTHON = {
    "Official Python driver": (
        "from fauna import fql; from fauna.client import Client;"
        "print(Client().query(fql('1 + 1')).data)"
    ),
    "This project's Python and TypeScript clients": (
        "from fauna_client import Client; print(Client().query('1 + 1'))"
    ),
}


@dataclass(frozen=True)
class Server:
    url: str
    ca_file: str

    def run(self, client: str, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a program with the CA in the variable for `client`, or without the CA for ""."""
        environment = {**os.environ, "FAUNA_ENDPOINT": self.url, "FAUNA_SECRET": SECRET}
        if client:
            environment[VARIABLES[client]] = self.ca_file
        return subprocess.run(
            command,
            env=environment,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_S,
            check=False,
        )


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A member whose CA is the second in the bundle, as it is during a rotation."""
    folder, now, addresses = tmp_path_factory.mktemp("tls"), time.time(), free_addresses(1)
    other, ca = pki.create_ca("orders", now), pki.create_ca("orders", now)
    issued = pki.issue(ca, cluster_id="ab", names=("orders-1", addresses[0].host), now=now)
    (folder / "ca.crt").write_bytes(other.certificate + ca.certificate)
    (folder / "tls.crt").write_bytes(issued.certificate)
    (folder / "tls.key").write_bytes(issued.key)
    with cluster(1, member_addresses=addresses, arguments=["--client-tls-dir", str(folder)]):
        yield Server(addresses[0].endpoint.replace("http:", "https:"), str(folder / "ca.crt"))


@pytest.mark.parametrize("client", PYTHON)
def test_python_clients_connect_with_the_published_ca(server: Server, client: str) -> None:
    completed = server.run(client, sys.executable, "-c", PYTHON[client])

    assert "2\n" == completed.stdout, completed.stderr


def test_member_without_http2_does_not_offer_it_in_the_handshake() -> None:
    with cluster(1, https=True, arguments=["--no-http2"]) as members:
        context = ssl.create_default_context(cafile=members.folder / "tls/ca.crt")
        url = members.leader().address.endpoint.replace("http:", "https:")
        with httpx.Client(verify=context, http2=True, trust_env=False) as http:
            assert "HTTP/1.1" == http.get(f"{url}/ping").http_version


def test_python_driver_rejects_the_member_without_the_ca(server: Server) -> None:
    completed = server.run("", sys.executable, "-c", PYTHON["Official Python driver"])

    assert "CERTIFICATE_VERIFY_FAILED" in completed.stderr


def test_javascript_driver_connects_with_the_published_ca(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(VARIABLES["Official JavaScript driver"], server.ca_file)
    script = Path(golang.__file__).with_name("drivers.cjs")

    completed = run_script(script, server.url, "JavaScript", timeout_s=2 * TIMEOUT_S)

    assert "documents\nsets\nlanguage\n" == completed.stdout, completed.stderr


@pytest.mark.extended
def test_go_driver_connects_with_the_published_ca(server: Server) -> None:
    client = "Official Go driver, on Linux"

    completed = server.run(client, str(golang.program()), server.url, "Go")

    assert "documents\nsets\nlanguage\nevents\n" == completed.stdout, completed.stderr
