"""Tests of private CAs, workload identity and error summaries, against one fake HTTPS service.

The service plays both the object store and the cloud's token endpoint. It shows which credentials
the client presents, but it does not check them as a real cloud does.
"""

import json
import ssl
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import obstore
import pytest

from fauna_operator import pki
from faunadb.backup.stores import retries
from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.object_store import (
    InvalidStoreConfig,
    ObjectArchived,
    ObjectMissing,
    StoreFailed,
    parse_store_url,
)
from faunadb.backup.stores.sessions import ClientKind, Session
from support.issuers import Issued, issue

STS = """<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>issued</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
<Expiration>2100-01-01T00:00:00Z</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"""
POD_IDENTITY = {"AccessKeyId": "issued", "SecretAccessKey": "s", "Token": "t"}
TOKENS = {
    "AssumeRoleWithWebIdentity": STS,
    "/v1/credentials": json.dumps({**POD_IDENTITY, "Expiration": "2100-01-01T00:00:00Z"}),
    "/token": json.dumps({"access_token": "issued", "expires_in": 3600}),
}


@dataclass
class Service:
    """The addresses of the fake service, its next response, and the requests that it received."""

    tls: ssl.SSLContext
    https: str = ""
    http: str = ""
    ca_file: Path = Path()
    response: tuple[int, str] = (200, "")
    requests: list[str] = field(default_factory=list)  # the path, authorization header and body


def handler(service: Service) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def respond(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            service.requests.append(f"{self.path} {self.headers.get('authorization')} {body}")
            token = next((text for key, text in TOKENS.items() if key in self.path), None)
            status, text = service.response if token is None else (200, token)
            self.send_response(status)
            self.send_header("etag", '"1"')
            self.send_header("content-length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

        do_GET = do_PUT = do_POST = respond  # noqa: N815

        def log_message(self, *_: object) -> None:
            """Suppress the request log."""

    return Handler


@pytest.fixture
def service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Service]:
    monkeypatch.setattr(retries, "RETRIES_MAX", 0)
    now = time.time()
    ca = pki.create_ca("test", now)
    issued = pki.issue(ca, cluster_id="ab" * 16, names=("localhost",), now=now)
    (tmp_path / "ca.pem").write_bytes(ca.certificate)
    (tmp_path / "server.pem").write_bytes(issued.certificate + issued.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    found = Service(context, ca_file=tmp_path / "ca.pem")
    with (
        ThreadingHTTPServer(("127.0.0.1", 0), handler(found)) as secure,
        ThreadingHTTPServer(("127.0.0.1", 0), handler(found)) as plain,
    ):
        secure.socket = context.wrap_socket(secure.socket, server_side=True)
        found.https = f"https://localhost:{secure.server_port}"
        found.http = f"http://127.0.0.1:{plain.server_port}"
        for server in (secure, plain):
            Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield found
        secure.shutdown()
        plain.shutdown()


def credentials(folder: Path, **files: str) -> Path:
    for name, text in files.items():
        (folder / name.replace("_", "-")).write_text(text)
    return folder


@pytest.mark.parametrize("url", ["s3://b?", "gs://b?", "az://b?account=a&"])
def test_private_ca_is_trusted_only_if_configured(
    service: Service, tmp_path: Path, url: str
) -> None:
    credentials(tmp_path, access_key_id="a", secret_access_key="s", account_key="a2V5")
    anonymous = dict.fromkeys(("client_email", "private_key", "private_key_id"), "")
    (tmp_path / "service-account.json").write_text(json.dumps({**anonymous, "disable_oauth": True}))
    url += f"endpoint={service.https}"

    with pytest.raises(StoreFailed, match=r"UnknownIssuer\); check the endpoint's certificate"):
        open_store(url, tmp_path).put("x", b"1")
    open_store(url, tmp_path, service.ca_file).put("x", b"1")
    assert 1 == len(service.requests)


@pytest.mark.parametrize(
    ("fault", "advice"),
    [
        ({"is_ca": True}, "CA:FALSE"),
        ({"name": "elsewhere"}, "subjectAltName"),
        ({"days": -1}, "renew the endpoint's certificate"),
    ],
)
def test_unusable_certificate_is_explained(
    service: Service, tmp_path: Path, fault: dict[str, Any], advice: str
) -> None:
    def write_with(certificate: Issued) -> None:
        (tmp_path / "server.pem").write_bytes(b"".join(certificate.files().values()))
        service.tls.load_cert_chain(tmp_path / "server.pem")
        service.ca_file.write_bytes(certificate.pem)
        open_store(f"s3://b?endpoint={service.https}", tmp_path, service.ca_file).put("x", b"1")

    credentials(tmp_path, access_key_id="a", secret_access_key="s")
    write_with(issue("localhost"))

    with pytest.raises(StoreFailed, match=advice):
        write_with(issue(**{"name": "localhost", **fault}))


def test_listing_omits_earlier_keys_if_the_server_ignores_the_offset(service: Service) -> None:
    entry = "<Contents><Key>{}</Key><Size>1</Size><LastModified>{}</LastModified></Contents>"
    entries = "".join(entry.format(f"p/log/{n}", "2030-01-01T00:00:00Z") for n in (1, 2, 3))
    service.response = 200, f"<ListBucketResult>{entries}</ListBucketResult>"

    listed = open_store(f"gs://b/p?endpoint={service.http}").list("log", after="log/2")

    assert ["log/3"] == [each.key for each in listed]


def test_ca_file_without_a_certificate_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "ca").write_text("not PEM")
    with pytest.raises(InvalidStoreConfig, match="contains no certificate"):
        open_store("s3://b", None, tmp_path / "ca")


@pytest.mark.parametrize(
    ("url", "environment"),
    [
        (
            "s3://b?",
            "AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE={token} AWS_ENDPOINT_URL_STS={https}",
        ),
        (
            "s3://b?",
            (
                "AWS_CONTAINER_CREDENTIALS_FULL_URI={http}/v1/credentials"
                " AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={token}"
            ),
        ),
        ("gs://b?", "GCE_METADATA_HOST={host}"),
        (
            "az://b?account=a&",
            (
                "AZURE_CLIENT_ID=c AZURE_TENANT_ID=t AZURE_FEDERATED_TOKEN_FILE={token}"
                " AZURE_AUTHORITY_HOST={https}"
            ),
        ),
    ],
    ids=["eks-irsa", "eks-pod-identity", "gke", "aks"],
)
def test_workload_identity_is_used_without_credentials(
    service: Service, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, url: str, environment: str
) -> None:
    """The variables are those that each cloud injects, except for the address of its service."""
    (tmp_path / "token").write_text("projected")
    values = {"https": service.https, "http": service.http, "token": tmp_path / "token"}
    for pair in environment.format(host=service.http.removeprefix("http://"), **values).split():
        monkeypatch.setenv(*pair.split("="))

    open_store(f"{url}endpoint={service.https}", None, service.ca_file).put("x", b"1")

    exchange, upload = service.requests
    assert "projected" in exchange or "{token}" not in environment
    assert "issued" in upload


def test_missing_workload_identity_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retries, "RETRIES_MAX", 0)
    monkeypatch.setenv("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1")
    with pytest.raises(StoreFailed, match="cannot obtain credentials from the environment"):
        open_store("s3://b?endpoint=http://127.0.0.1:2").put("x", b"1")


def xml(code: str, message: str) -> str:
    return (
        f'<?xml version="1.0"?>\n<Error><Code>{code}</Code><Message>{message}</Message>'
        "<RequestId>42</RequestId></Error>"
    )


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (
            (403, xml("AuthenticationFailed", "The key isn&apos;t valid.\nRequestId:42")),
            "HTTP 403 AuthenticationFailed (The key isn't valid); check the credentials",
        ),
        (
            (404, xml("ContainerNotFound", "No such container.")),
            (
                "HTTP 404 ContainerNotFound (No such container); check the name of the bucket or"
                " container, which must already exist"
            ),
        ),
        ((502, "<html><body><h1>Oops</h1></body></html>"), "HTTP 502 Bad Gateway"),
        ((400, '{"error": {"message": "Bad name. See more."}}'), "HTTP 400 Bad Request (Bad name)"),
    ],
)
def test_error_response_is_summarized_without_markup_or_signature(
    service: Service, tmp_path: Path, response: tuple[int, str], expected: str
) -> None:
    folder = credentials(tmp_path, sas_token="sv=1&sig=secret")
    store = open_store(f"az://b/p?account=a&endpoint={service.http}", folder)
    service.response = response

    for operation in (
        lambda: store.put("x", b"1"),
        lambda: store.get("x", 1),
        lambda: [*store.list("x")],
    ):
        with pytest.raises(StoreFailed) as caught:
            operation()
        assert not isinstance(caught.value, ObjectMissing)
        assert f"az://b/p/x: {expected}" == str(caught.value)
    assert "sig=secret" in service.requests[0]


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("url", "status", "code", "advice"),
    [
        ("s3://b?", 301, "PermanentRedirect", "region to that of the bucket, instead of us-east-1"),
        ("s3://b?region=a&", 400, "AuthorizationHeaderMalformed", "bucket, instead of a"),
        ("s3://b?", 400, "IllegalLocationConstraintException", "set the store's region"),
        ("s3://b?", 400, "InvalidRegionName", "set the store's region"),
        ("s3://b?", 400, "ExpiredToken", "renew the credentials"),
        ("s3://b?", 403, "InvalidAccessKeyId", "check the credentials"),
        ("s3://b?", 403, "SignatureDoesNotMatch", "check the credentials"),
        ("s3://b?", 403, "RequestTimeTooSkewed", "check the clock"),
        ("s3://b?", 403, "AccessDenied", "needs s3:GetObject and s3:ListBucket"),
        ("s3://b?", 403, "InvalidObjectState", "retrieve the object"),
        ("s3://b?", 404, "NoSuchBucket", "which must already exist"),
        ("gs://b?", 401, "AuthenticationRequired", "check the credentials"),
        ("gs://b?", 403, "AccessDenied", "needs storage.objects.get"),
        ("az://b?account=a&", 403, "AuthorizationPermissionMismatch", "Storage Blob Data Reader"),
        ("az://b?account=a&", 403, "AuthorizationFailure", "the storage account's firewall"),
        ("az://b?account=a&", 409, "BlobArchived", "retrieve the object"),
    ],
)
def test_refusal_of_a_real_service_gets_its_own_advice(
    service, tmp_path, monkeypatch, *, url, status, code, advice
):
    monkeypatch.setenv("AWS_REGION", "us-east-1")
    credentials(tmp_path, access_key_id="a", secret_access_key="s", account_key="a2V5")
    store = open_store(f"{url}endpoint={service.http}", None if "gs:" in url else tmp_path)
    service.response = status, xml(code, "Refused.")

    with pytest.raises(StoreFailed, match=advice) as caught:
        store.get("x", 1)

    assert ("retrieve" in advice) == isinstance(caught.value, ObjectArchived)
    assert "NetworkPolicies" not in str(caught.value)


@pytest.mark.parametrize("host", ["store.example:9000", "b.store.example:9000"])
def test_virtual_hosted_request_names_the_bucket_once(host):
    """Signing sends no request."""
    url = parse_store_url(f"s3://b?endpoint=https://{host}&path_style=false")
    secrets = {"access-key-id": "a", "secret-access-key": "s"}
    client = Session(url, secrets, None).client(ClientKind())

    signed = obstore.sign(client, "GET", "x", timedelta(minutes=1))

    assert signed.startswith("https://b.store.example:9000/x?")


@pytest.mark.parametrize(
    ("bucket", "expected"),
    [
        ("backups", "https://backups.s3.eu-west-1.amazonaws.com/shop/x?"),
        ("a.example.com", "https://s3.eu-west-1.amazonaws.com/a.example.com/shop/x?"),
    ],
)
def test_host_of_a_bucket_matches_the_wildcard_certificate_of_amazon(bucket, expected):
    """Signing sends no request."""
    secrets = {"access-key-id": "a", "secret-access-key": "s"}
    session = Session(parse_store_url(f"s3://{bucket}/shop"), secrets, None)
    client = session.client(ClientKind(region="eu-west-1"))

    assert obstore.sign(client, "GET", "x", timedelta(minutes=1)).startswith(expected)


def test_virtual_hosted_style_needs_a_host_name():
    with pytest.raises(InvalidStoreConfig, match="remove path_style"):
        parse_store_url("s3://b?endpoint=http://127.0.0.1:1&path_style=false")


def test_foreign_object_that_breaks_the_listing_is_named(service: Service, tmp_path: Path) -> None:
    folder = credentials(tmp_path, access_key_id="a", secret_access_key="s")
    fields = "<Key>logs//1</Key><Size>0</Size><LastModified>2020-01-01T00:00:00Z</LastModified>"
    service.response = 200, f"<ListBucketResult><Contents>{fields}</Contents></ListBucketResult>"

    with pytest.raises(StoreFailed, match=r"logs//1.*; rename that object, or .* cluster ID"):
        [*open_store(f"s3://b?endpoint={service.http}", folder).list("")]


def test_unreachable_endpoint_is_summarized(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "RETRIES_MAX", 0)
    folder = credentials(tmp_path, sas_token="sig=secret")
    with pytest.raises(StoreFailed) as caught:
        open_store("az://b?account=a&endpoint=http://127.0.0.1:1", folder).put("x", b"1")

    assert (
        "az://b/x: cannot connect to the endpoint (Connection refused);"
        " check the endpoint, and that firewalls and NetworkPolicies allow it"
    ) == str(caught.value)
