"""Certificates that most programs accept, but that strict verification rejects."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def context_without_key_identifiers(folder: Path) -> ssl.SSLContext:
    """Return the context of a server at 127.0.0.1, and write its CA to `ca.crt` in `folder`."""
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    ca_name, name = (x509.Name.from_rfc4514_string(f"CN={each}") for each in ("ca", "server"))
    now, day = datetime.now(UTC), timedelta(days=1)
    address = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    for file, subject, owner, extension in (
        ("ca.crt", ca_name, ca_key, x509.BasicConstraints(ca=True, path_length=None)),
        ("tls.crt", name, key, address),
    ):
        serial = x509.random_serial_number()
        builder = x509.CertificateBuilder(
            ca_name, subject, owner.public_key(), serial, now - day, now + day
        )
        certificate = builder.add_extension(extension, critical=True).sign(ca_key, SHA256())
        (folder / file).write_bytes(certificate.public_bytes(Encoding.PEM))
    key_text = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "tls.key").write_bytes(key_text)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    return context
