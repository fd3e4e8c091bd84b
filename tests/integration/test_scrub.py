"""Detection and repair of silent corruption in a member's state.

Rule numbers refer to `docs/internals/safety.md`.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from support.process.cluster import (
    CONNECTION_ERRORS,
    SECRET,
    MemberProcess,
    free_addresses,
    wait_until,
)

pytestmark = pytest.mark.process
CORRUPTION = 78
MARKER = "this document is not queried"


@pytest.fixture
def member(tmp_path: Path) -> Iterator[MemberProcess]:
    """A single `faunadb dev` member."""
    (address,) = free_addresses(1)
    listen = f"{address.host}:{address.client_port}"
    args = ["dev", "--data-dir", str(tmp_path / "data"), "--listen", listen, "--secret", SECRET]
    member = MemberProcess(
        address=address,
        data_dir=tmp_path / "data",
        arguments=args,
        operator_tls=tmp_path,
        log=tmp_path / "log",
    )
    member.start()
    try:
        wait_until(lambda: _responds(member), "the member responds")
        yield member
    finally:
        member.kill()


def test_scrubber_detects_corruption_and_state_is_rebuilt(member: MemberProcess) -> None:
    """The member exits with 78 unprompted, then rebuilds from its log (safety rule 18)."""
    assert member.query('Collection.create({name: "A"})').status == 200
    assert member.query(f'A.create({{id: 1, text: "{MARKER}"}})').status == 200
    assert _responds(member), "a read flushes earlier writes to the state"
    member.kill()
    state = next(member.data_dir.glob("state-*/data.mdb"))
    block = state.read_bytes()
    assert MARKER.encode() in block
    state.write_bytes(block.replace(MARKER.encode(), MARKER.upper().encode()))
    member.start()
    code = member.exit_code()
    report = member.last_line()
    member.start()
    wait_until(lambda: _responds(member), "the member has restarted")

    assert (CORRUPTION, "state") == (code, report["reason"])
    assert "does not match its checksum" in report["detail"]
    assert MARKER == member.query("A.byId(1)!.text").data


def _responds(member: MemberProcess) -> bool:
    try:
        return member.query("1").status == 200
    except CONNECTION_ERRORS:
        return False
