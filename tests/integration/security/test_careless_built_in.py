"""A new built-in that charges for nothing cannot take the memory of a member's own process."""

import re
from pathlib import Path

import pytest

from faunadb.text import MESSAGE
from support.process.careless_built_ins import PROGRAM
from support.process.cluster import MemberProcess, cluster

pytestmark = pytest.mark.process
MIB = 1024 * 1024


def peak_bytes(member: MemberProcess) -> int:
    (kib,) = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{member.pid}/status").read_text())
    return int(kib) * 1024


def test_careless_built_in_fails_only_its_own_query() -> None:
    with cluster(1, programs={1: PROGRAM}) as members:
        member = members.leader()
        assert "abab" == member.query("'ab'.repeat(2)").data
        before = peak_bytes(member)

        hoarding = [member.query(text) for text in ("'ab'.repeat(2000000000)", "'abcd'.hoard")]
        complaint = member.query("'ab'.complain(20000000)")

        for response in hoarding:
            assert 400 == response.status
            message = response.body["error"]["message"]
            assert re.search(r"exceeded the memory limit of \d+ MiB\. Process less data", message)
        assert MESSAGE.characters_max == len(complaint.body["error"]["message"])
        assert peak_bytes(member) - before < 16 * MIB
        assert "abab" == member.query("'ab'.repeat(2)").data
        assert "faunadb_queries_over_memory_total 2.0" in member.admin("/metrics").body


def test_reference_cycles_of_a_small_built_in_do_not_accumulate() -> None:
    with cluster(1, programs={1: PROGRAM}) as members:
        member = members.leader()
        before = peak_bytes(member)

        assert [2] * 200 == [member.query("'a'.tangle").data for _ in range(200)]  # 1 MiB each

        assert peak_bytes(member) - before < 80 * MIB


def test_deeply_concatenated_set_is_read_within_the_memory_limit() -> None:
    """The position of each element is nested as deeply as the set."""
    nested = "Array.sequence(0, 6000).fold([1].toSet(), (a, x) => a.concat([x].toSet()))"
    headers = {"x-query-timeout-ms": "120000"}
    with cluster(1) as members:
        assert 6001 == members.leader().query(f"{nested}.toArray().length", 120, headers).data
