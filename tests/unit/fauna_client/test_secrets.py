"""Tests of the secret with which each request is sent."""

from typing import Any

import pytest

from fauna_client import AsyncClient, Client

MISSING = [None, "", " \n", b"", False]


@pytest.mark.parametrize("secret", MISSING)
@pytest.mark.parametrize("client_class", [Client, AsyncClient])
def test_missing_secret_does_not_select_that_of_the_environment(
    client_class: type, secret: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FAUNA_SECRET", "secret")

    with pytest.raises(ValueError, match="the secret must be"):
        client_class("http://127.0.0.1:1", secret=secret)
