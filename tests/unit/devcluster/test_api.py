"""Tests of the credentials that the API client accepts from a kubeconfig."""

import pytest

from devcluster.api import Api, Json
from devcluster.failures import Unavailable


def kubeconfig(user: Json) -> Json:
    server = {"server": "https://kubernetes.example:6443"}
    return {"clusters": [{"cluster": server}], "users": [{"user": user}]}


def test_token_is_accepted_without_a_certificate() -> None:
    api = Api.of(kubeconfig({"token": "t"}))

    assert ("kubernetes.example", 6443) == (api.host, api.port)
    assert {"Authorization": "Bearer t"} == api.authorization


def test_credential_plugin_is_rejected_with_advice() -> None:
    with pytest.raises(Unavailable, match="kubectl create token"):
        Api.of(kubeconfig({"exec": {"command": "cloud-login"}}))
