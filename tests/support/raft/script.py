"""Interpreter for the transcripts in `tests/unit/faunadb/raft/scripts`.

Members are numbers, `1>2` is the link from member 1 to member 2, and `2/5` is the entry with term 2
and index 5. In the output, an unindented message is being delivered. The indented lines below it
show how the member reacts.

Commands:

    small-messages               limit messages to one entry (before `cluster`)
    cluster N [learners ID...]   create N voters that share their first entry
    bootstrap ID                 create the single voter that `init` creates
    empty ID [GENERATION]        create a member with an empty data directory
    tick ID [COUNT]              tick one member
    timeout ID                   tick one member until it produces output
    expire-lease ID...           make members forget their recent contact with the leader
    elect ID                     make ID the leader and print only the result
    run-until-idle               deliver all messages and sync all writes
    deliver [1>2] [COUNT]        deliver pending messages (on one link, at most COUNT)
    duplicate 1>2                deliver the oldest message of a link and keep a copy pending
    drop [1>2]                   drop pending messages
    sync ID [COUNT]              complete pending disk writes
    manual-sync ID               exclude ID's disk from `run-until-idle`
    stall ID TICKS               report that ID's oldest sync has been pending for TICKS
    crash ID, restart ID         stop a member without syncing, start it from its disk
    isolate ID, heal             cut all links of a member, restore all links
    peer-lost ID PEER            report to ID that PEER refuses connections
    propose ID PAYLOAD...        propose entries
    read ID TOKEN                request a read index
    change ID OP MEMBER [for OUTGOING] [generation G] [expecting T/I] [directory unknown]
                                 request a membership change
    transfer ID [TO]             request a leadership transfer
    snapshot ID [KEEP]           take a snapshot and compact the log
    send-snapshot ID [fails]     run the oldest snapshot transfer that ID requested
    deliver-snapshot FROM TO     deliver a snapshot that was not requested
    install ID                   finish installing a snapshot
    evict ID [KEEP]              evict applied entries from memory
    load-on-restart ID COUNT     load only COUNT committed entries at the next start
    log ID, status, progress ID  print a log, all members, or a leader's replication progress
    quietly COMMAND              run a command and discard its output
"""

from collections.abc import Iterable, Sequence

import msgspec

from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    Peer,
    Term,
    decode_configuration,
    split_entries,
)
from faunadb.raft.events import (
    Applied,
    ChangeOp,
    ChangeRequested,
    DiskState,
    Event,
    Outgoing,
    PeerLost,
    Proposed,
    ReadRequested,
    Received,
    TransferRequested,
    Update,
    Write,
)
from faunadb.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    Message,
    PreVoteRequest,
    PreVoteResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from support.raft.cluster import Cluster, Member, peer


def format_id(id_: EntryId) -> str:
    return f"{id_.term}/{id_.index}"


def format_entries(entries: Sequence[Entry]) -> str:
    if not entries:
        return "nothing"
    return ", ".join(f"{format_id(entry.id)} {format_payload(entry)}" for entry in entries)


def format_payload(entry: Entry) -> str:
    if entry.kind is EntryKind.NOOP:
        return "noop"
    if entry.kind is EntryKind.CONFIGURATION:
        return format_configuration(decode_configuration(entry.payload))
    return bytes(entry.payload).decode()


def format_configuration(configuration: Configuration) -> str:
    """Format voters as `{1 2}`, a joint configuration as `{1 3}&{1 2}`, a learner as `+4`."""

    def ids(peers: Iterable[Peer]) -> str:
        return " ".join(str(p.id) for p in peers)

    text = "{" + ids(configuration.voters) + "}"
    if configuration.voters_outgoing:
        text += "&{" + ids(configuration.voters_outgoing) + "}"
    return text + "".join(f"+{p.id}" for p in configuration.learners)


def format_message(m: Message) -> str:
    """Format a message for the transcript."""
    match m:
        case PreVoteRequest():
            text = f"PreVoteRequest last {format_id(m.last)}"
        case PreVoteResponse():
            text = "PreVoteResponse " + ("granted" if m.granted else "rejected")
        case VoteRequest():
            forced = ", forced" if m.forced else ""
            text = f"VoteRequest last {format_id(m.last)}{forced}"
        case VoteResponse():
            text = "VoteResponse " + ("granted" if m.granted else "rejected")
        case AppendEntries():
            entries = format_entries(split_entries(m.block)) if m.block else ""
            text = f"AppendEntries prev {format_id(m.prev)} [{entries}]; commit {m.commit}"
        case AppendResponse():
            text = f"AppendResponse accepted {m.index}"
            if m.rejected:
                text = f"AppendResponse rejected {m.index}; hint {format_id(m.hint)}"
        case Heartbeat():
            text = f"Heartbeat commit {m.commit}" + (f"; round {m.round}" if m.round else "")
            text += f"; syncs take {m.sync_ticks} ticks" if m.sync_ticks else ""
        case HeartbeatResponse():
            text = f"HeartbeatResponse round {m.round}"
            text += f"; disk stalled for {m.stall_ticks} ticks" if m.stall_ticks else ""
        case InstallSnapshot():
            text = f"InstallSnapshot at {format_id(m.meta.id)}"
        case TimeoutNow():
            text = "TimeoutNow"
    return f"(term {m.term}) {text}"


def vote_reason(node: Member, m: Message) -> str:  # noqa: PLR0911 -- one reason a line
    """Explain why the member will grant or reject a vote request; "" for other messages."""
    core = node.core
    request_term = m.term + 1 if isinstance(m, PreVoteRequest) else m.term
    if not isinstance(m, PreVoteRequest | VoteRequest):
        return ""
    pre = isinstance(m, PreVoteRequest)
    if request_term < core.term + pre:
        return f"is already in term {core.term}"
    forced = isinstance(m, VoteRequest) and m.forced
    if core._s.lease_holds() and not forced and (pre or m.term > core.term):
        return f"is in contact with leader {core.leader}"
    if not core.joined:
        return "has an empty data directory"
    if m.last < core.last:
        return f"has a newer log ({format_id(core.last)})"
    if not pre and m.term == core.term and core.vote not in {0, m.sender}:
        return f"voted for {core.vote} in term {core.term}"
    return f"finds the candidate's log at least as new as its own ({format_id(core.last)})"


class TranscriptCluster(Cluster):
    """A cluster that runs transcript commands and records their effects as lines of text."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []
        self.token = 0

    # ------------------------------------------------------------ output

    def step(self, member: int, event: Event) -> Update:
        if isinstance(event, Received):
            m = event.message
            reason = vote_reason(self.members[member], m)
            self.lines.append(f"{m.sender}>{member} {format_message(m)}")
            if reason:
                self.lines.append(f"    {member} {reason}")
        return super().step(member, event)

    def _perform(self, node: Member, update: Update) -> None:
        emit = self.lines.append
        if update.write is not None:
            emit(f"    {node.id} writes {format_write(update.write)}")
        self._record_messages(update.messages, "")
        self._record_messages(update.messages_after_sync, "after sync ")
        if update.committed:
            emit(f"    {node.id} applies {format_entries(update.committed)}")
        for ready in update.reads_ready:
            if ready.index is None:
                emit(f"    {node.id} fails read r{ready.token}; retry")
            else:
                emit(f"    {node.id} serves read r{ready.token} at {ready.index}")
        if update.install_snapshot is not None:
            snapshot_id = format_id(update.install_snapshot.id)
            emit(f"    {node.id} starts installing the snapshot at {snapshot_id}")
        for send in update.send_snapshot:
            index = send.index_min
            emit(f"    {node.id} requests a snapshot at index {index} or later for {send.to}")
        for read in update.read_log:
            emit(f"    {node.id} reads its log from disk after {read.after} for {read.to}")
        if update.role is not None:
            leader = f", led by {update.role.leader}" if update.role.leader else ""
            emit(f"    {node.id} is {update.role.role.value} in term {update.role.term}{leader}")
        if update.configuration is not None:
            configuration = format_configuration(update.configuration.value)
            emit(f"    {node.id} uses configuration {configuration}")
        for change in update.changes:
            emit(
                f"    {node.id} change result: {change.error or 'done'}; committed configuration "
                f"{format_configuration(change.configuration)} at {format_id(change.at)}"
            )
        if update.proposal_dropped:
            emit(f"    {node.id} drops the proposal")
        super()._perform(node, update)

    def _record_messages(self, messages: Sequence[Outgoing], when: str) -> None:
        for outgoing in messages:
            m = outgoing.message
            self.lines.append(f"    {m.sender}>{outgoing.to} {when}{format_message(m)}")

    # ------------------------------------------------------------ commands

    def handle(self, command: str, args: list[str]) -> str:
        """Run one command and return its output."""
        self.lines = []
        if command == "quietly":
            self.handle(args[0], args[1:])
            return ""
        getattr(self, "do_" + command.replace("-", "_"))(*args)
        return "\n".join(self.lines)

    def do_cluster(self, voters: str, *args: str) -> None:
        learners = [int(arg) for arg in args[1:]]
        self.members = Cluster.with_voters(
            int(voters), learners=learners, config=self.config
        ).members
        for member in self.members:
            self._first_tick(member)

    def do_small_messages(self) -> None:
        self.config = msgspec.structs.replace(self.config, append_bytes_max=1)

    def do_bootstrap(self, member: str) -> None:
        self.bootstrap(int(member))
        self.step(int(member), Applied(Index(0)))
        self.lines = []

    def do_empty(self, member: str, generation: str = "0") -> None:
        self.add(int(member), int(generation))
        self._first_tick(int(member))

    def _first_tick(self, member: int) -> None:
        """Tick a new core once and discard its initial role and configuration report."""
        self.tick(member)
        self.lines = []

    def do_timeout(self, member: str) -> None:
        for _ in range(3 * self.config.election_ticks):
            if self.lines:
                return
            self.tick(int(member))

    def do_tick(self, member: str, count: str = "1") -> None:
        for _ in range(int(count)):
            self.tick(int(member))

    def do_expire_lease(self, *members: str) -> None:
        for member in members:
            self.members[int(member)].core._s.contact_at = -self.config.election_ticks

    def do_elect(self, member: str) -> None:
        self.elect(int(member))
        self.lines = [f"{member} leads term {self.members[int(member)].core.term}"]

    def do_run_until_idle(self) -> None:
        self.run_until_idle()

    def do_deliver(self, link: str = "", count: str = "1000000") -> None:
        waiting = [f for f in self.network if not link or f"{f.sender}>{f.to}" == link]
        for flight in waiting[: int(count)]:
            if self.deliver(next(i for i, f in enumerate(self.network) if f is flight)) is None:
                self.lines.append(f"{flight.sender}>{flight.to} is lost")

    def do_duplicate(self, link: str) -> None:
        links = [f"{f.sender}>{f.to}" for f in self.network]
        self.deliver(links.index(link), keep=True)

    def do_drop(self, link: str = "0>0") -> None:
        sender, to = link.split(">")
        lost = self.drop(sender=int(sender), to=int(to))
        self.lines.append(f"{lost} lost")

    def do_sync(self, member: str, count: str = "") -> None:
        self.sync(int(member), int(count) if count else None)

    def do_crash(self, member: str) -> None:
        self.crash(int(member))

    def do_restart(self, member: str) -> None:
        self.restart(int(member))
        self._first_tick(int(member))

    def do_manual_sync(self, member: str) -> None:
        self.manual_sync.add(int(member))

    def do_isolate(self, member: str) -> None:
        self.isolate(int(member))

    def do_heal(self) -> None:
        self.heal()

    def do_propose(self, member: str, *args: str) -> None:
        self.step(int(member), Proposed([arg.encode() for arg in args]))

    def do_read(self, member: str, token: str) -> None:
        self.step(int(member), ReadRequested(int(token)))

    def do_change(self, member: str, op: str, target: str, *args: str) -> None:
        options = dict(zip(args[::2], args[1::2], strict=True))
        expected, _ = self.members[int(member)].core.committed_configuration
        if "expecting" in options:
            term, index = options["expecting"].split("/")
            expected = EntryId(Term(int(term)), Index(int(index)))
        self.token += 1
        target_peer = peer(int(target), int(options.get("generation", "0")))
        if "directory" in options:
            target_peer = Peer(target_peer.id, target_peer.name, b"")
        outgoing = MemberId(int(options.get("for", "0")))
        request = ChangeRequested(self.token, ChangeOp(op), target_peer, expected, outgoing)
        self.step(int(member), request)

    def do_transfer(self, member: str, to: str = "0") -> None:
        self.step(int(member), TransferRequested(MemberId(int(to))))

    def do_stall(self, member: str, ticks: str) -> None:
        self.step(int(member), DiskState(int(ticks)))

    def do_peer_lost(self, member: str, lost: str) -> None:
        self.step(int(member), PeerLost(MemberId(int(lost)), 0.5))

    def do_snapshot(self, member: str, keep: str = "0") -> None:
        self.take_snapshot(int(member), keep_count=int(keep))
        snapshot = self.members[int(member)].disk.snapshot
        assert snapshot is not None
        self.lines.append(f"{member} has a snapshot at {format_id(snapshot.id)}")

    def do_send_snapshot(self, member: str, outcome: str = "works") -> None:
        self.send_snapshot(int(member), ok=outcome == "works")

    def do_deliver_snapshot(self, source: str, to: str) -> None:
        node = self.members[int(source)]
        assert node.disk.snapshot is not None
        self.deliver_snapshot(node.disk.snapshot, node, int(to))

    def do_install(self, member: str) -> None:
        self.install(int(member))

    def do_evict(self, member: str, keep: str = "0") -> None:
        self.evict(int(member), keep_count=int(keep))

    def do_load_on_restart(self, member: str, count: str) -> None:
        self.members[int(member)].loaded_count = int(count)

    def do_log(self, member: str) -> None:
        core = self.members[int(member)].core
        entries = core.entries_after(core.base.index)
        self.lines.append(f"{format_id(core.base)} | {format_entries(entries)}")

    def do_status(self) -> None:
        for node in self.members.values():
            core = node.core
            self.lines.append(
                f"{node.id} {core.role.value if node.up else 'down'}, term {core.term}, "
                f"last {format_id(core.last)}, synced {core.synced}, commit {core.commit}, "
                f"{format_configuration(core.configuration.value)}"
            )

    def do_progress(self, member: str) -> None:
        for p in self.members[int(member)].core.progress():
            caught_up = ", caught up" if p.caught_up else ""
            self.lines.append(
                f"{p.member} {p.state.value}: match {p.match}, next {p.next}{caught_up}"
            )


def format_write(write: Write) -> str:
    parts = []
    if write.hard_state is not None:
        hard = write.hard_state
        parts.append(f"term {hard.term}, vote {hard.vote}, commit {hard.commit}")
    if write.truncate_from is not None:
        parts.append(f"truncate from {write.truncate_from}")
    if write.entries:
        parts.append(format_entries(write.entries))
    return "; ".join(parts)
