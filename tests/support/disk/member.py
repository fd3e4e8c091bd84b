"""A test driver that uses a data directory as a member would, without running Raft.

`StoredMember` writes, applies and takes checkpoints through the real storage code, and keeps a
model of the log. After a crash, `check` compares the recovered log with the model: it must
contain everything that was reported as durable, and nothing that was never written. `Storage` is a
`StoredMember` on a simulated disk.
"""

from random import Random

import msgspec

from faunadb.disk.directory import DataDirectory, open_data_directory
from faunadb.disk.identity import create_identity, read_identity
from faunadb.disk.ports import Description, Engines
from faunadb.disk.recovery import Damage
from faunadb.disk.wal.writer import WalLimits
from faunadb.ports import Files, Identity, LogRestart
from faunadb.raft.entries import (
    NO_ENTRY,
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    SnapshotMeta,
    Term,
)
from faunadb.raft.events import Token, Write
from faunadb.store.keyspace.ports import Reader
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.streams import snapshot_blocks, write_metadata

LIMITS = WalLimits(segment_bytes=8192, start_bytes=4096)
CLUSTER, SALT = b"c" * 16, b"s" * 16
CONFIGURATION = Configuration(
    voters=(Peer(MemberId(1), "a", b"n" * 16),), highest_member_id=MemberId(1)
)
_DESCRIPTION = b"\x00description"


def describe(reader: Reader) -> Description:
    """Read the description that `StoredMember.apply` stored in the state."""
    block = reader.get(_DESCRIPTION)
    return Description() if block is None else msgspec.msgpack.decode(block, type=Description)


def entry(index: int, term: int = 1, payload: bytes | None = None) -> Entry:
    data = b"%d/%d " % (term, index) * 20 if payload is None else payload
    return Entry.make(Term(term), Index(index), EntryKind.DATA, data)


def describe_pairs(at: EntryId) -> list[tuple[bytes, bytes]]:
    return [
        (
            _DESCRIPTION,
            msgspec.msgpack.encode(Description(at, CONFIGURATION, EntryId(Term(1), Index(1)))),
        )
    ]


class LogModel(msgspec.Struct, frozen=True):
    """The expected contents of a log: its starting point, entry IDs and hard state."""

    start: EntryId = EntryId(Term(0), Index(0))
    ids: tuple[EntryId, ...] = ()
    hard_state: HardState = HardState()

    @property
    def last_index(self) -> int:
        return self.ids[-1].index if self.ids else self.start.index

    def after(self, write: Write | LogRestart) -> LogModel:
        if isinstance(write, LogRestart):
            return LogModel(write.id, (), self.hard_state)
        ids = self.ids
        if write.truncate_from is not None:
            ids = tuple(i for i in ids if i.index < write.truncate_from)
        ids += tuple(e.id for e in write.entries)
        return LogModel(self.start, ids, write.hard_state or self.hard_state)


class StoredMember:
    """A data directory together with a model of its log."""

    def __init__(
        self,
        files: Files,
        engines: Engines,
        rng: Random,
        *,
        member_id: int = 1,
        limits: WalLimits = LIMITS,
    ) -> None:
        self.files, self.engines, self._limits = files, engines, limits
        self.rng, self.member_id = rng, member_id
        self.reported = LogModel()  # The log as last reported durable.
        # Other logs that recovery may find, because a write was in progress.
        self.pending: tuple[LogModel, ...] = ()
        self.applied = 0
        self.tokens = 0
        self.directory: DataDirectory | None = None
        self.findings: list[Damage] = []

    @property
    def opened(self) -> DataDirectory:
        assert self.directory is not None
        return self.directory

    # ------------------------------------------------------------ lifecycle

    def random_bytes(self, count: int) -> bytes:
        return self.rng.randbytes(count)

    def open(self) -> DataDirectory:
        """Open the directory and check it against the model. The first call creates IDENTITY."""
        if read_identity(self.files) is None:
            create_identity(
                self.files,
                cluster_id=CLUSTER,
                member_id=MemberId(self.member_id),
                incarnation=1,
                incarnation_salt=SALT,
                cursor_key=b"k" * 32,
                created_us=0,
                random_bytes=self.random_bytes,
            )
        directory = open_data_directory(
            self.files,
            self.engines,
            None,
            describe=describe,
            random_bytes=self.random_bytes,
            on_damage=self.findings.append,
            limits=self._limits,
        )
        assert directory is not None
        self.directory = directory
        self.check()
        return directory

    def stop(self) -> None:
        self.opened.close_cleanly()
        self.directory = None

    def crash(self) -> None:
        """Close the directory without a clean shutdown, as SIGKILL would."""
        self.opened.close()
        self.directory = None

    def on_model_changed(self) -> None:
        """Let a subclass react to a change of `reported` or `pending`."""

    def identity(self) -> Identity:
        return self.opened.identity

    # ------------------------------------------------------------ operations

    def write(self, *writes: Write | LogRestart) -> None:
        """Write and sync one frame, then record it as reported."""
        model = self.reported
        for write in writes:
            model = model.after(write)
        self.pending = (model,)
        self.on_model_changed()
        self.opened.wal.write(writes)
        self.opened.wal.sync()
        self.reported, self.pending = model, ()
        self.on_model_changed()

    def token(self) -> Token:
        self.tokens += 1
        return Token(self.reported.hard_state.term, self.tokens)

    def append(self, count: int = 1, *, commit: int | None = None, large: int = 0) -> None:
        """Append `count` entries in the current term.

        `commit` also sets the commit index. If `large` is not 0, each payload is that many random
        bytes.
        """
        state = self.reported.hard_state
        term = max(1, state.term)
        first = self.reported.last_index + 1
        payload = self.rng.randbytes(large) if large else None
        entries = tuple(entry(i, term, payload) for i in range(first, first + count))
        hard_state = None
        if commit is not None:
            hard_state = HardState(Term(term), state.vote, Index(commit))
        self.write(Write(self.token(), hard_state, None, entries))

    def vote(self) -> None:
        """Start a new term with a random vote."""
        old = self.reported.hard_state
        state = HardState(Term(old.term + 1), MemberId(self.rng.randrange(4)), old.commit)
        self.write(Write(self.token(), state, None, ()))

    def replace_tail(self) -> None:
        """Replace the uncommitted entries with two new ones, in a single write."""
        state = self.reported.hard_state
        start = max(state.commit, self.applied) + 1
        fresh = (entry(start, state.term), entry(start + 1, state.term))
        self.write(Write(self.token(), None, Index(start), fresh))

    def apply(self, through: int) -> None:
        """Apply the entries up to index `through`. `replace_tail` never truncates them
        afterwards.
        """
        if through <= self.applied:
            return
        at = next(i for i in self.reported.ids if i.index == through)
        with self.opened.engine.write() as writer:
            writer.put_many(
                [(b"k%06d" % i, b"%d" % i) for i in range(self.applied + 1, through + 1)]
            )
            writer.put_many(describe_pairs(at))
            write_metadata(writer, (at.term, at.index))
        self.applied = through

    def commit_and_apply(self) -> None:
        last = self.reported.last_index
        if last > self.reported.hard_state.commit:
            self.append(1, commit=last)
        self.apply(last)

    def checkpoint(self) -> None:
        self.opened.checkpoints.request()

    def compact_log(self) -> None:
        self.checkpoint()
        self.opened.wal.compact(Index(self.applied))

    def install_from(self, leader: StoredMember) -> None:
        """Replace the state with a snapshot of the leader's, if that is ahead of the log."""
        if leader.applied <= self.reported.last_index:
            return
        directory, received = self.opened, self.receive_from(leader).id
        built = directory.adopt_incoming()
        self.pending = (LogModel(received, (), self.reported.hard_state),)
        self.on_model_changed()
        directory.begin_install(built, lambda: None, keeps_log=False)
        self.write(LogRestart(self.token(), received))
        self.applied = received.index
        directory.end_install(built)
        directory.remove_old()

    def receive_from(self, leader: StoredMember) -> SnapshotMeta:
        """Receive and verify a snapshot of the leader's state, without installing it."""
        incoming = self.opened.incoming
        session, _ = incoming.begin(leader.opened.offer(0), 0)
        for block in snapshot_blocks(leader.opened.state):
            incoming.add(session, block)
        return incoming.finish(session)

    # ------------------------------------------------------------ verification

    def check(self) -> None:
        """Assert that the recovered log matches the model, then reset the model to it."""
        recovered = self.opened.recovered
        last = (
            recovered.entries[-1].index
            if recovered.entries
            else _snapshot_index(recovered.snapshot)
        )
        for model in (self.reported, *self.pending):
            if last == model.last_index and _matches_model(recovered.entries, model):
                break
        else:
            raise AssertionError(f"the log ends at {last}, expected {self.reported.last_index}")
        votes = {(s.term, s.vote) for s in self._hard_states()}
        assert (recovered.hard_state.term, recovered.hard_state.vote) in votes
        assert recovered.hard_state.commit >= self.reported.hard_state.commit
        if self.reported.ids or self.reported.start.index:
            assert recovered.joined
        with self.opened.engine.read() as reader:
            self._check_state(reader, recovered.state_applied if recovered.has_state else NO_ENTRY)
        first = recovered.entries[0].index if recovered.entries else last + 1
        assert recovered.state_applied.index >= max(first - 1, _snapshot_index(recovered.snapshot))
        self.reported = LogModel(model.start, model.ids, recovered.hard_state)
        self.pending = ()
        self.applied = recovered.state_applied.index
        self.on_model_changed()

    def _hard_states(self) -> list[HardState]:
        return [model.hard_state for model in (self.reported, *self.pending)]

    def _check_state(self, reader: Reader, applied: EntryId) -> None:
        assert applied == describe(reader).applied
        pairs = sum(1 for _ in reader.scan(b"k", b"l"))
        assert pairs == applied.index, "the state does not match the applied entries"


class Storage(StoredMember):
    """A `StoredMember` on a simulated disk."""

    def __init__(
        self, disk: SimDisk, rng: Random, *, member_id: int = 1, limits: WalLimits = LIMITS
    ) -> None:
        super().__init__(disk, SimEngines(disk), rng, member_id=member_id, limits=limits)
        self.disk = disk


def _snapshot_index(snapshot: SnapshotMeta | None) -> int:
    return 0 if snapshot is None else snapshot.id.index


def _matches_model(entries: tuple[Entry, ...], model: LogModel) -> bool:
    known = {i.index: i for i in model.ids}
    return all(known.get(e.index, e.id) == e.id for e in entries)
