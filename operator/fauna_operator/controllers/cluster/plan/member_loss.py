"""The evidence that a member is permanently lost: in its PVC, its data directory or its node."""

from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model import Peer
from fauna_operator.model.api.units import seconds
from fauna_operator.model.observed import NODE_GONE_S_MAX

EXIT_IDENTITY = 78  # EX_CONFIG: the data directory is corrupt or has the wrong identity
EMPTY_VOLUME = "its volume is empty"
# The reasons for exit code 78 that mean that the data directory cannot be trusted, either because
# it is damaged or because the peers know a different or newer directory under this member ID. Two
# reasons are left to an administrator: "identity" indicates a misconfiguration, and after
# "conflicting-log" this volume may be the intact one. After "state", the member repairs itself.
CORRUPTION_REASONS = frozenset(
    {
        "chain",
        "checkpoint",
        "diverged",
        "frame",
        "gap",
        "header",
        "identity-file",
        "log",
        "rolled-back",
        "snapshot",
        "tail",
        "wrong-nonce",
    }
)


def loss_reason(view: View, peer: Peer) -> str:
    """Return why a member is permanently lost, or "" if it is not known to be lost."""
    return _pvc_loss(view, peer) or _directory_loss(view, peer) or _node_loss(view, peer)


def lost_voters(view: View) -> list[tuple[Peer, str]]:
    """Return each lost voter with the reason, ordered by member ID."""
    voters = sorted(view.configuration.voters, key=lambda peer: peer.id)
    return [(peer, why) for peer in voters if (why := loss_reason(view, peer))]


def absent_voters(view: View) -> set[int]:
    """Return the IDs of the voters with which the leader has no contact."""
    absent = {peer.id for peer in view.configuration.voters if not view.in_contact(peer.id)}
    return absent - {view.observed.leader.member_id if view.observed.leader else 0}


def _pvc_loss(view: View, peer: Peer) -> str:
    pvc = view.observed.pvc(peer.id)
    if pvc is None:
        return "its PVC no longer exists"
    if pvc.deleting:
        return "its PVC is being deleted"
    if pvc.quarantined and view.observed.pod(peer.id) is None:
        return "its PVC is quarantined"
    if pvc.copied:
        return "its PVC was replaced by one that may hold an older copy"
    return "its PersistentVolume no longer exists" if pvc.phase == "Lost" else ""


def _directory_loss(view: View, peer: Peer) -> str:
    """Detect a data directory that has been emptied, replaced or corrupted."""
    response = view.observed.responses.get(peer.id)
    pod = view.observed.pod(peer.id)
    pvc = view.observed.pvc(peer.id)
    expected_nonce = peer.nonce or (pvc.nonce if pvc is not None else "")
    if response is not None and response.state == "waiting":
        return EMPTY_VOLUME if expected_nonce or peer in view.configuration.voters else ""
    if response is not None and expected_nonce and response.nonce not in (expected_nonce, None):
        return "its volume holds a different data directory"
    stopped = response is None and not view.in_contact(peer.id)
    if stopped and pod is not None and not pod.ready and pod.exit_code == EXIT_IDENTITY:
        return pod.exit_detail or pod.exit_reason if pod.exit_reason in CORRUPTION_REASONS else ""
    return ""


def _node_loss(view: View, peer: Peer) -> str:
    """Detect a missing node or an unreachable member, once the state has lasted long enough."""
    observed = view.observed
    if peer.id in observed.responses:
        return ""
    if observed.node_gone_s.get(peer.id, 0.0) > NODE_GONE_S_MAX:
        return "the node of its volume no longer exists"
    after = view.desired.spec.self_healing.unreachable_after
    no_contact_s = observed.no_contact_s.get(peer.id, 0.0)
    if after and no_contact_s > seconds(after) and not _replacement_would_not_help(view, peer.id):
        return f"it has been unreachable for longer than {after}"
    return ""


def _replacement_would_not_help(view: View, member_id: int) -> bool:
    """Return whether the member is unreachable for an expected or cluster-wide reason."""
    pod = view.observed.pod(member_id)
    pvc = view.observed.pvc(member_id)
    if pod is not None and view.lacks_working_node(pod):
        return False
    if pvc is not None and not pvc.nonce:  # the member has never joined
        return True
    if pod is None or pod.ready:
        return pod is None
    # On a working node, or with a template that may be faulty, a replacement would fail too.
    rolling = view.observed.inventory.templates.good not in ("", view.desired_hash)
    rolling = rolling and not view.staging.reason  # which may last for days
    return bool(pod.node) or (rolling and pod.template_hash == view.desired_hash)
