"""A cluster's certificate authorities (CAs) and the certificates that they sign.

Fingerprints are SHA-256 digests in hex, and times are in Unix seconds.
"""

import re

import msgspec

RENEW_BEFORE_S = 30 * 86_400.0  # certificates last 90 days and are renewed 30 days before expiry

# The roles of client certificates. Members let BACKUP read the data, REPLAY feed a standby, and
# LOAD restore one database.
CLIENT_ROLES = BACKUP, REPLAY, LOAD = ("backup", "replay", "load")

# To a client that asks for this name, the client port presents the member's own certificate instead
# of the user's.
MEMBER_SERVER_NAME = "member.fauna.invalid"

# The phases of a CA rotation.
TRUSTING = "Trusting"  # both CAs are trusted, and the old one signs
REISSUING = "Reissuing"  # both CAs are trusted, and the new one signs
DROPPING = "Dropping"  # only the new CA is trusted, once the members have loaded that change


def split_certificates(pem: str) -> list[str]:
    """Return each certificate in a PEM file. In a server's chain, its own is the first."""
    return re.findall(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----", pem)


class Authorities(msgspec.Struct, frozen=True):
    """The public contents of the Secret `{cluster}-ca`, which holds all the state of a rotation."""

    signer: str  # fingerprint of the CA that signs new certificates
    not_after: float  # expiry of the signer
    trusted: tuple[str, ...]  # fingerprints of the CAs to trust, the old one first
    pem: str  # the certificates of those CAs
    phase: str = ""  # "" unless a rotation is in progress
    request: str = ""  # the last `spec.tls.caRotation.requestedAt` that was acted on
    requested: bool = False  # whether a request, and not expiry, started the rotation
    published_at: float = 0.0  # since when clients can obtain the new CA; 0 if they cannot yet
    resource_version: str = ""


class Certificate(msgspec.Struct, frozen=True):
    """The properties of a TLS certificate that is stored in a Secret."""

    cluster_id: str
    hosts: tuple[str, ...]  # DNS names and IP addresses, in the order in which they were requested
    not_after: float
    fingerprint: str
    issuer: str  # fingerprint of the CA that signed it; "" if that is not in `trusted`
    trusted: tuple[str, ...]  # fingerprints of the CAs that are stored with it

    def follows(self, ca: Authorities) -> bool:
        """Return whether it has the signer and the trusted CAs that `ca` prescribes."""
        return (self.issuer, self.trusted) == (ca.signer, ca.trusted)


class LoadedCertificates(msgspec.Struct, frozen=True):
    """The fingerprints of the certificate and of the CAs that a member has loaded."""

    fingerprint: str
    trusted: tuple[str, ...]


class CertificateUser(msgspec.Struct, frozen=True):
    """A pod on a node that mounts a certificate: a member or a client of the admin API."""

    name: str
    uid: str
    resource_version: str
    member_id: int = 0  # 0 if it mounts a client certificate
    refreshed_for: str = ""  # the certificate for which the operator last refreshed its volumes
    refreshed_at: float = 0.0
    role: str = BACKUP  # of its client certificate
