"""Tests of the restore planner, the restore Jobs and the FaunaRestore CRD.

The planner covers the phases before the cluster controller takes over the restore.
"""

import json
from pathlib import Path
from typing import Any, get_args

import msgspec
import pytest

from fauna_operator.controllers.restore.model import Observation, Step, TargetCluster
from fauna_operator.controllers.restore.plan import plan
from fauna_operator.model import ClusterIdentity, Desired, Job, RestoreOrigin, RestoreRequest
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.markers import INTERNAL
from fauna_operator.model.api.restore import RestoreSpec
from fauna_operator.model.api.sources import ExternalBackup
from fauna_operator.model.api.stores import BackupStore, S3Credentials, S3Store
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import Backup
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render import member_pod
from fauna_operator.render.restores import RestoreJobSpec, restore_job, trial_job
from support.command_lines import problem
from support.k8s.stores import store_ref
from support.yaml_text import load_yaml

ROOT = Path(__file__).parents[5]
ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"
STORED = {"pvc": {"claimName": "nas"}}
EXTERNAL = {"storeRef": store_ref(STORED), "clusterID": ID, "backupID": "b1"}
RESOLVED = {"storage": STORED, "clusterID": ID, "backupID": "b1"}
NAMED = {"backupRef": {"name": "nightly"}}
IN_PLACE = {"inPlace": {"clusterRef": {"name": "orders"}}}
NO_SAFETY_BACKUP = {"inPlace": {"clusterRef": {"name": "orders"}, "safetyBackup": False}}
COPY = {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}}}}
BOOTSTRAP = {"source": EXTERNAL, "timeout": "12h"}


def request(source: Any, target: Any, status: Any = None, **spec: Any) -> RestoreRequest:
    full_spec = {"source": source, "target": target, **spec}
    metadata = {"name": "back", "namespace": "shop", "uid": "r1", "resourceVersion": "1"}
    metadata["creationTimestamp"] = "2026-01-01T00:00:00Z"
    return RestoreRequest.from_resource(
        {"metadata": metadata, "spec": full_spec, "status": status or {}}
    )


def target(name: str = "orders", bootstrap: Any = None, **status: Any) -> TargetCluster:
    spec = {"storage": {"size": "1Gi"}, **({"bootstrap": bootstrap} if bootstrap else {})}
    metadata = {"name": name, "namespace": "shop", "uid": "u1"}
    desired = Desired.from_resource({"metadata": metadata, "spec": {"storage": {"size": "1Gi"}}})
    return TargetCluster(desired, {"clusterID": ID, **status}, spec)


def backup(**record: Any) -> Backup:
    fields = {"startedAt": "2026-01-01T00:00:00Z", **record}
    status = {"storage": STORED, "clusterID": ID, "backupID": "b1", **fields}
    return Backup.from_resource(
        {
            "metadata": {
                "name": "nightly",
                "namespace": "shop",
                "uid": "b",
                "annotations": {"fauna.dev/restore": "r1"},
                "resourceVersion": "1",
                "creationTimestamp": "2026-01-01T00:00:00Z",
            },
            "spec": {"clusterRef": {"name": "orders"}},
            "status": status,
        }
    )


DONE = backup(completedAt="2026-01-01T01:00:00Z")
FAILED = backup(completedAt="2026-01-01T01:00:00Z", error="disk full")


def describe(step: Step) -> str:
    created = f"{step.create['kind']} {step.create['metadata']['name']}" if step.create else ""
    return created or (f"{step.status.phase}: {step.status.message}" if step.status else "")


ACCEPTED = "Accepted: waiting for the cluster controller to start the restore"
SAFETY_BACKUP = {
    "phase": "SafetyBackup",
    "safetyBackupName": "back-safety",
    "source": RESOLVED,
}
VALIDATING = {"phase": "Validating", "source": RESOLVED}
CREATING = {"phase": "Creating", "source": RESOLVED}
READY = [{"type": "Ready", "status": "True"}]
STUCK = [{"type": "Ready", "status": "False", "reason": "RestoreFailed", "message": "Job: bad"}]
VALIDATION_JOB = Job(
    "back-validate",
    "j",
    "1",
    "r1",
    state="Complete",
    output=json.dumps({"index": 7, "txn_ts": 1_000_000}),
)


def confirmed(in_place: Any, **status: Any) -> RestoreRequest:
    """Return a restore whose consent was offered at the time 1000, and has been given."""
    observed = Observation(target(), validation_job=VALIDATION_JOB)
    offered = plan(
        request(EXTERNAL, in_place, VALIDATING), observed, 1_000.0, DEFAULT_POLICY
    ).status
    assert offered is not None
    assert offered.consent is not None
    return request(EXTERNAL, in_place, {**offered.as_dict, **status}, confirm=offered.consent.code)


@pytest.mark.parametrize(
    ("restore", "observed", "expected"),
    [
        (request(EXTERNAL, IN_PLACE), Observation(), "Pending: FaunaCluster orders not found"),
        (
            request(EXTERNAL, IN_PLACE, {**VALIDATING, "clusterUID": "u2"}),
            Observation(target()),
            "Failed: FaunaCluster orders was deleted and created again",
        ),
        (
            request(EXTERNAL, IN_PLACE, confirm="restore-0123456789"),
            Observation(target()),
            (
                "Failed: spec.confirm is not a code that was issued to this FaunaRestore; create "
                "another one without spec.confirm, and then set it to status.consent.code"
            ),
        ),
        (
            request(EXTERNAL, IN_PLACE),
            Observation(target(), other_restores=("other",)),
            "Pending: waiting for FaunaRestore other",
        ),
        (
            request(NAMED, IN_PLACE),
            Observation(target()),
            "Pending: FaunaBackup nightly not found",
        ),
        (
            request(NAMED, IN_PLACE),
            Observation(target(), backup()),
            "Pending: FaunaBackup nightly is Running",
        ),
        (
            request(NAMED, IN_PLACE),
            Observation(target(), FAILED),
            "Failed: FaunaBackup nightly failed",
        ),
        (
            request(NAMED, IN_PLACE),
            Observation(target(), msgspec.structs.replace(DONE, deleted=1.0)),
            "Failed: FaunaBackup nightly is being deleted",
        ),
        (
            request(NAMED, IN_PLACE),
            Observation(target(), DONE),
            "Validating: Job back-validate is validating the backup",
        ),
        (
            confirmed(IN_PLACE),
            Observation(target()),
            "SafetyBackup: creating FaunaBackup back-safety",
        ),
        (
            confirmed(NO_SAFETY_BACKUP),
            Observation(target()),
            ACCEPTED,
        ),
        (
            request(EXTERNAL, IN_PLACE, VALIDATING),
            Observation(
                target(),
                validation_job=msgspec.structs.replace(
                    VALIDATION_JOB, state="Failed", message="no"
                ),
            ),
            "Failed: Job back-validate failed: no",
        ),
        (
            request(EXTERNAL, IN_PLACE, VALIDATING),
            Observation(
                target(), validation_job=msgspec.structs.replace(VALIDATION_JOB, pvc_uid="r0")
            ),
            (
                "Validating: Job back-validate from an earlier restore with this name still "
                "exists; delete it"
            ),
        ),
        (request({"survivingMember": {"auto": True}}, IN_PLACE), Observation(target()), ACCEPTED),
        (
            request(EXTERNAL, IN_PLACE, SAFETY_BACKUP),
            Observation(target()),
            "FaunaBackup back-safety",
        ),
        (
            request(EXTERNAL, IN_PLACE, SAFETY_BACKUP),
            Observation(target(), safety_backup=FAILED),
            "Failed: FaunaBackup back-safety failed: disk full; safetyBackup: false skips it",
        ),
        (
            request(EXTERNAL, IN_PLACE, SAFETY_BACKUP),
            Observation(target(), safety_backup=DONE),
            ACCEPTED,
        ),
        (
            request(EXTERNAL, IN_PLACE, SAFETY_BACKUP),
            Observation(target(), safety_backup=msgspec.structs.replace(DONE, created=1.0)),
            "Failed: FaunaBackup back-safety is not from this restore; use another restore name",
        ),
        (
            request(EXTERNAL, IN_PLACE, SAFETY_BACKUP),
            Observation(target(), safety_backup=msgspec.structs.replace(DONE, restore="")),
            "Failed: FaunaBackup back-safety is not from this restore; use another restore name",
        ),
        (
            request(EXTERNAL, IN_PLACE, {"phase": "Restoring"}),
            Observation(),
            "Failed: FaunaCluster orders was deleted",
        ),
        (request(EXTERNAL, IN_PLACE, {"phase": "Restoring"}), Observation(target()), ""),
        (
            request(EXTERNAL, IN_PLACE, dryRun=True),
            Observation(target()),
            "Validating: Job back-validate is validating the backup",
        ),
        (request(EXTERNAL, IN_PLACE, VALIDATING), Observation(target()), "Job back-validate"),
        (
            request(EXTERNAL, IN_PLACE, VALIDATING, dryRun=True),
            Observation(
                target(internal={"memberWatermarks": [{"memberID": "1", "index": 9}]}),
                validation_job=VALIDATION_JOB,
            ),
            (
                "Completed: entry 7 would be restored; any writes between 1970-01-01T00:00:01Z and"
                " 1970-01-01T00:16:40Z would be lost"
            ),
        ),
        (request(EXTERNAL, COPY), Observation(), "Creating: creating the cluster"),
        (
            request(EXTERNAL, COPY),
            Observation(target("copy", clusterID=ID)),
            "Failed: FaunaCluster copy already exists",
        ),
        (request(EXTERNAL, COPY, CREATING), Observation(), "FaunaCluster copy"),
        (
            request(EXTERNAL, COPY, CREATING),
            Observation(target("copy", BOOTSTRAP, conditions=STUCK)),
            "Failed: Job: bad",
        ),
        (
            request(EXTERNAL, COPY, CREATING),
            Observation(target("copy", BOOTSTRAP, conditions=READY, restored={"index": 7})),
            "Completed: the cluster is ready",
        ),
        (
            request(
                EXTERNAL,
                {"newCluster": {"name": "copy", "spec": {"bootstrap": BOOTSTRAP}}},
            ),
            Observation(),
            (
                "Failed: target.newCluster.spec.bootstrap.source must be omitted because the "
                "restore sets it"
            ),
        ),
    ],
)
def test_plan_returns_expected_step(
    restore: RestoreRequest, observed: Observation, expected: str
) -> None:
    observed = msgspec.structs.replace(observed, store=msgspec.convert(STORED, BackupStore))

    assert expected == describe(plan(restore, observed, 1_000.0, DEFAULT_POLICY))


@pytest.mark.parametrize(
    ("cluster_id", "loss"),
    [(ID, Loss(after="1970-01-01T00:00:01Z")), ("ab", Loss(items=("all data of shop/orders",)))],
)
def test_consent_names_the_loss(cluster_id: str, loss: Loss) -> None:
    observed = Observation(target(clusterID=cluster_id), validation_job=VALIDATION_JOB)
    status = plan(request(EXTERNAL, IN_PLACE, VALIDATING), observed, 1.0, DEFAULT_POLICY).status
    assert status is not None
    assert status.consent is not None
    assert ("AwaitingConsent", loss) == (status.phase, status.consent.loss)


@pytest.mark.parametrize(
    "change",
    [
        {"clusterID": "ab"},
        {"backupSubpath": "c"},
        {"incarnation": 2},
        {"internal": {"confirmationCode": "x"}},
    ],
)
@pytest.mark.parametrize("phase", ["AwaitingConsent", "SafetyBackup"])
def test_change_of_role_or_history_voids_the_consent(change: Any, phase: str) -> None:
    restore = confirmed(IN_PLACE, phase=phase)
    step = plan(restore, Observation(target(**change)), 1_000.0, DEFAULT_POLICY)
    assert describe(step).startswith("Failed: the consent is void")


def test_only_a_safety_backup_that_has_started_extends_the_deadline() -> None:
    restore, late = confirmed(IN_PLACE, **SAFETY_BACKUP), epoch("2026-01-01T01:00:01Z")

    def step(safety_backup: Backup) -> Step:
        return plan(
            restore, Observation(target(), safety_backup=safety_backup), late, DEFAULT_POLICY
        )

    assert describe(step(backup(startedAt=""))).startswith("Failed: the restore could not start by")
    assert "SafetyBackup: FaunaBackup back-safety is Running" == describe(step(backup()))
    assert "2026-01-01T01:10:00Z" == getattr(step(DONE).status, "start_by", "")


def test_created_cluster_is_recognized_after_api_server_adds_defaults() -> None:
    stored = {**BOOTSTRAP, "acceptDataLoss": False, "existingBackups": "Stop"}
    restore = request(EXTERNAL, COPY, CREATING)

    step = plan(
        restore, Observation(target("copy", stored, conditions=READY)), 1_000.0, DEFAULT_POLICY
    )

    assert "Completed: the cluster is ready" == describe(step)


def test_finished_restore_takes_no_action() -> None:
    for phase in ("Completed", "Failed"):
        assert Step() == plan(
            request(EXTERNAL, IN_PLACE, {"phase": phase}), Observation(), 1.0, DEFAULT_POLICY
        )


def job_spec(**overrides: Any) -> RestoreJobSpec:
    store = BackupStore(s3=S3Store("b", "p", endpoint="http://h:1", credentials=S3Credentials("s")))
    return msgspec.structs.replace(
        RestoreJobSpec(
            "x-restore", "c4", 4, ID, 2, ExternalBackup(store, ID, "b1"), None, "", 77, "1h", None
        ),
        **overrides,
    )


def test_rendered_arguments_match_faunadb_command_line() -> None:
    """Every rendered option exists, and every required option is rendered."""
    desired = target().desired
    identity = ClusterIdentity(
        ID,
        2,
        1,
        4,
        bootstrapped=True,
        restore_origin=RestoreOrigin("r", "u", 1, 1, from_survivor=True),
    )
    jobs = (
        restore_job(desired, job_spec()),
        restore_job(desired, job_spec(target_index=9)),
        trial_job(desired, job_spec(target_time="2026-11-22T10:00:00Z")),
    )
    pods = [job["spec"]["template"]["spec"] for job in jobs] + [
        member_pod(desired, identity, 1)["spec"]
    ]
    for spec in pods:
        assert "" == problem("faunadb", spec["containers"][0]["args"], is_complete=True)


def test_restore_pod_is_restricted_and_reads_credentials_from_files() -> None:
    """It has no service account token and no member label, so no Service selects it."""
    job = restore_job(target().desired, job_spec())
    template = job["spec"]["template"]
    spec = template["spec"]

    assert "restore" == template["metadata"]["labels"]["fauna.dev/component"]
    assert "fauna.dev/member-id" not in template["metadata"]["labels"]
    assert not spec["automountServiceAccountToken"]
    assert spec["securityContext"]["runAsNonRoot"]
    assert spec["containers"][0]["securityContext"]["readOnlyRootFilesystem"]
    assert "--credentials-dir=/etc/faunadb/store" in spec["containers"][0]["args"]
    assert {"secretName": "s", "defaultMode": 0o440} in [v.get("secret") for v in spec["volumes"]]


def test_crd_and_model_agree_and_example_parses() -> None:
    crd = load_yaml((ROOT / "crds/faunarestores.yaml").read_text())
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
    minimal = {"source": {"backupRef": {"name": "a"}}, "target": IN_PLACE}
    spec = schema["spec"]["properties"]
    filled = {
        **minimal,
        **{key: inner["default"] for key, inner in spec.items() if "default" in inner},
    }

    assert msgspec.convert(minimal, RestoreSpec) == msgspec.convert(filled, RestoreSpec)
    fields = {each.encode_name for each in msgspec.structs.fields(RestoreSpec)}
    assert fields == set(spec)
    for example in ("restore", "quorum-loss"):
        document = load_yaml((ROOT / f"examples/{example}.yaml").read_text())
        assert msgspec.convert(document["spec"], RestoreSpec, strict=True).target


def test_crd_declares_every_status_field() -> None:
    """The API server prunes undeclared fields."""
    crd = load_yaml((ROOT / "crds/faunarestores.yaml").read_text())
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
    step = plan(request(EXTERNAL, IN_PLACE), Observation(target()), 1_000.0, DEFAULT_POLICY)
    assert step.status is not None

    fields = msgspec.structs.fields(type(step.status))
    names = {"internal" if INTERNAL in get_args(f.type) else f.encode_name for f in fields}
    assert names == set(schema["status"]["properties"])
