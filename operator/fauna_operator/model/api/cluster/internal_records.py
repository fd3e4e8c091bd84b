"""The records in `status.internal` of a FaunaCluster, which are not a part of the API."""

from typing import Annotated, TypedDict

from fauna_operator.model.api.common import Int64, Time
from fauna_operator.model.api.markers import REQUIRED
from fauna_operator.model.objects import Object


class WatermarkStatus(TypedDict, total=False):
    """An entry of `status.internal.memberWatermarks`."""

    memberID: Annotated[str, REQUIRED]
    """The ID of the member."""

    index: Int64
    """The highest Raft log index observed on the member."""

    timestampCeilingMicros: Int64
    """The highest timestamp ceiling observed on the member, in microseconds since the
    Unix epoch."""

    observedAt: Time
    """The time of the observation."""


class ConfigurationStatus(TypedDict, total=False):
    """The `status.internal.configuration` of a FaunaCluster."""

    incarnation: int
    """The incarnation in which the configuration was committed."""

    term: Int64
    """The Raft term of the configuration entry."""

    index: Int64
    """The Raft index of the configuration entry."""

    highestMemberID: int
    """The highest ID that has ever been in the configuration, after which a prediction counts."""

    voters: list[int]
    """The IDs of the voters, to recognize the pod of a removed member while there is no leader."""

    learners: list[int]
    """The IDs of the members that do not vote, for a prediction while there is no leader."""


class JoinedMembers(TypedDict, total=False):
    """The `status.internal.joined` of a FaunaCluster."""

    voters: int
    """The number of voters."""

    readReplicas: int
    """The number of read replicas."""


class Removal(TypedDict):
    """An entry of `status.internal.removals`."""

    memberID: str
    """The ID of the member."""

    state: str
    """ReadReplica for a present member. For a removed one, Surplus if it was a read replica of a
    healthy cluster, Unschedulable if it found no node, or Planned."""

    createdAt: Time
    """The time when the member's PVC was created."""


class LeaderTransfer(TypedDict):
    """The `status.internal.leaderTransfer` of a FaunaCluster."""

    podUID: str
    """The pod of the member that was to become the leader."""

    term: Int64
    """The Raft term before the transfer."""

    time: Time
    """The time of the attempt."""


class Challenge(TypedDict):
    """The `status.internal.challenge` of a FaunaCluster."""

    release: str
    """The release that takes over unless the present one removes this record."""

    time: Time
    """The time of the challenge."""


class PolicyRecord(TypedDict):
    """The `status.internal.policy` of a FaunaCluster."""

    memberImage: str
    """The default image of the members."""

    allowedImages: list[str]
    """The patterns of the images that pods may run."""

    allowedEndpoints: list[str]
    """The patterns of the endpoints that stores may have."""

    maxConcurrentUpgrades: int
    """The number of clusters that restart together after an upgrade of the operator."""

    readsNodes: bool
    """Whether the operator may read Nodes and PersistentVolumes."""


class StoreRecord(TypedDict, total=False):
    """The `status.internal.store` of a FaunaCluster, which the archive controller writes."""

    hash: str
    """A hash of the cluster ID and the storage settings that this record and the recoverable times
    apply to. Both are removed when it changes."""

    baseBackupAttempts: int
    """The number of base backups that the operator has started since the cluster was last
    recoverable. Each one doubles the delay before the next."""

    lastBaseBackupTime: Time
    """The time when the operator last started such a backup."""

    automaticBackupNumber: int
    """The number at the end of the name of the last automatic backup."""

    automaticBackupAttempts: int
    """The number of automatic backups that the operator has started since one last met the recovery
    time target. Each one doubles the delay before the next."""

    lastAutomaticBackupTime: Time
    """The time when the operator last started such a backup."""

    measurements: Object
    """The `status.measurements` of the FaunaBackup from which the recovery time is estimated."""
