"""A wrong image during a backup and under a checked load, and its correction."""

from pathlib import Path

import pytest

from devcluster.cluster import Cluster
from devcluster.deploy import condition
from kind_test_helpers.faults import Faults
from support.e2e.backups import BackupEnv, backup_env
from support.e2e.topology import FAST_UPDATES, Topology, follower, pod_uids, under_light_load

pytestmark = pytest.mark.e2e
MISSING = {"repository": "localhost:9/faunadb", "tag": "typo"}


def pods(env: BackupEnv, component: str) -> dict[str, str]:
    """Return the image of each pod of a component, by the pod's UID."""
    path = f"/api/v1/namespaces/{env.namespace}/pods?labelSelector=fauna.dev/component={component}"
    found = env.cluster.api.items(path)
    return {pod["metadata"]["uid"]: pod["spec"]["containers"][0]["image"] for pod in found}


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.extended)])
def test_wrong_image_fails_no_write_and_no_backup(
    kubernetes: Cluster, namespace: str, tmp_path: Path, replicas: int
) -> None:
    spec = {"replicas": replicas, "updateStrategy": FAST_UPDATES}
    with backup_env(kubernetes, namespace, tmp_path, **spec) as env:
        topology, image = Topology(env.database), kubernetes.images["faunadb"]
        topology.await_template()
        env.archive(enabled=True)
        members, archiver = pod_uids(topology), pods(env, "archive")
        with under_light_load(env.database, f"wrong-image-{replicas}") as workload:
            env.backup("during")
            env.await_phase("during", "Running")
            topology.edit(image=MISSING)
            env.backup("next")
            assert "True" == condition(env.await_condition("Ready", "ImageUnusable"), "Available")
            for name in ("during", "next"):
                assert "Completed" == env.await_phase(name, "Completed", "Failed")["phase"]
            assert (members, archiver) == (pod_uids(topology), pods(env, "archive"))
            if replicas > 1:
                Faults.of(kubernetes).delete(namespace, lost := follower(topology))
                topology.await_true(
                    f"{lost} to return",
                    lambda: (
                        pod_uids(topology).get(lost) not in (None, members[lost])
                        and topology.status()["readyReplicas"] == replicas
                    ),
                )
            workload.run_until(writes=50)
            assert [] == workload.client_failures()

            corrected = image.removeprefix("docker.io/")  # another name, so it needs a check
            repository, _, tag = corrected.rpartition(":")
            topology.edit(image={"repository": repository, "tag": tag})
            env.backup("after")
            topology.await_stable(replicas)
            assert "Completed" == env.await_phase("after", "Completed", "Failed")["phase"]
            workload.run_until(writes=50)
        assert {corrected} == {*pods(env, "member").values(), *pods(env, "archive").values()}
        assert {} == pods(env, "image-check")
        assert replicas == 1 or workload.client_failures() == []
        env.await_condition("Recoverable", "Archiving")
