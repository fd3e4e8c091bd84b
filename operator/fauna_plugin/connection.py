"""The connection of the commands that use a cluster's client API, such as `shell`."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from fauna_operator.model.objects import Object
from fauna_plugin.kubectl import CLUSTER, Kubectl
from fauna_plugin.lifecycle import require_awake
from fauna_plugin.member_client import client_port_context, client_port_server_name
from fauna_plugin.root_secret import root_secret
from fauna_plugin.tunnel import tunnel
from faunadb.cli.connection import Connection
from faunadb.cli.output import echo


@contextmanager
def forward_client_port(kubectl: Kubectl, cluster: Object, port: int = 0) -> Iterator[str]:
    """Yield the URL of a local port that leads to the client API. A `port` of 0 is a free one."""
    require_awake(cluster)
    name = cluster["metadata"]["name"]
    tls = client_port_context(kubectl, cluster)
    report = partial(echo, err=True)
    server_name = client_port_server_name(cluster)
    with tunnel(kubectl, name, tls, report, port, server_name=server_name) as local_port:
        yield f"http://127.0.0.1:{local_port}"


@contextmanager
def connect(kubectl: Kubectl, name: str, database: tuple[str, ...] = ()) -> Iterator[Connection]:
    """Forward a local port to the cluster `name`, and yield a connection with its root secret.

    Raises `Refused` if the cluster is hibernated or the user may not read its Secrets.
    """
    cluster = kubectl.get(CLUSTER, name)
    with forward_client_port(kubectl, cluster) as endpoint:
        yield Connection(endpoint, root_secret(kubectl, cluster), database, is_forwarded=True)
