"""Tests that every pod has room for what it writes."""

import re
from pathlib import Path
from typing import Any

import click
import msgspec
import pytest
from msgspec.structs import replace

import fauna_operator
from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.units import quantity
from fauna_operator.model.objects import Manifest, container_spec
from fauna_operator.render import listing, scratch
from fauna_operator.render.backups import backup_job, parse_cluster
from fauna_operator.render.images import check_pod
from fauna_operator.render.restores import LoadJobSpec, load_job
from faunadb.backup import space
from faunadb.cli.main import commands
from support.k8s.rendered_pods import LOAD_REQUEST, cluster, every_workload, first_step
from support.k8s.stores import CATALOG, desired_of

GIB = 2**30
STATE_BYTES = 40 * GIB  # more than a volume of the spec holds
WRITERS = ("backup", "backup with a test restore", "inherited backup", "load", "dry run of a load")


def writer(name: str, **spec: Any) -> Manifest:
    """Return the pod of a Job that copies a state of `STATE_BYTES`."""
    resource = cluster(**spec)
    resource["status"]["internal"] = {"stateBytes": STATE_BYTES}
    if "load" in name:
        job_spec = LoadJobSpec("l", "c", "", {}, {}, {}, "dry run" in name)
        reported = replace(
            LOAD_REQUEST.status, scratch_bytes=int(STATE_BYTES * scratch.GROWTH_FACTOR)
        )
        job = load_job(desired_of(resource), replace(LOAD_REQUEST, status=reported), job_spec)
    else:
        source = parse_cluster(resource, DEFAULT_IMAGE, CATALOG)
        assert source is not None
        backup, step = first_step(resource)
        backup = msgspec.structs.replace(
            backup,
            spec=msgspec.structs.replace(
                backup.spec, verify="None" if name == "backup" else "Restore"
            ),
            record=msgspec.structs.replace(step.actions[0].record, inherited="inherited" in name),
        )
        job = backup_job(backup, source, 60)
    return dict(job["spec"]["template"])


def variables(pod: Manifest) -> dict[str, str]:
    return {each["name"]: each["value"] for each in container_spec(pod).get("env", ())}


def template(volume: Manifest | None = None, **resources: Manifest) -> Manifest:
    volumes = [{"name": "scratch", **volume}] if volume else []
    containers = [{"name": "faunadb", "resources": resources}]
    return {"all": {"spec": {"volumes": volumes, "containers": containers}}}


def takes_scratch_dir(pod: Manifest) -> bool:
    command: click.Command = commands
    words = iter(container_spec(pod)["args"])
    while isinstance(command, click.Group):
        command = command.commands[next(words)]
    return any("--scratch-dir" in each.opts for each in command.params)


def test_every_pod_either_reserves_scratch_space_or_has_only_small_directories() -> None:
    spec = desired_of(cluster()).spec
    builders = listing.listing_pod, listing.pruning_pod, listing.deletion_pod
    pods = [each["spec"]["template"] for each in every_workload().values()]
    assert [] == check_pod(desired_of(cluster()), "member", set())["spec"]["volumes"]

    for pod in [*pods, *(build(spec, [], 60) for build in builders)]:
        volumes = [each for each in pod["spec"]["volumes"] if "emptyDir" in each]
        unlimited = [each["name"] for each in volumes if "sizeLimit" not in each["emptyDir"]]
        assert (["scratch"] if takes_scratch_dir(pod) else []) == unlimited
        assert takes_scratch_dir(pod) == (space.RESERVED_VARIABLE in variables(pod))


def test_only_the_modules_of_those_pods_build_a_command_pod() -> None:
    """Add the pods of another module to the test above."""
    sources = Path(fauna_operator.__file__).parents[1].glob("fauna_*/**/*.py")
    found = {path.stem for path in sources if re.search(r"\bcommand_pod\(", path.read_text())}

    assert {"backups", "images", "inspection", "listing", "restores", "workloads"} == found


@pytest.mark.parametrize("name", WRITERS)
def test_job_requests_the_disk_of_its_node(name: str) -> None:
    pod = writer(name)

    reserved_bytes = int(variables(pod)[space.RESERVED_VARIABLE])
    assert STATE_BYTES < reserved_bytes < quantity(scratch.node_disk(pod, "requests"))
    assert reserved_bytes < 1.5 * STATE_BYTES
    assert "" == scratch.node_disk(pod, "limits")


@pytest.mark.parametrize("name", WRITERS)
def test_job_with_a_pvc_gets_the_space_there(name: str) -> None:
    pod = writer(name, backup={**cluster()["spec"]["backup"], "scratchVolume": "StorageClass"})

    (volume,) = (each for each in pod["spec"]["volumes"] if each["name"] == "scratch")
    claim = volume["ephemeral"]["volumeClaimTemplate"]["spec"]
    assert quantity(claim["resources"]["requests"]["storage"]) > STATE_BYTES
    assert "64Mi" == scratch.node_disk(pod, "requests")


@pytest.mark.parametrize("name", WRITERS)
@pytest.mark.parametrize(
    ("templates", "requested", "limit"),
    [
        (template(limits={"ephemeral-storage": "1Gi"}), "51392Mi", "52352Mi"),
        (template(requests={"ephemeral-storage": "1Gi"}), "52352Mi", ""),
        (template({"emptyDir": {"sizeLimit": "100Gi"}}), "51392Mi", ""),
        (template({"emptyDir": {"sizeLimit": "1Gi"}}), "1088Mi", ""),
        (template({"emptyDir": {"medium": "Memory"}}), "64Mi", ""),
        (template({"persistentVolumeClaim": {"claimName": "mine"}}), "64Mi", ""),
    ],
)
def test_reservation_follows_the_pod_template(
    name: str, templates: Manifest, requested: str, limit: str
) -> None:
    pod = writer(name, podTemplates=templates)

    assert requested == scratch.node_disk(pod, "requests")
    assert limit == scratch.node_disk(pod, "limits")


def test_command_learns_the_size_limit_of_its_directory() -> None:
    pod = writer("backup", podTemplates=template({"emptyDir": {"sizeLimit": "1Gi"}}))

    assert str(GIB) == variables(pod)[space.LIMIT_VARIABLE]
