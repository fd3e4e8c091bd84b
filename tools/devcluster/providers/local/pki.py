"""The certificates and kubeconfigs of a local cluster.

Each cluster has a main CA and a CA for the API aggregation layer, both valid for 30 days. The
`openssl` command creates the certificates and the kubeconfigs are JSON, so this module needs no
library.
"""

import base64
import json
from dataclasses import dataclass
from pathlib import Path

from devcluster.commands import run
from devcluster.providers.local.layout import CONTROL, Layout

DAYS = "30"
KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
# The API server's identity towards extension API servers. It has its own CA, because the holder of
# such a certificate can act as any user.
FRONT_PROXY = "front-proxy"
SERVICE = "kubernetes.default.svc.cluster.local"


@dataclass(frozen=True, slots=True)
class Identity:
    """A certificate to issue: its file name, subject, subject alternative names and CA."""

    name: str
    subject: str
    subject_alt_names: tuple[str, ...]
    ca: str = "ca"


def identities(layout: Layout) -> tuple[Identity, ...]:
    """Return the identities that need a certificate."""
    first_service = layout.services.network_address + 1
    addresses = ("127.0.0.1", str(layout.address(CONTROL)), str(first_service))
    parts = SERVICE.split(".")
    names = ("localhost", *(".".join(parts[:length]) for length in (1, 2, 3, 5)))
    server = (*(f"IP:{each}" for each in addresses), *(f"DNS:{each}" for each in names))
    return (
        Identity("apiserver", "/CN=kube-apiserver", server),
        Identity("admin", "/O=system:masters/CN=admin", ("DNS:admin",)),
        Identity(FRONT_PROXY, f"/CN={FRONT_PROXY}", (f"DNS:{FRONT_PROXY}",), f"{FRONT_PROXY}-ca"),
        *(
            Identity(
                node,
                f"/O=system:nodes/CN=system:node:{node}",
                (f"DNS:{node}", f"IP:{layout.address(node)}"),
            )
            for node in layout.node_names
        ),
    )


def issue_all(layout: Layout) -> None:
    """Create the CAs, the certificates and the kubeconfigs."""
    folder = layout.folder / "pki"
    folder.mkdir(parents=True, exist_ok=True)
    for ca in sorted({identity.ca for identity in identities(layout)}):
        _openssl(
            *("req", "-x509", *KEY, "-keyout", f"{ca}.key", "-out", f"{ca}.crt"),
            *("-days", DAYS, "-subj", f"/CN=fauna-local-{ca}"),
            *("-addext", "keyUsage=critical,keyCertSign"),  # Python requires it
            folder=folder,
        )
    _openssl("genrsa", "-out", "sa.key", "2048", folder=folder)
    _openssl("rsa", "-in", "sa.key", "-pubout", "-out", "sa.pub", folder=folder)
    for identity in identities(layout):
        _issue(identity, folder)
    for name in ("admin", *layout.node_names):
        (folder / f"{name}.conf").write_text(kubeconfig(layout, name))


def kubeconfig(layout: Layout, name: str) -> str:
    """Return a self-contained kubeconfig for the certificate `name`."""
    folder = layout.folder / "pki"

    def read_base64(file: str) -> str:
        return base64.b64encode((folder / file).read_bytes()).decode()

    server = {"server": layout.api, "certificate-authority-data": read_base64("ca.crt")}
    user = {
        "client-certificate-data": read_base64(f"{name}.crt"),
        "client-key-data": read_base64(f"{name}.key"),
    }
    return json.dumps(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "fauna-local", "cluster": server}],
            "users": [{"name": name, "user": user}],
            "contexts": [
                {"name": "fauna-local", "context": {"cluster": "fauna-local", "user": name}}
            ],
            "current-context": "fauna-local",
        },
        indent=1,
    )


def _issue(identity: Identity, folder: Path) -> None:
    name, ca = identity.name, identity.ca
    extensions = folder / f"{name}.ext"
    extensions.write_text(
        f"subjectAltName={','.join(identity.subject_alt_names)}\nextendedKeyUsage=serverAuth,clientAuth\n"
    )
    _openssl(
        *("req", *KEY, "-keyout", f"{name}.key", "-out", f"{name}.csr"),
        *("-subj", identity.subject),
        folder=folder,
    )
    _openssl(
        *("x509", "-req", "-in", f"{name}.csr", "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key"),
        *("-CAcreateserial", "-days", DAYS, "-extfile", extensions.name, "-out", f"{name}.crt"),
        folder=folder,
    )


def _openssl(*arguments: str, folder: Path) -> None:
    run("openssl", *arguments, folder=folder)
