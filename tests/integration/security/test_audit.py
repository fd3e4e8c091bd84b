"""The audit log, on three member processes."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from support.process.cluster import SECRET, TIMEOUT_S, Cluster, cluster, wait_until

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def members() -> Iterator[Cluster]:
    with cluster(3, arguments=("--log-level=error", "--log-format=json")) as running:
        yield running


def entries(members: Cluster, action: str) -> list[dict[str, Any]]:
    lines = [line for member in members.members for line in member.log.read_text().splitlines()]
    return [json.loads(line) for line in lines if f'"action": "{action}"' in line]


def test_changes_are_logged_once_with_their_origin(members: Cluster) -> None:
    key = members.followers()[0].query("Key.create({ role: 'admin' })", TIMEOUT_S).data
    key = key.get("@doc", key)

    (created,) = entries(members, "key.create")
    assert (key["id"], {"type": "root"}) == (created["name"], created["actor"])
    assert created["source"].startswith("127.")
    promoted = entries(members, "member.promote")
    assert [2, 3] == sorted(entry["member"] for entry in promoted)
    assert {"certificate"} == {entry["actor"]["type"] for entry in promoted}
    for member in members.members:
        assert key["secret"] not in member.log.read_text()
        assert SECRET not in member.log.read_text()


def test_wrong_passwords_are_logged_without_their_text(members: Cluster) -> None:
    member = members.followers()[0]
    member.query("Collection.create({ name: 'User' })", TIMEOUT_S)
    member.query("Credential.create({id: 7, document: User.create({}), password: 'pw'})", TIMEOUT_S)

    def log_in(password: str) -> int:
        return member.query(f"Credential.byId(7)!.login('{password}')", TIMEOUT_S).status

    assert [400] * 7 == [log_in(f"guess-{number}") for number in range(7)]
    assert 200 == log_in("pw")

    wait_until(lambda: entries(members, "password.reject"), "the failures are reported")
    assert "7" == entries(members, "password.reject")[0]["credential"]
    assert "guess-" not in member.log.read_text()
