"""Coroutine tests run on the loop of the product, by the plugin that anyio (of httpx) brings.

Trap: asyncio's own server (CPython 3.11) loses a socket that it accepts in the turn in which it
closes; the warning then comes in somebody else's test.
"""

from typing import Any

import pytest


@pytest.fixture
def anyio_backend() -> tuple[str, dict[str, Any]]:
    return "asyncio", {"use_uvloop": True}
