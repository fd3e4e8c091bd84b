"""A `faunadb dev` process for tests, with its output in a file."""

import contextlib
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from support.process.cluster import (
    DIE_WITH_PARENT,
    PROGRAM,
    SECRET,
    TIMEOUT_S,
    free_addresses,
    is_free,
    wait_until,
)
from support.process.failure_logs import watch_log

START_S_MAX = 180.0


@dataclass(frozen=True)
class DevServer:
    """A running `faunadb dev`. `listen` is the address of its first member."""

    process: subprocess.Popen[bytes]
    log: Path
    listen: str

    @property
    def endpoint(self) -> str:
        return f"http://{self.listen}"

    def await_output(self, pattern: str) -> re.Match[str]:
        """Wait until the output matches `pattern`. Fails if the process exits first."""

        def find() -> re.Match[str] | None:
            has_exited, text = self.process.poll() is not None, self.log.read_text()
            found = re.search(pattern, text)
            assert found or not has_exited, text
            return found

        return wait_until(find, f"{self.log} matches {pattern}", START_S_MAX)

    def query(self, text: str, *, secret: str = SECRET, endpoint: str = "") -> Any:
        """Return the result of a query that must succeed, in the simple format."""
        response = httpx.post(
            f"{endpoint or self.endpoint}/query/1",
            json={"query": text},
            headers={"authorization": f"Bearer {secret}", "x-format": "simple"},
            timeout=TIMEOUT_S,
            trust_env=False,
        )
        assert response.status_code == 200, response.text
        return response.json()["data"]


def free_listen_address() -> str:
    """Return a value for --listen that leaves room for three members."""
    while True:
        [first] = free_addresses(1)
        if all(is_free("", first.client_port + offset) for offset in range(9)):
            return f"{first.host}:{first.client_port}"


@contextlib.contextmanager
def dev_server(
    folder: Path, *options: str, listen: str = "", secret: str = SECRET
) -> Iterator[DevServer]:
    """Run `faunadb dev` on `folder/data` until it is ready, and kill it at the end."""
    listen, log = listen or free_listen_address(), folder / "dev.log"
    arguments = ["--data-dir", str(folder / "data"), "--listen", listen, "--secret", secret]
    with log.open("wb") as output:
        process = subprocess.Popen(
            [*DIE_WITH_PARENT, *PROGRAM, "dev", *arguments, *options], stdout=output, stderr=output
        )
    try:
        server = DevServer(process, log, listen)
        server.await_output("faunadb dev is ready")
        for each in (log, *folder.glob("data/member-*.log")):
            watch_log(each)
        yield server
    finally:
        process.kill()
        process.wait()
