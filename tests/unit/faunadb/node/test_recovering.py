"""What a member says while it still reads its directory."""

import asyncio
from typing import Any

import pytest

from faunadb.node.admin.models import AdminError, InitRequest
from faunadb.node.admin.service import MemberAdmin, StartupIdentity
from faunadb.raft.entries import MemberId

FOUNDING = StartupIdentity(b"c" * 16, 1, MemberId(1), "a", "0.1")


def test_who_reads_its_directory_does_not_seem_empty() -> None:
    """An operator replaces a member whose volume is empty, and forms a cluster in one."""
    around: Any = None
    member = MemberAdmin(FOUNDING, around)
    member.recovering = True

    asked = InitRequest(cluster_id=FOUNDING.cluster_id.hex(), incarnation=1)
    for call in (member.cluster(), member.init(asked), member.catch_up()):
        with pytest.raises(AdminError, match="rebuilt") as refused:
            asyncio.run(call)
        assert "unavailable" == refused.value.code
    assert "recovering" == member.ready()
    member.recovering = False
    assert "waiting" == member.ready()
