"""Configuration of the anyio pytest plugin, so that async tests run on uvloop as the server does.

Note: on CPython 3.11, asyncio's own server leaks a socket that it accepts in the loop iteration in
which it closes. The resulting warning then appears in an unrelated test.
"""

from typing import Any

import pytest


@pytest.fixture
def anyio_backend() -> tuple[str, dict[str, Any]]:
    return "asyncio", {"use_uvloop": True}
