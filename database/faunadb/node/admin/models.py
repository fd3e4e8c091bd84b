"""Request and response bodies of the admin API, and the reference for their fields.

The field names are the JSON keys. `docs/internals/admin-api.md` lists the endpoints, and
`tests/contracts/admin_examples.json` has examples. `MemberAdmin` creates these values and
`api/admin.py` encodes them, so neither depends on the other.

- Cluster IDs, nonces and salts are 32 lowercase hex digits. A cluster ID may also contain hyphens.
- Timestamps are microseconds since the Unix epoch. A term or an index of 0 means none.
- A member's `name` is its address in the Raft configuration: a DNS name from its certificate,
  followed by `:port` if the peer port is not 7500.

Note: `ClusterReport.configuration` and `ClusterReport.members` describe only the committed
configuration, read after a ReadIndex round (safety rule 24 in `docs/internals/safety.md`). They are
None on a member that cannot confirm that it is the leader.
"""

from typing import Literal

import msgspec

from faunadb.model.clock_leads import Samples
from faunadb.model.codec import Standby
from faunadb.model.fencing import Record
from faunadb.model.role import LEASE_S_MIN, Fencing, Label, LeaseS, Operation, Role, TimeUs
from faunadb.node.cluster.readiness import ServingState
from faunadb.node.cluster.write_permit import Obstacle
from faunadb.node.state.recent_mismatches import MismatchReport

REPORT_FORMAT = 1


class MemberName(msgspec.Struct, frozen=True):
    id: int
    name: str


class PositionReport(msgspec.Struct, frozen=True):
    term: int
    index: int


class ConfigurationId(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The identity of a committed configuration. In a request, a `salt` of None matches any."""

    incarnation: int
    term: int
    index: int
    salt: str | None = None


class PeerReport(msgspec.Struct, frozen=True):
    """A member of a configuration.

    `nonce` identifies its data directory. It is None only for a learner that has not connected.
    """

    id: int
    name: str
    nonce: str | None


class ConfigurationReport(msgspec.Struct, frozen=True):
    """The committed configuration. `pending` is true if the log contains a later one."""

    id: ConfigurationId
    pending: bool
    voters: tuple[PeerReport, ...]
    voters_outgoing: tuple[PeerReport, ...]
    learners: tuple[PeerReport, ...]
    highest_member_id: int


class ProgressReport(msgspec.Struct, frozen=True):
    """The leader's view of one member. A field is None if the leader has no such information."""

    id: int
    name: str
    nonce: str | None  # from its handshake; not the recorded one if it has lost its volume
    match: int  # the last index that it has acknowledged
    lag: int  # the entries by which it is behind the leader's last one
    last_contact_ms: int | None  # None if there was no contact in this term
    version: str | None
    feature_level: int | None
    receiving_snapshot: bool  # from any member; the two report the progress in `copies`
    caught_up: bool  # A promotion would be accepted.
    write_limit_bytes_s: int | None = None  # the rate to which writes are slowed if they outrun it


Writes = Literal["all", "deletes_only", "none"]


class DiskReport(msgspec.Struct, frozen=True):
    """The space on a member's data volume.

    - `total_bytes` and `free_bytes` are those of the file system.
    - `available_bytes` may still be used before ordinary writes are refused. Free pages and the log
      count as available, and each byte of data uses at least 1.4.
    - `snapshot_lacking_bytes` is the further space that a snapshot needs. It is 0 unless the member
      has been refusing snapshots for 15 s.
    """

    free_bytes: int
    state_bytes: int
    log_bytes: int
    total_bytes: int
    available_bytes: int
    writes: Writes  # the writes that this member has space for
    snapshot_lacking_bytes: int = 0


class ClockReport(msgspec.Struct, frozen=True):
    """Cluster time, and its difference from the median of the voters' wall clocks."""

    time_us: int
    offset_us: int  # negative if cluster time is behind the clocks
    follows_in_ms: int  # until a jump of the clocks is followed; 0 if none is being held
    provisional: bool  # taken from the wall clocks after a reboot of all machines, for ten minutes


class PeerRejectionReport(msgspec.Struct, frozen=True):
    """The rejection of this member's last connection attempt by member `id`.

    `detail` is text for humans. `reason` is "wrong wire version", "wrong cluster id", "wrong
    incarnation", "wrong nonce", "removed", "wrong name", "wrong member", "too old a version" or
    "busy, try later", or "other" if only a later version knows it. After "wrong nonce", the member
    exits with code 78.
    """

    id: int
    reason: str
    detail: str


class CertificatesReport(msgspec.Struct, frozen=True):
    """The SHA-256 fingerprints of the certificate and of the CAs that a member has loaded."""

    fingerprint: str
    trusted: tuple[str, ...]


class RootSecretsReport(msgspec.Struct, frozen=True):
    """The generation of the root secrets that a member has loaded.

    `required` is the highest generation that it has ever loaded. While `generation` is lower, the
    member accepts no root secret.
    """

    generation: int
    required: int


ReplayState = Literal[
    "replaying",
    "waiting_for_source",
    "store_unavailable",
    "key_refused",
    "replay_refused",
    "archive_gap",
    "segment_damaged",
    "unsupported_feature_level",
    "source_restored",
    "second_writer",
    "source_replaced",
    "diverged",
]


class ReplayReport(msgspec.Struct, frozen=True):
    """The state of a standby's replayer, as it reported it `age_ms` ago."""

    state: ReplayState  # Every state but "replaying" is a reason that the replay has stopped.
    message: str = ""
    delay_s: int = 0  # the configured delay
    has_later_backup: bool = False  # seeding again would get past a gap or a damaged segment
    age_ms: int = 0
    refused_objects: int = 0  # objects of the source that failed authentication
    store_retries: int = 0  # requests to the store that the replayer has repeated since its start


class StandbyReport(msgspec.Struct, frozen=True):
    """The stored position of a standby (see `Standby`). Only the leader knows `replay`."""

    source: str  # the archive that it follows; "" after a demotion
    index: int  # the last replayed entry of the source, or else its own demotion
    read_ts: int  # the timestamp of its reads
    lag_ms: int  # cluster time minus `read_ts`
    token: str  # of the demotion with which the data ends, or ""
    replay: ReplayReport | None


class PromotionReport(msgspec.Struct, frozen=True):
    """The entry and the time of a promotion, and the time of the last transaction before it."""

    index: int
    ts: int
    last_ts: int


class RoleReport(msgspec.Struct, frozen=True):
    """The response to a change of role. `model/role.py` describes `cluster_role`.

    `token` has the time and the state hash of the demotion that ends the data, or is "". It is not
    a secret. A successor can use it once the archiver has reached `StandbyReport.index`.
    """

    cluster_role: Role
    token: str
    promotion: PromotionReport | None  # the latest one
    time_us: int  # the leader's time, with which it compares `not_after`


RecordAccess = Literal[
    "ok", "starting", "not_configured", "missing", "unreachable", "unauthenticated", "unsupported"
]


class UnreplicatedWrites(msgspec.Struct, frozen=True):
    """The transactions of a fenced cluster that the new primary lacks, by their timestamps.

    There are none if `after_ts` is not below `until_ts`. `after_ts` is None until it is known.
    """

    after_ts: int | None
    until_ts: int


class FencingReport(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A member's view of the fencing record, which `model/fencing.py` describes.

    - `access` is "unsupported" if the store fails the check of conditional writes.
    - `obstacle` is "superseded", "lease_expired", "unconfirmed" after a rebuild, "reverted" if the
      data is older than a demotion in `--role-file`, or "".

    The log event `fencing_changed` reports each change of `access`, `is_holder`, `obstacle` and
    `warning`.
    """

    access: RecordAccess
    message: str  # explains `access`
    record: Record | None  # None unless the latest read has found it
    is_holder: bool  # The record is held by this cluster in its present role.
    is_required: bool  # This primary, or the source of this standby, obeys the record.
    lease_ms: int  # the rest of this member's lease
    obstacle: Obstacle  # why this member would refuse writes as the leader
    unreplicated: UnreplicatedWrites | None  # None unless the cluster was fenced
    key_ids: tuple[str, ...] = ()  # of the member's keys that the record lists
    warning: str = ""  # why the member's configured keys or credentials are not proved


DrainState = Literal["serving", "draining", "drained"]


CopyKind = Literal["member", "backup", "compaction", "incoming"]


class CopyReport(msgspec.Struct, frozen=True):
    """The progress of a copy of the state that a member sends, or receives ("incoming")."""

    kind: CopyKind
    peer: int | None  # the member on the other side, if there is one
    done_bytes: int  # the part of `total_bytes` that has been copied
    total_bytes: int  # the size of the data at the start
    lag_entries: int  # the entries that the sender has applied and the receiver has not
    restarts: int  # how often the copy has started again
    remaining_s: int | None  # None if `done_bytes` has not risen for a minute
    error: str = ""  # why the last attempt that the writes outran has failed, if "incoming"

    @property
    def is_outrun(self) -> bool:
        return bool(self.error)


class ClusterReport(msgspec.Struct, frozen=True, kw_only=True):
    """The response of `GET /cluster`.

    A member is "waiting" while its data directory is empty, and then reports the `cluster_id` and
    the `incarnation` of its command line. A "removed" member exits shortly afterwards.
    """

    format: int = REPORT_FORMAT
    version: str
    feature_level: int  # the highest level that this member supports
    cluster_feature_level: int  # the level in use, as applied here; 0 in state "waiting"
    state: Literal["waiting", "member", "removed"]
    cluster_id: str
    incarnation: int
    incarnation_salt: str | None
    member_id: int
    name: str
    nonce: str | None
    role: str | None  # a value of `raft.events.Role`
    term: int
    leader: MemberName | None
    # Time since the last contact with a leader, or since startup. None in state "waiting".
    leader_silent_ms: int | None
    applied: int  # the last applied index
    commit: int  # the last committed index that this member's log has
    leader_commit: int = 0  # the highest commit index that a leader has reported
    lag_ms: int = 0  # age of the oldest entry up to `leader_commit` that is not applied
    serving: ServingState | None = None  # or the reason that it cannot; None in state "waiting"
    # True if this member has no state and no leader, and its log is newer than a candidate's.
    blocks_election: bool = False
    last: int  # the last appended index
    last_term: int  # term of the entry at `last`; logs are compared by (last_term, last)
    open: bool  # Client writes are enabled.
    txn_ts: int  # the highest transaction time that is applied
    ts_ceiling: int  # the highest committed bound on timestamps; a restore starts above it
    checkpoint: PositionReport | None  # the entry of the durable checkpoint
    disk: DiskReport
    writes: Writes | None = None  # the writes that the cluster accepts; None except on the leader
    configuration: ConfigurationReport | None
    members: tuple[ProgressReport, ...] | None
    copies: tuple[CopyReport, ...] = ()
    refused_by: tuple[PeerRejectionReport, ...] = ()
    certificates: CertificatesReport | None = None  # None if the member has no TLS
    clock: ClockReport | None = None  # None until the member knows the cluster time
    drain: DrainState | None = None  # None if the member has no shutdown delay
    root_secrets: RootSecretsReport | None = None  # None if the file has no generation
    cluster_role: Role | None = None  # None in state "waiting"
    fencing: FencingReport | None = None  # None without a fencing record
    standby: StandbyReport | None = None  # None on a primary
    promotion: PromotionReport | None = None  # the latest one
    mismatches: tuple[MismatchReport, ...] = ()  # the latest since the start, oldest first


class CompactionReport(msgspec.Struct, frozen=True):
    """The response of `GET /compaction` and `POST /compaction`."""

    state: Literal["idle", "queued", "running"]
    state_bytes: int  # the current size of the state file
    expected_bytes: int  # the estimated size of the state file after a compaction
    copied_bytes: int  # the size of the new file so far
    completed: int  # successful compactions since the process started
    error: str | None  # why the last compaction failed, which left the file as it was


class InitReport(msgspec.Struct, frozen=True):
    """The response of `POST /cluster/init`."""

    cluster_id: str
    incarnation: int
    incarnation_salt: str
    member_id: int
    nonce: str


# ---------------------------------------------------------------- responses on the client port


class ClientMember(msgspec.Struct, frozen=True):
    """A member as seen by clients. `endpoint` is the URL of its client port."""

    id: int
    name: str
    endpoint: str
    role: Literal["voter", "learner"]
    leader: bool


class ClientCluster(msgspec.Struct, frozen=True):
    """The response of `GET /cluster/1` on the client port: the applied configuration."""

    cluster_id: str
    voters: int
    learners: int
    members: tuple[ClientMember, ...]
    time_us: int  # cluster time since the Unix epoch; 0 while unknown


class MemberReport(msgspec.Struct, frozen=True):
    """A member's own figures. Members send it to each other, so a new field needs a default."""

    version: str
    uptime_s: float  # monotonic; the totals start again from 0 when it decreases
    raft_state: str  # a value of `raft.events.Role`
    term: int
    leader: int | None  # the leader that this member knows of
    commit_index: int
    applied_index: int
    disk_used_bytes: int | None  # of the whole volume; None if the file system fails
    disk_total_bytes: int | None
    writes: Writes  # the writes that this member has space for
    queries_total: int
    queries_failed_total: int
    latency_counts: tuple[int, ...]  # queries in each bucket, then those above the last bound
    latency_sum_s: float


class MemberSummary(msgspec.Struct, frozen=True):
    """One member in `ClusterStatus`. `lag_entries` and `report` are None unless `reachable`."""

    id: int
    name: str
    role: Literal["leader", "voter", "learner"]
    reachable: bool  # it responded to this request
    connected: bool  # the responding member has a connection to it
    lag_entries: int | None  # the highest commit index of any report, minus its applied index
    report: MemberReport | None


class ClusterStatus(msgspec.Struct, frozen=True):
    """The response of `GET /cluster/1/status`, as member `member_id` sees the cluster."""

    member_id: int
    leader: int | None
    term: int
    latency_bounds_s: tuple[float, ...]
    members: tuple[MemberSummary, ...]


# ---------------------------------------------------------------- requests


class InitRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to bootstrap a cluster. The values must match the member's command line."""

    cluster_id: str
    incarnation: int


class OpenRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to enable client writes, provided that there are at least `voters` voters."""

    voters: int


class PrepareRequest(OpenRequest, frozen=True, forbid_unknown_fields=True):
    """A query to run as admin of the database at `path`, just before client writes are enabled.

    It has no effect on a standby, or once writes are enabled. It must be safe to repeat.
    """

    path: tuple[str, ...]
    query: str
    arguments: dict[str, str]


class ConfirmClockRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A confirmation that the voters' wall clocks are right. It has no fields."""


class RootSecret(msgspec.Struct, frozen=True):
    """A root secret, and the Unix time in seconds from which it is rejected. None means never."""

    secret: str
    expires_at: float | None = None


class RootSecretSet(msgspec.Struct, frozen=True):
    """Up to 8 root secrets to accept, in a request or in the file of `--root-secret-file`.

    A set is ignored unless its `generation` is higher than the loaded one. 0 means none.
    """

    generation: int
    secrets: tuple[RootSecret, ...]


class MemberSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The subject of a change. add_learner needs `name`; promote and swap need `nonce`."""

    id: int
    name: str | None = None
    nonce: str | None = None


class MembershipRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A membership change that applies only if `expected` is the committed configuration.

    - "add_learner" needs an ID above `ConfigurationReport.highest_member_id`.
    - "promote" makes a learner a voter, if its data directory has the given nonce.
    - "swap" promotes a learner and removes the voter `outgoing` in one change.
    """

    op: Literal["add_learner", "promote", "remove", "swap"]
    member: MemberSpec
    expected: ConfigurationId = msgspec.field(name="if")
    outgoing: int | None = None


class TransferLeaderRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to transfer leadership to member `to`, or if None to the most up-to-date voter."""

    to: int | None = None


class RoleRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to demote the cluster, and the conditions of every change of its role.

    A condition that is "" or 0 is not checked.

    - `code` is recorded with the change, and makes every repetition succeed without effect. A new
      code fails with `role_changed` on a cluster that already has the requested role.
    - `expected_role_id` and `expected_incarnation` must be those of the cluster.
    - `not_after` is the last time at which the change may be proposed.
    """

    code: Label = ""
    expected_role_id: Label = ""
    expected_incarnation: int = 0
    not_after: TimeUs = 0

    @property
    def operation(self) -> Operation:
        return "Demote"


class PromoteRequest(RoleRequest, frozen=True, forbid_unknown_fields=True):
    """A request to make a standby a primary.

    - `token` names the demotion of the source to wait for. One that has been passed is refused.
    - `accept_data_loss` is the consent to do without a token. A demoted cluster first applies the
      archive of its successor, and refuses the request if the store shows none.
    - `target_ts` is the time of the last transaction to keep, or 0 for all. It excludes `token`.
      It is a time from a clock, unless `is_cluster_time` is set.
    - `undo_demotion` resumes the writes after the cluster's own demotion, instead of these three.
      It is refused if the source's store has a later history, which `force` does not check.
    - `force` promotes although the store is unreachable, the replay has stopped, or no replayer has
      reported for 10 s. A failover also does without an unusable fencing record. It does not
      override a token.
    - `prepare` does everything except the change itself. Replayed entries stay applied.
    """

    token: str = ""
    accept_data_loss: bool = False
    target_ts: TimeUs = 0
    undo_demotion: bool = False
    force: bool = False
    prepare: bool = False
    is_cluster_time: bool | msgspec.UnsetType = msgspec.UNSET  # Older replayers reject the field.

    @property
    def operation(self) -> Operation:
        return "UndoDemotion" if self.undo_demotion else "Promote" if self.token else "Failover"


class SettleRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A role that the cluster has had. The cluster takes it if its own is older.

    Of two equally old roles, the standby wins. An open standby refuses to become a primary.
    """

    cluster_role: Role


class FencingRequest(RoleRequest, frozen=True, forbid_unknown_fields=True):
    """A request to make a primary obey the fencing record, with a lease unless `lease_s` is 0.

    - `remove` ends fencing instead. The record stays in the store.
    - `override_lease` instead lets the primary write until it next reads that it holds the record.
    - `force` is the consent to do without a record that is lost, outdated or unreachable. Except
      with `remove`, the cluster overrides the lease, and claims the record within 24 hours.
    - `prepare` checks the request and changes nothing.
    """

    lease_s: LeaseS = 0
    remove: bool = False
    override_lease: bool = False
    force: bool = False
    prepare: bool = False

    def __post_init__(self) -> None:
        if 0 < self.lease_s < LEASE_S_MIN:
            raise ValueError(f"lease_s must be 0 or at least {LEASE_S_MIN}")
        if bool(self.lease_s) + self.remove + self.override_lease > 1:
            raise ValueError("lease_s, remove and override_lease are mutually exclusive")

    @property
    def operation(self) -> Operation:
        return "OverrideLease" if self.override_lease else "SetFencing"


class PendingPromotion(msgspec.Struct, frozen=True):
    """A promotion that waits for the replayer. `id` is random."""

    id: int
    request: PromoteRequest


class ReplayRequest(msgspec.Struct, frozen=True):
    """A replayer's report, in MessagePack, with an encoded `Replay` that continues `after`, if any.

    `promotion_id` is the `PendingPromotion` for which it has made a whole pass over the archive.
    `is_complete` means that this pass has left nothing out. `source_fencing` is that of the
    source's latest role record if it is a primary, which may be newer than the replayed entries.
    `source_clocks` is the record of the source's cluster time.
    """

    report: ReplayReport
    promotion_id: int = 0
    is_complete: bool = False
    source_fencing: Fencing | None = None
    after: Standby | None = None
    payload: bytes = b""
    source_clocks: Samples = ()


class ReplayResponse(msgspec.Struct, frozen=True):
    """The leader's stored state, in MessagePack. `standby` is None on a primary."""

    standby: Standby | None
    last_ts: int
    state_hash: bytes
    feature_level: int
    now_us: int  # the earlier of cluster time and the wall clocks
    promotion: PendingPromotion | None


class ReadPointReport(msgspec.Struct, frozen=True):
    """A guarantee that no transaction after the entry `index` has a time up to `ts`.

    `clocks` relates the timestamps to the wall clocks. A standby reports its source's samples.
    """

    incarnation: int
    incarnation_salt: str
    index: int
    ts: int
    clocks: Samples = ()


AdminErrorCode = Literal[
    "invalid_request",
    "not_leader",
    "configuration_changed",
    "change_refused",
    "already_initialized",
    "voters_missing",
    "promotion_pending",
    "promotion_refused",
    "fencing_pending",
    "fencing_refused",
    "role_changed",
    "request_expired",
    "replay_refused",
    "log_gone",
    "waiting",
    "unavailable",
    "outcome_unknown",
]


class AdminError(Exception):
    """A failed admin request. The codes are documented in `docs/internals/admin-api.md`."""

    def __init__(
        self,
        code: AdminErrorCode,
        message: str,
        *,
        leader: MemberName | None = None,
        configuration: ConfigurationReport | None = None,
        first: int | None = None,
    ) -> None:
        super().__init__(message)
        self.code: AdminErrorCode = code
        self.message = message
        self.leader = leader
        self.configuration = configuration
        self.first = first  # for `log_gone`: the oldest index still in the log
