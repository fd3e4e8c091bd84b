"""Tests of the pod of an image check: its manifest, its report and the reading of its status."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from fauna_operator.controllers.cluster.observe import standby
from fauna_operator.controllers.cluster.observe.images import image_check
from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.cluster.versions import released_level
from fauna_operator.model.objects import container_spec
from fauna_operator.render.images import START_CONTAINER, check_pod
from support.k8s.fake_archiver import ArchivedCluster
from support.k8s.rendered_pods import cluster
from support.k8s.stores import desired_of
from support.upgrade import WORKING_TREE, released_version

POD = check_pod(desired_of(cluster()), "member", set())
POD["metadata"] |= {"uid": "u", "resourceVersion": "1", "creationTimestamp": "2030-01-01T00:00:00Z"}


def exited(code: int, message: str = "") -> dict[str, Any]:
    return {"terminated": {"exitCode": code, "message": message}}


def waiting(reason: str) -> dict[str, Any]:
    return {"waiting": {"reason": reason}}


def status(start: Any, report: Any, **sidecars: Any) -> dict[str, Any]:
    states = {"faunadb": report, **sidecars}
    return {
        "initContainerStatuses": [{"name": START_CONTAINER, "state": start}],
        "containerStatuses": [{"name": name, "state": state} for name, state in states.items()],
    }


OK, LEVEL, LATER = exited(0), exited(0, '{"feature_level": 4}'), waiting("PodInitializing")
FAILED = {"phase": "Failed"}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, ""),
        (status({"running": {}}, LATER), ""),
        (status(OK, LEVEL), "passed"),
        (status(OK, LEVEL, a={"running": {}}, b=exited(1)), "passed"),
        (status(OK, LEVEL, a=LATER), ""),
        (status(OK, LEVEL, a=exited(1), b=waiting("ErrImagePull")), "failed"),
        (status(waiting("ImagePullBackOff"), LATER), "failed"),
        (status(exited(2), LATER) | FAILED, "failed"),
        (status(exited(137), LATER) | FAILED | {"reason": "Evicted"}, "ended"),
        (status(OK, exited(128)) | FAILED, "ended"),
        (status(OK, exited(0, '{"feature_level": "4"}')), "passed"),
        (status(OK, exited(0, '{"feature_level": -1}')), "ended"),
        (status(OK, exited(0, "4")), "ended"),
    ],
)
def test_outcome_of_a_check(given: Any, expected: str) -> None:
    check = image_check(POD | {"status": given})

    outcomes = {"passed": check.has_passed, "failed": check.has_failed, "ended": check.has_ended}
    assert expected == next((name for name, applies in outcomes.items() if applies), "")


def test_check_has_only_the_new_sidecars_and_none_can_hold_it_up() -> None:
    native = {"name": "new", "image": "new:1", "restartPolicy": "Always", "startupProbe": {}}
    pod = {"initContainers": [native, {"name": "old", "image": "old:1"}], "serviceAccountName": "a"}
    desired = desired_of(cluster(podTemplates={"member": {"spec": pod}}))

    spec = check_pod(desired, "member", {"new:1"})["spec"]

    assert [START_CONTAINER] == [each["name"] for each in spec["initContainers"]]
    assert [{"name": "new", "image": "new:1"}] == spec["containers"][1:]
    assert "a" == spec["serviceAccountName"]


def test_demotion_finds_the_archiver_while_the_spec_has_a_wrong_image(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    archived = ArchivedCluster()
    archived.recovery, archived.identity["archived_index"] = {}, 7
    archived.status["image"], archived.spec["image"] = DEFAULT_IMAGE, {"tag": "typo"}
    resource = archived.env.objects["FaunaCluster", "orders"]
    monkeypatch.setattr(standby, "awaits_archiver", lambda *_: True)

    arguments = archived.env, archived._report, desired_of(resource), resource, DEFAULT_IMAGE

    assert 7 == asyncio.run(standby.read_archived_index(*arguments))


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.5.0", "0.6.0", None])
def test_program_of_each_version_reports_its_level(version: str | None, tmp_path: Path) -> None:
    tree = released_version(version, tmp_path) if version else WORKING_TREE
    _, *arguments = container_spec(POD)["command"]
    environment = os.environ | {"PYTHONPATH": str(tree.root / "database")}

    subprocess.run([sys.executable, *arguments, tmp_path / "log"], env=environment, check=True)

    report = exited(0, (tmp_path / "log").read_text())
    assert tree.feature_level == image_check(POD | {"status": status(OK, report)}).feature_level
    assert version is None or released_level(f"faunadb:{version}") == tree.feature_level
