"""The requests with which a restore disables the sources of moved databases."""

import asyncio
from collections.abc import Mapping
from typing import Any

import pytest

from fauna_operator.clients.admin_api import Address
from fauna_operator.errors import OperatorError, Refused, Unreachable
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import EXTERNAL, Operator, converge, new_environment

PREPARE, OPEN = "/cluster/prepare", "/cluster/open"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (Unreachable("no response"), [PREPARE, PREPARE, OPEN]),
        (None, [PREPARE, OPEN]),
        (Refused("a member of 0.6.0 lacks the path", code="404"), [PREPARE, OPEN]),
    ],
)
def test_source_is_disabled_before_writes_are_enabled(
    monkeypatch: pytest.MonkeyPatch, error: OperatorError | None, expected: list[str]
) -> None:
    env = new_environment(replicas=1)
    asyncio.run(converge(env, Operator(env)))
    for name, cluster in (("shop", NAME), ("other", "other"), ("forged", f"{NAMESPACE}/{NAME}")):
        source = {"cluster": cluster, "databaseID": "a", "disabledAt": "2030-01-01T00:00:00Z"}
        metadata, status = {"name": name, "namespace": NAMESPACE}, {"movedFrom": [source]}
        env.put(
            {
                "kind": "FaunaDatabase",
                "metadata": metadata,
                "spec": {"name": name},
                "status": status,
            }
        )
    paths: list[str] = []
    post = env.post

    async def record(address: Address, path: str, body: Mapping[str, Any]) -> None:
        paths.extend({path} & {PREPARE, OPEN})
        if path == PREPARE:
            assert ([], "shop") == (body["path"], body["arguments"]["name"])
            if error and len(paths) == 1:
                raise error
        await post(address, path, body)

    monkeypatch.setattr(env, "post", record)

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    asyncio.run(converge(env, Operator(env)))

    assert expected == paths
