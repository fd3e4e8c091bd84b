"""One run: a calm beginning, a storm, and the demand that life goes on after it.

    calm     the cluster is founded, opened for clients, and gets its collections
    storm    faults of all kinds that the seed has; whatever is answered must be true
    after    faults stop; within `HEAL_S` everything is answered, equal, and takes a write;
             in some seeds a bare quorum must take one first, while the other voters stay down
    disaster in some seeds: a majority is gone for good, the cluster grows again from what is left,
             and there is another storm
                 recover  when all was well: from one survivor, which has everything
                 restore  when all was well: from a backup
                 lose     in the middle of the storm: from one survivor, which may lack the newest

At the end the whole history of the clients must be explained by one copy of the data; after `lose`
that of before and that of after, each by its own.
"""

import traceback
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import msgspec

from faunadb.model.codec import QueryResponse
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.request import Outcome
from faunadb.raft.entries import NO_ENTRY, Configuration, Index, MemberId
from faunadb.raft.events import Role
from faunadb_sim import disaster_recovery, history
from faunadb_sim.clients import REGISTERS, SETUP, UNIQUE_PERIOD_US, Client, query_of
from faunadb_sim.faults import Faults
from faunadb_sim.history import Operation
from faunadb_sim.host import Host, Incarnation, check_same_states
from faunadb_sim.invariants import Watch, check_times
from faunadb_sim.linearizable import check
from faunadb_sim.network import Network
from faunadb_sim.operator_model import Caretaker
from faunadb_sim.options import Options, draw_options
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Violation, World
from faunadb_sim.transcript import Story

CALM_S = 10.0  # is usually over after one or two
HEAL_S = 30.0
POLL_US = 50 * US_PER_MS
LAST_WRITE = 'Register.byId("0")!.update({ last: true }).last'


def _end(fault: Exception) -> None:
    """A query that only failed would hide a mistake: it ends the run."""
    raise fault


class Result(msgspec.Struct, frozen=True):
    """What a run came to. `violation` is "" when every promise was kept."""

    seed: int
    violation: str
    digest: str
    events: int
    virtual_s: float
    healed_s: float
    operations_ok: int
    operations_unknown: int
    entries: int
    faults: dict[str, int]
    reached: dict[str, int]


class Simulation:
    """One seed."""

    def __init__(
        self,
        seed: int,
        story: Story | None = None,
        options: Options | None = None,
    ) -> None:
        self.options = options or draw_options(seed)
        self.world = World(seed, story)
        self.watch = Watch()
        self.network = Network(self.world, self.options)
        self.hosts: dict[MemberId, Host] = {}
        self.operations: list[Operation] = []
        self._language = QueryEngine(b"k" * 32, b"i" * 24, self.world.chance.randbytes, _end)
        self._clients: list[Client] = []
        self._healed_us = 0
        self._incarnation = Incarnation()
        self._founded = NO_ENTRY  # the last entry of the calm beginning
        self._loss: disaster_recovery.Loss | None = None
        self._members = 0  # ids that were given out
        self._caretaker = Caretaker(self.world, self.hosts, self.add, self.options.voters)

    def run(self) -> Result:
        """Run it whole; a broken promise ends it and is part of the result."""
        violation = ""
        try:
            self._calm()
            self._storm()
            if self.options.disaster != "lose" or not self._lose_majority():
                self._after()
            if self.options.disaster in {"recover", "restore"}:
                self._disaster()
            if self.options.disaster:
                self._storm()
                self._after()
            self._judge()
        except Exception as problem:  # a crash of the product, too, must name its seed
            at = traceback.extract_tb(problem.__traceback__)[-1]
            where = f"{Path(at.filename).name}:{at.lineno} in {at.name}"
            violation = f"{type(problem).__name__} ({where}): {str(problem) or at.line}"
            self.world.say(f"VIOLATION {violation}")
            if self.world.is_traced:
                raise
        return self._result(violation)

    # ------------------------------------------------------------ phases

    def _calm(self) -> None:
        self.world.say("=== calm: the cluster is founded")
        voters = [self.add() for _ in range(self.options.voters)]
        learners = [self.add()] if self.options.learner else []
        configuration = Configuration(
            voters=tuple(host.peer for host in voters),
            learners=tuple(host.peer for host in learners),
            highest_member_id=max(self.hosts),
        )
        for host in self.hosts.values():
            host.found(configuration)
            host.start()
        self._until(self._is_open, CALM_S, "no leader opened the cluster")
        for text in SETUP:
            self._ask_until_answered(text)
        leader = self._leader()
        self._founded = leader.member.core.last if leader is not None else NO_ENTRY
        self._caretaker.begin()

    def _storm(self) -> None:
        self.world.say("=== storm: whatever is answered must be true")
        for _ in range(self.options.clients):
            self._clients.append(
                Client(
                    f"c{len(self._clients) + 1}",
                    world=self.world,
                    options=self.options,
                    hosts=self.hosts,
                    operations=self.operations,
                    answered=self._answered,
                )
            )
        self._faults = Faults(self.world, self.options, self.network, self.hosts, self.add)
        self._faults.begin()
        self.world.run(self.world.now_us + int(self.options.storm_s * US_PER_S))

    def _after(self) -> None:
        self.world.say("=== after the storm: life must go on")
        self._faults.stop()
        began_us = self.world.now_us
        minority = self._minority() if self.options.quorum_first else []
        for host in minority:
            self.world.fault("stays down", f"m{host.id}")
            host.destroy()
        self.world.run(began_us + US_PER_S)
        for client in self._clients:
            client.is_stopping = True
        if minority:
            self._ask_until_answered(LAST_WRITE)
            self.world.reached["write by a bare quorum"] += 1
        for host in minority:
            host.mend()
        self._until(self._is_whole, HEAL_S, "the cluster does not come to life again")
        self._ask_until_answered(LAST_WRITE)
        self._until(self._is_whole, HEAL_S, "the members do not become equal")
        self._until(self._is_led_in_time, HEAL_S, "a member whose clock is off leads on")
        self._healed_us = self.world.now_us - began_us

    def _minority(self) -> list[Host]:
        """Draw as many voters as may be missing; none while it is not settled who votes."""
        known = [host.member.core.configuration for host in self.hosts.values() if host.is_up]
        if self.options.changes or not known:
            return []
        newest = max(known, key=lambda configuration: configuration[0])
        voters = [self.hosts[peer.id] for peer in newest[1].voters]
        is_settled = not newest[1].voters_outgoing and all(
            host.is_up and self._could_go_on(host) and host.member.core.configuration == newest
            for host in voters
        )
        return self.world.chance.sample(voters, (len(voters) - 1) // 2) if is_settled else []

    def _disaster(self) -> None:
        """Lose all machines but one, or all; go on with what is left, as one member at first."""
        leader = self._leader()
        assert leader is not None
        voters = [self.hosts[p.id] for p in leader.member.core.configuration[1].voters]
        whole = [host for host in voters if not host.has_rotted]
        if not whole:  # nobody can promise anything any more
            return
        host = self.world.chance.choice(whole)
        host.clock.skew_us = 0  # one clock alone is the cluster's: who recovers looks at it first
        self.world.fault(f"disaster: {self.options.disaster}", f"m{host.id} is left")
        if self.options.disaster == "restore":
            backup = disaster_recovery.Backup(host)
            self._lose_all_but(None)
            host = self._restored(backup, host.incarnation.number + 1)
        else:
            self._lose_all_but(host)
        self._grow(host.incarnation)
        self._until(self._is_open, HEAL_S, "the cluster does not open again")

    def _lose_majority(self) -> bool:
        """Lose all but one voter while clients write; False when none could go on."""
        self._faults.stop()
        able = [host for host in self.hosts.values() if host.is_up and self._could_go_on(host)]
        if not able:
            return False
        host = self.world.chance.choice(able)
        host.clock.skew_us = 0
        self.world.fault("disaster: lose", f"m{host.id} is left")
        at = self.world.now_us * 1000
        for client in self._clients:
            client.is_stopping = True
        self.watch.restored(Index(0))
        self._lose_all_but(host)
        self._grow(host.incarnation)
        self._loss = disaster_recovery.Loss(at, tuple(self._read_registers(at)))
        self._until(self._is_open, HEAL_S, "the cluster does not open again")
        self.world.run(self.world.now_us + 3 * UNIQUE_PERIOD_US)  # the next keys are new ones
        return True

    def _could_go_on(self, host: Host) -> bool:
        """Say whether a member is a voter that knows the cluster's collections."""
        core = host.member.core
        is_voter = core.configuration[1].is_voter(host.id)
        is_whole = not (host.is_lost or host.has_rotted)
        return is_voter and is_whole and core.last >= self._founded

    def _lose_all_but(self, survivor: Host | None) -> None:
        for host in self.hosts.values():
            if host is not survivor:
                host.destroy()
        self.hosts.clear()
        self.network.members.clear()
        if survivor is not None:
            disaster_recovery.recover(self.world, survivor, self.watch.newest_ts)
            self._take_in(survivor)

    def _grow(self, incarnation: Incarnation) -> None:
        self._incarnation = incarnation
        self._until(self._is_grown, HEAL_S, "the cluster does not grow again")

    def _read_registers(self, at: int) -> Iterator[Operation]:
        """Yield the registers as the beginning of a history; nobody may write yet."""
        for number in range(REGISTERS):
            answer = self._ask_until_answered(f'Register.byId("{number}")!.value')
            value = msgspec.json.decode(answer.data)
            ok = history.Outcome.OK
            yield Operation(f"register {number}", "write", value, value, ok, at, at, "what is left")

    def _restored(self, backup: disaster_recovery.Backup, incarnation: int) -> Host:
        """Let a backup become the first member of a cluster."""
        self.watch.restored(backup.at.index)
        host = self.add()
        host.kill()
        host.adopt(backup.restore(self.world, host.id, incarnation), backup.hard_state)
        host.start()
        return host

    def _judge(self) -> None:
        check_same_states(list(self.hosts.values()))
        answered = [o for o in self.operations if o.outcome is history.Outcome.OK]
        check_times([(o.start // 1000, o.end // 1000, o.ts) for o in answered])
        loss = self._loss
        for operations in loss.histories(self.operations) if loss else [self.operations]:
            found = check(operations)
            if found is not None:
                raise Violation(f"not linearizable: {found}")
        self.world.say(f"=== the end: states are equal, {len(answered)} answers are linearizable")

    # ------------------------------------------------------------ helpers, in order of use

    def add(self) -> Host:
        """Put one more machine with an empty member into the world; the first ones are founded."""
        self._members += 1
        member_id = MemberId(self._members)
        host = Host(
            member_id,
            world=self.world,
            options=self.options,
            network=self.network,
            watch=self.watch,
            language=self._language,
            target=self._target,
            incarnation=self._incarnation,
        )
        self._take_in(host)
        if self._clients:
            host.start()
        return host

    def _take_in(self, host: Host) -> None:
        self.hosts[host.id] = self.network.members[host.id] = host

    def _target(self, member: MemberId) -> Host | None:
        host = self.hosts.get(member)
        return host if host is not None and host.is_up else None

    def _leader(self) -> Host | None:
        for host in self.hosts.values():
            if host.process is not None and host.member.leadership is not None:
                return host
        return None

    def _is_open(self) -> bool:
        leader = self._leader()
        if leader is None:
            return False
        if not leader.member.state.is_open:
            leader.do(leader.member.enable_writes)
        return leader.member.state.is_open

    def _is_grown(self) -> bool:
        leader = self._leader()
        return leader is not None and self._caretaker.is_content(
            leader.member.core.committed_configuration[1]
        )

    def _is_whole(self) -> bool:
        """Say whether everybody was answered, and all members of the cluster have all."""
        leaders = [
            host
            for host in self.hosts.values()
            if host.process is not None and host.member.core.role is Role.LEADER
        ]
        if len(leaders) != 1 or any(client.is_waiting for client in self._clients):
            return False
        core = leaders[0].member.core
        configuration = core.configuration[1]
        if configuration.voters_outgoing or core.commit != core.last.index:
            return False
        if not self._caretaker.is_content(configuration):
            return False
        return all(
            self.hosts[peer.id].process is not None
            and self.hosts[peer.id].member.state.applied == core.last.index
            for peer in configuration.all_peers()
        )

    def _is_led_in_time(self) -> bool:
        """Say whether the leader's clock is right, where a majority of clocks says so."""
        leader = self._leader()
        if leader is None:
            return False
        voters = leader.member.core.configuration[1].voters
        off = [peer for peer in voters if self.hosts[peer.id].clock.skew_us]
        return 2 * len(off) >= len(voters) or not leader.clock.skew_us

    def _until(self, holds: Callable[[], bool], within_s: float, complaint: str) -> None:
        end_us = self.world.now_us + int(within_s * US_PER_S)
        while not holds():
            if self.world.now_us >= end_us:
                raise Violation(f"{complaint} within {within_s} s")
            self.world.run(self.world.now_us + POLL_US)

    def _ask_until_answered(self, text: str) -> QueryResponse:
        """Let an administrator write something, as often as it takes."""
        answer = None
        end_us = self.world.now_us + int(HEAL_S * US_PER_S)
        while self.world.now_us < end_us:
            answer = self._ask_leader(text)
            if isinstance(answer, QueryResponse):
                if answer.http_status != 200:
                    raise Violation(f"{text} was answered with {answer.data!r}")
                return answer
            self.world.run(self.world.now_us + POLL_US)
        raise Violation(f"{text} is never answered: {answer!r}")

    def _ask_leader(self, text: str) -> Outcome | None:
        """Return what the leader answers; None when there is none, or its process ends first."""
        host = self._leader()
        if host is None:
            return None
        answers, life = list[Outcome](), host.life
        host.do(partial(host.member.submit, query_of(text, {}), answers.append))
        self._until(lambda: bool(answers) or host.life != life, HEAL_S, f"no answer to {text}")
        return answers[0] if answers else None

    def _answered(self, ts: int, is_write: bool) -> None:  # noqa: FBT001 - a callback
        self.watch.answered(ts, is_write=is_write)

    def _result(self, violation: str) -> Result:
        outcomes = [operation.outcome for operation in self.operations]
        return Result(
            seed=self.world.seed,
            violation=violation,
            digest=self.world.digest(),
            events=self.world.event_count,
            virtual_s=self.world.now_us / US_PER_S,
            healed_s=self._healed_us / US_PER_S,
            operations_ok=outcomes.count(history.Outcome.OK),
            operations_unknown=outcomes.count(history.Outcome.UNKNOWN),
            entries=self.watch.entries_committed,
            faults=dict(sorted(self.world.faults.items())),
            reached=dict(sorted(self.world.reached.items())),
        )
