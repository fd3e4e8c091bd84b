"""Tests of complete simulator runs: determinism, transcripts, and selected fault scenarios."""

import re

import msgspec
import pytest

from faunadb.node.cluster.write_permit import WritePermit
from faunadb.raft.timing import Timing
from faunadb.store.columns.cache import ColumnCache
from faunadb_sim.options import ITEMS_IN_PARTS, LINK_MESSAGES_MAX, Options, generate_options
from faunadb_sim.run import Simulation
from faunadb_sim.transcript import Transcript
from support.effort import by_effort, seeds

# The last of these is the failure to read a document that exists only in the cache.
MISSED_WRITE = "a report differs|has missed a write|each live entry has a document|documents.py"


@pytest.mark.slow
def test_seed_determines_the_run() -> None:
    first, again, other = Simulation(3).run(), Simulation(3).run(), Simulation(4).run()

    assert first == again
    assert first.digest != other.digest


@pytest.mark.slow
def test_transcript_describes_run_without_changing_it() -> None:
    """It shows phases, faults and leaders. Ticks appear only with `every_event`."""
    short: list[str] = []
    long: list[str] = []
    result = Simulation(7).run()

    assert result == Simulation(7, Transcript(short.append)).run()
    assert result == Simulation(7, Transcript(long.append, every_event=True)).run()
    for fragment in (
        "=== fault injection",
        "FAULT",
        "is leader in term",
        "operations ok",
        "=== end",
    ):
        assert any(fragment in line for line in short), fragment
    assert not any(line.endswith(" tick") for line in short)
    assert len(long) > result.events


def fault_free_options(disaster: str = "") -> Options:
    """Return options for three voters and no injected faults."""
    disabled = {
        field: 0.0
        for field, value in msgspec.structs.asdict(generate_options(1)).items()
        if isinstance(value, float)
        and field not in {"fault_phase_s", "latency_ms", "disk_ms", "think_ms"}
    }
    return msgspec.structs.replace(
        generate_options(1),
        **disabled,
        voters=3,
        fault_phase_s=2.0,
        latency_ms=1,
        disk_ms=0.5,
        link_messages_max=LINK_MESSAGES_MAX,
        quorum_first=False,
        burst_ms=0,
        disaster=disaster,
    )


@pytest.mark.slow
def test_fault_free_run_has_no_unknown_outcomes() -> None:
    result = Simulation(1, options=fault_free_options()).run()

    assert "" == result.violation
    assert {} == result.faults
    assert 0 == result.operations_unknown
    assert result.operations_ok > 50


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_second_phase_of_faults_leaves_a_majority_of_clocks_correct(seed: int) -> None:
    options = msgspec.structs.replace(fault_free_options(), skew_s=3600, mode_changes_s=1.0)
    simulation = Simulation(seed, options=options)

    assert "" == simulation.run().violation
    assert sum(host.clock.skew_us != 0 for host in simulation.hosts.values()) <= 1


@pytest.mark.slow
def test_bursts_of_requests_form_batches() -> None:
    options = msgspec.structs.replace(
        fault_free_options(), clients=6, think_ms=2, burst_ms=10, without_request_id=0.8
    )
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert result.coverage["batch of transactions"] > 20
    assert result.coverage["shared idempotency record"] > 10


@pytest.mark.slow
def test_members_evaluate_writes_while_they_lag_and_leaders_and_clocks_change() -> None:
    options = msgspec.structs.replace(
        fault_free_options(), clients=6, think_ms=2, fault_phase_s=4, learner=True
    )
    faults = {"transfers": 1.0, "slow_disks": 1.0, "clogs": 1.0, "clock_jumps": 2.0, "skew_s": 3600}
    result = Simulation(1, options=msgspec.structs.replace(options, **faults)).run()

    assert "" == result.violation
    assert result.coverage["offloaded write accepted"] > 50
    assert result.coverage["offloaded write ignored"] > 10


@pytest.mark.slow
def test_index_is_built_in_parts_while_leadership_moves() -> None:
    options = msgspec.structs.replace(
        fault_free_options(), index_builds=2.0, items=ITEMS_IN_PARTS, transfers=2.0, clients=1
    )
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert result.coverage["build step in parts"]


@pytest.mark.slow
def test_reads_meet_large_transactions_while_leadership_moves() -> None:
    options = msgspec.structs.replace(
        fault_free_options(), large_writes=0.03, transfers=1.0, clients=4, fault_phase_s=3
    )
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert result.coverage["read of a large entry before it is stored"]


@pytest.mark.slow
def test_clogged_links_overflow_and_bare_quorum_accepts_write() -> None:
    """Held-back messages fill a link. Afterwards, two of three members suffice for a write."""
    options = msgspec.structs.replace(
        fault_free_options(), clogs=5.0, link_messages_max=8, quorum_first=True
    )
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert {"clog", "full link", "stays down"} == set(result.faults)
    assert 1 == result.coverage["write by a bare quorum"]


@pytest.mark.slow
def test_writes_make_progress_on_slow_hardware_before_and_after_the_leader_fails() -> None:
    options = msgspec.structs.replace(
        fault_free_options(), fault_phase_s=0.1, slow_sync_ms=700, slow_link_ms=150
    )
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert {"lasting slow disk", "long delays"} < set(result.faults)
    assert 6 == result.coverage["write on slow hardware"]


@pytest.mark.slow
def test_lack_of_progress_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """A leader that always steps down for its slow disk never commits."""
    monkeypatch.setattr(Timing, "is_slower_than", lambda self, _: self.stall >= self.minimum)
    options = msgspec.structs.replace(
        fault_free_options(), voters=1, fault_phase_s=0.1, slow_sync_ms=700
    )

    assert "no progress" in Simulation(1, options=options).run().violation


@pytest.mark.slow
@pytest.mark.parametrize("disaster", ["recover", "restore", "lose"])
def test_cluster_is_rebuilt_after_losing_its_majority(disaster: str) -> None:
    """A survivor or a backup is scaled up to three members, and the history is linearizable.

    Only the operations in flight during the loss may have an unknown outcome.
    """
    options = fault_free_options(disaster)
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert 1 == result.faults[f"disaster: {disaster}"]
    assert result.faults["repair add_learner"] >= 2
    assert result.operations_unknown <= (options.clients if disaster == "lose" else 0)
    assert result.operations_ok > 100


def role_change_options() -> Options:
    return msgspec.structs.replace(fault_free_options(), fault_phase_s=0.1, role_changes_s=80)


@pytest.mark.slow
def test_cluster_with_a_lease_loses_and_regains_its_role() -> None:
    result = Simulation(1, options=role_change_options()).run()

    assert "" == result.violation
    for situation in ("rival became the primary", "role change: Failover"):
        assert result.coverage[situation], result.coverage


@pytest.mark.slow
def test_write_beside_another_primary_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(WritePermit, "remaining_us", lambda *_: 10**9)

    assert "two primaries" in Simulation(1, options=role_change_options()).run().violation


@pytest.mark.generated
@pytest.mark.parametrize("seed", seeds(1, 4, 30))
def test_loads_survive_faults(seed: int) -> None:
    options = msgspec.structs.replace(
        fault_free_options(), fault_phase_s=0.1, loads_s=3.0, kills=0.5, transfers=1.0
    )

    result = Simulation(seed, options=options).run()

    assert "" == result.violation
    assert result.coverage["load published"] > 0


def report_options(**faults: float) -> Options:
    options = msgspec.structs.replace(
        fault_free_options(), fault_phase_s=0.1, reports_s=by_effort(0.5, 2.0), column_bytes=10**6
    )
    return msgspec.structs.replace(options, **faults)


@pytest.mark.parametrize("seed", seeds(1, 4, 30))
def test_reports_equal_the_model_under_faults(seed: int) -> None:
    options = report_options(
        kills=0.3, transfers=1.0, turn_ends=0.1, column_bytes=(10**6, 12_000)[seed % 2]
    )

    result = Simulation(seed, options=options).run()

    assert "" == result.violation
    assert result.coverage["report from the column cache"] > 10


@pytest.mark.slow
def test_reports_equal_the_model_during_snapshots_loads_and_changes_of_the_role() -> None:
    options = report_options(
        reports_s=12.0, partitions=1.0, log_entries_kept=0, loads_s=2.0, role_changes_s=80
    )

    result = Simulation(1, options=options).run()

    assert "" == result.violation
    for situation in (
        "report from the column cache", "report after an expiry", "migration between reports",
        "snapshot installed", "load published", "write refused: read_only_standby",
    ):  # fmt: skip
        assert result.coverage[situation], situation


@pytest.mark.slow
@pytest.mark.parametrize("method", ["applied", "clear"])
def test_missed_invalidation_is_a_violation(method: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The cache learns of no write, or of no snapshot."""
    monkeypatch.setattr(ColumnCache, method, lambda *_: None)
    options = report_options(reports_s=12.0, partitions=1.0, log_entries_kept=0, compactions=3.0)

    violations = (Simulation(seed, options=options).run().violation for seed in range(8))

    assert re.search(MISSED_WRITE, next(filter(None, violations), ""))
