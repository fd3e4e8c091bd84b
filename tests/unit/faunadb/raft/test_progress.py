"""Tests for the leader's replication progress and flow control for one peer."""

from faunadb.raft.entries import MemberId
from faunadb.raft.progress import Progress, ProgressState

NONCE = b"n" * 16


def progress(last: int = 10, *, match: int | None = None) -> Progress:
    result = Progress(MemberId(2), NONCE, last=last, now=0)
    if match is not None:
        result.on_accepted(match)
    return result


def test_probe_sends_one_message_at_a_time() -> None:
    peer = progress()
    assert peer.may_send(8, 100)

    peer.on_sent(10, 5)

    assert not peer.may_send(8, 100)
    assert peer.next == 11


def test_inflight_window_is_bounded_by_messages_and_bytes() -> None:
    """Either limit closes the window, and acknowledgements reopen it."""
    peer = progress(match=10)
    assert peer.state is ProgressState.REPLICATE
    peer.on_sent(11, 60)
    assert peer.may_send(2, 100)
    peer.on_sent(12, 60)

    assert not peer.may_send(9, 100)
    assert not peer.may_send(2, 1000)

    peer.on_accepted(11)
    assert peer.may_send(2, 100)
    assert peer.inflight_bytes == 60


def test_match_index_never_decreases() -> None:
    peer = progress(match=10)

    assert not peer.on_accepted(7)
    assert peer.match == 10
    assert peer.next == 11


def test_stale_rejection_is_ignored() -> None:
    peer = progress(match=10)
    assert not peer.on_rejected(9, 3)
    peer.on_sent(12, 1)
    assert peer.on_rejected(12, 9)
    assert (ProgressState.PROBE, 11) == (peer.state, peer.next)
    assert not peer.on_rejected(12, 9), "duplicate rejection"


def test_rejected_probe_jumps_back_to_hint() -> None:
    peer = progress()
    peer.on_sent(10, 1)

    assert peer.on_rejected(10, 4)

    assert peer.next == 5
    assert not peer.paused


def test_snapshot_transfer_pauses_replication() -> None:
    """After a failed transfer, replication stays paused until the next heartbeat."""
    peer = progress()
    peer.become_snapshot()
    assert not peer.may_send(8, 100)
    assert not peer.on_rejected(10, 4)

    peer.on_snapshot_finished(40, ok=False)
    assert (True, 11) == (peer.paused, peer.next)

    peer.become_snapshot()
    peer.on_snapshot_finished(40, ok=True)
    assert (ProgressState.PROBE, 41) == (peer.state, peer.next)
    peer.on_snapshot_finished(50, ok=True)  # reported twice
    assert peer.next == 41


def test_acknowledgement_ends_snapshot_state() -> None:
    peer = progress()
    peer.become_snapshot()

    peer.on_accepted(44)

    assert (ProgressState.REPLICATE, 45) == (peer.state, peer.next)


def test_caught_up_means_within_one_round() -> None:
    """The peer has all entries, or its last and current rounds are short (dissertation 4.2.1)."""
    peer = progress(last=100)
    assert not peer.caught_up(100, 5, 50)
    peer.last_contact_at = 40
    peer.on_accepted(100)
    peer.update_catch_up(180, 40)
    assert peer.caught_up(180, 45, 50)
    assert peer.caught_up(100, 45, 50)

    peer.last_contact_at = 95
    assert not peer.caught_up(180, 95, 50), "the running round takes too long"
    assert not peer.caught_up(100, 150, 50), "no recent contact"
