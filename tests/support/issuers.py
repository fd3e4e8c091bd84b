"""Certificate chains, in the Secrets that public and private issuers write."""

import datetime as dt
from base64 import b64encode
from dataclasses import dataclass
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


@dataclass(frozen=True)
class Issued:
    """A certificate with its key. The `issuer` of a self-signed one is None."""

    certificate: x509.Certificate
    key: Key
    issuer: Issued | None

    @property
    def pem(self) -> bytes:
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    def files(self, *, has_ca: bool = False) -> dict[str, bytes]:
        """Return the entries of a Secret. `tls.crt` has the chain, and `ca.crt` has its root."""
        chain = [self]
        while chain[-1].issuer is not None:
            chain.append(chain[-1].issuer)
        key = self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        files = {"tls.crt": b"".join(each.pem for each in chain[:-1] or chain), "tls.key": key}
        return {**files, "ca.crt": chain[-1].pem} if has_ca else files


def issue(
    name: str,
    issuer: Issued | None = None,
    *,
    is_ca: bool = False,
    uses_rsa: bool = False,
    days: int = 30,
) -> Issued:
    """Return a certificate for the DNS name `name`. With negative `days`, it has expired."""
    key: Key = (
        rsa.generate_private_key(65537, 2048)
        if uses_rsa
        else ec.generate_private_key(ec.SECP256R1())
    )
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    signer = issuer.key if issuer else key
    now = dt.datetime.now(dt.UTC)
    extensions = (
        x509.SubjectAlternativeName([x509.DNSName(name)]),
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
        x509.KeyUsage(True, False, False, False, False, is_ca, is_ca, False, False),
    )
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.certificate.subject if issuer else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - dt.timedelta(days=30))
        .not_valid_after(now + dt.timedelta(days=days))
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return Issued(builder.sign(signer, hashes.SHA256()), key, issuer)


def secret(name: str, files: dict[str, bytes], **metadata: object) -> dict[str, Any]:
    """Return the manifest of a Secret of the type `kubernetes.io/tls`."""
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "kubernetes.io/tls",
        "metadata": {"name": name, **metadata},
        "data": {entry: b64encode(value).decode() for entry, value in files.items()},
    }
