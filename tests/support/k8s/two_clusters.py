"""The controllers, the Jobs and the plugin for two real clusters, with a fake Kubernetes.

The clusters are `databases/orders`, which archives its log, and `platform/orders`. Both allow the
namespace `web`.
"""

import asyncio
import copy
import json
import random
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from click.testing import CliRunner, Result

from fauna_operator.clients.admin_api import AdminSession
from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.controllers.database.reconciler import DatabaseReconciler
from fauna_operator.controllers.restore.destination import read_destination
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.errors import Stale
from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.tenant_gate import TenantGate
from fauna_plugin import kubectl
from fauna_plugin.__main__ import commands
from support.k8s.api_faults import Crash
from support.k8s.fake_databases import Kubernetes, Namespaces
from support.k8s.finished_jobs import flags, run_jobs
from support.process.archive import ArchiveProcess
from support.process.cluster import SECRET, Cluster, Response, run_program

SOURCE, TARGET = "databases", "platform"
STORE = {"s3": {"bucket": "backups"}}  # the Jobs get a folder instead
KINDS = {
    kubectl.BACKUP: "FaunaBackup",
    kubectl.CLUSTER: names.KIND,
    kubectl.DATABASE: "FaunaDatabase",
    kubectl.RESTORE: "FaunaRestore",
    kubectl.STORE: "FaunaObjectStore",
}
ROUNDS = 12


class TwoClusters:
    """`before_write` is called before each write of a controller, and may raise `Crash`."""

    def __init__(self, clusters: dict[str, Cluster], store: Path, archiver: ArchiveProcess) -> None:
        self.clusters = clusters
        self.kube: Any = _Namespaces(self)
        self.before_write: Callable[[], None] = lambda: None
        self.loads = 0
        self._store = store
        self._archiver = archiver
        self._leaders = {name: members.leader() for name, members in clusters.items()}
        self.web = self.kube.create_namespace("web")
        for name, members in clusters.items():
            self._put_cluster(name, members)

    def _put_cluster(self, namespace: str, members: Cluster) -> None:
        # A cluster remembers each operation, so the UIDs of different tests must differ.
        self.kube.of[namespace].last_id = random.getrandbits(30)
        host = self._leaders[namespace].address.host
        resource = self.kube.of[namespace].put_cluster(host, SECRET, namespace)
        resource["status"]["clusterID"] = members.cluster_id
        resource["spec"]["sharing"] = {"namespaces": ["web"]}
        resource["spec"]["backup"] = {"storeRef": {"name": "s3"}, "archive": {"enabled": True}}
        self.kube.put("FaunaObjectStore", namespace, "s3", spec=STORE)
        certificate = self.kube.put("Secret", namespace, "orders-load-tls")
        certificate["metadata"]["labels"] = {
            names.CLUSTER: "orders",
            names.MANAGED_BY: names.OPERATOR,
        }

    def query(self, cluster: str, fql: str, secret: str = SECRET) -> Response:
        return self._leaders[cluster].query(fql, headers={"authorization": f"Bearer {secret}"})

    def patch(self, kind: str, namespace: str, name: str, patch: Manifest) -> None:
        """Apply a merge patch as the API server does."""
        live = self.kube.of[namespace].objects[kind, name]
        before = copy.deepcopy(live["spec"])
        _merge(live, patch)
        live["metadata"]["generation"] += live["spec"] != before
        self.kube.of[namespace]._bump_version(live)

    def step(self, rounds: int = 1) -> None:
        """Reconcile each resource with a new operator, and run the Jobs."""
        for _ in range(rounds):
            asyncio.run(self._reconcile())
            for namespace in self.clusters:
                run_jobs(self.kube.of[namespace], partial(self._run_job, namespace))

    def settle(self) -> None:
        self.step(ROUNDS)

    def plugin(self, line: str, before_write: Callable[[], None] = lambda: None) -> Result:
        """Run `kubectl fauna`. The operator takes a step whenever the plugin reads an object."""
        fake = _Kubectl(self, "default", before_write)
        return CliRunner().invoke(commands, line, obj=fake)

    async def _reconcile(self) -> None:
        async with AdminSession() as session:
            client = _Client(session, self)
            gate = TenantGate(self.kube, DEFAULT_POLICY)
            read = partial(read_destination, client, gate)
            reconcilers: dict[str, Callable[[tuple[str, str]], Reconciler]] = {
                "FaunaDatabase": lambda key: DatabaseReconciler(self.kube, client, key),
                "FaunaRestore": lambda key: RestoreReconciler(
                    self.kube, key, lambda *_: None, read_destination=read
                ),
            }
            for namespace, store in list(self.kube.of.items()):
                for kind, name in [key for key in store.objects if key[0] in reconcilers]:
                    with suppress(Crash, Stale):
                        await reconcilers[kind]((namespace, name)).reconcile()

    def _run_job(self, namespace: str, arguments: list[str]) -> tuple[int, str]:
        # The archiver flushes the entries of an idle cluster only rarely.
        committed = self._leaders[SOURCE].status()["commit"]
        self.query(SOURCE, 'Key.create({ role: "client" }).id')
        self._archiver.wait_for(committed)
        address = self._leaders[namespace].address
        given = flags(arguments) | {
            "--store": f"file://{self._store}",
            "--members": f"{address.host}:{address.admin_port}",
            "--tls-dir": str(self.clusters[namespace].folder / "tls" / "load"),
            "--scratch-dir": str(self.clusters[namespace].folder),
        }
        options = (f"{flag}={value}" if value else flag for flag, value in given.items())
        ended = run_program(*arguments[:2], *options, check=False)
        self.loads += "--dry-run" not in given
        output = ended.stderr if ended.returncode else ended.stdout
        return ended.returncode, output.splitlines()[-1]


class _Namespaces(Namespaces):
    def __init__(self, world: TwoClusters) -> None:
        super().__init__()
        self._world = world

    def _store(self, verb: str, kind: str, namespace: str) -> Kubernetes:
        if verb == "write":
            self._world.before_write()
        return super()._store(verb, kind, namespace)


class _Client(DatabaseClient):
    """A client for the members' own ports. Each query that may write is a point for a crash."""

    def __init__(self, session: AdminSession, world: TwoClusters) -> None:
        super().__init__(session)
        self._world = world
        self._ports = {e.address.host: e.address.client_port for e in world._leaders.values()}

    async def query(self, connection: Connection, database: str, fql: str, **values: object) -> Any:
        if any(verb in fql for verb in (".create(", ".update(", ".delete(")):
            self._world.before_write()
        return await super().query(connection, database, fql, **values)

    async def _call(self, connection: Connection, *arguments: Any) -> dict[str, Any]:
        own = msgspec.structs.replace(connection, port=self._ports[connection.ip])
        return await super()._call(own, *arguments)


class _Kubectl(kubectl.Kubectl):
    def __init__(
        self, world: TwoClusters, namespace: str, before_write: Callable[[], None]
    ) -> None:
        super().__init__("kubectl", namespace, "")
        self._world = world
        self._before_write = before_write

    def with_options(self, **overrides: str) -> _Kubectl:
        return _Kubectl(self._world, overrides["namespace"], self._before_write)

    def text(self, *arguments: str, stdin: str | None = None) -> str:
        namespace = self.namespace()
        store = self._world.kube.of[namespace]
        if arguments[0] in ("create", "patch", "delete"):
            self._before_write()
        match arguments:
            case "get", kind, "-o", _:
                items = [each for key, each in store.objects.items() if key[0] == KINDS[kind]]
                return json.dumps({"items": items})
            case "get", kind, name, *_:
                self._world.step()
                if (KINDS[kind], name) not in store.objects:
                    raise kubectl.NotFound(f"{name} not found")
                return json.dumps(store.objects[KINDS[kind], name])
            case "create", *_:
                manifest = json.loads(stdin or "")
                manifest["metadata"]["namespace"] = namespace
                assert (manifest["kind"], manifest["metadata"]["name"]) not in store.objects
                return json.dumps(store.put(manifest))
            case "patch", kind, name, *_, patch:
                self._world.patch(KINDS[kind], namespace, name, json.loads(patch))
            case "delete", kind, name:
                uid = store.objects[KINDS[kind], name]["metadata"]["uid"]
                for key, each in list(store.objects.items()):  # as the garbage collector does
                    if uid in [one["uid"] for one in each["metadata"].get("ownerReferences", ())]:
                        store.remove(*key)
                store.remove(KINDS[kind], name)
            case "logs", *_:
                return "10:00:00 INFO    progress stage=load_database percent=40\n"
        return ""


def _merge(live: Manifest, patch: Manifest) -> None:
    for key, value in patch.items():
        if value is None:
            live.pop(key, None)
        elif isinstance(value, dict):
            _merge(live.setdefault(key, {}), value)
        else:
            live[key] = value
