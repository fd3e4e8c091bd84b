"""Tests of how full volumes are reported, and of automatic volume growth."""

import asyncio
import time
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.cluster.volumes import has_wrong_class
from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.units import quantity
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.names import QUARANTINED
from fauna_operator.model.observed import Disk, Pvc
from fauna_operator.render.backups import parse_cluster
from fauna_plugin import output
from support.k8s.copies import built_once
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)
from support.k8s.stores import CATALOG, desired_of

ATTRIBUTES = "volumeAttributesClassName"
MIB = 2**20
PVC = "PersistentVolumeClaim"


@built_once
def ready_cluster(**storage: Any) -> ClusterEnvironment:
    env = new_environment(replicas=3, storage={"size": "1Gi", **storage})
    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
    return env


class Cluster:
    """A three-member cluster with 1Gi volumes whose members report the disks that a test sets."""

    def __init__(self, **storage: Any) -> None:
        self.env = ready_cluster(**storage)
        self.report(1, 2, 3, available_mib=900)
        self.env.events.clear()

    @property
    def resource(self) -> dict[str, Any]:
        return self.env.objects["FaunaCluster", NAME]

    def report(self, *members: int, available_mib: int, total_mib: int = 1000) -> None:
        disk = Disk(
            total_mib * MIB, available_mib * MIB, "all" if available_mib else "deletes_only"
        )
        self.env.disk_reports |= dict.fromkeys(members, disk)
        self.converge()

    def converge(self) -> None:
        """Reconcile with a new operator process, since nothing may depend on its memory."""
        asyncio.run(converge(self.env, ClusterReconciler(self.env, self.env, (NAMESPACE, NAME))))

    def lose(self, member: int) -> None:
        del self.env.objects[PVC, f"data-{NAME}-{member}"]
        del self.env.objects["Pod", f"{NAME}-{member}"]
        self.converge()

    def message(self, condition: str) -> str:
        return str(find_condition(self.resource["status"], condition)["message"])

    def events(self) -> list[str]:
        return [reason for reason, _ in self.env.events]

    def sizes(self) -> list[str]:
        return [
            item["spec"]["resources"]["requests"]["storage"]
            for (kind, _), item in sorted(self.env.objects.items())
            if kind == PVC
        ]


@pytest.mark.slow
def test_nearly_full_volume_is_named_while_the_cluster_stays_ready() -> None:
    cluster = Cluster()

    cluster.report(2, available_mib=100)

    found = conditions(cluster.env)
    assert ("False", "VolumeNearlyFull") == found["VolumesReady"]
    assert ("True", "VolumeNearlyFull") == found["Degraded"]
    assert ("True", "True") == (found["Available"][0], found["Ready"][0])
    message = "PVC data-orders-2 is nearly full; increase spec.storage.size, or delete data"
    message += ". To correct the spec, run: kubectl -n default edit faunacluster orders"
    assert [("VolumeNearlyFull", message)] == cluster.env.events
    assert output.is_short_of_space(cluster.resource)
    assert ["1Gi"] * 3 == cluster.sizes()


@pytest.mark.slow
def test_member_without_space_for_a_snapshot_is_named() -> None:
    cluster = Cluster()

    cluster.env.disk_reports[2] = Disk(1000 * MIB, 900 * MIB, snapshot_lacking_bytes=MIB)
    cluster.converge()

    assert ("False", "VolumeFull") == conditions(cluster.env)["VolumesReady"]
    assert "members [2] have no space for the snapshot" in cluster.message("Degraded")
    assert ["VolumeFull"] == cluster.events()


def test_refused_writes_are_reported_until_space_returns() -> None:
    cluster = Cluster()
    cluster.report(1, available_mib=0)
    assert "True" == conditions(cluster.env)["Available"][0]

    cluster.report(3, available_mib=0)

    found = conditions(cluster.env)
    assert ("False", "DiskFull") == found["Available"] == found["Ready"]
    assert "PVCs data-orders-1, data-orders-3 are full" in cluster.message("Available")
    assert not output.is_available(cluster.resource)
    source = parse_cluster(cluster.resource, DEFAULT_IMAGE, CATALOG)
    assert source is not None
    assert source.available, "a full cluster can be backed up"

    cluster.report(1, 3, available_mib=500)

    assert ["VolumeFull", "WritesRefused", "VolumeFull", "WritesResumed"] == cluster.events()
    assert "Running" == cluster.resource["status"]["phase"]


@pytest.mark.slow
def test_lost_member_is_replaced_while_writes_are_refused() -> None:
    cluster = Cluster()
    cluster.report(1, 2, 3, 4, available_mib=0)

    cluster.lose(2)

    assert [1, 3, 4] == sorted(cluster.env.voters)
    assert ("False", "DiskFull") == conditions(cluster.env)["Available"]
    assert ["1Gi"] * 3 == cluster.sizes()


def test_fluctuating_free_space_does_not_rewrite_the_status() -> None:
    cluster = Cluster()
    cluster.report(1, available_mib=149)
    writes = len(cluster.env.log)

    for available_mib in (160, 120, 199, 1):
        cluster.report(1, available_mib=available_mib)

    assert writes == len(cluster.env.log)


def test_small_volume_on_a_large_shared_file_system_is_not_nearly_full() -> None:
    cluster = Cluster()
    cluster.report(1, 2, 3, available_mib=5_000, total_mib=100_000)
    assert ("True", "SizeMatchesSpec") == conditions(cluster.env)["VolumesReady"]


@pytest.mark.slow
def test_volumes_grow_in_steps_up_to_the_limit_without_changing_the_spec() -> None:
    cluster = Cluster(autoGrow={"limit": "2Gi"})

    cluster.report(2, available_mib=100)

    assert ["1536Mi"] * 3 == cluster.sizes(), "the next step waits for the file system"
    assert "waiting for the file system" in cluster.message("VolumesReady")
    cluster.report(1, 2, 3, available_mib=600, total_mib=1500)
    assert ("True", "SizeMatchesSpec") == conditions(cluster.env)["VolumesReady"]

    cluster.report(2, available_mib=100, total_mib=1500)
    cluster.report(1, 2, 3, available_mib=100, total_mib=2000)

    assert ["2Gi"] * 3 == cluster.sizes()
    assert "autoGrow.limit (2Gi) is reached" in cluster.message("VolumesReady")
    assert 2 == cluster.events().count("VolumeExpansionRequested")
    assert "1Gi" == cluster.resource["spec"]["storage"]["size"]
    assert "2Gi" == cluster.resource["status"]["volumeSize"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "available_mib", "expected"),
    [("10Gi", 1400, "1536Mi"), ("1Gi", 400, "1536Mi"), ("", 400, "1536Mi"), ("", 1400, "1Gi")],
)
def test_new_member_gets_a_volume_that_holds_the_data(
    limit: str, available_mib: int, expected: str
) -> None:
    cluster = Cluster(autoGrow={"limit": "10Gi"})
    cluster.report(2, available_mib=100)
    cluster.report(1, 2, 3, available_mib=available_mib, total_mib=1500)
    cluster.resource["spec"]["storage"]["autoGrow"]["limit"] = limit

    cluster.lose(3)

    assert ["1536Mi", "1536Mi", expected] == cluster.sizes()


@pytest.mark.slow
def test_storage_class_that_cannot_expand_is_reported_and_tried_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster(autoGrow={"limit": "2Gi"})
    cluster.env.refuse_resize = True

    cluster.report(2, available_mib=100)

    assert ("False", "ResizeRefused") == conditions(cluster.env)["VolumesReady"]
    assert "PVC data-orders-2 is nearly full" in cluster.message("Degraded")
    assert "must support resize" in cluster.message("Degraded")
    assert 1 == cluster.events().count("ResizeRefused")

    cluster.env.refuse_resize, later = False, time.time() + 61
    monkeypatch.setattr(time, "time", lambda: later)
    cluster.converge()

    assert ["1536Mi"] * 3 == cluster.sizes()


@pytest.mark.slow
def test_lost_quorum_is_reported_at_once_and_lists_members_without_a_volume() -> None:
    env = new_environment(replicas=3)
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME))
    asyncio.run(converge(env, reconciler))
    for member in (2, 3):
        del env.objects[PVC, f"data-{NAME}-{member}"], env.objects["Pod", f"{NAME}-{member}"]

    asyncio.run(reconciler.reconcile())

    assert ("False", "QuorumLost") == conditions(env)["Available"] == conditions(env)["Ready"]
    members = env.objects["FaunaCluster", NAME]["status"]["members"]
    assert ["Member", "NoVolume", "NoVolume"] == [member["state"] for member in members]


def claims(cluster: Cluster) -> list[dict[str, Any]]:
    return [item for (kind, _), item in cluster.env.objects.items() if kind == PVC]


@pytest.mark.slow
def test_attributes_class_is_set_in_place_and_reported_until_it_applies() -> None:
    cluster = Cluster(volumeAttributesClassName="silver")
    uids = [each["metadata"]["uid"] for each in claims(cluster)]
    assert {"silver"} == {each["spec"][ATTRIBUTES] for each in claims(cluster)}

    cluster.resource["spec"]["storage"][ATTRIBUTES] = "gold"
    cluster.converge()

    assert uids == [each["metadata"]["uid"] for each in claims(cluster)]
    assert {"gold"} == {each["spec"][ATTRIBUTES] for each in claims(cluster)}
    assert ("False", "Modifying") == conditions(cluster.env)["VolumesReady"]
    for each in claims(cluster):
        each["status"]["currentVolumeAttributesClassName"] = "gold"
    cluster.converge()
    assert "True" == conditions(cluster.env)["VolumesReady"][0]


@pytest.mark.slow
def test_attributes_class_that_kubernetes_drops_stops_no_repair(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster()
    patch = cluster.env.patch

    async def without_the_field(manifest: dict[str, Any], **options: bool) -> dict[str, Any]:
        if ATTRIBUTES in manifest.get("spec", {}):
            return cluster.env.objects[PVC, manifest["metadata"]["name"]]
        return await patch(manifest, **options)

    monkeypatch.setattr(cluster.env, "patch", without_the_field)
    cluster.resource["spec"]["storage"][ATTRIBUTES] = "gold"
    cluster.lose(2)

    assert {1, 3, 4} == set(cluster.env.voters)
    assert f"did not store {ATTRIBUTES}" in cluster.message("Ready")


@pytest.mark.parametrize("phase", ["Pending", "Bound"])
@pytest.mark.parametrize("wanted", ["gold", "mistyped", None])
def test_only_an_unbound_pvc_is_replaced_for_its_attributes(phase: str, wanted: str | None) -> None:
    env = new_environment(storage={"size": "1Gi", ATTRIBUTES: wanted})
    pvc = Pvc(1, "data", "uid", "1", phase=phase, requested_attributes="mistyped")

    is_wrong = has_wrong_class(desired_of(env.objects["FaunaCluster", NAME]), pvc)

    assert (phase == "Pending" and wanted != "mistyped") == is_wrong


def cap_volumes(cluster: Cluster, patch: pytest.MonkeyPatch, failure: dict[str, Any]) -> None:
    """Act as a storage driver that provides at most 1Ti, and reports `failure` for more."""
    run_kubelets = cluster.env.run_kubelets

    def run_driver() -> None:
        before = {each["metadata"]["uid"]: dict(each.get("status", {})) for each in claims(cluster)}
        run_kubelets()
        for each in claims(cluster):
            old, granted = before[each["metadata"]["uid"]], each["status"]["capacity"]
            if quantity(granted["storage"]) <= quantity("1Ti"):
                each["status"] = {"phase": "Bound", "capacity": granted}
            elif "capacity" in old:
                each["status"] = {"phase": "Bound", "capacity": old["capacity"], **failure}
            else:
                each["status"] = {"phase": "Pending"}

    patch.setattr(cluster.env, "run_kubelets", run_driver)


def resize(cluster: Cluster, size: str) -> None:
    cluster.resource["spec"]["storage"]["size"] = size
    cluster.converge()


def driver_error(condition: str) -> dict[str, Any]:
    return {"conditions": [{"type": condition, "status": "True", "message": "too large"}]}


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("failure", "reported"),
    [
        (driver_error("ControllerResizeError"), "too large"),
        (driver_error("NodeResizeError"), "too large"),
        ({"allocatedResourceStatuses": {"storage": "ControllerResizeInfeasible"}}, "Infeasible"),
        ({"allocatedResourceStatuses": {"storage": "NodeResizeInfeasible"}}, "Infeasible"),
    ],
)
def test_failed_expansion_is_reported_with_the_drivers_error(
    failure: dict[str, Any], reported: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = Cluster()
    cap_volumes(cluster, monkeypatch, failure)

    resize(cluster, "20Ti")

    assert ("False", "ResizeFailed") == conditions(cluster.env)["VolumesReady"]
    assert reported in cluster.message("VolumesReady")
    assert 1 == cluster.events().count("ResizeFailed")


@pytest.mark.parametrize(
    "pending",
    [
        {"conditions": [{"type": "FileSystemResizePending", "status": "True"}]},
        {"allocatedResourceStatuses": {"storage": "NodeResizePending"}},
    ],
)
def test_expansion_that_waits_for_a_restart_is_reported(
    pending: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, command = Cluster(), f"kubectl fauna -n {NAMESPACE} cluster restart {NAME}"
    cap_volumes(cluster, monkeypatch, pending)

    resize(cluster, "20Ti")
    assert ("False", "FileSystemResizePending") == conditions(cluster.env)["VolumesReady"]
    assert f"data-{NAME}-2" in cluster.message("VolumesReady")
    assert command in cluster.message("VolumesReady")

    cluster.report(1, available_mib=0)
    assert ("False", "VolumeFull") == conditions(cluster.env)["VolumesReady"]
    assert command in cluster.message("VolumesReady")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "corrected", "requested"),
    [("", "2Gi", "2Gi"), ("", "1Gi", "1025Mi"), ("", "512Mi", "1025Mi"), ("30Ti", "2Gi", "2Gi")],
)
def test_corrected_size_replaces_a_failed_expansion(
    limit: str, corrected: str, requested: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = Cluster(autoGrow={"limit": limit})
    cap_volumes(cluster, monkeypatch, driver_error("ControllerResizeError"))
    resize(cluster, "20Ti")

    resize(cluster, corrected)

    assert [requested] * 3 == cluster.sizes()
    assert ("True", "SizeMatchesSpec") == conditions(cluster.env)["VolumesReady"]


def test_lower_request_that_an_older_kubernetes_rejects_is_reported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster()
    cap_volumes(cluster, monkeypatch, {})
    resize(cluster, "20Ti")
    cluster.env.refuse_resize = True

    resize(cluster, "2Gi")

    assert ("False", "ResizeRefused") == conditions(cluster.env)["VolumesReady"]


@pytest.mark.slow
def test_new_cluster_gets_the_corrected_size(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster()
    cluster.env = new_environment(replicas=3, storage={"size": "20Ti"})
    cluster.env.nodes = 0
    cap_volumes(cluster, monkeypatch, {})
    cluster.converge()

    resize(cluster, "2Gi")
    cluster.env.nodes = 3
    cluster.converge()

    assert ["2Gi"] * 3 == cluster.sizes()
    assert "True" == conditions(cluster.env)["Ready"][0]


@pytest.mark.slow
def test_new_member_gets_the_corrected_size(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster()
    cluster.env.nodes = 3
    cap_volumes(cluster, monkeypatch, {})
    cluster.resource["spec"]["replicas"] = 4
    resize(cluster, "20Ti")

    resize(cluster, "2Gi")
    cluster.env.nodes = 4
    cluster.converge()

    in_use = (each for each in claims(cluster) if QUARANTINED not in each["metadata"]["labels"])
    assert ["2Gi"] * 4 == [each["spec"]["resources"]["requests"]["storage"] for each in in_use]
    assert "True" == conditions(cluster.env)["Ready"][0]


@pytest.mark.slow
def test_rejected_attributes_class_is_reported_with_the_drivers_error() -> None:
    cluster = Cluster(volumeAttributesClassName="gold")

    claims(cluster)[0]["status"] |= driver_error("ModifyVolumeError")
    cluster.converge()

    assert ("False", "ModifyFailed") == conditions(cluster.env)["VolumesReady"]
    assert "too large" in cluster.message("VolumesReady")


@pytest.mark.slow
def test_size_of_the_state_covers_every_member_and_changes_in_steps() -> None:
    cluster = Cluster()

    def bound_mib(state_mib: int) -> int:
        cluster.env.disk_reports[2] = Disk(1000 * MIB, 900 * MIB, state_bytes=state_mib * MIB)
        cluster.converge()
        return int(cluster.resource["status"]["internal"]["stateBytes"] // MIB)

    unknown = 0
    sizes = [400, 420, 390, 464, 465, 464, unknown, 100]
    assert [464, 464, 464, 464, 528, 528, 528, 128] == [bound_mib(each) for each in sizes]
