"""Emulators of Google Cloud Storage (fake-gcs-server) and Azure Blob Storage (Azurite).

Each is installed into the tool cache on first use, so only extended tests should use them. Each
server has one empty bucket, `BUCKET`, and is killed when the block ends.
"""

import base64
import hashlib
import hmac
import json
import os
import secrets
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path

from devcluster.builders import BUILDERS, build_go_program
from devcluster.tool_versions import GO, Recipe
from devcluster.tools import ensure
from support.process.javascript import install_with_npm
from support.s3 import DIE_WITH_PARENT, free_port, wait_until_listening

BUCKET = "fauna-backups"
ACCOUNT = "shop"
FAKE_GCS_SERVER = Recipe(
    "fake-gcs-server",
    "1.56.1",
    ("github.com/fsouza/fake-gcs-server@v1.56.1",),
    needs=(GO,),
    result="fake-gcs-server",
)
NPM_INSTALL = ("install", "--no-package-lock", "--save-exact", "--no-audit", "--no-fund")
AZURITE = Recipe(
    "azurite",
    "3.37.0",
    (*NPM_INSTALL, "--ignore-scripts", "azurite@3.37.0"),
    result="node_modules",
)


@dataclass(frozen=True)
class Emulator:
    """A running emulator. `url` is the value for `--store`, with the prefix `prefix`."""

    url: str
    endpoint: str
    credentials: Path | None


@contextmanager
def gcs_server(folder: Path, host: str = "127.0.0.1") -> Iterator[Emulator]:
    """Run fake-gcs-server, which needs no credentials."""
    program = ensure(FAKE_GCS_SERVER, {**BUILDERS, FAKE_GCS_SERVER: build_go_program})
    port = free_port(host)
    options = ("-scheme=http", "-backend=memory", f"-host={host}", f"-port={port}")
    with _running([program, *options, f"-public-host={host}:{port}"], {}, folder, host, port):
        endpoint = f"http://{host}:{port}"
        body = json.dumps({"name": BUCKET}).encode()
        _send("POST", f"{endpoint}/storage/v1/b", {"content-type": "application/json"}, body)
        yield Emulator(f"gs://{BUCKET}/prefix?endpoint={endpoint}", endpoint, None)


@contextmanager
def azure_server(folder: Path, host: str = "127.0.0.1") -> Iterator[Emulator]:
    """Run Azurite with a random account key, which it checks on every request."""
    modules = ensure(AZURITE, {**BUILDERS, AZURITE: install_with_npm})
    port, key = free_port(host), base64.b64encode(secrets.token_bytes(32)).decode()
    credentials = folder / "credentials"
    credentials.mkdir(parents=True)
    (credentials / "account-key").write_text(key)
    command: list[str | Path] = ["node", modules / "azurite/dist/src/blob/main.js"]
    command += ["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent"]
    command += ["--blobHost", host, "--blobPort", str(port)]
    with _running(command, {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"}, folder, host, port):
        endpoint = f"http://{host}:{port}/{ACCOUNT}"
        _create_container(endpoint, key)
        url = f"az://{BUCKET}/prefix?account={ACCOUNT}&endpoint={endpoint}"
        yield Emulator(url, endpoint, credentials)


def read_only_sas_token(server: Emulator) -> str:
    """Return an account SAS token for Azurite that permits only reading and listing."""
    assert server.credentials
    fields = {"sp": "rl", "ss": "b", "srt": "co", "se": "2099-01-01T00:00:00Z", "sv": "2019-12-12"}
    signed = "{account}\n{sp}\n{ss}\n{srt}\n\n{se}\n\n\n{sv}\n".format(account=ACCOUNT, **fields)
    signature = _signature((server.credentials / "account-key").read_text(), signed)
    return urllib.parse.urlencode({**fields, "sig": signature})


def _signature(key: str, text: str) -> str:
    digest = hmac.digest(base64.b64decode(key), text.encode(), hashlib.sha256)
    return base64.b64encode(digest).decode()


@contextmanager
def _running(
    command: Sequence[str | Path],
    environment: Mapping[str, str],
    folder: Path,
    host: str,
    port: int,
) -> Iterator[None]:
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(
            [*DIE_WITH_PARENT, *command],
            env={"PATH": os.environ["PATH"], **environment},
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
    try:
        wait_until_listening(host, port, process, folder / "log")
        yield
    finally:
        process.kill()
        process.wait()


def _create_container(endpoint: str, key: str) -> None:
    """Send a Create Container request that is signed with the account key."""
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items())
    signed += f"/{ACCOUNT}/{ACCOUNT}/{BUCKET}\nrestype:container"
    headers["authorization"] = f"SharedKey {ACCOUNT}:{_signature(key, signed)}"
    _send("PUT", f"{endpoint}/{BUCKET}?restype=container", headers, None)


def _send(method: str, url: str, headers: dict[str, str], body: bytes | None) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(urllib.request.Request(url, body, headers, method=method), timeout=60).close()
