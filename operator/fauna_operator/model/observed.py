"""The observed state of a cluster: its Kubernetes objects and its members' status.

The types hold only the fields that planning and status reporting need. Where documented, `None`
means unknown: an unresponsive leader does not imply that there is no leader.

Durations are in seconds on the operator's monotonic clock, so they restart with the process. Points
in time are in Unix seconds unless noted otherwise.
"""

from collections.abc import Iterable, Mapping
from typing import Annotated, Literal

import msgspec

from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.cluster.role import ClusterRole, RoleFencing
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.cluster.status import ClusterStatus, internal
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import Micros
from fauna_operator.model.certificates import (
    Authorities,
    Certificate,
    CertificateUser,
    LoadedCertificates,
)
from fauna_operator.model.enums import AnyReason
from fauna_operator.model.identity import ClusterIdentity
from fauna_operator.model.images import ImageCheck
from fauna_operator.model.limits import truncated
from fauna_operator.model.nodes import Node, NodeList
from fauna_operator.model.objects import Object
from fauna_operator.model.placement import NodeAffinity, Toleration
from fauna_operator.model.problems import Problem, Refusals
from fauna_operator.model.restores import RestoreRequest
from fauna_operator.model.results.jobs import decode_result
from fauna_operator.model.role_changes import RoleChange
from fauna_operator.model.root_secrets import LoadedRootSecrets, RootSecretState

CONTACT_MS_MAX = 2_000  # a member with an older last contact counts as unreachable
NODE_GONE_S_MAX = 60.0  # allows a restarted kubelet to register its node again
JobState = Literal["Running", "Complete", "Failed"]


class Pod(msgspec.Struct, frozen=True):
    """A member's pod."""

    member_id: int
    name: str
    uid: str
    resource_version: str
    phase: str = "Running"
    ready: bool = False
    deleting: bool = False
    ip: str = ""
    incarnation: int = 1  # from its `--incarnation` argument; 0 if it has none
    node: str = ""
    role: str = ""  # value of the role label
    serving: str = "true"  # value of the label that the client Services select; "" if it has none
    template_hash: str = ""
    image: str = ""
    unschedulable: str = ""  # the scheduler's message; "" unless the pod is unschedulable
    waiting: str = ""  # the container's waiting reason, such as CrashLoopBackOff
    exit_code: int | None = None  # of the last termination; None if there was none
    exit_reason: str = ""  # `reason` in the JSON termination message that accompanies exit code 78
    exit_detail: str = ""
    problem: Problem | None = None  # why it is not running
    tolerations: tuple[Toleration, ...] = ()  # including those that admission has added
    avoided_zones: tuple[str, ...] = ()  # those that the operator has ruled out for it
    exclusive_labels: tuple[str, ...] = ()  # the node labels whose value it shares with no member
    orphaned: bool = False  # has no owner, as after `kubectl delete --cascade=orphan`

    @property
    def is_in_service(self) -> bool:
        """Whether the client Services send new connections to this pod."""
        return self.ready and not self.deleting and self.serving == "true"


class Job(msgspec.Struct, frozen=True):
    """The state and result of a Job, including the output of its pods."""

    name: str
    uid: str
    resource_version: str
    pvc_uid: str = ""  # the annotation `names.PVC_UID`; "" unless it restores or inspects a volume
    state: JobState = "Running"
    reason: str = ""  # the reason of the Job's Failed condition
    message: str = ""  # why it failed, if `state` is "Failed"
    failed: int = 0  # the number of failed pods
    failed_at: float = 0.0  # Unix time; 0 unless `state` is "Failed"
    failed_hash: str = ""  # its template hash if `state` is "Failed", otherwise ""
    needed_bytes: int = 0  # the scratch space that it needs, if it has failed for lack of it
    deleting: bool = False
    output: str = ""  # the last line of the successful command; "" if it is not available
    problem: Problem | None = None  # why an unfinished Job is not running
    blocked_hash: str = ""  # its template hash if `problem` keeps it from working, otherwise ""

    @property
    def has_failed_permanently(self) -> bool:
        """Whether its command has reported that a retry cannot help."""
        return self.state == "Failed" and self.reason == "PodFailurePolicy"

    @property
    def cause(self) -> AnyReason | None:
        """The reason of `problem`, or None if there is none."""
        return self.problem.reason if self.problem is not None else None

    def result[Result: msgspec.Struct](self, result_type: type[Result]) -> Result:
        """Return the command's result. Raises `msgspec.ValidationError` if it is malformed."""
        return decode_result(self.output, result_type)

    def progress(self, activity: str) -> str:
        """Describe an unfinished Job, which does `activity` unless it has a problem."""
        if self.problem is not None:
            return f"Job {self.name} is not running: {self.problem}"
        return f"Job {self.name} is {activity}"


class Pvc(msgspec.Struct, frozen=True):
    """A member's PersistentVolumeClaim."""

    member_id: int
    name: str
    uid: str
    resource_version: str
    cluster_uid: str = ""  # UID of the FaunaCluster that created or adopted it
    uid_recorded: bool = True  # False until the operator has annotated the PVC with its UID
    copied: bool = False  # it is not the PVC that the operator created, so it may hold a copy
    labelled: bool = True  # False if only its name ties it to the cluster
    identity: ClusterIdentity | None = None
    phase: str = "Bound"
    deleting: bool = False
    size: str = ""  # requested size
    requested_size: str = ""  # `spec.storage.size` when the PVC was created; "" if unknown
    capacity: str = ""  # actual size; "" until the PVC is bound
    storage_class: str = ""
    requested_class: str = ""  # the class in the spec when the PVC was created; "" for the default
    attributes_class: str = ""  # the VolumeAttributesClass that it requests
    requested_attributes: str = ""  # the one in the spec when the PVC was created
    modification: str = ""  # Pending, InProgress or Infeasible, until the volume has that class
    modify_failure: str = ""  # the storage driver's error for that class
    resize_pending: bool = False  # the volume has grown, but its file system has not
    resize_failure: str = ""  # the storage driver's error for an expansion
    resize_error: str = ""  # "<size>: <error>" of the last rejected resize
    resize_retry_at: float = 0.0  # when the rejected size is requested again; 0 means never
    nonce: str = ""  # nonce of its data directory, recorded when the member joined
    restore: str = ""  # UID of the FaunaRestore that writes to it; "" once that has completed
    replaces: int = 0  # ID of the lost or drained voter that this member replaces; 0 if none
    is_for_drain: bool = False  # its member replaces one whose node was being drained
    created: float = 0.0
    diverged: bool = False  # it may hold writes that the other members lack
    quarantined: bool = False
    delete_after: float = 0.0  # end of the quarantine; 0 keeps the PVC indefinitely
    volume_name: str = ""  # of its PersistentVolume; "" until it has one
    any_zone: bool = False  # the scheduler has found no node in the zones that were preferred
    no_node_added: str = ""  # the template for which those zones had no node, even after a wait
    rejected_template: str = ""  # the template with which its restarted member found no node
    # The next two are read only while the member may need another node; see `observe/nodes.py`.
    affinity: NodeAffinity | None = None  # of its volume; None if unknown
    nodes: tuple[str, ...] | None = None  # that a local volume is pinned to; otherwise None

    def is_own(self, cluster_uid: str) -> bool:
        """Return whether this very PVC, and not its original, belongs to that FaunaCluster."""
        return self.cluster_uid == cluster_uid and not self.copied

    @property
    def was_never_bound(self) -> bool:
        """Whether the PVC has never had a volume, and so holds no data."""
        return self.phase == "Pending" and not (self.volume_name or self.nonce or self.copied)

    def is_pinned_outside(self, nodes: Iterable[Node]) -> bool:
        """Return whether its volume is known to be pinned, and to none of `nodes`."""
        return bool(self.nodes) and not any(node.is_among(self.nodes or ()) for node in nodes)


class ConfigurationId(msgspec.Struct, frozen=True):
    """The ID of a committed configuration, used as the precondition of a membership change."""

    incarnation: int
    term: int
    index: int
    salt: str = ""

    def __str__(self) -> str:
        return f"{self.incarnation}/{self.term}/{self.index}"


class Peer(msgspec.Struct, frozen=True):
    """A member's entry in the committed configuration. Only a learner can lack a nonce."""

    id: int
    name: str
    nonce: str | None = None


class Configuration(msgspec.Struct, frozen=True):
    """The committed Raft configuration, reported by a leader that a majority has confirmed."""

    id: ConfigurationId
    voters: tuple[Peer, ...]
    pending: bool = False
    voters_outgoing: tuple[Peer, ...] = ()
    learners: tuple[Peer, ...] = ()
    highest_member_id: int = 0

    @property
    def members(self) -> tuple[Peer, ...]:
        """Return all voters and learners without duplicates, ordered by member ID."""
        peers = {p.id: p for p in (*self.learners, *self.voters_outgoing, *self.voters)}
        return tuple(peers[member_id] for member_id in sorted(peers))


class Progress(msgspec.Struct, frozen=True):
    """The leader's view of one member's replication progress."""

    id: int
    nonce: str | None = None
    match: int = 0
    lag: int = 0  # in log entries
    last_contact_ms: int | None = None  # time since the last contact; None if none in this term
    version: str | None = None
    caught_up: bool = False
    receiving_snapshot: bool = False


class CopyProgress(msgspec.Struct, frozen=True):
    """A copy of the state that a member sends, or receives if `kind` is "incoming"."""

    kind: str
    done_bytes: int = 0
    total_bytes: int = 0
    restarts: int = 0
    remaining_s: int | None = None  # None after a minute without progress
    error: str = ""  # why an attempt of an incoming snapshot has failed


class Disk(msgspec.Struct, frozen=True):
    """A member's report on the file system of its data directory."""

    total_bytes: int = 0  # 0 if unknown
    available_bytes: int = 0  # what may still be used before the member refuses ordinary writes
    writes: str = "all"  # the writes that it has space for: "all", "deletes_only" or "none"
    snapshot_lacking_bytes: int = 0  # the missing space, if it keeps refusing snapshots
    state_bytes: int = 0  # the size of its state file, including free pages


class ReplayReport(msgspec.Struct, frozen=True):
    """The replayer's latest report to the leader of a standby."""

    state: Annotated[str, msgspec.Meta(pattern=r"^[a-z][a-z_]{0,63}\Z")]  # such as "archive_gap"
    message: str = ""
    has_later_backup: bool = False  # a new copy of the source would get past a gap or damage
    age_ms: int = 0

    def __post_init__(self) -> None:
        # A long error of the store must not make the leader's whole response invalid.
        msgspec.structs.force_setattr(self, "message", truncated(self.message))


class StandbyRecord(msgspec.Struct, frozen=True):
    """The replicated state of a standby."""

    source: str  # the folder of the archive that it follows; "" while it has writes of its own
    index: int = 0  # of the source's last replayed entry, or else of its own demotion
    lag_ms: int = 0
    token: str = ""  # the demotion token with which the data ends, if any
    replay: ReplayReport | None = None  # None unless a replayer has reported to this leader
    read_ts: Micros = 0  # the time up to which it has the source's writes


class PromotionRecord(msgspec.Struct, frozen=True):
    """A cluster's latest promotion."""

    ts: Micros
    last_ts: Micros  # of the last transaction before it


class RecordHolder(msgspec.Struct, frozen=True):
    """The cluster that the fencing record names."""

    name: str = ""
    cluster_id: str = ""


class FencingRecord(msgspec.Struct, frozen=True):
    """The fencing record, as a member has last read it."""

    state: str  # "Claimed" or "Held"
    holder: RecordHolder
    lease_s: int = 0  # 0 if the holder needs no lease


class UnreplicatedRange(msgspec.Struct, frozen=True):
    """The transactions of a fenced cluster that the new primary lacks."""

    after_ts: Micros | None  # None until it is known
    until_ts: Micros


class FencingReport(msgspec.Struct, frozen=True):
    """A member's view of the fencing record."""

    access: str  # such as "ok", "starting", "missing" or "unreachable"
    message: str = ""  # explains `access`
    record: FencingRecord | None = None
    is_holder: bool = False
    is_required: bool = False  # This primary, or the source of this standby, obeys the record.
    obstacle: str = ""  # why it would refuse writes as the leader
    unreplicated: UnreplicatedRange | None = None  # None unless the cluster was fenced
    key_ids: tuple[str, ...] = ()  # of the member's keys that the record lists
    warning: str = ""  # why the member's configured keys or credentials are not proved

    @property
    def is_usable(self) -> bool:
        """Whether the member has read the store, and found the record if there must be one."""
        return self.access == "ok" or (self.access == "missing" and not self.is_required)


class CallResponse(msgspec.Struct, frozen=True):
    """The outcome of the last `CallLeader`."""

    call_id: str  # `CallLeader.id`
    error: str = ""  # the code of the error; "" if the call succeeded
    message: str = ""
    age_s: float = 0.0


class ClockReport(msgspec.Struct, frozen=True):
    """A member's view of the cluster time."""

    time_us: Micros


class MemberResponse(msgspec.Struct, frozen=True):
    """The fields that the operator uses from a member's response to `GET /cluster`."""

    state: str  # "waiting" (empty data directory), "member" or "removed"
    cluster_id: str
    incarnation: int
    member_id: int
    format: Literal[1] = 1  # Another version of the response would be misread.
    name: str = ""
    nonce: str | None = None
    role: str | None = None
    term: int = 0
    applied: int = 0
    commit: int = 0
    last: int = 0  # index of the last log entry
    last_term: int = 0
    leader: Peer | None = None  # the leader that this member follows
    leader_silent_ms: int | None = None  # time since contact with a leader; None in state "waiting"
    ts_ceiling: int = 0  # upper bound of the timestamps issued, in microseconds
    txn_ts: int = 0  # time of the last applied transaction, in microseconds
    open: bool = False  # whether the cluster accepts client writes
    writes: str | None = None  # as in `Disk`, for the whole cluster; None except on the leader
    disk: Disk = Disk()
    version: str = ""
    feature_level: int = 0  # the highest that this member supports; 0 if unknown
    cluster_feature_level: int = 1  # the feature level that all members support
    certificates: LoadedCertificates | None = None
    configuration: Configuration | None = None
    members: tuple[Progress, ...] | None = None
    copies: tuple[CopyProgress, ...] = ()
    drain: str | None = None  # "serving", "draining" or "drained"; None without a shutdown delay
    root_secrets: LoadedRootSecrets | None = None  # None if its file has no generation
    serving: str | None = None  # such as "serving", "catching_up" or "no_leader"
    clock: ClockReport | None = None  # None until the member knows the cluster time
    blocks_election: bool = False  # it has no state, but a newer log than a candidate
    cluster_role: ClusterRole | None = None  # None in state "waiting"
    fencing: FencingReport | None = None  # None without a store for the record, or a need for one
    standby: StandbyRecord | None = None  # None on a primary
    promotion: PromotionRecord | None = None

    @property
    def has_state(self) -> bool:
        """False while the member votes, but needs a snapshot before it can serve or lead."""
        return self.serving != "no_state"

    @property
    def obeyed_fencing(self) -> RoleFencing | None:
        """The fencing settings of a primary, or None if it has none or is a standby."""
        role = self.cluster_role
        return role.fencing if role is not None and role.is_primary else None

    @property
    def is_behind(self) -> bool:
        """Whether the member runs, but fails its readiness probe until it has caught up."""
        return self.serving in ("catching_up", "disk_stalled", "no_state")

    @property
    def missing_member_ids(self) -> frozenset[int]:
        """The members that this leader cannot reach. Empty unless it is a confirmed leader."""
        return frozenset(
            member.id
            for member in self.members or ()
            if member.id != self.member_id
            and (member.last_contact_ms is None or member.last_contact_ms > CONTACT_MS_MAX)
        )


class Watermark(msgspec.Struct, frozen=True, rename="camel"):
    """The highest log index and timestamp ceiling observed on a member.

    A recovery uses them to estimate data loss and to keep timestamps increasing.
    """

    index: int
    ts_ceiling: int  # timestamp ceiling in microseconds
    at: float  # when it was observed, in Unix seconds

    @property
    def position(self) -> tuple[int, int]:
        """Return the key by which watermarks are compared."""
        return self.index, self.ts_ceiling


def stored_watermarks(status: ClusterStatus) -> dict[int, Watermark]:
    """Return the watermarks in the status of a FaunaCluster, by member ID."""
    return {
        int(entry["memberID"]): Watermark(
            int(entry["index"]),
            int(entry["timestampCeilingMicros"]),
            epoch(at) if (at := entry["observedAt"]) else 0.0,
        )
        for entry in internal(status).get("memberWatermarks") or ()
    }


class TemplateHistory(msgspec.Struct, frozen=True):
    """The outcome of past rollouts, stored in the ConfigMap `{cluster}-template`."""

    good: str = ""  # hash of the last template with which all members were Ready
    spec: Spec | None = None  # the spec that rendered the good template
    failed: str = ""  # hash of a template with which a member did not become Ready
    feature_level: int = 1  # of the cluster when `good` was recorded
    default_image: str = DEFAULT_IMAGE  # the operator's default image when `good` was recorded
    # The `Desired.owner_spec` that rendered `failed`. It is None if an upgrade has failed.
    failed_spec: Spec | None = None


class OtherUpgrades(msgspec.Struct, frozen=True):
    """The effect that the upgrades of all other clusters have on this one."""

    has_room: bool = False  # one more cluster may begin its upgrade
    halted: bool = False  # an upgrade has failed, so none may begin


class UnclaimedVolume(msgspec.Struct, frozen=True):
    """A PersistentVolume that is reserved for a member's PVC, which does not exist."""

    name: str
    uid: str
    member_id: int
    retained: bool  # False if it is about to be deleted, or is static and has never been bound


class BaseBackup(msgspec.Struct, frozen=True):
    """The FaunaBackup that the operator takes after a restore or a promotion."""

    created: float
    finished: bool  # completed or failed


class Inventory(msgspec.Struct, frozen=True):
    """The Kubernetes objects that are relevant to one cluster."""

    pods: tuple[Pod, ...] = ()
    pvcs: tuple[Pvc, ...] = ()
    predecessor_pods: tuple[Pod, ...] = ()  # of a deleted FaunaCluster with the same name
    # Services, ConfigMaps, NetworkPolicies and PodDisruptionBudgets by "Kind/name", and the
    # metadata of the Secrets that the cluster owns.
    objects: Mapping[str, Object] = {}
    certificates: Mapping[int, Certificate] = {}  # by member ID
    client_certificates: Mapping[str, Certificate] = {}  # by role
    certificate_users: tuple[CertificateUser, ...] = ()
    ca: Authorities | None = None  # None if the CA Secret is missing or damaged
    ca_version: str = ""  # the resourceVersion of that Secret; "" if it is missing
    # The Secrets of FaunaDatabases that lack the new CA. Read only until that CA is published.
    outdated_key_secrets: tuple[str, ...] = ()
    root_secret: RootSecretState = RootSecretState()
    server_secret_error: str = ""  # why the Secret in spec.tls is unusable; "" if it is usable
    lacks_service_name: bool = False  # the certificate in that Secret is for other names
    # The nodes of these pods and pinned volumes, read afresh; None if RBAC denies access.
    nodes: tuple[Node, ...] | None = None
    node_list: NodeList | None = None  # shared by all clusters; None if RBAC denies access
    templates: TemplateHistory = TemplateHistory()
    image_checks: tuple[ImageCheck, ...] = ()
    log_reader_images: Mapping[str, str] = {}  # of the archiver and the replayer, by pod name

    @property
    def knows_nodes(self) -> bool:
        """Whether a node that `nodes` lacks is gone. An API without any Node is not trusted."""
        is_any_listed = self.node_list is not None and bool(self.node_list.by_name)
        return self.nodes is not None and (bool(self.nodes) or is_any_listed)


class Observed(msgspec.Struct, frozen=True):
    """Everything that one reconcile knows about a cluster."""

    resource_version: str
    inventory: Inventory
    status: ClusterStatus = {}
    status_identity: ClusterIdentity | None = None
    # The identity in the ConfigMap; None unless the ConfigMap belongs to this FaunaCluster.
    config_map_identity: ClusterIdentity | None = None
    predecessor_role: ClusterRole | None = None  # in the ConfigMap of a deleted FaunaCluster
    config_map_next_member_id: int = 1  # also set if the ConfigMap belongs to a predecessor
    config_map_version: str = ""  # its resourceVersion; "" if it does not exist
    responses: Mapping[int, MemberResponse] = {}  # by member ID; only members that responded
    query_errors: Mapping[int, str] = {}  # why each of the other pods did not respond
    learner_stalled_s: Mapping[int, float] = {}  # time since a learner last made progress
    no_contact_s: Mapping[int, float] = {}  # how long the leader has been unable to reach a member
    node_gone_s: Mapping[int, float] = {}  # how long the node of a member's volume has been missing
    node_missing_s: Mapping[str, float] = {}  # the same for the node of a pod, by node name
    ready_s: Mapping[str, float] = {}  # how long a pod has been Ready, by pod UID
    # How long a pod has not been Ready, by pod UID, without the time that it spent catching up.
    unready_s: Mapping[str, float] = {}
    since_leader_s: float | None = None  # time since a leader responded; None if none has yet
    # Time since the first of the consecutive observations without a confirmed leader, else None.
    unconfirmed_s: float | None = None
    leader_queried_at_s: float | None = None  # on the monotonic clock
    leaderless_s: float = 0.0  # how long this process has continuously observed no leader
    podless_s: float = 0.0  # how long there has been neither a member's pod nor a working Job
    fencing_s: float = 0.0  # how long a FaunaRestore in the phase Fencing has stopped no pod
    watermarks: Mapping[int, Watermark] = {}  # by member ID, including unreachable members
    restore_requests: tuple[RestoreRequest, ...] = ()  # the accepted FaunaRestores of this cluster
    jobs: tuple[Job, ...] = ()  # the restore Jobs that write to volumes of this cluster
    base_backup: BaseBackup | None = None  # read only while one is due
    # Read only if automatic restores are enabled and no member reports data.
    auto_restore: RestoreRequest | None = None
    # Read in the same case, and while the status has no identity; None if unknown.
    unclaimed_volumes: tuple[UnclaimedVolume, ...] | None = None
    role_changes: tuple[RoleChange, ...] = ()  # the admitted ones that have not ended
    # The restore of a running Reseed request, or else of the reseed policy if that is enabled.
    reseed: RestoreRequest | None = None
    replay_gap_s: float = 0.0  # how long the replay has been stopped where a reseed would help
    archiver_pods: tuple[Object, ...] = ()  # read only while an earlier store is to be marked
    replayer_problem: Problem | None = None  # read only while no replayer reports
    archived_index: int = 0  # of this incarnation; read only while a demotion token waits for it
    call_response: CallResponse | None = None
    refusals: Refusals = {}
    template_rejections: Mapping[str, str] = {}  # errors of dry runs, by kind of pod
    other_upgrades: OtherUpgrades = OtherUpgrades()
    new_cluster_id: str = ""  # 32 random hex digits, used only if the cluster has no ID yet

    @property
    def leader(self) -> MemberResponse | None:
        """Return the response of the confirmed leader with the highest term, or None if unknown."""
        leaders = [
            response
            for response in self.responses.values()
            if response.role == "leader" and response.configuration is not None
        ]
        return max(leaders, key=lambda response: response.term, default=None)

    @property
    def configuration(self) -> Configuration | None:
        """Return the committed configuration, or None if it is unknown."""
        return self.leader.configuration if self.leader else None

    @property
    def member_pods(self) -> list[Pod]:
        """The pods, without the terminating ones of removed members. On a dead node, those stay."""
        return [p for p in self.inventory.pods if not (p.deleting and self.has_left(p.member_id))]

    def has_left(self, member_id: int) -> bool:
        """Return whether an ID is outside the configuration, or without a leader, was removed."""
        if (configuration := self.configuration) is not None:
            return all(peer.id != member_id for peer in configuration.members)
        last = internal(self.status).get("configuration", {})
        members = (*last.get("voters", ()), *last.get("learners", ()))
        return (
            "voters" in last and member_id <= last["highestMemberID"] and member_id not in members
        )

    def pod(self, member_id: int) -> Pod | None:
        """Return a member's pod, or None if it has none."""
        return next((pod for pod in self.inventory.pods if pod.member_id == member_id), None)

    def pvc(self, member_id: int) -> Pvc | None:
        """Return a member's PVC, or None if it has none."""
        return next((pvc for pvc in self.inventory.pvcs if pvc.member_id == member_id), None)

    def node(self, name: str) -> Node | None:
        """Return the node of one of the cluster's pods, or None if it is gone or unknown."""
        return next((node for node in self.inventory.nodes or () if node.name == name), None)

    def node_is_gone(self, pod: Pod) -> bool:
        """Return whether the pod's node is out of service, or has been deleted for long enough."""
        nodes = self.inventory.nodes or ()
        is_deleted = self.node_missing_s.get(pod.node, 0.0) > NODE_GONE_S_MAX
        return is_deleted or any(node.name == pod.node and node.out_of_service for node in nodes)

    def node_is_ready(self, pod: Pod) -> bool:
        """Return whether the pod's node is Ready; also True if unscheduled or nodes are unknown."""
        node = self.node(pod.node)
        return node.ready if node else not (pod.node and self.inventory.knows_nodes)

    def creation_refusal(self, name: str) -> str:
        """Return why the creation of the object `name` was recently refused, or ""."""
        return next((each.message for each in self.refusals.values() if each.created == name), "")

    def progress(self, member_id: int) -> Progress | None:
        """Return the leader's view of a member, or None if it is unknown."""
        members = (self.leader.members or ()) if self.leader else ()
        return next((member for member in members if member.id == member_id), None)

    @property
    def is_changing_role(self) -> bool:
        """Whether a FaunaRoleChange is confirmed and has not ended."""
        return any(request.is_running for request in self.role_changes)

    @property
    def members_without_state(self) -> list[int]:
        """The IDs of the members that report a damaged or deleted state, in ascending order."""
        return sorted(key for key, response in self.responses.items() if not response.has_state)

    def without_stale_incarnations(self) -> Observed:
        """Return a copy in which members of superseded incarnations count as unresponsive.

        An old member that reappears after a restore reports obsolete state, and may even be the
        leader of other old members.
        """
        stored = (
            self.status_identity,
            self.config_map_identity,
            *(pvc.identity for pvc in self.inventory.pvcs),
        )
        restored = [identity for identity in stored if identity and identity.restore_origin]
        stale = {
            member_id: f"it belongs to superseded incarnation {response.incarnation}"
            for member_id, response in self.responses.items()
            if any(
                response.cluster_id == identity.cluster_id
                and response.incarnation < identity.incarnation
                for identity in restored
            )
        }
        if not stale:
            return self
        responses = {
            member_id: a for member_id, a in self.responses.items() if member_id not in stale
        }
        query_errors = dict(sorted({**self.query_errors, **stale}.items()))
        return msgspec.structs.replace(self, responses=responses, query_errors=query_errors)
