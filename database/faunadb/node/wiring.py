"""The creation of a `Member`: its parts, and the connections between them.

The parts are created in the order in which a query meets them. Only the router comes later, because
it calls the others.
"""

from faunadb.node.admission import Admission
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.cluster.disk_admission import DiskAdmission
from faunadb.node.cluster.steady_time import SteadyTime
from faunadb.node.cluster.write_permit import WritePermit
from faunadb.node.coordinator import Coordinator, StorageService
from faunadb.node.effects import EffectRunner
from faunadb.node.fencing.enforcer import Enforcer
from faunadb.node.leader.forwarded_writes import ForwardedWrites
from faunadb.node.leader.leadership import Leadership
from faunadb.node.member import Member
from faunadb.node.overload.pacer import Pacer
from faunadb.node.query.engine import QueryEngine
from faunadb.node.routing.messenger import Messenger
from faunadb.node.routing.password_approvals import PasswordApprovals
from faunadb.node.routing.router import Router
from faunadb.node.routing.running import RunningQueries
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.callers import Callers
from faunadb.node.state.password_offload import PasswordOffload
from faunadb.node.state.reads import LocalReads
from faunadb.node.state.write_offload import WriteOffload
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.workers.jobs import Workers
from faunadb.ports import Clock, Identity, Log, Peers, Random, StoredLog
from faunadb.raft.core import Core


def create_member(
    *,
    identity: Identity,
    core: Core,
    state: AppliedState,
    engine: QueryEngine,
    workers: Workers,
    log: Log,
    stored_log: StoredLog,
    peers: Peers,
    snapshots: StorageService,
    clock: Clock,
    random: Random,
    version: str,
    saved_time: SteadyTime | None = None,
    memory: MemoryBudget | None = None,
    pacer: Pacer | None = None,
) -> Member:
    """Return a member that uses these ports.

    `version` names the release of the program.
    `saved_time` is the present cluster time according to the member's previous process, if that ran
    since the machine booted.
    """
    memory = memory or MemoryBudget()
    run_queue = state.run_queue
    cluster_clock = ClusterClock(core, clock, saved_time)

    # Admit a query.
    callers = Callers(state, engine, clock, cluster_clock)
    admission = Admission(core, callers, run_queue, workers, memory)

    # Evaluate it here, or send it to the leader.
    reads = LocalReads(state, callers, engine, workers, clock, core=core, memory=memory)
    password_offload = PasswordOffload(core, state, callers, workers, clock)
    messenger = Messenger(core, peers, clock)
    write_offload = WriteOffload(core, state, messenger, clock, version)
    password_approvals = PasswordApprovals(core, messenger, clock, random)

    # Evaluate and propose a write on the leader.
    disk_admission = DiskAdmission(core.member, core, snapshots)
    leadership = Leadership(
        core=core,
        state=state,
        engine=engine,
        workers=workers,
        clock=clock,
        cluster_clock=cluster_clock,
        disk_admission=disk_admission,
        memory=memory,
        pacer=pacer or Pacer(),
        verify=snapshots.verify_first,
        permit=WritePermit(identity.incarnation_salt.hex(), clock),
    )
    forwarded = ForwardedWrites(
        leadership, messenger, memory, engine.totals, admission.overload, version=version
    )

    # Replicate and apply it.
    effects = EffectRunner(core, log, peers, leadership)

    # The router takes a query through the parts above.
    router = Router(
        admission=admission,
        leadership=leadership,
        reads=reads,
        passwords=password_offload,
        offload=write_offload,
        messenger=messenger,
        clock=clock,
        random=random,
        run_queue=run_queue,
    )

    fencing = Enforcer(identity, state, leadership, clock, random)
    coordinator = Coordinator(
        core=core,
        state=state,
        leadership=leadership,
        router=router,
        effects=effects,
        messenger=messenger,
        clock=clock,
        cluster_clock=cluster_clock,
        disk_admission=disk_admission,
        snapshots=snapshots,
        rates=admission.rates,
        fencing=fencing,
        passwords=password_approvals,
    )
    member = Member(
        identity=identity,
        own_id=core.member,
        core=core,
        state=state,
        memory=memory,
        cluster_clock=cluster_clock,
        log=log,
        stored_log=stored_log,
        snapshots=snapshots,
        clock=clock,
        random_source=random,
        router=router,
        callers=callers,
        admission=admission,
        reads=reads,
        write_offload=write_offload,
        password_offload=password_offload,
        password_approvals=password_approvals,
        messenger=messenger,
        forwarded=forwarded,
        leadership=leadership,
        disk_admission=disk_admission,
        effects=effects,
        coordinator=coordinator,
        fencing=fencing,
        running=RunningQueries(engine.totals, router.admitted, clock.monotonic_s),
    )

    # These parts call one that was created after them.
    effects.handler = member
    engine.totals.in_use = router.shapes_in_use
    engine.passwords.approve = password_approvals.approve_on_loop
    workers.ask_leader = password_approvals.ask
    workers.costs = run_queue.costs
    peers.set_peers(core.configuration.value)
    return member
