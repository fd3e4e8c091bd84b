"""Whatever rights a kubeconfig holds are used, or refused with a sentence."""

import pytest

from devcluster.api import Api, Json
from devcluster.failures import Unavailable


def kubeconfig(user: Json) -> Json:
    server = {"server": "https://kubernetes.example:6443"}
    return {"clusters": [{"cluster": server}], "users": [{"user": user}]}


def test_a_token_is_a_right() -> None:
    """A service account's kubeconfig has no certificate."""
    api = Api.of(kubeconfig({"token": "t"}))

    assert ("kubernetes.example", 6443) == (api.host, api.port)
    assert {"Authorization": "Bearer t"} == api.authorization


def test_rights_that_a_program_gets_are_refused_with_a_way_out() -> None:
    """Clouds give kubeconfigs that name a program of theirs."""
    with pytest.raises(Unavailable, match="kubectl create token"):
        Api.of(kubeconfig({"exec": {"command": "cloud-login"}}))
