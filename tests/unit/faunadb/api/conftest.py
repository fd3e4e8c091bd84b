"""The `server` fixture: an HTTP server with default limits and a fake database."""

from collections.abc import Iterator

import pytest

from support.http_server import ServerThread, running_server


@pytest.fixture
def server() -> Iterator[ServerThread]:
    with running_server() as started:
        yield started
