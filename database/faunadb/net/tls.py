"""TLS contexts and certificate checks for the peer, admin and client ports.

The peer and admin ports use mutual TLS. A TLS directory holds `ca.crt`, `tls.crt` and `tls.key`.
`ca.crt` may be a bundle, so that CAs can overlap during rotation. Every certificate names its
cluster in a URI SAN, `fauna://cluster/<id>`, so two clusters that share a CA still reject each
other. Host names are verified against the SANs as usual.

The client port presents the user's certificate, unless a client asks for `MEMBER_SERVER_NAME`. The
operator and the plugin do, so that a renewal of the user's certificate cannot affect them.

Note: a context reads its files once. `Credentials.reload` reads them again for new connections and
leaves existing connections open.
"""

import contextlib
import ssl
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

CLUSTER_URI = "fauna://cluster/"
ROLE_URI = "fauna://role/"
MEMBER_SERVER_NAME = "member.fauna.invalid"  # no issuer certifies a name in this reserved domain


def client_context(tls_dir: Path) -> ssl.SSLContext:
    """Return a context that verifies the server and presents the certificate in `tls_dir`.

    Raises OSError (including ssl.SSLError) if a file is missing or invalid.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    _load(context, tls_dir)
    return context


def server_context(tls_dir: Path, *, anonymous: bool = False) -> ssl.SSLContext:
    """Return a context that requires a client certificate, or makes it optional if `anonymous`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_OPTIONAL if anonymous else ssl.CERT_REQUIRED
    context.num_tickets = 0  # a resumed session could outlive a certificate rotation
    _load(context, tls_dir)
    return context


def _api_server_context(tls_dir: Path | None, protocols: list[str]) -> ssl.SSLContext:
    """Return a context for the client API, where clients use secrets instead of certificates.

    The directory needs only `tls.crt` and `tls.key`. With None, the context has no certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(protocols)
    if tls_dir is not None:
        _load_key_pair(context, tls_dir)
    return context


class CertificateSummary(NamedTuple):
    """A certificate's SHA-256 fingerprint in hex, and its expiry in Unix seconds."""

    fingerprint: str
    not_after: float


class Credentials:
    """All TLS contexts of one member. `api_server` is None if there is no `client_tls_dir`.

    A reload replaces `client`, `peer_server` and `admin_server`, because a context cannot forget a
    CA. Read these attributes again for each connection. `api_server` is never replaced, and passes
    each handshake to a context with a current certificate. `certificate`, `trusted` and
    `api_certificate` describe what is loaded, and `error` is why the last reload failed, or "".

    Raises OSError (including ssl.SSLError) if a file is missing or invalid.
    """

    def __init__(
        self, tls_dir: Path, client_tls_dir: Path | None = None, *, allows_http2: bool = True
    ) -> None:
        self._tls_dir = tls_dir
        self._client_tls_dir = client_tls_dir
        self._loaded: tuple[bytes, ...] = ()
        self._protocols = ["h2", "http/1.1"] if allows_http2 else ["http/1.1"]
        self.api_server: ssl.SSLContext | None = None
        if client_tls_dir is not None:
            self.api_server = _api_server_context(None, self._protocols)
            self.api_server.sni_callback = self._select_api_certificate
        self.api_certificate: CertificateSummary | None = None
        self._api_chain = b""
        self.error = ""
        self.reload()

    def reload(self) -> bool:
        """Load the files for new connections if they have changed, and return whether they had.

        Raises OSError if the files do not match, which can happen while they are being replaced.
        The previous certificates then remain in use. The two directories are loaded independently.
        """
        errors = []
        before = (self._loaded, self.api_certificate)
        for load in (self._load_member, self._load_api):
            try:
                load()
            except OSError as error:
                errors.append(error)
        self.error = "; ".join(map(str, errors))
        if errors:
            raise errors[0]
        return before != (self._loaded, self.api_certificate)

    def _load_member(self) -> None:
        directory = self._tls_dir
        files = _read_files(self._tls_dir)
        if files == self._loaded:
            return
        client = client_context(directory)
        peer = server_context(directory)
        admin = server_context(directory, anonymous=True)
        api = _api_server_context(directory, self._protocols)
        trusted = _summarize(files[0])
        chain = _summarize(files[1])
        if files != _read_files(directory):  # the summaries must describe these contexts
            self._load_member()
            return
        self.client = client
        self.peer_server = peer
        self.admin_server = admin
        self._api_as_member = api
        self._loaded, self.trusted, self.certificate = files, trusted, chain[0]

    def _load_api(self) -> None:
        directory = self._client_tls_dir
        if directory is None:
            return
        chain = (directory / "tls.crt").read_bytes()
        if chain != self._api_chain:
            # A context keeps one certificate for each type of key, so it cannot be reused.
            self._api_for_clients = _api_server_context(directory, self._protocols)
            self._api_chain, self.api_certificate = chain, _summarize(chain)[0]

    def _select_api_certificate(
        self, connection: ssl.SSLObject | ssl.SSLSocket, name: str | None, _: object
    ) -> None:
        is_internal = name == MEMBER_SERVER_NAME
        connection.context = self._api_as_member if is_internal else self._api_for_clients


class RenewingContext:
    """A client context that follows the files in `tls_dir`. Raises OSError if they are invalid."""

    def __init__(self, tls_dir: Path) -> None:
        self._tls_dir = tls_dir
        self._files, self._context = _read_files(tls_dir), client_context(tls_dir)

    def current(self) -> ssl.SSLContext:
        """Return the context for a new request. Unusable files leave the previous one in use."""
        with contextlib.suppress(OSError):
            if (files := _read_files(self._tls_dir)) != self._files:
                self._files, self._context = files, client_context(self._tls_dir)
        return self._context


def _read_files(tls_dir: Path) -> tuple[bytes, ...]:
    """Return the contents of `ca.crt`, `tls.crt` and `tls.key`. Raises OSError."""
    return tuple((tls_dir / name).read_bytes() for name in ("ca.crt", "tls.crt", "tls.key"))


def _summarize(pem: bytes) -> tuple[CertificateSummary, ...]:
    try:
        certificates = x509.load_pem_x509_certificates(pem)
    except ValueError as error:
        raise OSError(f"a file contains no valid PEM certificate: {error}") from None
    return tuple(
        CertificateSummary(each.fingerprint(SHA256()).hex(), each.not_valid_after_utc.timestamp())
        for each in certificates
    )


def certificate_cluster_ids(certificate: dict[str, Any] | None) -> frozenset[str]:
    """Return the cluster IDs (hex) in a verified certificate, or an empty set for None."""
    return _uri_suffixes(certificate, CLUSTER_URI)


def certificate_roles(certificate: dict[str, Any] | None) -> frozenset[str]:
    """Return the roles to which a verified certificate is restricted. Empty means unrestricted."""
    return _uri_suffixes(certificate, ROLE_URI)


def certificate_matches_name(certificate: dict[str, Any] | None, name: str) -> bool:
    """Return whether the host part of `name` is one of the SANs. Wildcards do not match."""
    host = split_name(name)[0]
    if ":" in host:  # an IPv6 address has many spellings
        addresses = _alternative_names(certificate, "IP Address")
        with contextlib.suppress(ValueError):
            return ip_address(host) in [ip_address(each.strip()) for each in addresses]
    names = {
        *_alternative_names(certificate, "DNS"),
        *_alternative_names(certificate, "IP Address"),
    }
    return host in names


def split_name(name: str, default_port: int = 7500) -> tuple[str, int]:
    """Split a member name into host and peer port. An IPv6 address needs brackets before a port.

    >>> split_name("orders-1.orders-members"), split_name("localhost:7502")
    (('orders-1.orders-members', 7500), ('localhost', 7502))
    >>> split_name("[fd00::1]:7502"), split_name("[fd00::1]"), split_name("fd00::1")
    (('fd00::1', 7502), ('fd00::1', 7500), ('fd00::1', 7500))
    """
    host, colon, port = name.rpartition(":")
    if not colon or not port.isdecimal() or (":" in host and not host.endswith("]")):
        return name.strip("[]"), default_port
    return host.strip("[]"), int(port)


def with_port(name: str, port: int | str) -> str:
    """Return the host of a member name with another port, as the authority of a URL.

    >>> with_port("orders-1", 8444), with_port("[fd00::1]:7500", 8444)
    ('orders-1:8444', '[fd00::1]:8444')
    """
    host = split_name(name)[0]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def sibling_address(name: str, known_name: str, known_port: int) -> str:
    """Return where member `name` serves the API that member `known_name` serves on `known_port`.

    Members on different hosts use the same ports. All ports of two members on one host are as far
    apart as their peer ports.

    >>> sibling_address("b:7600", "a:7500", 8444), sibling_address("a:7600", "a:7500", 8444)
    ('b:8444', 'a:8544')
    """
    (host, peer_port), (known_host, known_peer_port) = split_name(name), split_name(known_name)
    return with_port(name, known_port + (peer_port - known_peer_port if host == known_host else 0))


def _uri_suffixes(certificate: dict[str, Any] | None, prefix: str) -> frozenset[str]:
    names = _alternative_names(certificate, "URI")
    return frozenset(name.removeprefix(prefix) for name in names if name.startswith(prefix))


def _alternative_names(certificate: dict[str, Any] | None, kind: str) -> list[str]:
    entries = (certificate or {}).get("subjectAltName", ())
    return [value for entry_kind, value in entries if entry_kind == kind]


def _load(context: ssl.SSLContext, tls_dir: Path) -> None:
    context.load_verify_locations(tls_dir / "ca.crt")
    _load_key_pair(context, tls_dir)


def _load_key_pair(context: ssl.SSLContext, tls_dir: Path) -> None:
    context.load_cert_chain(tls_dir / "tls.crt", tls_dir / "tls.key")
