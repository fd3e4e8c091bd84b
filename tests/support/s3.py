"""A real S3 server (versitygw) for tests, backed by a local folder.

    with s3_server(folder) as server:
        server.url("backups/orders")     the value for --store
        server.credentials               the value for --credentials-dir

Each object is the file `{folder}/data/{bucket}/{key}`, so a test can corrupt it. The server listens
on a free port, and is killed when the block ends or its parent process exits.
"""

import base64
import hashlib
import http.client
import os
import secrets
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from devcluster.failures import WaitTimeout
from devcluster.tool_versions import VERSITYGW
from devcluster.tools import ensure

# macOS has no equivalent, so a server is left running there if the tests are killed.
DIE_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL", "--") if shutil.which("setpriv") else ()
START_S_MAX = 60.0
POLL_S = 0.05
_ULID_DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"


@dataclass(frozen=True)
class S3Server:
    """A running S3 server. `data` contains one folder for each bucket."""

    host: str
    port: int
    data: Path
    credentials: Path
    kill: Callable[[], None]
    start: Callable[
        [], None
    ]  # after `kill`, with the same address and data; it reads `credentials`

    @property
    def endpoint(self) -> str:
        return f"http://{self.host}:{self.port}"

    def url(self, path: str) -> str:
        """Return the `--store` URL for `path` (`bucket/prefix`), creating the bucket if needed."""
        (self.data / path.partition("/")[0]).mkdir(exist_ok=True)
        return f"s3://{path}?region=us-east-1&endpoint={self.endpoint}&path_style=true"

    def create_locked_bucket(self, name: str) -> None:
        """Create a versioned bucket in which no version can be deleted for a day."""
        retention = "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>"
        lock = f"<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{retention}</Rule>"
        body = f"<ObjectLockConfiguration>{lock}</ObjectLockConfiguration>"
        md5 = base64.b64encode(hashlib.md5(body.encode(), usedforsecurity=False).digest()).decode()
        assert 200 == self.request("PUT", name, "", "x-amz-bucket-object-lock-enabled: true")[0]
        assert 200 == self.request("PUT", f"{name}?object-lock=", body, f"content-md5: {md5}")[0]

    def correct_version_times(self) -> None:
        """Date each noncurrent version by its upload, as Amazon S3 does.

        versitygw dates it by its replacement. Its ID is a ULID, which begins with the right time.
        """
        for path in self.data.with_name("versions").glob("*/*/*/*/*/*"):
            digits = (_ULID_DIGITS.index(each) for each in reversed(path.name[:10]))
            time_s = sum(digit * 32**place for place, digit in enumerate(digits)) / 1000
            os.utime(path, (time_s, time_s))

    def request(self, method: str, path: str, body: str = "", *headers: str) -> tuple[int, str]:
        """Send a signed request, and return the status and the body. Sort the query by name."""
        keys = [(self.credentials / n).read_text() for n in ("access-key-id", "secret-access-key")]
        command = ["curl", "-sS", "--noproxy", "*", "-X", method, f"{self.endpoint}/{path}"]
        command += ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(keys)]
        command += ["--data-binary", body, "--write-out", "%{http_code}"]
        for header in (
            f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}",
            *headers,
        ):
            command += ["--header", header]
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        return int(output[-3:]), output[:-3]


@contextmanager
def s3_server(
    folder: Path,
    host: str = "127.0.0.1",
    *,
    read_only_view_of: S3Server | None = None,
    has_versions: bool = False,
) -> Iterator[S3Server]:
    """Run a server that keeps its files in `folder`. Build versitygw first if it is missing.

    With `read_only_view_of`, it serves that server's objects, and denies every write. With
    `has_versions`, a bucket can be versioned and locked.
    """
    program = ensure(VERSITYGW)
    data, credentials = folder / "data", folder / "credentials"
    options = ["--quiet"]
    if read_only_view_of:
        data, options = read_only_view_of.data, [*options, "--readonly"]
    data.mkdir(parents=True, exist_ok=True)
    credentials.mkdir(parents=True)
    access, secret = credentials / "access-key-id", credentials / "secret-access-key"
    access.write_text(secrets.token_hex(8))
    secret.write_text(secrets.token_hex(16))
    port, log = free_port(host), folder / "log"
    (versions := folder / "versions").mkdir()
    command = (
        *DIE_WITH_PARENT,
        str(program),
        f"--port={host}:{port}",
        *options,
        "posix",
        *([f"--versioning-dir={versions}"] if has_versions else []),
        str(data),
    )
    processes: list[subprocess.Popen[bytes]] = []

    def start() -> None:
        environment = {"ROOT_ACCESS_KEY": access.read_text(), "ROOT_SECRET_KEY": secret.read_text()}
        with log.open("ab") as output:
            process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        processes.append(process)
        wait_until_listening(host, port, process, log)

    def kill() -> None:
        for process in processes:
            process.kill()
            process.wait()

    try:
        start()
        yield S3Server(host, port, data, credentials, kill, start)
    finally:
        kill()


def wait_until_listening(host: str, port: int, process: subprocess.Popen[bytes], log: Path) -> None:
    """Wait until a server answers HTTP requests. Raises `WaitTimeout` with its log."""
    deadline_s = time.monotonic() + START_S_MAX
    while True:
        connection = http.client.HTTPConnection(host, port, timeout=5)
        try:
            connection.request("GET", "/")
            connection.getresponse().read()
        except OSError:
            if process.poll() is not None or time.monotonic() > deadline_s:
                raise WaitTimeout(f"the server did not start: {log.read_text()}") from None
            time.sleep(POLL_S)
        else:
            return
        finally:
            connection.close()


def free_port(host: str) -> int:
    """Return a TCP port that is unused now."""
    with socket.socket() as probe:
        probe.bind((host, 0))
        port: int = probe.getsockname()[1]
        return port
