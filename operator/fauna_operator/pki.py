"""Certificate authority (CA) and certificate handling for mutual TLS within a cluster.

Each cluster has its own CA, which signs the certificates of its members, its backup Jobs and the
operator. Every certificate carries the cluster ID as a URI subject alternative name (SAN), so that
different clusters cannot connect to each other. A member's certificate also carries its DNS names.
Times are Unix timestamps in seconds.

The Secret `{cluster}-ca` holds the signing CA in `tls.crt` and `tls.key`. During a rotation it also
holds `next.crt` and `next.key`, or `previous.crt`, and the rotation's state.
"""

import re
import ssl
import tempfile
from base64 import b64decode, encodebytes
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import assert_never

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from fauna_operator.model import Authorities, Certificate, RotateCa
from fauna_operator.model.certificates import DROPPING, REISSUING, TRUSTING

CA_VALIDITY_DAYS = 3650
# The entries of the CA Secret besides the signer's certificate and key.
ROTATION_ENTRIES = (
    *("phase", "request", "requested", "published-at"),
    *("next.crt", "next.key", "previous.crt"),
)
CERTIFICATE_VALIDITY_DAYS = 90
BACKDATED = timedelta(hours=1)  # allows for clock skew between nodes
PRIVATE_KEY = re.compile(rb"-----BEGIN (?:RSA |EC )?PRIVATE KEY-----([^-]{1,16384})-----END ")
KEY_LABELS = (b"PRIVATE KEY", b"RSA PRIVATE KEY", b"EC PRIVATE KEY")
# The encoded object identifiers of DSA and Diffie-Hellman keys, which TLS 1.3 cannot use.
COSTLY_ALGORITHMS = ("06072a8648ce380401", "06092a864886f70d010301", "06072a8648ce3e0201")


class KeyPair(msgspec.Struct, frozen=True):
    """A certificate and its private key, both PEM-encoded."""

    certificate: bytes
    key: bytes


def create_ca(cluster: str, now: float) -> KeyPair:
    """Create a self-signed CA that cannot sign intermediate CAs."""
    key = ec.generate_private_key(ec.SECP256R1())
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    # The name is unique, because some clients select a CA from a bundle by its name alone.
    common_name = f"{cluster} fauna CA {key_id.digest[:4].hex()}"
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    start = datetime.fromtimestamp(now, UTC)
    usage = _usage(sign_certificates=True)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - BACKDATED)
        .not_valid_after(start + timedelta(days=CA_VALIDITY_DAYS))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(key_id, critical=False)
        .sign(key, hashes.SHA256())
    )
    return _pair(certificate, key)


def issue(
    ca: KeyPair, *, cluster_id: str, names: tuple[str, ...], now: float, role: str = ""
) -> KeyPair:
    """Issue a certificate that is valid for client and server authentication.

    `names` are DNS names and IP addresses. Without any, it is for client authentication only.
    `role` restricts the admin API calls that its holder may make, and "" allows all of them.
    """
    issuer = x509.load_pem_x509_certificate(ca.certificate)
    signer_key = _load_key(ca.key)
    assert isinstance(signer_key, ec.EllipticCurvePrivateKey), "create_ca generates P-256 keys"
    key = ec.generate_private_key(ec.SECP256R1())
    start = datetime.fromtimestamp(now, UTC)
    common_name = (names[0].split(".")[0] if names else role or "operator")[:64]
    alternative_names = [_alternative_name(name) for name in names]
    alternative_names.append(x509.UniformResourceIdentifier(f"fauna://cluster/{cluster_id}"))
    if role:
        alternative_names.append(x509.UniformResourceIdentifier(f"fauna://role/{role}"))
    purposes = [ExtendedKeyUsageOID.CLIENT_AUTH]
    if names:
        purposes.append(ExtendedKeyUsageOID.SERVER_AUTH)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)]))
        .issuer_name(issuer.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - BACKDATED)
        .not_valid_after(start + timedelta(days=CERTIFICATE_VALIDITY_DAYS))
        .add_extension(x509.SubjectAlternativeName(alternative_names), critical=False)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(sign_certificates=False), critical=True)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer_key.public_key()),
            critical=False,
        )
        .sign(signer_key, hashes.SHA256())
    )
    return _pair(certificate, key)


def fingerprints(pem: bytes) -> tuple[str, ...]:
    """Return the SHA-256 fingerprint of each certificate in hex, or () if `pem` is unreadable."""
    try:
        return tuple(map(_fingerprint, x509.load_pem_x509_certificates(pem)))
    except ValueError:
        return ()


def signer(ca_secret: Mapping[str, bytes]) -> KeyPair:
    """Return the CA that signs new certificates, given the data of the CA Secret."""
    return KeyPair(ca_secret["tls.crt"], ca_secret["tls.key"])


def bundle(ca_secret: Mapping[str, bytes]) -> bytes:
    """Return the certificates of the CAs to trust, the old one first."""
    return b"".join(ca_secret.get(key, b"") for key in ("previous.crt", "tls.crt", "next.crt"))


def authorities(ca_secret: Mapping[str, bytes], resource_version: str = "") -> Authorities | None:
    """Parse the data of the CA Secret. Returns None if it is damaged, or cannot sign."""
    try:
        current = _signing_certificate(signer(ca_secret))
        if ca_secret.get("phase") == TRUSTING.encode():
            _signing_certificate(KeyPair(ca_secret["next.crt"], ca_secret["next.key"]))
        return Authorities(
            signer=_fingerprint(current),
            not_after=current.not_valid_after_utc.timestamp(),
            trusted=tuple(map(_fingerprint, x509.load_pem_x509_certificates(bundle(ca_secret)))),
            pem=bundle(ca_secret).decode(),
            phase=ca_secret.get("phase", b"").decode(),
            request=ca_secret.get("request", b"").decode(),
            requested="requested" in ca_secret,
            published_at=float(ca_secret.get("published-at", 0)),
            resource_version=resource_version,
        )
    except KeyError, ValueError, TypeError, UnsupportedAlgorithm:
        return None


def _signing_certificate(ca: KeyPair) -> x509.Certificate:
    """Parse the certificate of a CA. Raises `ValueError` unless `issue` can use its key."""
    certificate, key = x509.load_pem_x509_certificate(ca.certificate), _load_key(ca.key)
    is_usable = isinstance(key, ec.EllipticCurvePrivateKey)
    if not is_usable or _has_costly_key(certificate.tbs_certificate_bytes):
        raise ValueError("the CA has no elliptic curve key")
    if certificate.public_key() != key.public_key():
        raise ValueError("the key of the CA does not match its certificate")
    return certificate


def rotation_changes(
    ca_secret: Mapping[str, bytes], action: RotateCa, *, cluster: str, request: str, now: float
) -> dict[str, bytes | None]:
    """Return the entries of the CA Secret that a step changes. None removes an entry."""
    match action.step:
        case "begin":
            new = create_ca(cluster, now)
            return {
                "phase": TRUSTING.encode(),
                "next.crt": new.certificate,
                "next.key": new.key,
                "previous.crt": None,
                "published-at": None,
                "request": request.encode() or None,
                "requested": b"true" if action.requested else None,
            }
        case "publish":
            return {"published-at": str(int(now)).encode()}
        case "switch":
            return {
                "phase": REISSUING.encode(),
                "previous.crt": ca_secret["tls.crt"],
                "tls.crt": ca_secret["next.crt"],
                "tls.key": ca_secret["next.key"],
                "next.crt": None,
                "next.key": None,
            }
        case "drop":
            return {"phase": DROPPING.encode(), "previous.crt": None}
        case "finish":
            return {"phase": None, "published-at": None, "requested": None}
        case _:
            assert_never(action.step)


def inspect(pem: bytes, ca: bytes) -> Certificate:
    """Parse a stored certificate and its CAs. Raises `ValueError` if either is not valid PEM."""
    certificate = x509.load_pem_x509_certificate(pem)
    extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    hosts = extension.value.get_values_for_type(x509.DNSName)
    addresses = extension.value.get_values_for_type(x509.IPAddress)
    uris = extension.value.get_values_for_type(x509.UniformResourceIdentifier)
    trusted = {_fingerprint(each): each for each in x509.load_pem_x509_certificates(ca)}
    return Certificate(
        cluster_id=uris[0].rpartition("/")[2] if uris else "",
        hosts=(*hosts, *map(str, addresses)),
        not_after=certificate.not_valid_after_utc.timestamp(),
        fingerprint=_fingerprint(certificate),
        issuer=next((key for key, each in trusted.items() if _signed(certificate, each)), ""),
        trusted=tuple(trusted),
    )


def stored_certificate(secret: Mapping[str, bytes]) -> Certificate | None:
    """Parse the data of a certificate's Secret. Returns None if it is incomplete or unreadable."""
    try:
        return inspect(secret["tls.crt"], secret["ca.crt"])
    except KeyError, ValueError:
        return None


def key_pair_error(pair: KeyPair, now: float) -> str:
    """Return why a user-supplied key pair is unusable, or "" if it is valid.

    The text is a predicate that follows the name of the Secret.
    """
    try:
        certificate = x509.load_pem_x509_certificate(pair.certificate)
        key = _load_key(pair.key)
        if _has_costly_key(certificate.tbs_certificate_bytes):
            return "contains a certificate for a DSA or Diffie-Hellman key; use RSA, ECDSA or EdDSA"
        public_key = certificate.public_key()
    except ValueError, TypeError, UnsupportedAlgorithm:
        return "does not contain a PEM-encoded certificate and an RSA, ECDSA or EdDSA key"
    if public_key != key.public_key():
        return "contains a key that does not match its certificate"
    if certificate.not_valid_after_utc.timestamp() < now:
        expiry = certificate.not_valid_after_utc
        return f"contains a certificate that expired at {expiry:%Y-%m-%d %H:%M} UTC"
    return ""


def covers(pem: bytes, host: str) -> bool:
    """Return whether the first certificate in `pem` names `host`, directly or with a wildcard."""
    try:
        extensions = x509.load_pem_x509_certificate(pem).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, x509.ExtensionNotFound, x509.DuplicateExtension:
        return False
    accepted = (host, f"*.{host.partition('.')[2]}")
    return any(name.lower() in accepted for name in names.get_values_for_type(x509.DNSName))


def client_context(ca: bytes, client: KeyPair) -> ssl.SSLContext:
    """Return a TLS context for the admin API that trusts only `ca` and presents `client`."""
    context = ssl.create_default_context(cadata=ca.decode())
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    with tempfile.TemporaryDirectory() as directory:  # `ssl` can load keys only from files
        path = Path(directory) / "client.pem"
        path.touch(mode=0o600)
        path.write_bytes(client.certificate + client.key)
        context.load_cert_chain(path)
    return context


def _load_key(pem: bytes) -> PrivateKeyTypes:
    """Parse a private key from a Secret, without the arithmetic that would validate it.

    Users choose the key, and testing its primes can block the operator for hours. The operator
    signs only with elliptic curve keys. Raises `ValueError` for an unreadable or costly key.
    """
    match = PRIVATE_KEY.search(pem)
    der = b64decode(match[1]) if match else b""
    if _has_costly_key(der):
        raise ValueError("DSA and Diffie-Hellman keys are not supported; use RSA or ECDSA")
    # The DER loader would also try DSA's own format, which has no object identifier. A PEM label
    # selects one format. Each is tried, because some tools write the wrong label.
    for label in KEY_LABELS:
        block = b"-----BEGIN %b-----\n%b-----END %b-----\n" % (label, encodebytes(der), label)
        with suppress(ValueError):
            return serialization.load_pem_private_key(
                block, None, unsafe_skip_rsa_key_validation=True
            )
    raise ValueError("the key is not in the PKCS #8, PKCS #1 or SEC 1 format")


def _has_costly_key(der: bytes) -> bool:
    """Return whether loading the public or private key in `der` could test large primes."""
    return any(bytes.fromhex(each) in der for each in COSTLY_ALGORITHMS)


def _fingerprint(certificate: x509.Certificate) -> str:
    return certificate.fingerprint(hashes.SHA256()).hex()


def _signed(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    """Return whether `certificate` names the key of `ca`. The signature is not verified."""
    if _has_costly_key(ca.tbs_certificate_bytes):
        return False
    key_id = x509.SubjectKeyIdentifier.from_public_key(ca.public_key()).digest
    return any(
        isinstance(each.value, x509.AuthorityKeyIdentifier) and each.value.key_identifier == key_id
        for each in certificate.extensions
    )


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _usage(*, sign_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=sign_certificates,
        crl_sign=sign_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _pair(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> KeyPair:
    return KeyPair(
        certificate.public_bytes(serialization.Encoding.PEM),
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        ),
    )
