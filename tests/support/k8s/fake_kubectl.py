"""A fake kubectl that keeps its objects in a file, and a runner of `kubectl fauna` against it."""

import json
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from click.testing import CliRunner, Result

from fauna_plugin.__main__ import commands
from support.yaml_text import load_yaml

Object = dict[str, Any]
ROOT = Path(__file__).parents[3]
KUBECTL = """#!{python}
import json, sys, time
store = json.load(open({store!r}))
args = sys.argv[1:]
with open({calls!r}, "a") as calls:
    calls.write(json.dumps(args) + "\\n")
args = args[2:] if args[0] == "--context" else args
args = args[2:] if args[0] == "--namespace" else args
if args[0] == "get" and args[1] == store.get("forbidden"):
    sys.exit(f"Error from server (Forbidden): {{args[1]}} is forbidden")
if args[0] == "get" and store.get("transient_failures", 0) and "/b-1" in "/".join(args):
    store["transient_failures"] -= 1
    json.dump(store, open({store!r}, "w"))
    sys.exit("Unable to connect to the server: net/http: TLS handshake timeout")
if args[0] == "get" and args[2:3] != ["-o"] and args[2:3] != ["-l"]:
    found = store.get(f"{{args[1]}}/{{args[2]}}")
    if found is None:
        sys.exit(f'Error from server (NotFound): {{args[1]}} "{{args[2]}}" not found')
    print(json.dumps(found))
elif args[0] == "get" and args[-1] == "wide":
    print(end="" if store.get("empty") else "NAME PHASE\\n")
elif args[0] == "get":
    print(json.dumps({{"items": [v for k, v in store.items() if k.startswith(args[1] + "/")]}}))
elif args[:2] == ["patch", "--local"]:
    print(open(args[-1]).read())
elif args[0] == "delete":
    pass
elif args[0] == "create":
    created = json.load(sys.stdin)
    if created["kind"] == "Pod":
        created["metadata"]["name"] = "listing"
        store["pod/listing"] = {{**created, "status": store["pod_status"]}}
    created["metadata"] |= store.get("metadata", {{}})
    plural = created["kind"].lower() + "s.fauna.dev"
    store[plural + "/" + created["metadata"]["name"]] = {{**created, "status": store["outcome"]}}
    json.dump(store, open({store!r}, "w"))
    print(json.dumps(created))
elif args[0] == "port-forward":
    print(f"Forwarding from 127.0.0.1:{{store['port']}} -> 8443", flush=True)
    time.sleep(600)
elif args[:2] == ["patch", "faunaclusters.fauna.dev"] and not store.get("reverts"):
    spec, patch = store[f"{{args[1]}}/{{args[2]}}"]["spec"], json.loads(args[-1])
    if "--type=json" in args:
        value = patch[0]["value"]
        spec["replaceMembers"] = value if type(value) is list else [*spec["replaceMembers"], value]
    else:
        spec.update(patch["spec"])
    json.dump(store, open({store!r}, "w"))
elif args[0] in ("patch", "label", "annotate", "delete"):
    pass
elif args[0] == "logs":
    print(store.get("log", "[pod/orders-1] line"))
else:
    sys.exit("error: the fake kubectl does not support this command")
"""
CLUSTER: Object = {
    "kind": "FaunaCluster",
    "metadata": {"namespace": "shop", "name": "orders", "uid": "u-1", "generation": 1},
    "spec": {"replicas": 3, "storage": {"size": "1Gi"}, "deletionProtection": True},
    "status": {
        "phase": "Running",
        "leader": "orders-1",
        "members": [{"name": "orders-1", "role": "Leader"}, {"name": "orders-2", "role": "Voter"}],
        "conditions": [{"type": "Available", "status": "True"}],
    },
}


@dataclass
class Plugin:
    """Runs the plugin against the fake kubectl in `folder`."""

    folder: Path

    def put(self, **objects: Any) -> None:
        store = json.loads(self.store.read_text()) if self.store.exists() else {}
        named = {key.replace("__", "/", 1): value for key, value in objects.items()}
        self.store.write_text(json.dumps({**store, **named}))

    @property
    def store(self) -> Path:
        return self.folder / "store.json"

    def run(self, *args: str, stdin: str = "") -> Result:
        program = self.folder / "kubectl"
        paths = {"store": str(self.store), "calls": str(self.folder / "calls")}
        program.write_text(KUBECTL.format(python=sys.executable, **paths))
        program.chmod(0o755)
        return CliRunner().invoke(commands, ["--kubectl", str(program), *args], input=stdin)

    def kubectl_calls(self) -> list[list[str]]:
        return [json.loads(line) for line in (self.folder / "calls").read_text().splitlines()]

    def created(self, kind: str) -> Object:
        [match] = [
            value
            for key, value in json.loads(self.store.read_text()).items()
            if key.startswith(kind) and "outcome" not in key and value.get("kind")
        ]
        result: Object = match
        return result


def schema(kind: str) -> Object:
    crd = load_yaml((ROOT / f"crds/fauna{kind}s.yaml").read_text())
    found: Object = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return found


def matches_schema(value: Any, schema: Object) -> bool:
    """Return whether the schema declares every field of `value`."""
    if schema.get("x-kubernetes-preserve-unknown-fields") or not isinstance(value, dict):
        return True
    properties = schema.get("properties", {})
    return all(
        key in properties and matches_schema(each, properties[key]) for key, each in value.items()
    )


STORAGE = {"s3": {"bucket": "backups", "credentials": {"secretName": "s3"}}}
LEFT_BEHIND = {"spec": {"clusterRef": {"name": "gone"}}, "status": {"storage": STORAGE}}


def put_cluster(plugin: Plugin, ready: str = "AllMembersReady", **spec: Any) -> None:
    """Store a cluster of three voters, their pods and one PVC. `ready` is the reason of Ready."""
    for number in (1, 2, 3):
        put_pod(plugin, f"orders-{number}")
    plugin.put(pvc__data={"metadata": {"name": "data-orders-3", "labels": {}}})
    states = {"Ready": ready == "AllMembersReady", "Available": True}
    if ready == "Hibernated":
        states = {"Suspended": True, "Available": False}
    status = {
        **CLUSTER["status"],
        "members": [{"name": f"orders-{number}", "role": "Voter"} for number in (1, 2, 3)],
        "conditions": [
            {"type": kind, "status": str(state), "reason": ready, "observedGeneration": 1}
            for kind, state in states.items()
        ],
    }
    cluster = {**CLUSTER, "spec": {**CLUSTER["spec"], **spec}, "status": status}
    plugin.put(**{"faunaclusters.fauna.dev/orders": cluster})


def put_pod(plugin: Plugin, name: str, **metadata: object) -> None:
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    plugin.put(**{f"pods/{name}": {"metadata": {"name": name, **metadata}, "status": status}})


def writes(plugin: Plugin) -> list[list[str]]:
    return [args for args in plugin.kubectl_calls() if args[0] != "get"]
