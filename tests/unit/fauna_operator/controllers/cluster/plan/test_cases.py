"""Table-driven tests of the cluster planner.

Each case in `../cases/*.yaml` describes a state and the expected plan. Anything that a case omits
is healthy. The main keys are:

- `pods`, `pvcs`: member IDs, or mappings of the fields that differ from a healthy object.
- `voters`, `learners`: the committed configuration, reported by `leader` (by default the first
  voter).
- `unreachable`, `behind`, `waiting`: members that do not respond, have not caught up, or have an
  empty data directory. Their Ready pods have already left the client Services.
- `silent`: members that respond to the leader but not to the operator.
- `identity`, `map`: overrides of the cluster identity in the status and in the ConfigMap.
- `*_s`: durations in seconds, by member ID.
- `ca`: "none", or the fields of the CA Secret that differ. `left_days` is its remaining life.
  Certificates follow it, except in the Secrets `outdated_secrets` and on the members `not_loaded`.
- `archiver`: the fields of a pod that mounts a client certificate.
- `standby`, `promotion`: the leader's records.
- `templates`: the recorded last good and failed pod templates.
- `actions`, `blocked`, `rule`: the expected actions, reasons for waiting, and deciding rule.
- `drain_obstacle`: the expected reason why a member on a drained node is not replaced.
"""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster.plan import plan
from fauna_operator.model import (
    Authorities,
    Certificate,
    ClusterIdentity,
    Configuration,
    ConfigurationId,
    Desired,
    Inventory,
    MemberResponse,
    Node,
    Observed,
    Peer,
    Pod,
    Progress,
    Pvc,
    TemplateHistory,
)
from fauna_operator.model.api.cluster.status import merged
from fauna_operator.model.api.common import as_json
from fauna_operator.model.api.stores import BackupStore, S3Store
from fauna_operator.model.certificates import CertificateUser, LoadedCertificates
from fauna_operator.model.images import ImageRecord, PodFields
from fauna_operator.model.names import REPLACES
from fauna_operator.model.nodes import NodeList
from fauna_operator.model.observed import PromotionRecord, StandbyRecord
from fauna_operator.model.references import Referents
from fauna_operator.model.root_secrets import RootSecret, RootSecretSet, RootSecretState
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render import ca_config_map, disruption_budget, services, template_hash
from fauna_operator.render.network_policy import network_policies
from support.yaml_text import load_yaml

CASES = [
    pytest.param(case, id=case["name"])
    for path in sorted((Path(__file__).parent.parent / "cases").glob("*.yaml"))
    for case in load_yaml(path.read_text())
]
_SECRET = RootSecret("a-root-secret-4kP9zQ7m")
ROOT_SECRET = RootSecretState(exists=True, requested=_SECRET, stored=RootSecretSet(1, (_SECRET,)))
NOW = 1000.0
ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"


@pytest.mark.sampled(16)
@pytest.mark.parametrize("case", CASES)
def test_plan_matches_case(case: dict[str, Any]) -> None:
    desired = build_desired(case)
    observed = build_observed(case, desired)

    actual = plan(desired, observed, NOW, DEFAULT_POLICY)

    names = hashes(desired)
    expected = [_substitute(text, names) for text in case.get("actions", [])]
    assert expected == [str(action) for action in actual.actions]
    assert case.get("blocked", []) == [blocked.reason for blocked in actual.blocked]
    assert case.get("rule", actual.rule) == actual.rule
    assert case.get("drain_obstacle", "") == actual.drain_obstacle


@pytest.mark.parametrize(("replicas", "replaced"), [(3, "3"), (4, None)])
def test_restarted_operator_keeps_the_replacement_of_an_absent_voter(
    replicas: int, replaced: str | None
) -> None:
    """The operator has added member 4, and has then forgotten how long member 3 was away."""
    members = {"pvcs": [1, 2, 3], "pods": [1, 2, {"member_id": 3, "ready": False}]}
    raft = {"voters": [1, 2, 3], "learners": [4], "behind": [4], "unreachable": [3]}
    case = {"spec": {"replicas": replicas}, "identity": {"nextMemberID": 5}, **members, **raft}
    desired = build_desired(case)

    (action,) = plan(desired, build_observed(case, desired), NOW, DEFAULT_POLICY).actions

    assert replaced == action.manifest["metadata"]["annotations"].get(REPLACES)


def hashes(desired: Desired) -> dict[str, str]:
    """Return the placeholders HASH (the desired template) and GOOD (the previous one)."""
    return {"HASH": template_hash(desired), "GOOD": template_hash(with_previous_image(desired))}


def with_previous_image(desired: Desired) -> Desired:
    image = msgspec.structs.replace(desired.spec.image, tag="before")
    spec = msgspec.structs.replace(desired.spec, image=image)
    return msgspec.structs.replace(desired, spec=spec)


def _substitute(text: str, names: dict[str, str]) -> str:
    for name, value in names.items():
        text = text.replace(name, value)
    return text


def build_desired(case: dict[str, Any]) -> Desired:
    metadata = {"name": "orders", "namespace": "default", "uid": "u1", "generation": 1}
    if case.get("deleting"):
        metadata["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    spec = {"storage": {"size": "1Gi"}, **case.get("spec", {})}
    given = case.get("status", {})
    role = {"role": given.get("role"), "internal": {"accepted": given.get("accepted", {})}}
    resource = {"metadata": metadata, "spec": spec, "status": role}
    stores = {name: BackupStore(s3=S3Store(name)) for name in ("east", "own")}
    return Desired.from_resource(resource, referents=Referents(stores))


def build_observed(case: dict[str, Any], desired: Desired) -> Observed:
    is_empty = set(case) <= {"name", "actions", "rule"}
    identity = (
        None if is_empty and case["actions"][:1] != [] else _identity(case.get("identity", {}))
    )
    stored = identity if "map" not in case else _identity(case["map"])
    return Observed(
        resource_version="1",
        inventory=_inventory(case, desired, identity if identity is not None else stored),
        status_identity=identity,
        config_map_identity=stored,
        config_map_version="1" if stored else "",
        responses={k: v for k, v in _responses(case).items() if k not in case.get("silent", ())},
        query_errors=dict.fromkeys(case.get("unreachable", []), "no response"),
        learner_stalled_s=case.get("learner_stalled_s", {}),
        no_contact_s=case.get("no_contact_s", {}),
        node_gone_s=case.get("node_gone_s", {}),
        node_missing_s=case.get("node_missing_s", {}),
        ready_s={f"p{member_id}": 1000.0 for member_id in range(20)}
        | {f"p{member_id}": s for member_id, s in case.get("ready_s", {}).items()},
        unready_s={f"p{member_id}": s for member_id, s in case.get("unready_s", {}).items()},
        since_leader_s=case.get("since_leader_s"),
        leaderless_s=case.get("leaderless_s", 0.0),
        status=_status(case, desired),
        new_cluster_id=ID,
        replay_gap_s=case.get("replay_gap_s", 0.0),
        archived_index=case.get("archived_index", 0),
    )


def _status(case: dict[str, Any], desired: Desired) -> Any:
    """Return the status of a cluster in which the images of the spec are proven."""
    images = as_json(ImageRecord(PodFields.of(desired.spec)))
    return merged({"internal": {"images": images}}, case.get("status", {}))


def _identity(given: Any) -> ClusterIdentity | None:
    if given == "none":
        return None
    base = {
        "clusterID": ID,
        "incarnation": 1,
        "bootstrapMemberID": 1,
        "nextMemberID": 4,
        "bootstrapped": True,
    }
    return msgspec.convert(base | given, ClusterIdentity)


def _inventory(
    case: dict[str, Any], desired: Desired, identity: ClusterIdentity | None
) -> Inventory:
    objects_exist = case.get("objects") != "none"
    voters = len(case.get("voters", [])) or desired.spec.voters
    promotable = set(case.get("learners", [])) - set(case.get("behind", []))
    coming = voters + len(promotable) if case.get("open", True) else desired.spec.voters
    voters = case.get("budget") or max(voters, min(coming, desired.spec.voters))
    pods = tuple(_pod(given, case, desired) for given in case.get("pods", []))
    current = [pod for pod in pods if pod.ready and pod.template_hash == template_hash(desired)]
    readers = {pod.member_id for pod in current if pod.role == "learner"}
    in_contact = set(case.get("learners", [])) - {
        *case.get("unreachable", []),
        *case.get("waiting", []),
    }
    has_readers = bool(desired.spec.read_replicas and readers & in_contact)
    manifests = (
        *services(desired, read_replicas_only=has_readers),
        disruption_budget(desired, voters),
        ca_config_map(desired, case.get("published_ca", "PEM")),
        *filter(None, network_policies(desired, DEFAULT_POLICY.namespace).values()),
    )
    role = case.get("archiver", {}).get("role", "backup")
    expiry_times = dict.fromkeys(range(1, 20), NOW + 60 * 86400)
    expiry_times |= dict.fromkeys(case.get("expiring", []), NOW + 5 * 86400)
    nodes = tuple(_node(n, given) for n, given in enumerate(case.get("nodes", [True])))
    return Inventory(
        pods=pods,
        pvcs=tuple(_pvc(given, case, identity) for given in case.get("pvcs", [])),
        objects={f"{m['kind']}/{m['metadata']['name']}": m for m in manifests}
        if "objects" not in case
        else {},
        certificates={
            member_id: _certificate(
                case, member_id, desired.certificate_hosts(member_id), not_after
            )
            for member_id, not_after in expiry_times.items()
            if objects_exist
        },
        client_certificates={role: _certificate(case, role, (), 0)} if "archiver" in case else {},
        certificate_users=_certificate_users(case, pods),
        ca=_ca(case) if objects_exist and case.get("ca") != "none" else None,
        outdated_key_secrets=tuple(case.get("outdated_key_secrets", ())),
        root_secret=ROOT_SECRET
        if objects_exist and case.get("root_secret", True)
        else RootSecretState(),
        server_secret_error=case.get("server_secret_error", ""),
        nodes=nodes,
        node_list=NodeList.of(nodes),
        templates=_templates(case, desired),
    )


def _ca(case: dict[str, Any]) -> Authorities:
    given = dict(case["ca"]) if isinstance(case.get("ca"), dict) else {}
    signer, trusted = {
        "": ("old", ("old",)),
        "Trusting": ("old", ("old", "new")),
        "Reissuing": ("new", ("old", "new")),
        "Dropping": ("new", ("new",)),
    }[given.get("phase", "")]
    if "published_days_ago" in given:
        given["published_at"] = NOW - given.pop("published_days_ago") * 86400
    return Authorities(signer, NOW + given.pop("left_days", 3000) * 86400, trusted, "PEM", **given)


def _certificate(
    case: dict[str, Any], holder: int | str, hosts: tuple[str, ...], not_after: float
) -> Certificate:
    ca, hosts = _ca(case), hosts[: case.get("certificate_hosts")]
    if holder in case.get("outdated_secrets", ()):
        return Certificate(ID, hosts, not_after, "earlier", "old", ("old",))
    return Certificate(ID, hosts, not_after, "current", ca.signer, ca.trusted)


def _certificate_users(case: dict[str, Any], pods: tuple[Pod, ...]) -> tuple[CertificateUser, ...]:
    refreshed = dict.fromkeys(case.get("refreshed", ()), "current")
    users = [
        CertificateUser(pod.name, pod.uid, "1", pod.member_id, refreshed.get(pod.member_id, ""))
        for pod in pods
        if pod.phase == "Running"
    ]
    if "archiver" in case:
        users.append(CertificateUser("orders-archive", "a", "1", **case["archiver"]))
    return tuple(users)


def _node(number: int, given: Any) -> Node:
    overrides = given if isinstance(given, dict) else {"ready": given}
    zone = {"topology.kubernetes.io/zone": overrides["zone"]} if "zone" in overrides else {}
    labels = zone | overrides.get("labels", {})
    base = {"name": str(number), "ready": True}
    return msgspec.convert({**base, **overrides, "labels": labels}, Node)


def _templates(case: dict[str, Any], desired: Desired) -> TemplateHistory:
    """Build the template history. By default the desired template is the last good one."""
    names = hashes(desired)
    given = {k: _substitute(v, names) for k, v in case.get("templates", {"good": "HASH"}).items()}
    spec = with_previous_image(desired).spec if given.get("good") == names["GOOD"] else desired.spec
    return TemplateHistory(spec=spec, **given)


def _pod(given: Any, case: dict[str, Any], desired: Desired) -> Pod:
    overrides = given if isinstance(given, dict) else {"member_id": given}
    member_id = overrides["member_id"]
    role = "voter" if member_id in case.get("voters", []) else "learner"
    leader = _responses(case).get(_leader(case))
    is_missing = leader is not None and member_id in leader.missing_member_ids
    base = {
        "serving": "false" if is_missing and overrides.get("ready", True) else "true",
        "name": desired.member(member_id),
        "uid": f"p{member_id}",
        "resource_version": "1",
        "ready": True,
        "ip": "10.0.0.1",
        "role": "leader" if member_id == _leader(case) else role,
        "template_hash": template_hash(desired),
    }
    if "template_hash" in overrides:
        overrides = {
            **overrides,
            "template_hash": _substitute(overrides["template_hash"], hashes(desired)),
        }
    return msgspec.convert(base | overrides, Pod)


def _pvc(given: Any, case: dict[str, Any], identity: ClusterIdentity | None) -> Pvc:
    overrides = given if isinstance(given, dict) else {"member_id": given}
    base = {
        "name": f"data-orders-{overrides['member_id']}",
        "uid": f"c{overrides['member_id']}",
        "resource_version": "1",
        "cluster_uid": case.get("pvc_cluster_uid", "u1"),
        "size": "1Gi",
        "nonce": f"n{overrides['member_id']}",
    }
    return msgspec.structs.replace(msgspec.convert(base | overrides, Pvc), identity=identity)


def _leader(case: dict[str, Any]) -> int:
    return int(case.get("leader", (case.get("voters") or [0])[0]))


def _responses(case: dict[str, Any]) -> dict[int, MemberResponse]:
    waiting, unreachable = case.get("waiting", []), case.get("unreachable", [])
    voters, learners = case.get("voters", []), case.get("learners", [])
    given = {pod["member_id"] if isinstance(pod, dict) else pod for pod in case.get("pods", [])}
    cluster_id = case.get("reported_cluster_id", ID)
    responses = {
        member_id: MemberResponse("waiting", cluster_id, 1, member_id) for member_id in waiting
    }
    for member_id in (*voters, *learners):
        if member_id in given and member_id not in (*waiting, *unreachable):
            loaded = "earlier" if member_id in case.get("not_loaded", ()) else "current"
            responses[member_id] = MemberResponse(
                "member",
                cluster_id,
                1,
                member_id,
                nonce=f"n{member_id}",
                serving="catching_up" if member_id in case.get("behind", ()) else "serving",
                certificates=LoadedCertificates(loaded, _ca(case).trusted),
            )
    leader = _leader(case)
    if leader in responses and leader not in waiting:
        responses[leader] = msgspec.structs.replace(
            responses[leader],
            role="leader",
            open=case.get("open", True),
            standby=msgspec.convert(case.get("standby"), StandbyRecord | None),
            promotion=msgspec.convert(case.get("promotion"), PromotionRecord | None),
            cluster_feature_level=case.get("feature_level", 1),
            configuration=Configuration(
                ConfigurationId(1, 6, 987),
                tuple(Peer(member_id, "", f"n{member_id}") for member_id in voters),
                pending=case.get("pending", False),
                learners=tuple(Peer(member_id, "") for member_id in learners),
                highest_member_id=max(voters + learners),
            ),
            members=tuple(
                Progress(
                    member_id,
                    nonce=f"n{member_id}",
                    match=case.get("match", {}).get(member_id, 100 if member_id in given else 0),
                    last_contact_ms=10
                    if member_id in responses and member_id not in waiting
                    else None,
                    caught_up=member_id not in case.get("behind", []),
                )
                for member_id in (*voters, *learners)
            ),
        )
    return responses
