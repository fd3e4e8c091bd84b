"""A real etcd and kube-apiserver on loopback ports, without nodes or controllers.

It serves tests and benchmarks of the operator's API usage that need no containers. There are two
users: requests by "program" (the operator) are written to the audit log, and requests by "script"
(the test) are not. Both processes are killed when the thread that started them exits.

Note: without controllers there is no garbage collection, and a namespace deletion never finishes.
"""

import http.client
import json
import os
import random
import ssl
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any

from devcluster.api import Json, Refused
from devcluster.commands import run, wait_for
from devcluster.tool_versions import KUBERNETES
from devcluster.tools import ensure
from support.process.cluster import is_free
from support.yaml_text import load_yaml

CRD_PATH = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
CALL_S_MAX = 30.0
CRDS = Path(__file__).parents[3] / "crds"
DIE_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL", "--")
START_S_MAX = 240.0
TOKENS = "".join(f'{name}-token,{name},{name},"system:masters"\n' for name in ("program", "script"))
AUDIT_POLICY = """\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived, ResponseStarted]
rules:
  - {level: Metadata, users: [program]}
  - {level: None}
"""


@dataclass(frozen=True, slots=True)
class ApiServer:
    """A running API server; `folder` holds its files and kubeconfigs."""

    folder: Path
    port: int

    @property
    def address(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    def kubeconfig(self, name: str, server: str = "") -> Path:
        """Write a kubeconfig for the user "program" or "script", and return its path.

        If `server` is given, the kubeconfig points to that proxy instead of the API server.
        """
        path = self.folder / f"{name}.kubeconfig"
        entry: dict[str, Any] = {"server": server or self.address}
        if not server:
            entry["certificate-authority"] = str(self.folder / "certificates" / "apiserver.crt")
        path.write_text(
            json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Config",
                    "current-context": "it",
                    "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
                    "clusters": [{"name": "it", "cluster": entry}],
                    "users": [{"name": "it", "user": {"token": f"{name}-token"}}],
                }
            )
        )
        return path

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """Send a request as "script". PATCH is a server-side apply. Raises `Refused` on errors."""
        context = ssl.create_default_context(cafile=self.folder / "certificates" / "apiserver.crt")
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self.port, context=context, timeout=CALL_S_MAX
        )
        kind = "application/apply-patch+yaml" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer script-token", "Content-Type": kind}
        with closing(connection):
            connection.request(method, path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            result: Json = json.loads(response.read() or b"{}")
        if response.status >= http.client.BAD_REQUEST:
            raise Refused(response.status, str(result.get("message")))
        return result

    @property
    def audit_log_bytes(self) -> int:
        """The current size of the audit log, for use as the `since` argument of `calls`."""
        return (self.folder / "audit.log").stat().st_size

    def calls(self, since: int = 0) -> Counter[str]:
        """Count the requests by "program" after byte offset `since`, by verb and resource.

        A watch is counted when it ends.
        """
        with (self.folder / "audit.log").open("rb") as log:
            log.seek(since)
            lines = log.read().splitlines()
        found: Counter[str] = Counter()
        for line in lines:
            entry = json.loads(line)
            resource = entry.get("objectRef", {}).get("resource", entry["requestURI"])
            found[f"{entry['verb']} {resource}"] += 1
        return found


@contextmanager
def standalone_api_server(folder: Path) -> Iterator[ApiServer]:
    """Run etcd and an API server with the Fauna CRDs installed, keeping their data in `folder`."""
    programs = ensure(KUBERNETES).parent
    client, peer, port = free_ports(3)
    api_server = ApiServer(folder, port)
    (folder / "tokens.csv").write_text(TOKENS)
    (folder / "audit.yaml").write_text(AUDIT_POLICY)
    key, public = folder / "sa.key", folder / "sa.pub"
    run("openssl", "genrsa", "-out", str(key), "2048", folder=folder)
    run("openssl", "rsa", "-in", str(key), "-pubout", "-out", str(public), folder=folder)
    etcd = f"http://127.0.0.1:{client}"
    with ExitStack() as stack:
        stack.enter_context(
            process(
                [
                    *(programs / "etcd", "--data-dir", folder / "etcd", "--log-level", "warn"),
                    *("--listen-client-urls", etcd, "--advertise-client-urls", etcd),
                    *("--listen-peer-urls", f"http://127.0.0.1:{peer}", "--unsafe-no-fsync"),
                ],
                folder / "etcd.log",
            )
        )
        stack.enter_context(
            process(
                [
                    programs / "kube-apiserver",
                    *(f"--etcd-servers={etcd}", f"--secure-port={port}"),
                    *("--bind-address=127.0.0.1", f"--cert-dir={folder}/certificates"),
                    *(f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=RBAC"),
                    "--service-cluster-ip-range=10.96.0.0/16",
                    "--service-account-issuer=https://kubernetes.default.svc",
                    f"--service-account-signing-key-file={key}",
                    f"--service-account-key-file={public}",
                    # No controller runs that would create the service accounts.
                    "--disable-admission-plugins=ServiceAccount",
                    "--endpoint-reconciler-type=none",
                    f"--audit-policy-file={folder}/audit.yaml",
                    f"--audit-log-path={folder}/audit.log",
                    "--audit-log-maxsize=2000",  # MiB
                ],
                folder / "apiserver.log",
            )
        )
        wait_for(
            "the API server", lambda: _install_crds(api_server), seconds_max=START_S_MAX, every=0.5
        )
        yield api_server


@contextmanager
def process(
    command: Sequence[str | Path], log: Path, **environment: str
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program for the duration of the block, appending its output to `log`."""
    with log.open("ab") as output:
        running = subprocess.Popen(
            [*DIE_WITH_PARENT, *map(str, command)],
            stdout=output,
            stderr=output,
            stdin=subprocess.DEVNULL,
            env={**os.environ, **environment},
        )
    try:
        yield running
    finally:
        running.kill()
        running.wait()


def _install_crds(api_server: ApiServer) -> bool:
    """Apply the CRDs, and return whether their resources can be listed yet."""
    try:
        for path in sorted(CRDS.glob("*.yaml")):
            crd = load_yaml(path.read_text())
            name = crd["metadata"]["name"]
            api_server.call("PATCH", f"{CRD_PATH}/{name}?fieldManager=script&force=true", crd)
            api_server.call("GET", f"/apis/fauna.dev/v1beta1/{crd['spec']['names']['plural']}")
    except Refused as refused:
        if refused.status == HTTPStatus.UNPROCESSABLE_ENTITY:
            raise  # the CRD is invalid, so retrying cannot help
        return False
    except OSError, ValueError, http.client.HTTPException:
        return False  # a starting server refuses connections or responds in plain text
    return True


def free_ports(count: int) -> list[int]:
    """Return unused ports of 127.0.0.1.

    The ports are below the ephemeral range, so the kernel cannot assign one of them to another
    socket before the caller binds it.
    """
    candidates = random.sample(range(12_000, 20_000), 1000)
    unused = (port for port in candidates if is_free("127.0.0.1", port))
    return [next(unused) for _ in range(count)]
