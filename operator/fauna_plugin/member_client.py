"""Requests to members through `kubectl port-forward`, and the TLS that protects them.

All credentials come from Secrets, so the user's RBAC permissions decide what the plugin can do. A
private key is written to a temporary file only for as long as it takes to load it.
"""

import ssl
import tempfile
from pathlib import Path
from typing import Any

import httpx

from fauna_operator.model import names
from fauna_operator.model.api.admin import TransferRequest
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.certificates import MEMBER_SERVER_NAME, split_certificates
from fauna_operator.model.objects import Object, secret_data
from fauna_plugin.kubectl import Kubectl, NotFound, Refused
from fauna_plugin.specs import cluster_spec

CLIENT_PORT = 8443
ADMIN_PORT = 8444
TIMEOUT_S = 60.0


def client_port_context(kubectl: Kubectl, cluster: Object) -> ssl.SSLContext | None:
    """Return the context that verifies a member's client port, or None if TLS is disabled."""
    certificate = _server_certificate(kubectl, cluster)
    try:
        return _pinned_context(certificate) if certificate else None
    except ssl.SSLError as error:
        raise Refused(f"cannot load the cluster's certificate: {error}") from None


def client_port_server_name(cluster: Object) -> str | None:
    """Return the name that selects the member's own certificate, or None to accept the default."""
    return MEMBER_SERVER_NAME if _member_cas(cluster) else None


def _member_cas(cluster: Object) -> list[str]:
    return list(cluster_status(cluster).get("tls", {}).get("memberCAs", ()))


def _server_certificate(kubectl: Kubectl, cluster: Object) -> str:
    """Return the PEM certificates to trust on the client port, or "" if TLS is disabled."""
    name = cluster["metadata"]["name"]
    tls = cluster_spec(cluster).tls
    match tls.mode:
        case "SelfSigned":
            try:
                return str(kubectl.get("configmap", names.ca(name))["data"]["ca.crt"])
            except NotFound:
                raise Refused(
                    f"ConfigMap {names.ca(name)} not found, so the cluster may not have started "
                    f"yet. To wait for it, run kubectl fauna status {name} --wait"
                ) from None
        case "Secret":
            return _certificates_in_mode_secret(kubectl, cluster, tls.secret_name)
    return ""


def _certificates_in_mode_secret(kubectl: Kubectl, cluster: Object, secret_name: str) -> str:
    """Return the cluster's own CAs, or the user's certificate if the CA Secret is lost.

    The issuer of the user's certificate is left out, because it may sign for strangers.
    """
    if own_cas := _member_cas(cluster):
        return "\n".join(own_cas)
    pem = secret_data(kubectl.get("secret", secret_name)).get("tls.crt", b"")
    chain = split_certificates(pem.decode(errors="replace"))
    if not chain:
        raise Refused(f"Secret {secret_name} has no certificate in tls.crt; correct it")
    return chain[0]


def transfer_leadership(kubectl: Kubectl, cluster: Object, leader: str, to: int) -> str:
    """Transfer leadership from the pod `leader` to member ID `to`. Return the new leader's name."""
    request = TransferRequest(to=to)
    body = _post_admin(kubectl, cluster, leader, "/cluster/transfer", request, member_id=to)
    return str(body["leader"]["name"]).partition(".")[0]


def confirm_clocks(kubectl: Kubectl, cluster: Object, leader: str) -> dict[str, Any]:
    """Make cluster time follow the wall clocks. Return the clock report of the pod `leader`."""
    member_id = int(leader.rpartition("-")[2])
    body = _post_admin(kubectl, cluster, leader, "/cluster/confirm-clock", {}, member_id=member_id)
    return dict(body["clock"])


def _post_admin(
    kubectl: Kubectl,
    cluster: Object,
    leader: str,
    path: str,
    request: Object,
    *,
    member_id: int,
) -> Any:
    """Send a request to the admin API of the pod `leader`, with the certificate of `member_id`."""
    context = _admin_context(
        kubectl.get("secret", names.member_secret(cluster["metadata"]["name"], member_id))
    )
    with (
        kubectl.forward(f"pod/{leader}", ADMIN_PORT) as port,
        httpx.Client(verify=context, timeout=TIMEOUT_S, trust_env=False) as http,
    ):
        try:
            response = http.post(
                f"https://127.0.0.1:{port}{path}",
                json=request,
                extensions={"sni_hostname": leader},
            )
            body: Any = response.json()
        except (httpx.HTTPError, ValueError) as error:
            raise Refused(f"no valid response from {leader}: {error}") from error
    if response.status_code != httpx.codes.OK:
        raise Refused(_format_error(body["error"]))
    return body


def _pinned_context(certificate: str) -> ssl.SSLContext:
    """Trust only these certificates. The hostname is not checked, because it is 127.0.0.1."""
    context = ssl.create_default_context(cadata=certificate)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.check_hostname = False
    return context


def _admin_context(secret: Object) -> ssl.SSLContext:
    data = secret_data(secret)
    context = ssl.create_default_context(cadata=data["ca.crt"].decode())
    with tempfile.TemporaryDirectory() as directory:  # `ssl` can load keys only from files
        for name in ("tls.crt", "tls.key"):
            (Path(directory) / name).write_bytes(data[name])
        context.load_cert_chain(Path(directory) / "tls.crt", Path(directory) / "tls.key")
    return context


def _format_error(error: Any) -> str:
    return f"{error.get('code', 'error')}: {error.get('message', '')}"
