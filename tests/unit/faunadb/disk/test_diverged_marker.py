"""Tests of what a data directory records about the comparison of state hashes."""

from random import Random

import pytest

from faunadb.errors import Corrupt
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage


def new_member(entry_count: int) -> Storage:
    rng = Random(1)
    member = Storage(SimDisk(rng), rng)
    member.open()
    member.append(entry_count)
    member.commit_and_apply()
    return member


def test_confirmation_survives_a_restart_but_not_a_snapshot() -> None:
    member = new_member(1)
    assert not member.opened.checkpoints.is_confirmed
    member.opened.checkpoints.confirm()
    member.crash()
    assert member.open().checkpoints.is_confirmed

    member.install_from(new_member(9))

    assert not member.opened.checkpoints.is_confirmed
    member.crash()
    assert not member.open().checkpoints.is_confirmed


def test_diverged_directory_is_refused_after_a_power_loss() -> None:
    member = new_member(1)
    member.opened.mark_diverged()
    member.crash()
    member.disk.lose_power()

    with pytest.raises(Corrupt, match=r"^diverged: .* Replace this member"):
        member.open()
