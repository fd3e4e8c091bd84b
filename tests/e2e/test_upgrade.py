"""Upgrades of the operator, the CRDs and the members, from one version's images to another's."""

import contextlib
import json
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.images import ensure_image
from devcluster.paths import REPOSITORY
from fauna_client import QueryError, fql
from fauna_operator.model.api.cluster.versions import released_level
from fauna_operator.model.api.units import iso
from fauna_operator.model.objects import termination
from faunadb.backup.manifest import MANIFEST
from kind_test_helpers.faults import Faults
from released_versions import released_versions
from support.e2e import sites as guide
from support.e2e.backups import STORE_REF, TIMEOUT_S, BackupEnv, backup_env, take_retained_backup
from support.e2e.documents import assert_documents_intact
from support.e2e.restores import Restores, format_target_time
from support.e2e.sessions import connect
from support.e2e.sites import Sites, await_following, await_status, two_sites
from support.e2e.terminal import Terminal
from support.e2e.topology import FAST_UPDATES, Topology, follower, pod_uids, under_load
from support.e2e.versions import Version, load_version
from support.upgrade import WORKING_TREE, Tree, previous_version, released_version
from support.upgrade.application import Application

pytestmark = [pytest.mark.e2e, pytest.mark.extended]
MEGABYTES = 2
WRITES_PER_STEP = 50
PAGE = (REPOSITORY / "docs/how-to/upgrade.md").read_text()
OLDER_CODE = """FROM {image} AS faunadb
COPY code /opt/older
USER 0
RUN ["python3", "-m", "compileall", "-q", "--invalidation-mode=unchecked-hash", "/opt/older"]
USER 65532:65532
ENV PYTHONPATH=/opt/older:/opt/code
"""


def load_database_code(kubernetes: Cluster, tree: Tree) -> Version:
    """Load an image with a tree's database on today's Python and libraries, which is quick."""
    context = tree.root.with_name("context")
    shutil.copytree(tree.root / "database/faunadb", context / "code/faunadb")
    (context / ".dockerignore").write_text("*\n!code\n")
    (context / "Dockerfile").write_text(OLDER_CODE.format(image=kubernetes.images["faunadb"]))
    return load_version(kubernetes, tree, lambda _: [ensure_image("faunadb", context)])


@contextlib.contextmanager
def sites_of(version: Version, namespace: str, folder: Path) -> Iterator[Sites]:
    """Run a primary and a standby that name no image, with one Helm release for both.

    The release is deleted with its namespace, which leaves the evidence of a failure in place.
    """
    try:
        deploy.install_crds(version.cluster, version.crds)  # in place of those of the fixture
        with two_sites(
            Database(version.cluster, namespace),
            folder,
            replicas=3,
            install=lambda *namespaces: version.install(folder, *namespaces),
            image=None,
            updateStrategy=FAST_UPDATES,
        ) as sites:
            await_status(
                sites.east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {})
            )
            sites.run(guide.CREATE)
            await_following(sites.west)
            for site in (sites.east, sites.west):
                Topology(site).await_template()
            yield sites
    finally:
        deploy.install_crds(version.cluster)


def await_marks(site: Database, expected: list[str]) -> None:
    def has_marks() -> bool:
        with connect(site) as client, contextlib.suppress(QueryError):  # the collection is missing
            return bool(expected == client.query("Mark.all().map(.id).toArray()"))
        return False

    wait_for(f"{expected} in {site.namespace}", has_marks, seconds_max=TIMEOUT_S, every=0.5)


def add_mark(sites: Sites) -> int:
    """Write the next mark, wait until the standby has it, and return its timestamp."""
    with connect(sites.east) as client:
        result = client.run(fql("Mark.create({id: ID(Mark.all().count() + 1)}).id"))
    await_marks(sites.west, [str(number + 1) for number in range(int(result.value))])
    return result.txn_ts


def containers(site: Database) -> list[str]:
    """Return the members' container IDs, which change with every kind of restart."""
    return [pod["status"]["containerStatuses"][0]["containerID"] for pod in site.pods()]


def await_images(site: Database, *versions: Version) -> None:
    """Wait until there is one Ready member for each of `versions`."""

    def ready_images() -> list[str]:
        ready = [p for p in site.pods() if deploy.condition(p["status"], "Ready") == "True"]
        return sorted(pod["spec"]["containers"][0]["image"] for pod in ready)

    expected = sorted(version.member_image for version in versions)
    wait_for(f"{expected}", lambda: expected == ready_images(), seconds_max=TIMEOUT_S, every=0.5)


def feature_level(sites: Sites) -> int:
    """Return the primary's feature level, as a new backup records it."""
    env = BackupEnv(sites.east, sites.server)
    backup_id = env.status(take_retained_backup(env, "level"))["backupID"]
    [manifest] = sites.server.data.glob(f"backups/east/*/{backup_id}/{MANIFEST}")
    return int(json.loads(manifest.read_bytes())["feature_level"])


def change_operator(sites: Sites, version: Version, pending: str | None) -> None:
    """Install a version's chart, and wait until the archivers and the replayer have its image.

    Both clusters must report `pending` as the reason of a pending update.
    """

    def has_changed(site: Database, status: Json) -> bool:
        selector = "labelSelector=fauna.dev/component%20in%20(archive,replay)"
        pods = site.cluster.api.items(f"/api/v1/namespaces/{site.namespace}/pods?{selector}")
        images = {pod["spec"]["containers"][0]["image"] for pod in pods}
        reason = status.get("pendingUpdate", {}).get("reason")
        return ({version.member_image}, pending) == (images, reason)

    version.install(sites.folder, sites.east.namespace, sites.west.namespace)
    for site in (sites.east, sites.west):
        await_status(site, f"the operator of {version.member_image}", partial(has_changed, site))


def upgrade_operator_with_rollback(sites: Sites, old: Version, new: Version) -> None:
    """Upgrade the chart, roll it back and upgrade it again, which must restart no member."""
    before = containers(sites.east), containers(sites.west)
    for version in (new, old, new):
        is_pending = version.member_image != old.member_image
        change_operator(sites, version, "UpgradeNotRequested" if is_pending else None)
        add_mark(sites)
    Topology(sites.east).await_stable(3)
    assert before == (containers(sites.east), containers(sites.west))


def upgrade_one_member_and_roll_back(primary: Topology, old: Version, new: Version) -> None:
    """The long `minReadyDuration` holds the rollout, so only a deleted pod gets the new image.

    The rollback runs the old image in a pod that the new operator has built.
    """
    old_tag, new_tag = (each.member_image.rpartition(":")[2] for each in (old, new))
    primary.edit(image={"tag": new_tag}, updateStrategy={"minReadyDuration": "1h"})
    generation = primary.database.resource()["metadata"]["generation"]
    primary.await_true("the change", lambda: primary.status()["observedGeneration"] == generation)
    Faults.of(new.cluster).delete(primary.database.namespace, follower(primary))
    await_images(primary.database, old, old, new)
    primary.edit(image={"tag": old_tag}, updateStrategy=FAST_UPDATES)
    await_images(primary.database, old, old, old)
    primary.await_stable(3)


@pytest.mark.alone
def test_upgrade_under_load_with_standby_rollback_and_restore(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    old = load_version(kubernetes, previous_version(tmp_path / "source"))
    new = load_version(kubernetes, WORKING_TREE)
    with sites_of(old, namespace, tmp_path) as sites:
        east, west, primary = sites.east, sites.west, Topology(sites.east)
        application = Application(east.endpoint(), east.secret(), east.ca_file())
        with under_load(east, "upgrade", megabytes=MEGABYTES, is_paced=True) as workload:
            base = take_retained_backup(BackupEnv(east, sites.server), "base")
            with connect(east) as client:
                client.query('Collection.create({name: "Mark"})')
            target_ts = add_mark(sites)

            upgrade_operator_with_rollback(sites, old, new)

            [request] = re.findall(r"^kubectl fauna .* cluster restart .*", PAGE, re.MULTILINE)
            sites.run(request.replace("shop", "west"))
            await_images(west, new)

            upgrade_one_member_and_roll_back(primary, old, new)
            workload.run_until(writes=WRITES_PER_STEP)
            application.check(east.endpoint())
            assert old.tree.feature_level == feature_level(sites)

            primary.edit(image=None, restartRequestedAt=iso(time.time()))
            await_images(east, new, new, new)
            assert "pendingUpdate" not in primary.await_stable(3)
            workload.run_until(writes=WRITES_PER_STEP)
        assert [] == workload.client_failures()
        assert new.tree.feature_level == feature_level(sites)
        upgraded = containers(east)
        application.check(east.endpoint())
        application.repeat_planned_queries(east.endpoint())
        add_mark(sites)
        assert upgraded == containers(east)

        restores, restored = Restores(east), replace(east, name="restored")
        spec = deploy.manifest(kubernetes, replicas=1, image=None)["spec"]
        source = {"backupRef": {"name": base}, "targetTime": format_target_time(target_ts)}
        restores.create("back", source, {"newCluster": {"name": restored.name, "spec": spec}})
        status = restores.await_phase("back", "Completed", "Failed")
        assert "Completed" == status["phase"], status
        await_images(restored, new)
        await_marks(restored, ["1"])
        assert_documents_intact(restored, MEGABYTES)

        # The token contains the state hash, so the switchover proves that the data is equal.
        guide.await_ready_standby(west)
        sites.run(guide.SWITCH_OVER)
        assert_documents_intact(west, MEGABYTES)


@pytest.mark.alone
def test_downgrade_is_refused_and_the_guide_goes_back_with_a_backup(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    *_, version = (
        each.version
        for each in released_versions()
        if 0 < released_level(f"faunadb:{each.version}") < WORKING_TREE.feature_level
    )
    old = load_database_code(kubernetes, released_version(version, tmp_path / "source"))
    new = Version(WORKING_TREE, kubernetes)
    old_tag, new_tag = (each.member_image.rpartition(":")[2] for each in (old, new))
    image = {"repository": old.member_image.rpartition(":")[0], "tag": old_tag}
    spec: Json = {"replicas": 1, "image": image, "updateStrategy": FAST_UPDATES}
    with backup_env(kubernetes, namespace, tmp_path / "s3", **spec) as env:
        site, topology = env.database, Topology(env.database)
        terminal = Terminal(site, tmp_path)
        topology.await_template()
        with connect(site) as client:
            client.query('Collection.create({name: "Mark"})')
            client.query('Mark.create({id: "1"})')
        env.backup("before-upgrade")
        assert "Completed" == env.await_phase("before-upgrade", "Completed", "Failed")["phase"]
        topology.edit(image={"tag": new_tag})
        await_images(site, new)
        topology.await_stable(1)
        with connect(site) as client:
            client.query('Mark.create({id: "2"})')
        upgraded = containers(site)

        manifest = deploy.manifest(kubernetes, backup=STORE_REF, **spec)
        (tmp_path / "old.json").write_text(json.dumps(manifest))
        code, output = terminal.run(f"kubectl fauna -n shop plan -f {tmp_path}/old.json")
        assert (3, True) == (code, "ImageTooOld" in output)
        [commands] = re.findall(r"```sh\n(kubectl -n shop patch .*?)```", PAGE, re.DOTALL)
        change, restore = re.sub(r"\d+\.\d+\.\d+", old_tag, commands).splitlines()
        assert 0 == terminal.run(change)[0]
        env.await_condition("Ready", "ImageTooOld")
        wait = "kubectl -n shop wait pod/orders-image-check-member --timeout=120s"
        for state in ("create", "jsonpath={.status.phase}=Succeeded"):
            assert 0 == terminal.run(f"{wait} --for={state}")[0]
        check = kubernetes.get("pod", "orders-image-check-member", namespace)
        assert {"feature_level": old.tree.feature_level} == json.loads(
            termination(check)["message"]
        )
        assert upgraded == containers(site)

        assert 0 == terminal.run(restore)[0]

        topology.await_stable(1)
        await_images(site, old)
        await_marks(site, ["1"])
        [safety] = [
            each["status"]
            for each in kubernetes.api.items(env.path("faunabackups"))
            if each["metadata"]["name"].endswith("-safety")
        ]
        assert ("Completed", new.member_image) == (safety["phase"], safety["internal"]["image"])
        take_retained_backup(env, "after")


def set_member_image(cluster: Cluster, namespace: str, image: str) -> None:
    """Restart the operator with another default image. The last of a repeated option counts."""
    path, where = "/spec/template/spec/containers/0/args/-", ("-n", namespace)
    options = (f"--member-image={image}", "--max-concurrent-upgrades=1")
    patch = json.dumps([{"op": "add", "path": path, "value": each} for each in options])
    operator = f"deployment/{deploy.OPERATOR}"
    cluster.kubectl("patch", *where, operator, "--type=json", "-p", patch)
    cluster.kubectl("rollout", "status", *where, operator, "--timeout=120s", seconds_max=130)


def test_operator_upgrade_with_a_missing_image_touches_no_cluster(
    kubernetes: Cluster, namespace: str
) -> None:
    deploy.install_operator(kubernetes, namespace, replicas=1)
    set_member_image(kubernetes, namespace, kubernetes.images["faunadb"])
    fleet = [Topology(deploy.Database(kubernetes, namespace, name)) for name in ("one", "two")]
    for each in fleet:
        resource = deploy.manifest(kubernetes, name=each.database.name, replicas=1)
        del resource["spec"]["image"]
        each.database.create(resource)
        each.await_template()
    before = [pod_uids(each) for each in fleet]

    set_member_image(kubernetes, namespace, "faunadb:missing")
    fleet[0].await_true(
        "the checks", lambda: all("ImageUnusable" in str(t.status()) for t in fleet)
    )

    assert before == [pod_uids(each) for each in fleet]
    assert ["True", "True"] == [deploy.condition(each.status(), "Ready") for each in fleet]
    [command] = re.findall(r"^kubectl (get faunaclusters -A .*)", PAGE, re.MULTILINE)
    assert "ImageUnusable" in kubernetes.kubectl(*shlex.split(command)).split()
