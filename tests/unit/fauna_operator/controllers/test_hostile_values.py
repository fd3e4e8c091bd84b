"""Hostile values in every string field of the CRDs, and in every label and annotation.

The fields come from the CRD schemas and the keys from the operator's source, so new ones are
covered automatically. The real reconcilers run on a fake API server, and the real client builds
the request for each of their calls. The values bypass the validation of the CRDs.
"""

import asyncio
import inspect
import json
import pickle
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from yarl import URL

from fauna_operator.clients.holdings import Holdings
from fauna_operator.clients.kube import PATHS, Kube, Kubernetes
from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.reconciler import FAILED_OBSERVATIONS_MAX, ClusterReconciler
from fauna_operator.controllers.database.reconciler import DatabaseReconciler
from fauna_operator.controllers.job.reconciler import JobReconciler
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.controllers.role_change.reconciler import RoleChangeReconciler
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.controllers.store.reconciler import StoreReconciler
from fauna_operator.controllers.tenants.reconciler import TenantsReconciler
from fauna_operator.errors import InvalidName, NotAllowed, OperatorError, Refused
from fauna_operator.model import Blocked, names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.limits import SPEC_VALUES_MAX, TEXT_BYTES_MAX, bounded
from fauna_operator.model.objects import Manifest
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.guard import CLUSTER_SCOPED_READS, NamespaceGuard
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.tenant_gate import TenantGate
from support.k8s import fake_restore
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import RestoreEnvironment
from support.k8s.stores import store_ref
from support.yaml_text import load_yaml

Field = tuple[str, ...]  # "[]" is an item of a list, and "{}" an entry of a map

TRAVERSAL = "../../shop/faunaclusters/orders?watch=1,a=b"
LARGE = "9" * 5_000
MORE = ("", "..", "%2e%2e%2fshop", "a\nb", "é" * 2_000, "1e999999999", "9" * 18, "[" * 5_000)
EXTENDED = [pytest.param(value, marks=pytest.mark.extended, id=ascii(value[:9])) for value in MORE]
SCHEMAS = {
    crd["spec"]["names"]["kind"]: crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    for path in sorted((Path(__file__).parents[4] / "crds").glob("*.yaml"))
    if (crd := load_yaml(path.read_text()))
}
KEYS = sorted(
    {
        value
        for name, module in sys.modules.items()
        if name.startswith(("fauna_operator.model", "fauna_operator.controllers"))
        for value in vars(module).values()
        if isinstance(value, str) and re.fullmatch(r"[a-z.]+\.(dev|io)/[-A-Za-z]+", value)
    }
)
STORAGE = {"s3": {"bucket": "backups"}}
CLUSTER_REF = {"clusterRef": {"name": NAME}}
SPECS: dict[str, Manifest] = {
    "FaunaBackup": {**CLUSTER_REF, "allowUnhealthyCluster": True},
    "FaunaDatabase": {
        **CLUSTER_REF,
        "name": "shop",
        "schema": {"configMapRef": {"name": "schema"}},
        "keys": [{"name": "app", "role": "server"}],
    },
    "FaunaObjectStore": STORAGE,
    "FaunaRestore": {
        "source": {"storeRef": store_ref(STORAGE)},
        "target": {"inPlace": {"clusterRef": {"name": NAME}}},
        "dryRun": True,
    },
    "FaunaRoleChange": {**CLUSTER_REF, "operation": "Demote", "force": True},
    "FaunaScheduledBackup": {
        "schedule": "@daily",
        "immediate": True,
        "template": {"spec": CLUSTER_REF},
    },
}
ALTERNATIVES = (
    {"s3", "gcs", "azure", "pvc"},
    {"backupRef", "storeRef", "survivingMember"},
    {"inPlace", "newCluster"},
)
ALLOWED_PATH = re.compile(
    rf"/apis?/[a-z0-9./]+/namespaces/{NAMESPACE}/[a-z]+(/[-a-z0-9.]+(/status)?)?"
    rf"|/api/v1/((nodes|persistentvolumes)(/[-a-z0-9.]+)?|namespaces/{NAMESPACE})"
)
ALLOWED_SELECTOR = re.compile(r"([-\w./]{1,317}=[-\w.]{1,63}(,|$))+", re.ASCII)
METHODS = [name for name, _ in inspect.getmembers(Kubernetes, inspect.iscoroutinefunction)]


class Wire(Kube):
    """The real client, which records in `violations` what it should not have sent."""

    def __init__(self) -> None:
        self._holdings = Holdings()
        self.violations: list[str] = []

    async def _send(self, verb: str, path: str, **options: Any) -> bytearray:
        body, query = options.get("body") or {}, dict(options.get("query") or ())
        checks = {
            "path": ALLOWED_PATH.fullmatch(path) and URL(f"http://api{path}").path == path,
            "selector": ALLOWED_SELECTOR.fullmatch(query.get("labelSelector", "a=b")),
            "status": verb != "put" or body.get("status") == bounded(body.get("status")),
            "note": len(body.get("note", "").encode()) <= TEXT_BYTES_MAX,
        }
        self.violations += [f"{part} of {verb} {path}" for part, ok in checks.items() if not ok]
        return bytearray(b'{"apiVersion": "v1", "metadata": {}, "items": []}')


class Tap:
    """A client that passes each call to a `Wire`, and then to the fake API server."""

    def __init__(self, env: RestoreEnvironment) -> None:
        self.env, self.wire = env, Wire()
        self.addressed: list[str] = []  # the names and label values that the calls contained

    def scan(self, kind: str, namespace: str) -> Any:
        return self.env.scan(kind, namespace)

    def __getattr__(self, method: str) -> Any:
        async def call(*arguments: Any, **options: Any) -> Any:
            match method, arguments:
                case "get" | "delete", (_, _, name, *_):
                    self.addressed.append(name)
                case "find", (_, _, labels):
                    self.addressed += labels.values()
                case "patch" | "replace_status", (manifest,):
                    self.addressed.append(manifest["metadata"]["name"])
            await getattr(self.wire, method)(*arguments, **options)
            return await getattr(self.env, method)(*arguments, **options)

        return call


def responding(data: object) -> Any:
    """Return a database client that answers every query with `data`."""
    client: Any = type("Database", (), {})()
    client.query = lambda *_, **__: asyncio.sleep(0, {"data": data, "schema_version": 1})
    return client


def reconcilers(kube: Any, env: RestoreEnvironment) -> dict[str, Reconciler]:
    database = responding({"roles": [], "keys": [], "id": "1", "secret": "s"})
    key = NAMESPACE, NAME
    return {
        "FaunaCluster": ClusterReconciler(kube, env, key),
        "Archive": ArchiveReconciler(kube, key, read_report=no_report),
        "FaunaBackup": BackupReconciler(kube, ClusterLocks(), key),
        "FaunaDatabase": DatabaseReconciler(kube, database, key),
        "FaunaObjectStore": StoreReconciler(kube, key),
        "FaunaRestore": RestoreReconciler(kube, key, lambda *_: None),
        "FaunaRoleChange": RoleChangeReconciler(kube, key),
        "FaunaScheduledBackup": ScheduleReconciler(kube, key),
        "Tenants": TenantsReconciler(kube, responding([]), TenantGate(kube, DEFAULT_POLICY), key),
        "Job": JobReconciler(kube, (NAMESPACE, f"{NAME}-validate")),
    }


async def run(
    env: RestoreEnvironment, kinds: set[str], tolerated: type[Exception], rounds: int = 3
) -> Tap:
    """Run the reconcilers of `kinds`. Their errors are reported in full, as by the work queue."""
    tap = Tap(env)
    chosen = [each for kind, each in reconcilers(tap, env).items() if kind in kinds]
    for reconciler in chosen * rounds:
        try:
            await reconciler.reconcile()
        except tolerated as error:
            reconciler.on_error(Blocked("ReconcileFailed", str(error)))
    return tap


@pytest.fixture(scope="module")
def world() -> RestoreEnvironment:
    """A running cluster and one new resource of each other kind. Tests must copy it."""
    env = RestoreEnvironment()
    env.put(fake_restore.resource(replicas=1, backup={"storeRef": store_ref(STORAGE)}))
    asyncio.run(fake_restore.converge(env, fake_restore.Operator(env)))
    asyncio.run(run(env, {"Archive"}, Refused))
    for kind, spec in SPECS.items():
        metadata = {"name": NAME, "namespace": NAMESPACE}
        env.put({"apiVersion": names.API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
    return env


def clone(env: RestoreEnvironment) -> RestoreEnvironment:
    """Return an independent copy, several times faster than `env.copy`."""
    copied: RestoreEnvironment = pickle.loads(pickle.dumps(env))
    return copied


def string_fields(schema: Manifest, path: Field = ()) -> Iterator[tuple[Field, Manifest]]:
    if schema.get("type") == "string" or schema.get("x-kubernetes-int-or-string"):
        yield path, schema
    for key, inner in children(schema).items():
        yield from string_fields(inner, (*path, key))


def children(schema: Manifest) -> Manifest:
    found = {"[]": schema.get("items"), "{}": schema.get("additionalProperties")}
    return {**schema.get("properties", {}), **{key: each for key, each in found.items() if each}}


def minimal(schema: Manifest) -> Any:
    """Return a value with only the required fields. A store gets the first of its alternatives."""
    if schema.get("type") != "object":
        return {"integer": 1, "array": []}.get(schema.get("type", ""), "abc")
    fields = children(schema)
    required = schema.get("required", ["s3"] if "s3" in fields else [])
    return {key: minimal(fields[key]) for key in required}


def with_value(current: Any, schema: Manifest, path: Field, value: str) -> Any:
    """Return a copy of `current`, which may be None, with the field at `path` set to `value`."""
    if not path:
        return value
    current, inner = current or minimal(schema), children(schema)[path[0]]
    if path[0] == "[]":
        return [with_value(current[0] if current else None, inner, path[1:], value)]
    key = "all" if path[0] == "{}" else path[0]
    rivals = next((group - {key} for group in ALTERNATIVES if key in group), set())
    kept = {name: each for name, each in current.items() if name not in rivals}
    return {**kept, key: with_value(current.get(key), inner, path[1:], value)}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("value", [TRAVERSAL, *EXTENDED])
@pytest.mark.parametrize("kind", SCHEMAS)
def test_no_field_leads_out_of_the_namespace(
    world: RestoreEnvironment, kind: str, value: str
) -> None:
    """A field that becomes a name or a selector must also be refused by its CRD."""
    kinds = {kind, "Archive", "FaunaBackup"} if kind == names.KIND else {kind}
    addressing: dict[Field, Manifest] = {}
    for path, schema in string_fields(SCHEMAS[kind]):
        if path[0] not in ("spec", "status"):
            continue
        env = clone(world)
        env.objects[kind, NAME] = with_value(env.objects[kind, NAME], SCHEMAS[kind], path, value)

        tap = asyncio.run(run(env, kinds, Exception, rounds=2))

        assert (path, []) == (path, tap.wire.violations)
        if path[0] == "spec" and any(TRAVERSAL in each for each in tap.addressed):
            addressing[path] = schema
    assert addressing or value != TRAVERSAL
    for path, schema in addressing.items():
        assert not re.search(schema.get("pattern", ""), TRAVERSAL), f"{path} needs a pattern"
        assert "maxLength" in schema, f"{path} needs a maxLength"


@pytest.mark.slow
@pytest.mark.parametrize("value", [TRAVERSAL, pytest.param(LARGE, id="large"), *EXTENDED])
@pytest.mark.parametrize("part", ["labels", "annotations"])
def test_no_label_or_annotation_breaks_a_reconciler(
    world: RestoreEnvironment, part: str, value: str
) -> None:
    busy = clone(world)
    everything = set(reconcilers(busy, busy))
    asyncio.run(run(busy, everything, OperatorError))
    assert {names.RECORD, names.JOB_NAME, f"{names.GROUP}/key-id"} <= set(KEYS)
    assert {"Job", "Secret", "Pod"} <= {kind for kind, _ in busy.objects}
    for key in KEYS:
        env = clone(busy)
        for item in env.objects.values():
            item["metadata"][part] = {**item["metadata"].get(part, {}), key: value}

        tap = asyncio.run(run(env, everything, OperatorError, rounds=1))

        assert (key, []) == (key, tap.wire.violations)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("bootstrapped", [False, True])
def test_huge_member_id_in_a_stored_identity_is_not_enumerated(
    world: RestoreEnvironment, bootstrapped: bool
) -> None:
    env = clone(world)
    del env.objects["ConfigMap", f"{NAME}-identity"]
    if not bootstrapped:
        del env.objects["Pod", f"{NAME}-1"], env.objects["PersistentVolumeClaim", f"data-{NAME}-1"]
    status = env.objects[names.KIND, NAME]["status"]
    status["internal"]["nextMemberID"], status["bootstrapped"] = 10**15, bootstrapped

    assert [] == asyncio.run(run(env, {names.KIND}, OperatorError, rounds=6)).wire.violations


@pytest.mark.parametrize("field", ["podTemplates", "scheduling"])
@pytest.mark.parametrize("shape", ["wide", "deep"])
def test_oversized_spec_is_reported_and_not_rendered(
    world: RestoreEnvironment, field: str, shape: str
) -> None:
    env = clone(world)
    value: Any = [0] * SPEC_VALUES_MAX if shape == "wide" else json.loads("[" * 40 + "]" * 40)
    parts: Manifest = {"podTemplates": {"all": {"spec": {"a": value}}}}
    parts["scheduling"] = {"tolerations": [{"a": value}]}
    env.objects[names.KIND, NAME]["spec"][field] = parts[field]
    pod = env.objects["Pod", f"{NAME}-1"]["metadata"]["uid"]

    asyncio.run(run(env, {names.KIND}, Refused, rounds=FAILED_OBSERVATIONS_MAX))

    ready = find_condition(env.objects[names.KIND, NAME]["status"], "Ready")
    assert "make it smaller" in ready["message"]
    assert pod == env.objects["Pod", f"{NAME}-1"]["metadata"]["uid"]


def call(client: Any, method: str, kind: str, namespace: str, name: str) -> Any:
    """Call any method of `Kubernetes`. A new kind of parameter raises `KeyError` here."""
    manifest = {"kind": kind, "metadata": {"namespace": namespace, "name": name}}
    values = {"kind": kind, "namespace": namespace, "name": name, "uid": name, "apply": False}
    values |= {"manifest": manifest, "resource": manifest, "labels": {"a": name}}
    values |= {"preconditions": {}, "grace_s": None, "status": False}
    _, *parameters = inspect.signature(getattr(Kubernetes, method)).parameters
    coroutine = getattr(client, method)(**{each: values[each] for each in parameters})
    with suppress(StopIteration):
        coroutine.send(None)  # nothing here waits, so no event loop is needed


@pytest.mark.parametrize("namespace", ["shop", "", f"{NAMESPACE}/../shop"])
@pytest.mark.parametrize("method", METHODS)
def test_guard_passes_only_the_listed_reads_outside_its_namespace(
    method: str, namespace: str
) -> None:
    guard, passed = NamespaceGuard(AsyncMock(), NAMESPACE), set()
    for kind in PATHS:
        call(guard, method, kind, NAMESPACE, NAMESPACE)
        with suppress(NotAllowed):
            call(guard, method, kind, namespace, NAMESPACE)
            passed.add(kind)

    verb = {"find": "list"}.get(method, method) if not namespace else ""
    assert {kind for each, kind in CLUSTER_SCOPED_READS if each == verb} == passed


def test_guard_reads_no_other_namespace_object() -> None:
    with pytest.raises(NotAllowed):
        call(NamespaceGuard(AsyncMock(), NAMESPACE), "get", "Namespace", "", "shop")


def test_no_reconciler_keeps_the_unguarded_client(world: RestoreEnvironment) -> None:
    def holders(owner: object, depth: int) -> Iterator[object]:
        for each in getattr(owner, "__dict__", {}).values():
            yield from [owner] if each is tap else holders(each, depth - 1) if depth else ()

    tap = Tap(world)
    found = reconcilers(tap, world).values()

    product = {
        each for each in Reconciler.__subclasses__() if each.__module__.endswith(".reconciler")
    }
    assert product == {type(each) for each in found}
    holding = {type(owner) for each in found for owner in holders(each, 3)}
    assert {NamespaceGuard, TenantGate} == holding


@pytest.mark.parametrize("method", sorted(set(METHODS) - {"create", "dry_run"}))
def test_client_sends_no_invalid_name(method: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty name would address the whole collection."""
    wire = Wire()
    monkeypatch.setattr(wire, "_send", send := AsyncMock())
    for value in (TRAVERSAL, LARGE, "", "..", "a,b=c", "a/status", "a#", "a\n", "%2e%2e"):
        with suppress(InvalidName):
            call(wire, method, "Secret", NAMESPACE, value)
        with suppress(InvalidName):
            call(wire, method, "Secret", value or "/", NAME)

    send.assert_not_called()
