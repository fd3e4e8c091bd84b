"""The certificates with which the operator and applications verify a member's client port.

With `tls.mode: Secret`, each member loads a renewed certificate when its kubelet delivers it, so
the Secret does not show what a member presents. The operator therefore asks for the member's own
certificate, and verifies it with the cluster's CA.

Invariant: the operator never trusts the issuer of the user's certificate. A public issuer signs the
certificates of strangers, and the operator sends the root secret.
"""

import msgspec

from fauna_operator import pki
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.model import Desired, names
from fauna_operator.model.certificates import MEMBER_SERVER_NAME, split_certificates
from fauna_operator.model.objects import secret_data
from fauna_operator.render.ownership import if_own


class MemberTrust(msgspec.Struct, frozen=True):
    """How to verify the client port of a cluster. All fields are "" if TLS is disabled."""

    trusted_pem: str = ""  # for the operator's `Connection`
    host: str = ""  # for the operator's `Connection`
    client_ca_pem: str = ""  # for applications; "" if they use their system's CAs


async def read_member_trust(kube: KubernetesReader, cluster: Desired) -> MemberTrust | None:
    """Return how to verify a cluster's members, or None if a Secret for that is missing."""
    tls = cluster.spec.tls
    if tls.mode == "Disabled":
        return MemberTrust()
    ca = await kube.get("Secret", cluster.namespace, names.ca(cluster.name))
    own_cas = _text(pki.bundle(secret_data(if_own(ca, cluster.name) or {})))
    if tls.mode == "SelfSigned":
        return MemberTrust(own_cas, cluster.service_host, own_cas) if own_cas else None
    server = secret_data(await kube.get("Secret", cluster.namespace, tls.secret_name) or {})
    chain = split_certificates(_text(server.get("tls.crt", b"")))
    if not chain or not pki.fingerprints(chain[0].encode()):
        return None
    client_cas = _text(server.get("ca.crt", b""))
    if not own_cas:  # The CA Secret is lost, so only the user's certificate can be verified.
        return MemberTrust(chain[0], "", client_cas)
    return MemberTrust(own_cas, MEMBER_SERVER_NAME, client_cas)


def _text(value: bytes) -> str:
    return value.decode(errors="replace")
