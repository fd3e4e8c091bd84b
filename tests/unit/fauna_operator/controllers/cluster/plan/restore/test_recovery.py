"""Tests of the cluster planner's rules that carry out an accepted FaunaRestore."""

from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster.plan.restore.recovery import complete_restore, recover
from fauna_operator.controllers.cluster.plan.restore.survivors import Choice, Wait, select_survivor
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.status.events import event_for_restore
from fauna_operator.model import (
    ClusterIdentity,
    Configuration,
    ConfigurationId,
    Desired,
    Inventory,
    Job,
    MemberResponse,
    Node,
    Observed,
    Peer,
    PersistIdentity,
    Pod,
    Pvc,
    RestoreOrigin,
    RestoreRequest,
    UpdateRestoreStatus,
    Watermark,
)
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.restore import DataLoss
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render import member_pod
from support.k8s.fake_restore import with_consent

ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"
NOW = 1_000.0
DESIRED = Desired.from_resource(
    {
        "metadata": {"name": "orders", "namespace": "shop", "uid": "u1"},
        "spec": {"storage": {"size": "1Gi"}},
    }
)
IDENTITY = ClusterIdentity(ID, 1, 1, 4, bootstrapped=True)
AUTO = {"survivingMember": {"auto": True}}
BACKUP = {"backupRef": {"name": "nightly"}}
STORED = {"storage": {"pvc": {"claimName": "nas"}}, "clusterID": ID, "backupID": "b1"}


def request(spec_source: dict[str, Any], uid: str = "u1", **status: Any) -> RestoreRequest:
    """Return a confirmed restore of the FaunaCluster with this UID."""
    spec = {"source": spec_source, "target": {"inPlace": {"clusterRef": {"name": "orders"}}}}
    metadata = {"name": "back", "namespace": "shop", "uid": "r1", "resourceVersion": "1"}
    full_status = {"phase": "Accepted", "startedAt": "2026-01-01T00:00:00Z", "clusterUID": uid}
    resource = {"metadata": metadata, "spec": spec, "status": {**full_status, **status}}
    return with_consent(RestoreRequest.from_resource(resource), IDENTITY)


def pod(member_id: int, **overrides: Any) -> Pod:
    base = Pod(
        member_id, f"orders-{member_id}", f"p{member_id}", "1", ip="10.0.0.1", node=f"n{member_id}"
    )
    return msgspec.structs.replace(base, **overrides)


def pvc(member_id: int, **overrides: Any) -> Pvc:
    base = Pvc(member_id, f"data-orders-{member_id}", f"c{member_id}", "1", "u1", IDENTITY)
    return msgspec.structs.replace(base, **overrides)


def response(member_id: int, last: int, term: int = 3, **overrides: Any) -> MemberResponse:
    base = MemberResponse("member", ID, 1, member_id, role="follower", last=last, last_term=term)
    return msgspec.structs.replace(base, **overrides)


def view(
    *responses: MemberResponse,
    restore: RestoreRequest | None = None,
    pods: tuple[Pod, ...] = (),
    pvcs: tuple[Pvc, ...] = (),
    identity: ClusterIdentity = IDENTITY,
    **overrides: Any,
) -> View:
    nodes = overrides.pop("nodes", tuple(Node(f"n{n}", ready=True) for n in range(1, 10)))
    found = Observed(
        "1",
        Inventory(pods=pods, pvcs=pvcs, nodes=nodes),
        status={"voters": overrides.pop("voters", 3)},
        status_identity=identity,
        config_map_identity=identity,
        responses={a.member_id: a for a in responses},
        restore_requests=(restore,) if restore else (),
        leaderless_s=overrides.pop("leaderless_s", 60.0),
        **overrides,
    )
    return View(DESIRED, found, NOW, DEFAULT_POLICY)


def action_texts(outcome: Outcome) -> list[str]:
    return [str(action) for action in outcome.actions]


def fencing_request(survivor: int, last: int, source: dict[str, Any] = AUTO) -> RestoreRequest:
    return request(
        source,
        phase="Fencing",
        message="stopping the other members",
        survivor=f"orders-{survivor}",
        member=survivor,
        oldClusterID=ID,
        newClusterID=ID,
        oldIncarnation=1,
        newIncarnation=2,
        restoredIndex=last,
    )


LEADING = response(
    2,
    9,
    role="leader",
    configuration=Configuration(ConfigurationId(1, 3, 1), (Peer(2, ""),)),
)


@pytest.mark.parametrize("phase", ["Accepted", "Fencing"])
def test_recovery_fails_if_a_leader_exists(phase: str) -> None:
    restore = request(AUTO) if phase == "Accepted" else fencing_request(1, 9)
    role_id = view(LEADING, restore=restore).role.confirmation_code
    restore = with_consent(restore, IDENTITY, role_id=role_id)

    outcome = recover(
        view(response(1, 9), LEADING, restore=restore, pods=(pod(1),), pvcs=(pvc(1),))
    )

    assert [
        (
            "report back Failed: member 2 is the leader and has a quorum, "
            "so there is nothing to recover"
        )
    ] == action_texts(outcome)


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (
            {"leaderless_s": 3.0},
            "the cluster has had no leader for less than 15 s; an election may be in progress",
        ),
        ({"voters": 5, "pods": (pod(1), pod(2), pod(3), pod(4))}, "members [2, 3, 4] do not"),
        ({"pvcs": (pvc(1), pvc(2))}, "members [2] do not respond, but their volumes"),
    ],
)
def test_recovery_waits_until_quorum_loss_is_certain(
    overrides: dict[str, Any], message: str
) -> None:
    """An election may be running, or unreachable members may form a majority or have more data."""
    given = {"pods": (pod(1),), "pvcs": (pvc(1),), **overrides}

    outcome = recover(view(response(1, 9), restore=request(AUTO), **given))

    (line,) = action_texts(outcome)
    assert line.startswith(f"report back Accepted: {message}")


@pytest.mark.parametrize(
    ("silent_ms", "proceeds"), [((20_000, 16_000), True), ((20_000, 0), False)]
)
def test_restarted_operator_uses_leaderless_time_reported_by_members(
    silent_ms: tuple[int, int], *, proceeds: bool
) -> None:
    """The member with the most recent leader contact decides."""
    responses = [response(n, 9, leader_silent_ms=ms) for n, ms in enumerate(silent_ms, 1)]
    found = view(
        *responses,
        restore=request(AUTO),
        pods=(pod(1), pod(2)),
        pvcs=(pvc(1), pvc(2)),
        voters=5,
        leaderless_s=0.0,
    )

    (line,) = action_texts(recover(found))
    assert proceeds == line.startswith("report back Fencing")


@pytest.mark.parametrize(
    ("last", "term", "is_newer"), [(12, 3, True), (5, 4, True), (9, 3, False), (12, 2, False)]
)
def test_recovery_passes_over_a_member_without_state_and_reports_its_entries(
    last: int, term: int, is_newer: bool
) -> None:
    found = view(
        response(1, 9, 3, txn_ts=60_000_000),
        response(2, last, term, serving="no_state"),
        restore=request(AUTO),
        pods=(pod(1), pod(2)),
        pvcs=(pvc(1), pvc(2)),
    )

    (action,) = recover(found).actions

    assert isinstance(action, UpdateRestoreStatus)
    assert 1 == action.status.member
    assert DataLoss.between(60_000_000, NOW) == action.status.possible_data_loss
    assert is_newer == (f"{term}/{last} versus 3/9" in "".join(action.status.warnings))
    assert is_newer == len(action.status.warnings)


def test_recovery_waits_while_member_follows_unreachable_leader() -> None:
    follower = response(1, 9, leader=Peer(2, ""))

    outcome = recover(view(follower, restore=request(AUTO), pods=(pod(1), pod(2)), pvcs=(pvc(1),)))

    assert ["report back Accepted: member 1 still follows member 2"] == action_texts(outcome)


def test_waiting_recovery_does_not_block_other_rules() -> None:
    """Missing pods must be recreated so that their members can be queried."""
    message = "members [2] do not respond, but their volumes may hold newer data"

    outcome = recover(
        view(
            response(1, 9),
            restore=request(AUTO, message=message),
            pods=(pod(1),),
            pvcs=(pvc(1), pvc(2)),
        )
    )

    assert ["Waiting"] == [blocked.reason for blocked in outcome.blocked]
    assert not outcome.blocked[0].final


@pytest.mark.parametrize("pods", [(), (pod(2, node="", unschedulable="volume node affinity"),)])
@pytest.mark.parametrize(
    ("pinned_to", "other_nodes", "waits"),
    [
        (("h2",), (Node("n2", ready=False, hostname="h2", out_of_service=True),), False),
        (("h2",), (), False),
        (("h2",), (Node("n2", ready=False, hostname="h2"),), True),
        (("n2",), (Node("n2", ready=True, cordoned=True),), True),
        (("n1", "n2"), (Node("n2", ready=False, out_of_service=True),), True),
        (None, (Node("n2", ready=False, out_of_service=True),), True),
        (("h2",), None, True),
    ],
)
def test_recovery_waits_for_a_volume_unless_all_its_nodes_are_fenced(
    pods: tuple[Pod, ...],
    pinned_to: tuple[str, ...] | None,
    other_nodes: tuple[Node, ...] | None,
    waits: bool,
) -> None:
    """`other_nodes` is None if the operator may not read nodes."""
    restore = request(AUTO)
    found = view(
        response(1, 9),
        restore=restore,
        pods=(pod(1), *pods),
        pvcs=(pvc(1), pvc(2, nodes=pinned_to)),
        nodes=None if other_nodes is None else (Node("n1", ready=True), *other_nodes),
    )

    assert isinstance(select_survivor(found, restore), Wait if waits else Choice)


@pytest.mark.parametrize(
    ("responses", "survivor"),
    [
        ([(1, 9, 3), (2, 8, 3)], 1),
        ([(1, 9, 3), (2, 5, 4)], 2),
        ([(1, 9, 3), (2, 9, 3)], 1),
    ],
)
def test_survivor_has_highest_last_term_and_index(
    responses: list[tuple[int, int, int]], survivor: int
) -> None:
    found = [response(member_id, last, term) for member_id, last, term in responses]

    outcome = recover(
        view(
            *found,
            restore=request(AUTO),
            pods=(pod(1), pod(2)),
            pvcs=(pvc(1), pvc(2)),
            watermarks={1: Watermark(9, 0, 900.0), 3: Watermark(30, 5_000_000, 950.0)},
        )
    )

    (report,) = outcome.actions
    status: Any = report.status  # type: ignore[union-attr]
    assert (f"orders-{survivor}", survivor, 1, 2) == (
        status.survivor,
        status.member,
        status.old_incarnation,
        status.new_incarnation,
    )
    loss = status.possible_data_loss
    assert ("1970-01-01T00:00:00Z", "1970-01-01T00:16:40Z") == (loss.after, loss.until)
    assert 5_000_000 + 110 * 1_000_000 == status.min_timestamp_micros


def test_named_survivor_is_rejected_if_another_member_has_more_entries() -> None:
    outcome = recover(
        view(
            response(1, 9),
            response(2, 8),
            restore=request({"survivingMember": {"name": "orders-2"}}),
            pods=(pod(1), pod(2)),
            pvcs=(pvc(1), pvc(2)),
        )
    )

    assert [
        (
            "report back Failed: member 1 has a newer log than orders-2 "
            "(last term/index 3/9 versus 3/8); recover from that member instead"
        )
    ] == (action_texts(outcome))


@pytest.mark.parametrize(
    ("uid", "message"), [("u2", "FaunaCluster orders was deleted and created again")]
)
def test_wrong_cluster_uid_is_rejected(uid: str, message: str) -> None:
    """The cluster controller repeats the restore controller's check."""
    outcome = recover(view(response(1, 9), restore=request(AUTO, uid=uid), pvcs=(pvc(1),)))

    assert [f"report back Failed: {message}"] == action_texts(outcome)


@pytest.mark.parametrize(
    ("member_id", "last", "txn_s", "phase"),
    [(1, 9, 50, "Fencing"), (1, 9, 40, "Fencing"), (2, 9, 50, "Fencing"), (2, 8, 40, "Failed")],
)
def test_survivor_must_be_within_the_confirmed_loss(
    member_id: int, last: int, txn_s: int, phase: str
) -> None:
    offered = request(AUTO, member=1, restoredIndex=9)
    restore = with_consent(offered, IDENTITY, Loss("1970-01-01T00:00:50Z"))
    survivor = response(member_id, last, txn_ts=txn_s * 1_000_000)

    outcome = recover(
        view(survivor, restore=restore, pods=(pod(member_id),), pvcs=(pvc(member_id),))
    )

    assert action_texts(outcome)[0].startswith(f"report back {phase}")


def test_dry_run_reports_survivor_and_data_loss_without_confirmation() -> None:
    restore = request(AUTO)
    spec = msgspec.structs.replace(restore.spec, confirm="", dry_run=True)
    dry_run = msgspec.structs.replace(restore, spec=spec)

    outcome = recover(
        view(
            response(1, 9),
            restore=dry_run,
            pods=(pod(1),),
            pvcs=(pvc(1),),
            watermarks={2: Watermark(12, 0, 9.0)},
        )
    )

    assert [
        (
            "report back Completed: would recover from member 1 at log index 9; "
            "any writes between 1970-01-01T00:00:00Z and 1970-01-01T00:16:40Z would be lost"
        )
    ] == action_texts(outcome)


def test_fencing_deletes_all_pods_except_the_survivor() -> None:
    outcome = recover(
        view(
            response(1, 9),
            response(2, 8),
            restore=fencing_request(1, 9),
            pods=(pod(1), pod(2), pod(3)),
            pvcs=(pvc(1), pvc(2)),
        )
    )

    assert [
        "delete Pod orders-2 (FaunaRestore back)",
        "delete Pod orders-3 (FaunaRestore back)",
    ] == action_texts(outcome)


TERMINATING = pod(2, deleting=True)


@pytest.mark.parametrize(
    ("nodes", "missing_s", "fenced"),
    [
        (tuple(Node(f"n{n}", ready=n != 2) for n in (1, 2, 3)), 0, False),
        (None, 0, False),
        (tuple(Node(f"n{n}", ready=True, out_of_service=n == 2) for n in (1, 2, 3)), 0, True),
        (tuple(Node(f"n{n}", ready=True) for n in (1, 3)), 59, False),
        (tuple(Node(f"n{n}", ready=True) for n in (1, 3)), 61, True),
    ],
    ids=["not ready", "not known", "out of service", "just deleted", "gone"],
)
def test_terminating_pod_is_fenced_only_if_node_is_gone_or_out_of_service(
    nodes: tuple[Node, ...] | None, missing_s: float, *, fenced: bool
) -> None:
    outcome = recover(
        view(
            response(1, 9),
            restore=fencing_request(1, 9),
            pods=(pod(1), TERMINATING),
            pvcs=(pvc(1),),
            nodes=nodes,
            node_missing_s={"n2": missing_s},
        )
    )

    if fenced:
        identity = outcome.actions[0]
        assert isinstance(identity, PersistIdentity)
        assert 2 == identity.identity.incarnation
        assert (
            RestoreOrigin("back", "r1", 1, 1, from_survivor=True)
            == identity.identity.restore_origin
        )
    else:
        (line,) = action_texts(outcome)
        assert line.startswith("report back Fencing: orders-2 may still be running")


def test_late_member_with_more_entries_replaces_survivor() -> None:
    """If the request names the survivor, it fails instead."""
    overrides: dict[str, Any] = {"pods": (pod(1), pod(3)), "pvcs": (pvc(1), pvc(3))}
    named = {"survivingMember": {"name": "orders-1"}}

    auto = recover(
        view(response(1, 9), response(3, 12), restore=fencing_request(1, 9), **overrides)
    )
    refused = recover(
        view(response(1, 9), response(3, 12), restore=fencing_request(1, 9, named), **overrides)
    )

    assert "orders-3" == auto.actions[0].status.survivor  # type: ignore[union-attr]
    assert action_texts(refused)[0].startswith(
        "report back Failed: member 3 has a newer log than orders-1"
    )


def test_recovery_fails_if_survivor_volume_is_lost_during_fencing() -> None:
    outcome = recover(view(restore=fencing_request(1, 9), pods=(), pvcs=(pvc(2),)))

    assert [
        "report back Failed: the volume of the selected survivor, member 1, is no longer available"
    ] == (action_texts(outcome))


RECOVERING = msgspec.structs.replace(
    IDENTITY, incarnation=2, restore_origin=RestoreOrigin("back", "r1", 1, 1, from_survivor=True)
)


def test_new_incarnation_deletes_old_pods_and_quarantines_other_volumes() -> None:
    """The quarantine has no expiry."""
    old = view(pods=(pod(1), pod(3)), pvcs=(pvc(1), pvc(3)), identity=RECOVERING)
    gone = view(pods=(), pvcs=(pvc(1), pvc(3)), identity=RECOVERING)
    alone = view(pods=(), pvcs=(pvc(1), pvc(3, quarantined=True)), identity=RECOVERING)

    assert [
        "delete Pod orders-1 (superseded incarnation 1)",
        "delete Pod orders-3 (superseded incarnation 1)",
    ] == action_texts(recover(old))
    assert ["annotate PersistentVolumeClaim data-orders-3 (superseded incarnation 1)"] == (
        action_texts(recover(gone))
    )
    assert {} == recover(gone).actions[0].annotations  # type: ignore[union-attr]
    assert NOTHING == recover(alone)


def test_only_survivor_gets_recover_single_until_restore_completes() -> None:
    done = msgspec.structs.replace(RECOVERING.restore_origin, completed=True)  # type: ignore[type-var]
    later = msgspec.structs.replace(RECOVERING, restore_origin=done)

    flags = [
        list(member_pod(DESIRED, identity, member_id)["spec"]["containers"][0]["args"])
        for identity, member_id in ((RECOVERING, 1), (RECOVERING, 2), (later, 1))
    ]

    assert [
        "--recover-single",
        "--from-incarnation=1",
        "--to-incarnation=2",
        "--min-timestamp=0",
    ] == (flags[0][-4:])
    assert [False, False] == ["--recover-single" in args for args in flags[1:]]


def test_restore_completes_when_new_incarnation_has_a_leader() -> None:
    """The restore annotation is first removed from the PVC."""
    leader = response(
        1,
        9,
        incarnation=2,
        role="leader",
        configuration=Configuration(ConfigurationId(2, 4, 10), (Peer(1, "", "n1"),)),
    )

    marked = complete_restore(view(leader, pvcs=(pvc(1, restore="r1"),), identity=RECOVERING))
    done = complete_restore(view(leader, pvcs=(pvc(1),), identity=RECOVERING))

    unmarking = "annotate PersistentVolumeClaim data-orders-1 (restored)"
    assert [unmarking, *action_texts(done)[:-1]] == action_texts(marked)
    assert done.actions[0].identity.restore_origin.completed  # type: ignore[union-attr]


RESTORING = request(
    BACKUP,
    phase="Restoring",
    message="restoring the backup to a new volume",
    member=4,
    oldIncarnation=1,
    newIncarnation=2,
    minTimestampMicros=77,
    source=STORED,
)
COMPLETED_JOB = Job(
    "back-restore", "j1", "1", "c4", "Complete", "", {"index": 20, "txn_ts": 5, "term": 2}
)
ID_RESERVED = msgspec.structs.replace(IDENTITY, next_member_id=5)
FENCING_WITH_PVC: dict[str, Any] = {
    "restore": request(BACKUP, phase="Fencing", member=4, source=STORED),
    "identity": ID_RESERVED,
    "pods": (pod(1), pod(2)),
    "pvcs": (pvc(1), pvc(2), pvc(4, restore="r1")),
}


@pytest.mark.parametrize(
    ("given", "lines"),
    [
        ({"restore": request(BACKUP)}, ["report back Fencing: stopping the members"]),
        (
            {"restore": request(BACKUP, phase="Fencing"), "pods": (pod(1), pod(2))},
            ["report back Fencing: ", "persist identity (bootstrapped, next member ID 5)"],
        ),
        (FENCING_WITH_PVC, ["create Job back-restore"]),
        (
            FENCING_WITH_PVC | {"jobs": (COMPLETED_JOB,)},
            [
                "delete Pod orders-1 (FaunaRestore back)",
                "delete Pod orders-2 (FaunaRestore back)",
            ],
        ),
        (
            {"restore": request(BACKUP, phase="Fencing")},
            ["report back Restoring: restoring the backup to a new volume"],
        ),
        ({"restore": RESTORING}, ["persist identity (bootstrapped, next member ID 5)"]),
        (
            {"restore": RESTORING, "identity": ID_RESERVED, "pvcs": (pvc(1),)},
            ["create PersistentVolumeClaim data-orders-4"],
        ),
        (
            {"restore": RESTORING, "identity": ID_RESERVED, "pvcs": (pvc(1), pvc(4, restore="r1"))},
            ["create Job back-restore"],
        ),
        (
            {
                "restore": RESTORING,
                "identity": ID_RESERVED,
                "pvcs": (pvc(1), pvc(4, restore="r1")),
                "jobs": (msgspec.structs.replace(COMPLETED_JOB, pvc_uid="c9"),),
            },
            ["delete Job back-restore (it targets a different PVC)"],
        ),
        (
            {
                "restore": RESTORING,
                "identity": ID_RESERVED,
                "pvcs": (pvc(1), pvc(4, restore="r1")),
                "jobs": (
                    msgspec.structs.replace(COMPLETED_JOB, state="Failed", message="corrupt: x"),
                ),
            },
            ["report back Failed: Job back-restore failed: corrupt: x"],
        ),
        (
            {
                "restore": RESTORING,
                "identity": ID_RESERVED,
                "pvcs": (pvc(1), pvc(4, restore="r1")),
                "jobs": (COMPLETED_JOB,),
            },
            [
                "report back Restoring: the backup has been restored to the volume",
                "persist identity (bootstrapped, next member ID 7)",
                "create ConfigMap orders-identity",
                "annotate PersistentVolumeClaim data-orders-1 (identity)",
                "annotate PersistentVolumeClaim data-orders-4 (identity)",
            ],
        ),
        (
            {"identity": ID_RESERVED, "pvcs": (pvc(1), pvc(4, restore="r0"))},
            ["annotate PersistentVolumeClaim data-orders-4 (its restore was cancelled)"],
        ),
    ],
)
def test_in_place_restore_steps(given: dict[str, Any], lines: list[str]) -> None:
    """Reserve a member ID, create the Job, stop all members and persist the incarnation."""
    assert lines == action_texts(recover(view(**given)))


def test_members_of_a_restore_do_not_get_their_own_grace_period() -> None:
    actions = recover(view(**FENCING_WITH_PVC, jobs=(COMPLETED_JOB,))).actions

    assert [3, 3] == [each.grace_s for each in actions]  # type: ignore[union-attr]


def test_reported_loss_extends_to_a_cluster_time_that_is_ahead() -> None:
    given = view(
        restore=RESTORING,
        identity=ID_RESERVED,
        pvcs=(pvc(1), pvc(4, restore="r1")),
        jobs=(COMPLETED_JOB,),
        watermarks={1: Watermark(9, int((NOW + 70) * 1e6), NOW)},
    )

    status = recover(given).actions[0].status  # type: ignore[union-attr]

    assert DataLoss.between(0, NOW + 70).until == status.possible_data_loss.until


def test_in_place_restore_records_restored_member_as_origin() -> None:
    given = view(
        restore=RESTORING,
        identity=ID_RESERVED,
        pvcs=(pvc(1), pvc(4, restore="r1")),
        jobs=(COMPLETED_JOB,),
    )

    identity = recover(given).actions[1].identity  # type: ignore[union-attr]

    assert (2, RestoreOrigin("back", "r1", 4, 1, from_survivor=False, min_timestamp_micros=77)) == (
        identity.incarnation,
        identity.restore_origin,
    )


def test_request_from_earlier_incarnation_fails() -> None:
    later = msgspec.structs.replace(
        ID_RESERVED,
        incarnation=3,
        restore_origin=RestoreOrigin("other", "r9", 2, 2, from_survivor=True, completed=True),
    )

    outcome = recover(view(restore=RESTORING, identity=later, pvcs=(pvc(1),)))

    assert ["report back Failed: another restore has moved the cluster to incarnation 3"] == (
        action_texts(outcome)
    )


def test_restore_start_and_failure_produce_events() -> None:
    inventory: dict[str, Any] = {"pods": (pod(1),), "pvcs": (pvc(1),)}
    started = recover(view(restore=request(BACKUP))).actions[0]
    refused = recover(view(response(1, 9), LEADING, restore=request(AUTO), **inventory)).actions[0]
    waiting = recover(view(response(1, 9), restore=request(AUTO), leaderless_s=1.0)).actions[0]
    assert isinstance(started, UpdateRestoreStatus)
    assert isinstance(refused, UpdateRestoreStatus)
    assert isinstance(waiting, UpdateRestoreStatus)

    events = [event_for_restore(action) for action in (started, refused, waiting)]

    assert ["RestoreStarted", "RestoreFailed", None] == [n and n.reason for n in events]
