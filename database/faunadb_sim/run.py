"""One simulator run, from bootstrap through fault injection to the final checks.

    bootstrap   the cluster is created, enables writes, and gets its collections
    faults      clients run under the seed's faults; every response must be correct
    recovery    faults stop; within `RECOVERY_S` all queries must end, the members must converge
                and a write must succeed. In some seeds, a bare quorum must first accept a write
                while the other voters stay down.
    disaster    in some seeds, a majority is lost permanently, the cluster is rebuilt, and faults
                and recovery are repeated
    slowness    in some seeds, disks or links become slow, and then the leader fails. Progress:
                while a majority is connected and its disks complete their syncs, each write must
                commit within a bound. Recovery follows.
    reports     in some seeds, reports use the column cache while their documents change, under
                faults. They continue during the loads and the changes of the role.
    modes       in some seeds, writes race with changes of a database's mode, under faults
    loads       in some seeds, copies of a database are loaded, under faults and compactions
    roles       in some seeds, the cluster takes a lease, and loses and regains its role

There are three kinds of disaster:

    recover   after recovery, from one survivor that has all the data
    restore   after recovery, from a backup
    lose      during fault injection, from one survivor that may lack recent writes

At the end, the client history must be linearizable. After `lose`, the histories before and after
the loss are checked separately.
"""

import traceback
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from unittest.mock import patch

import msgspec

from faunadb.failures import FAILURES, Boundary
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.cluster.steady_time import STEP_MAX_US
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import Outcome
from faunadb.node.state import write_offload
from faunadb.raft.entries import NO_ENTRY, Configuration, Index, MemberId
from faunadb.raft.events import Role
from faunadb_sim import disaster_recovery, history
from faunadb_sim.clients import (
    IS_ITEM_INDEX_RIGHT,
    ITEM_INDEX_STATUS,
    ITEM_SETUP,
    LARGE_SETUP,
    MODE_SETUP,
    REGISTERS,
    SETUP,
    UNIQUE_PERIOD_US,
    Client,
    ModeChanges,
    make_query,
)
from faunadb_sim.faults import FaultInjector, SlowHardware
from faunadb_sim.fencing.role_changes import RoleChanges, with_rare_faults
from faunadb_sim.history import Operation
from faunadb_sim.host import Host, Incarnation, check_same_states
from faunadb_sim.invariants import InvariantChecker, check_generated, check_snapshots, check_times
from faunadb_sim.linearizable import check
from faunadb_sim.loads import COUNT, LOAD_SETUP, Loads, sweeps_without_pause
from faunadb_sim.network import Network
from faunadb_sim.operator_model import OperatorModel
from faunadb_sim.options import Options, generate_options
from faunadb_sim.reports import JOURNAL, REPORT_SETUP, Reports, small_column_cache
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler, Violation
from faunadb_sim.transcript import Transcript

BOOTSTRAP_S = 10.0  # bootstrap usually takes one or two seconds
RECOVERY_S = 30.0
QUERY_TIMEOUT_MS = 3_000
SETUP_TIMEOUT_MS = 25_000  # `TurnClock` can pause the creation of the items hundreds of times.
PROGRESS_WRITES = 3  # in turn, before and after the leader fails
POLL_US = 50 * US_PER_MS
REPORT_PAUSE_US = 60 * US_PER_MS
LAST_WRITE = 'Register.byId("0")!.update({ last: true }).last'


def _raise_internal_error(error: Exception) -> None:
    """End the run on an internal error. Failing only the query would hide the bug."""
    raise error


def _raise_unless_injected(boundary: Boundary, error: Exception) -> None:
    """End the run on a contained failure, unless a simulated disk fault has hit a compaction."""
    if not (boundary is Boundary.COMPACTION and isinstance(error, OSError)):
        raise error


def _is_intact(host: Host) -> bool:
    return not (host.is_corrupted or host.may_lack_state)


def _check_progress(scheduler: Scheduler, hosts: list[Host], within_s: float) -> None:
    """Require that a write through one of `hosts` commits in time. A failed attempt is repeated."""
    end_us = scheduler.now_us + int(within_s * US_PER_S)
    query = make_query(LAST_WRITE, {}, timeout_ms=int(within_s * 1000))
    while scheduler.now_us < end_us:
        host = scheduler.rng.choice([host for host in hosts if host.is_up])
        outcomes, generation = list[Outcome](), host.generation
        host.do(partial(host.member.router.submit, Call(query, outcomes.append)))
        scheduler.run(scheduler.now_us + POLL_US)
        while not outcomes and host.generation == generation and scheduler.now_us < end_us:
            scheduler.run(scheduler.now_us + POLL_US)
        if outcomes and isinstance(outcomes[0], QueryResponse) and outcomes[0].http_status == 200:
            scheduler.coverage["write on slow hardware"] += 1
            return
    raise Violation(f"no progress: a connected majority committed no write in {within_s:.1f} s")


def _check_index_build(scheduler: Scheduler, query: Callable[[str], QueryResponse]) -> None:
    """Require that the last index build completes, with exactly the entries of the documents."""
    end_us = scheduler.now_us + int(RECOVERY_S * US_PER_S)
    while (status := query(ITEM_INDEX_STATUS).data) not in (b"null", b'"complete"'):
        if scheduler.now_us >= end_us:
            raise Violation(f"the index is still {status!r} after {RECOVERY_S} s")
        scheduler.run(scheduler.now_us + POLL_US)
    if status != b"null":
        if query(IS_ITEM_INDEX_RIGHT).data != b"true":
            raise Violation("an index that was built in the background differs from its documents")
        scheduler.coverage["index built in the background"] += 1


class Result(msgspec.Struct, frozen=True):
    """The outcome and statistics of a run. `violation` is "" if the run passed."""

    seed: int
    violation: str
    digest: str
    events: int
    virtual_s: float
    recovery_s: float
    operations_ok: int
    operations_unknown: int
    entries: int
    faults: dict[str, int]
    coverage: dict[str, int]


class Simulation:
    """The run of one seed. `options` overrides the options generated from the seed."""

    def __init__(
        self,
        seed: int,
        transcript: Transcript | None = None,
        options: Options | None = None,
    ) -> None:
        self.options = options or generate_options(seed)
        self.scheduler = Scheduler(seed, transcript)
        self.checker = InvariantChecker(self.scheduler.coverage)
        self.network = Network(self.scheduler, self.options)
        self.hosts: dict[MemberId, Host] = {}
        self.operations: list[Operation] = []
        self._query_engine = QueryEngine(
            b"k" * 32, b"i" * 24, self.scheduler.rng.randbytes, _raise_internal_error
        )
        self._clients: list[Client] = []
        self._reports = Reports(self.scheduler, self.hosts)
        self._recovery_us = 0
        self._incarnation = Incarnation()
        self._last_bootstrap_entry = NO_ENTRY
        self._loss: disaster_recovery.Loss | None = None
        self._last_member_id = 0
        self._operator = OperatorModel(self.scheduler, self.hosts, self.add, self.options.voters)

    def run(self) -> Result:
        """Run all phases. A failure ends the run and is returned, or raised if it is traced."""
        violation = ""
        report, FAILURES.report = FAILURES.report, _raise_unless_injected
        try:
            pause = patch.object(write_offload, "PAUSE_S", self.options.offload_pause_s)
            with small_column_cache(self.scheduler.seed), pause:
                self._run_phases()
        except Exception as error:  # a crash in the product must also be reported with its seed
            frame = traceback.extract_tb(error.__traceback__)[-1]
            where = f"{Path(frame.filename).name}:{frame.lineno} in {frame.name}"
            violation = f"{type(error).__name__} ({where}): {str(error) or frame.line}"
            self.scheduler.record(f"VIOLATION {violation}")
            if self.scheduler.is_traced:
                raise
        finally:
            FAILURES.report = report
        return self._result(violation)

    # ------------------------------------------------------------ phases

    def _run_phases(self) -> None:
        self._bootstrap()
        self._inject_faults()
        if self.options.disaster != "lose" or not self._lose_majority():
            self._recover()
        if self.options.disaster in {"recover", "restore"}:
            self._disaster()
        if self.options.disaster:
            self._inject_faults()
            self._recover()
        if self.options.slow_sync_ms or self.options.slow_link_ms:
            self._run_on_slow_hardware()
            self._recover()
        self._check_results()
        if self.options.reports_s:
            self._run_reports()
        if self.options.mode_changes_s:
            self._change_modes()
        if self.options.loads_s:
            self._load_databases()
        if self.options.role_changes_s:
            self._change_roles()
        if self.options.reports_s:
            self._reports.check(self._query_until_success(JOURNAL))

    def _bootstrap(self) -> None:
        self.scheduler.record("=== bootstrap")
        voters = [self.add() for _ in range(self.options.voters)]
        learners = [self.add()] if self.options.learner else []
        configuration = Configuration(
            voters=tuple(host.peer for host in voters),
            learners=tuple(host.peer for host in learners),
            highest_member_id=max(self.hosts),
        )
        for host in self.hosts.values():
            host.bootstrap(configuration)
            host.start()
        self._run_until(self._try_enable_writes, BOOTSTRAP_S, "no leader enabled writes")
        setup = SETUP + (ITEM_SETUP if self.options.index_builds else ())
        for text in setup + (LARGE_SETUP if self.options.large_writes else ()):
            statement = text.replace("ITEMS", str(self.options.items))
            self._query_until_success(statement, timeout_ms=SETUP_TIMEOUT_MS)
        leader = self._leader()
        self._last_bootstrap_entry = leader.member.core.last if leader is not None else NO_ENTRY
        self._operator.start()

    def _inject_faults(self) -> None:
        self.scheduler.record("=== fault injection")
        self._start_clients()
        self._run_with_faults(self.options, self.options.fault_phase_s)

    def _run_with_faults(self, options: Options, duration_s: float) -> None:
        self._faults = FaultInjector(self.scheduler, options, self.network, self.hosts, self.add)
        self._faults.start()
        self.scheduler.run(self.scheduler.now_us + int(duration_s * US_PER_S))

    def _start_clients(self) -> None:
        for _ in range(self.options.clients):
            self._clients.append(
                Client(
                    f"c{len(self._clients) + 1}",
                    scheduler=self.scheduler,
                    options=self.options,
                    hosts=self.hosts,
                    operations=self.operations,
                    on_response=self._on_response,
                )
            )

    def _run_on_slow_hardware(self) -> None:
        self.scheduler.record("=== slowness")
        leader = self._leader()
        assert leader is not None
        voters = [self.hosts[peer.id] for peer in leader.member.core.configuration.value.voters]
        self._start_clients()
        slow = SlowHardware(self.scheduler, self.options, self.network, voters)
        for _ in range(PROGRESS_WRITES):
            _check_progress(self.scheduler, voters, slow.progress_s)
        leader = self._leader()
        is_intact = all(host.is_up and _is_intact(host) for host in voters)
        if leader is not None and len(voters) > 2 and is_intact:
            slow.fail(leader)
            others = [host for host in voters if host is not leader]
            for _ in range(PROGRESS_WRITES):
                _check_progress(self.scheduler, others, slow.progress_s)
        slow.stop()

    def _run_reports(self) -> None:
        self.scheduler.record("=== reports")
        for text in REPORT_SETUP:
            self._query_until_success(text)
        with self._reporting(REPORT_PAUSE_US):
            self._run_with_faults(self.options, self.options.reports_s)
        self._recover()

    def _reporting(self, pause_us: int) -> AbstractContextManager[None]:
        return self._reports.running(pause_us) if self.options.reports_s else nullcontext()

    def _change_modes(self) -> None:
        self.scheduler.record("=== mode changes")
        for path, text in MODE_SETUP:
            self._query_until_success(text, path)
        changes = ModeChanges(self.scheduler, self.hosts)
        self._run_with_faults(self.options, self.options.mode_changes_s)
        changes.check()
        self._recover()

    def _load_databases(self) -> None:
        self.scheduler.record("=== loads")
        for path, text in LOAD_SETUP:
            self._query_until_success(text, path)
        loads = Loads(self.scheduler, self.hosts)
        options = msgspec.structs.replace(self.options, compactions=3.0, transfers=0.5)
        with sweeps_without_pause(), self._reporting(5 * REPORT_PAUSE_US):
            self._run_with_faults(options, self.options.loads_s)
            self._faults.stop()
            count = len(loads.published)
            self._run_until(lambda: len(loads.published) > count, 2 * RECOVERY_S, "no load ended")
        loads.is_stopped = True
        self._recover()
        for copy in loads.published:
            loads.check(copy, self._query_until_success(COUNT, (copy,)))
        check_same_states(list(self.hosts.values()))

    def _change_roles(self) -> None:
        """Run after the check of the history, because a standby's reads share their timestamps."""
        self.scheduler.record("=== role changes")
        changes = RoleChanges(self.scheduler, self.hosts, self.checker)
        with self._reporting(50 * REPORT_PAUSE_US):
            self._run_with_faults(with_rare_faults(self.options), self.options.role_changes_s)
        self._faults.stop()
        changes.stop()
        self._run_until(lambda: changes.is_writable, 4 * RECOVERY_S, "the role was not regained")
        self._recover()
        check_same_states(list(self.hosts.values()))

    def _recover(self) -> None:
        self.scheduler.record("=== recovery")
        self._faults.stop()
        started_us = self.scheduler.now_us
        minority = self._minority() if self.options.quorum_first else []
        for host in minority:
            self.scheduler.record_fault("stays down", f"m{host.id}")
            host.destroy()
        self.scheduler.run(started_us + US_PER_S)
        for client in self._clients:
            client.is_stopping = True
        if minority:
            self._query_until_success(LAST_WRITE)
            self.scheduler.coverage["write by a bare quorum"] += 1
        for host in minority:
            host.revive()
        self._run_until(self._is_converged, RECOVERY_S, "the cluster did not recover")
        if self.options.index_builds:
            _check_index_build(self.scheduler, self._query_until_success)
        self._query_until_success(LAST_WRITE)
        self._run_until(self._is_converged, RECOVERY_S, "the members did not converge")
        self._run_until(
            self._leader_clock_is_correct,
            RECOVERY_S,
            "the leader with a skewed clock was not replaced",
        )
        self._recovery_us = self.scheduler.now_us - started_us

    def _minority(self) -> list[Host]:
        """Pick the largest minority of the voters, or none if the membership is not stable."""
        known = [host.member.core.configuration for host in self.hosts.values() if host.is_up]
        if self.options.changes or not known:
            return []
        newest = max(known, key=lambda configuration: configuration.id)
        voters = [self.hosts[peer.id] for peer in newest[1].voters]
        is_stable = not newest[1].voters_outgoing and all(
            host.is_up and self._can_be_survivor(host) and host.member.core.configuration == newest
            for host in voters
        )
        return self.scheduler.rng.sample(voters, (len(voters) - 1) // 2) if is_stable else []

    def _disaster(self) -> None:
        """Destroy all hosts, or all but one, and rebuild the cluster from a single member."""
        leader = self._leader()
        assert leader is not None
        voters = [self.hosts[p.id] for p in leader.member.core.configuration.value.voters]
        intact = [host for host in voters if _is_intact(host)]
        if not intact:  # no member is guaranteed to have all the data
            return
        host = self.scheduler.rng.choice(intact)
        # A sole voter's clock defines cluster time, so an administrator would correct it first.
        host.clock.skew_us = 0
        self.scheduler.record_fault(f"disaster: {self.options.disaster}", f"m{host.id} survives")
        if self.options.disaster == "restore":
            backup = disaster_recovery.Backup(host)
            self._lose_all_but(None)
            host = self._restore(backup, host.incarnation.number + 1)
        else:
            self._lose_all_but(host)
        self._scale_up(host.incarnation)
        self._run_until(self._try_enable_writes, RECOVERY_S, "writes were not enabled again")

    def _lose_majority(self) -> bool:
        """Destroy all but one voter while clients write. Return False if none could survive."""
        self._faults.stop()
        candidates = [
            host for host in self.hosts.values() if host.is_up and self._can_be_survivor(host)
        ]
        if not candidates:
            return False
        host = self.scheduler.rng.choice(candidates)
        host.clock.skew_us = 0
        self.scheduler.record_fault("disaster: lose", f"m{host.id} survives")
        at = self.scheduler.now_us * 1000
        for client in self._clients:
            client.is_stopping = True
        self.checker.restored(Index(0))
        self._lose_all_but(host)
        self._scale_up(host.incarnation)
        self._loss = disaster_recovery.Loss(at, tuple(self._read_registers(at)))
        self._run_until(self._try_enable_writes, RECOVERY_S, "writes were not enabled again")
        # move on to unused unique keys
        self.scheduler.run(self.scheduler.now_us + 3 * UNIQUE_PERIOD_US)
        return True

    def _can_be_survivor(self, host: Host) -> bool:
        """Return whether the member is an undamaged voter whose log includes the bootstrap."""
        core = host.member.core
        is_voter = core.configuration.value.is_voter(host.id)
        is_intact = not host.is_lost and _is_intact(host)
        return is_voter and is_intact and core.last >= self._last_bootstrap_entry

    def _lose_all_but(self, survivor: Host | None) -> None:
        for host in self.hosts.values():
            if host is not survivor:
                host.destroy()
        self.hosts.clear()
        self.network.members.clear()
        if survivor is not None:
            disaster_recovery.recover(self.scheduler, survivor, self.checker.newest_ts)
            self._register(survivor)

    def _scale_up(self, incarnation: Incarnation) -> None:
        self._incarnation = incarnation
        self._run_until(self._is_scaled_up, RECOVERY_S, "the cluster did not regain its size")

    def _read_registers(self, at: int) -> Iterator[Operation]:
        """Yield the registers' values as a history's initial writes. Writes must be disabled."""
        for number in range(REGISTERS):
            response = self._query_until_success(f'Register.byId("{number}")!.value')
            value = msgspec.json.decode(response.data)
            ok = history.Outcome.OK
            yield Operation(f"register {number}", "write", value, value, ok, at, at, "survivor")

    def _restore(self, backup: disaster_recovery.Backup, incarnation: int) -> Host:
        """Restore `backup` to a new host, which becomes the first member of the cluster."""
        self.checker.restored(backup.at.index)
        host = self.add()
        host.kill()
        host.adopt(backup.restore(self.scheduler, host.id, incarnation), backup.hard_state)
        host.start()
        return host

    def _check_results(self) -> None:
        check_same_states(list(self.hosts.values()))
        succeeded = [o for o in self.operations if o.outcome is history.Outcome.OK]
        check_times([(o.start // 1000, o.end // 1000, o.ts) for o in succeeded])
        check_generated(succeeded)
        loss = self._loss
        for operations in loss.histories(self.operations) if loss else [self.operations]:
            violation = check(operations)
            if violation is not None:
                raise Violation(f"not linearizable: {violation}")
            check_snapshots(operations)
        self.scheduler.record(
            f"=== end: states are equal, {len(succeeded)} responses are linearizable"
        )

    # ------------------------------------------------------------ helpers, in order of use

    def add(self) -> Host:
        """Create a host with an empty member. During bootstrap, the caller starts it."""
        self._last_member_id += 1
        member_id = MemberId(self._last_member_id)
        host = Host(
            member_id,
            scheduler=self.scheduler,
            options=self.options,
            network=self.network,
            checker=self.checker,
            query_engine=self._query_engine,
            target=self._target,
            incarnation=self._incarnation,
        )
        self._register(host)
        if self._clients:
            host.start()
        return host

    def _register(self, host: Host) -> None:
        self.hosts[host.id] = self.network.members[host.id] = host

    def _target(self, member: MemberId) -> Host | None:
        host = self.hosts.get(member)
        return host if host is not None and host.is_up else None

    def _leader(self) -> Host | None:
        for host in self.hosts.values():
            if host.process is not None and host.member.leadership.leader is not None:
                return host
        return None

    def _try_enable_writes(self) -> bool:
        leader = self._leader()
        if leader is None:
            return False
        if not leader.member.leadership.is_open:
            leader.do(leader.member.leadership.enable_writes)
        return leader.member.leadership.is_open

    def _is_scaled_up(self) -> bool:
        leader = self._leader()
        return leader is not None and self._operator.is_converged(
            leader.member.core.committed_configuration.value
        )

    def _is_converged(self) -> bool:
        """Return whether no client is waiting and every member has applied the whole log."""
        leaders = [
            host
            for host in self.hosts.values()
            if host.process is not None and host.member.core.role is Role.LEADER
        ]
        if len(leaders) != 1 or any(client.is_waiting for client in self._clients):
            return False
        core = leaders[0].member.core
        configuration = core.configuration.value
        if configuration.voters_outgoing or core.commit != core.last.index:
            return False
        if not self._operator.is_converged(configuration):
            return False
        return all(
            self.hosts[peer.id].process is not None
            and self.hosts[peer.id].member.state.applied == core.last.index
            for peer in configuration.all_peers()
        )

    def _leader_clock_is_correct(self) -> bool:
        """Return whether the leader's clock is correct, or no majority of correct clocks exists."""
        leader = self._leader()
        if leader is None:
            return False
        time = leader.member.cluster_clock.estimate()
        if time is not None and abs(time.offset_us) > STEP_MAX_US:
            return True  # the median is in doubt, so the leader does not act on it
        voters = leader.member.core.configuration.value.voters
        skewed = [peer for peer in voters if self.hosts[peer.id].clock.skew_us]
        return 2 * len(skewed) >= len(voters) or not leader.clock.skew_us

    def _run_until(self, condition: Callable[[], bool], within_s: float, failure: str) -> None:
        end_us = self.scheduler.now_us + int(within_s * US_PER_S)
        while not condition():
            if self.scheduler.now_us >= end_us:
                raise Violation(f"{failure} within {within_s} s")
            self.scheduler.run(self.scheduler.now_us + POLL_US)

    def _query_until_success(
        self, text: str, path: tuple[str, ...] = (), timeout_ms: int = QUERY_TIMEOUT_MS
    ) -> QueryResponse:
        """Send a query to the leader, retrying until it succeeds or `RECOVERY_S` has elapsed."""
        response = None
        end_us = self.scheduler.now_us + int(RECOVERY_S * US_PER_S)
        while self.scheduler.now_us < end_us:
            response = self._query_leader(text, path, timeout_ms)
            if isinstance(response, QueryResponse):
                if response.http_status != 200:
                    raise Violation(f"{text} failed with {response.data!r}")
                return response
            self.scheduler.run(self.scheduler.now_us + POLL_US)
        raise Violation(f"{text} did not succeed in time: {response!r}")

    def _query_leader(
        self, text: str, path: tuple[str, ...] = (), timeout_ms: int = QUERY_TIMEOUT_MS
    ) -> Outcome | None:
        """Return the query's outcome, or None if there is no leader or its process ends first."""
        host = self._leader()
        if host is None:
            return None
        responses, generation = list[Outcome](), host.generation
        query = make_query(text, {}, path=path, timeout_ms=timeout_ms)
        host.do(partial(host.member.router.submit, Call(query, responses.append)))
        self._run_until(
            lambda: bool(responses) or host.generation != generation,
            RECOVERY_S,
            f"no response to {text}",
        )
        return responses[0] if responses else None

    def _on_response(self, ts: int, is_write: bool) -> None:  # noqa: FBT001 - a callback
        self.checker.responded(ts, is_write=is_write)

    def _result(self, violation: str) -> Result:
        outcomes = [operation.outcome for operation in self.operations]
        return Result(
            seed=self.scheduler.seed,
            violation=violation,
            digest=self.scheduler.digest(),
            events=self.scheduler.event_count,
            virtual_s=self.scheduler.now_us / US_PER_S,
            recovery_s=self._recovery_us / US_PER_S,
            operations_ok=outcomes.count(history.Outcome.OK),
            operations_unknown=outcomes.count(history.Outcome.UNKNOWN),
            entries=self.checker.entries_committed,
            faults=dict(sorted(self.scheduler.faults.items())),
            coverage=dict(sorted(self.scheduler.coverage.items())),
        )
