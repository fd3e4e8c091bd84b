"""The connection of the commands that `kubectl fauna` shares with `faunadb`, such as `shell`."""

from collections.abc import Iterator
from contextlib import contextmanager

from fauna_plugin import lifecycle
from fauna_plugin.kubectl import Kubectl
from fauna_plugin.member_client import CLIENT_PORT, server_certificate
from fauna_plugin.root_secret import root_secret
from faunadb.cli.connection import Connection


@contextmanager
def connect(kubectl: Kubectl, name: str, database: tuple[str, ...] = ()) -> Iterator[Connection]:
    """Forward a local port to the cluster `name`, and yield a connection with its root secret.

    Raises `Refused` if the cluster is hibernated or the user may not read its Secrets.
    """
    cluster = kubectl.get("faunaclusters.fauna.dev", name)
    lifecycle.require_awake(cluster)
    secret, certificate = root_secret(kubectl, cluster), server_certificate(kubectl, cluster)
    with kubectl.forward(f"service/{name}", CLIENT_PORT) as port:
        endpoint = f"{'https' if certificate else 'http'}://127.0.0.1:{port}"
        yield Connection(endpoint, secret, database, certificate, is_forwarded=True)
