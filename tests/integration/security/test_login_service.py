"""A login at an OpenID Connect provider that shares no code with the server."""

import datetime as dt
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from werkzeug.serving import make_server

from faunadb.cli.dev_ca import write_dev_ca
from support.process.cluster import SECRET, TIMEOUT_S
from support.process.dev_server import dev_server

pytestmark = [pytest.mark.process, pytest.mark.filterwarnings("ignore::DeprecationWarning")]


@pytest.fixture
def service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[httpx.Client]:
    """Run the provider over HTTPS, and return a client of it."""
    import oidc_provider_mock  # noqa: PLC0415 - it would slow the collection of every test

    write_dev_ca(tmp_path, "0" * 32, {"id": ["127.0.0.1"]}, now=dt.datetime.now(dt.UTC))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    files = str(tmp_path / "id/tls.crt"), str(tmp_path / "id/tls.key")
    server = make_server("127.0.0.1", 0, oidc_provider_mock.app(), ssl_context=files)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url, tls = f"https://127.0.0.1:{server.port}", ssl.create_default_context()
    with httpx.Client(base_url=url, verify=tls, timeout=TIMEOUT_S) as client:
        yield client
    server.shutdown()


def id_token(service: httpx.Client, urls: dict[str, str]) -> str:
    """Log in with the authorization code flow."""
    redirect = {"redirect_uri": "https://app.example/"}
    request = {"client_id": "app", "response_type": "code", "scope": "openid", **redirect}
    granted = service.post(urls["authorization_endpoint"], params=request, data={"sub": "ada"})
    code = httpx.URL(granted.headers["location"]).params["code"]
    exchange = {"grant_type": "authorization_code", "code": code, **redirect}
    return service.post(urls["token_endpoint"], data=exchange, auth=("app", "x")).json()["id_token"]


def test_id_token_works_once_its_audience_is_bound(tmp_path: Path, service: httpx.Client) -> None:
    urls = service.get("/.well-known/openid-configuration").json()
    token, shop = id_token(service, urls), f"{SECRET}:shop:admin"
    fields = f"name: 'id', issuer: '{urls['issuer']}', jwks_uri: '{urls['jwks_uri']}'"
    with dev_server(tmp_path, "--jwks-allow", "127.0.0.1") as server:
        server.query("Database.create({name: 'shop'})")
        server.query("Role.create({name: 'user'})", secret=shop)
        provider = server.query(f"AccessProvider.create({{{fields}, roles: 'user'}})", secret=shop)
        with pytest.raises(AssertionError, match="unauthorized"):
            server.query("1", secret=token)

        binding = f"audiences: {{app: '{provider['audience']}'}}"
        server.query(f"AccessProvider.create({{{fields}, {binding}}})")

        assert "ada" == server.query("Query.token()!.sub", secret=token)
        server.await_output("jwt.reject.*unknown_audience")
        for path in ("update?force=true", "update?force=true&staged=true", "staged/commit"):
            text = (
                f'access provider id {{ issuer "{urls["issuer"]}"\njwks_uri "https://a/{path}" }}'
            )
            pushed = service.post(
                f"{server.endpoint}/schema/1/{path}",
                files={"main.fsl": text},
                headers={"authorization": f"Bearer {SECRET}"},
            )
            assert 200 == pushed.status_code, pushed.text
            assert "ada" == server.query("Query.token()!.sub", secret=token)
