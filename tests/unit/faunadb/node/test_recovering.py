"""Tests for the admin API while a member is still recovering its data directory."""

import asyncio
from typing import Any

import pytest

from faunadb.node.admin.models import AdminError, InitRequest
from faunadb.node.admin.service import MemberAdmin, StartupIdentity
from faunadb.raft.entries import MemberId

IDENTITY = StartupIdentity(b"c" * 16, 1, MemberId(1), "a", "0.1")


def test_recovering_member_does_not_appear_empty() -> None:
    """The operator would replace a member that appears empty, or bootstrap a cluster on it."""
    unused_dependency: Any = None
    member = MemberAdmin(IDENTITY, unused_dependency)
    member.recovering = True

    request = InitRequest(cluster_id=IDENTITY.cluster_id.hex(), incarnation=1)
    for call in (member.cluster(), member.init(request), member.catch_up()):
        with pytest.raises(AdminError, match="recovering its data directory") as error:
            asyncio.run(call)
        assert "unavailable" == error.value.code
    assert "recovering" == member.ready()
    member.recovering = False
    assert "waiting" == member.ready()
