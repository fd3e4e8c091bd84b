"""The support bundle of `kubectl fauna report`: one cluster's objects, events and logs.

Invariant: the bundle contains no secret. Secrets are never read, and ConfigMaps are not included.
Fields in which users may put credentials are replaced by `REDACTED`, and their values are also
removed from events and logs. Only the logs of the project's own containers are collected.
"""

import json
import re
import time
import zipfile
from collections.abc import Callable, Iterator
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

from fauna_operator.model.objects import Manifest
from fauna_operator.model.restores import target_cluster
from fauna_plugin import output
from fauna_plugin.kubectl import STORE, Kubectl, Refused

REDACTED = "REDACTED"
CUSTOM_KINDS = (
    "faunabackups",
    "faunascheduledbackups",
    "faunarestores",
    "faunarolechanges",
    "faunadatabases",
)
CHILD_KINDS = (
    "pods",
    "persistentvolumeclaims",
    "services",
    "jobs",
    "deployments",
    "poddisruptionbudgets",
    "networkpolicies",
)
OPERATOR_SELECTOR = "app.kubernetes.io/name=fauna-operator"
OWN_CONTAINERS = ("faunadb", "operator")
# Everything below these keys is free-form, and may hold credentials.
FREE_FORM_KEYS = ("command", "httpHeaders", "options", "volumeAttributes")
PUBLIC_ANNOTATIONS = ("fauna.dev/", "pv.kubernetes.io/", "volume.kubernetes.io/")
URL_CREDENTIALS = re.compile(r"(?<=://)[^/\s\"]+(?=@)|(?<=[?&])[\w-]+=[^\s\"\\&]+")
# The operator's messages quote the last line that a failed container wrote.
SIDECAR_OUTPUT = re.compile(r"(in container (?!faunadb )\S+ \(exit code \d+, \w*: ).*")
SECRET_CHARS_MIN = 8  # shorter values, such as "true", would match unrelated text


class Redactor:
    """Removes possible credentials from objects, and then the same values from any text."""

    def __init__(self) -> None:
        self._removed: set[str] = set()
        self._names: set[str] = set()  # of objects and namespaces, which annotations often repeat

    def redact(self, value: Any) -> Any:
        """Return a copy of an object without the fields that may hold credentials."""
        if isinstance(value, list):
            return [self.redact(each) for each in value]
        if not isinstance(value, dict):
            return value
        return {key: self._field(value, key) for key in value if key != "managedFields"}

    def scrubber(self) -> Callable[[Any], Any]:
        """Return a function that cleans a text, or all the strings in an object.

        It removes the credentials in URLs, the output of sidecars, and every value that `redact`
        has removed so far.
        """
        hidden = [each for each in self._removed if not any(each in name for name in self._names)]
        forms = {form for each in hidden for form in (each, json.dumps(each)[1:-1])}
        longest_first = sorted(forms, key=len, reverse=True)

        def scrub(value: Any) -> Any:
            if isinstance(value, list):
                return [scrub(each) for each in value]
            if isinstance(value, dict):
                return {key: scrub(each) for key, each in value.items()}
            if not isinstance(value, str):
                return value
            for form in longest_first:
                value = value.replace(form, REDACTED)
            return SIDECAR_OUTPUT.sub(rf"\1{REDACTED}", URL_CREDENTIALS.sub(REDACTED, value))

        return scrub

    def _field(self, parent: Manifest, key: str) -> Any:
        value = parent[key]
        if key == "metadata" and isinstance(value, dict):
            self._names |= {value.get("name", ""), value.get("namespace", "")}
        if key == "annotations" and isinstance(value, dict):
            return {
                name: text if name.startswith(PUBLIC_ANNOTATIONS) else self._remove(text)
                for name, text in value.items()
            }
        if key == "env" and isinstance(value, list):
            return [
                {**each, "value": self._remove(each["value"])} if "value" in each else each
                for each in value
            ]
        if key in FREE_FORM_KEYS or (key == "args" and parent.get("name") not in OWN_CONTAINERS):
            return self._remove(value)
        # The termination message of another container may be the end of its log.
        exited = value.get("terminated", {}) if isinstance(value, dict) else {}
        if "message" in exited and parent.get("name") not in OWN_CONTAINERS:
            last_line = exited["message"].strip().rpartition("\n")[2]
            return {"terminated": {**exited, "message": self._remove(last_line)}}
        return self.redact(value)

    def _remove(self, value: Any) -> str:
        if isinstance(value, dict | list):
            for each in value.values() if isinstance(value, dict) else value:
                self._remove(each)
        elif isinstance(value, str) and len(value) >= SECRET_CHARS_MIN:
            self._removed.add(value)
        return REDACTED


class Bundle:
    """Collects the files of a support bundle. What cannot be read is listed in `errors`."""

    def __init__(self, log_lines: int) -> None:
        self.errors: list[str] = []
        self._files: dict[str, str | list[Manifest]] = {}
        self._redactor = Redactor()
        self._log_lines = log_lines

    def add_text(self, path: str, read: Callable[[], str]) -> None:
        """Add the file `path` with the text that `read` returns."""
        try:
            self._files[path] = read()
        except Refused as refused:
            self.errors.append(f"{path}: {refused}")

    def add_objects(self, path: str, read: Callable[[], list[Manifest]]) -> list[Manifest]:
        """Add the objects that `read` returns as redacted JSON, and return them."""
        try:
            objects = read()
        except Refused as refused:
            self.errors.append(f"{path}: {refused}")
            return []
        self._files[path] = self._redactor.redact(objects)
        return objects

    def add_logs(self, kubectl: Kubectl, pods: list[Manifest]) -> None:
        """Add the current log of each pod's own container, and the previous one if it restarted."""
        for pod in pods:
            name = pod["metadata"]["name"]
            namespace = pod["metadata"]["namespace"]
            read = kubectl.with_options(namespace=namespace).text
            for container, suffix, flags in _logs_of(pod):
                command = ("logs", name, "-c", container, f"--tail={self._log_lines}", *flags)
                self.add_text(f"logs/{name}{suffix}.log", partial(read, *command))

    def write(self, path: Path) -> None:
        """Write the bundle as a new ZIP file. Raises `OSError` if `path` exists."""
        errors = {"errors.txt": "\n".join(self.errors) + "\n"} if self.errors else {}
        scrub = self._redactor.scrubber()
        with zipfile.ZipFile(path, "x", zipfile.ZIP_DEFLATED) as archive:
            for name, content in {**self._files, **errors}.items():
                clean = scrub(content)
                text = clean if isinstance(clean, str) else json.dumps(clean, indent=2) + "\n"
                archive.writestr(name, text)


def _logs_of(pod: Manifest) -> Iterator[tuple[str, str, tuple[str, ...]]]:
    """Yield the container, the file name suffix and the kubectl flags of each log to collect."""
    for container in pod.get("status", {}).get("containerStatuses", ()):
        if container["name"] in OWN_CONTAINERS:
            yield container["name"], "", ()
            if container.get("restartCount"):
                yield container["name"], "-previous", ("--previous",)


def collect(kubectl: Kubectl, name: str, operator_namespace: str, log_lines: int) -> Bundle:
    """Collect the bundle of the cluster `name`. Raises `Refused` if the cluster cannot be read."""
    cluster, bundle = kubectl.get("faunaclusters.fauna.dev", name), Bundle(log_lines)
    objects = bundle.add_objects("faunacluster.json", lambda: [cluster])
    status = output.cluster_lines(cluster, (), time.time())
    bundle.add_text("status.txt", lambda: "\n".join(status) + "\n")
    plugin = f"kubectl fauna {version('faunadb-kubernetes')}\n"
    bundle.add_text("versions.txt", lambda: plugin + kubectl.text("version"))
    for kind in CUSTOM_KINDS:
        objects += bundle.add_objects(f"{kind}.json", partial(_referring, kubectl, kind, name))
    objects += bundle.add_objects("faunaobjectstores.json", partial(kubectl.find, STORE))
    for kind in CHILD_KINDS:
        find = partial(kubectl.find, kind, f"fauna.dev/cluster={name}")
        objects += bundle.add_objects(f"{kind}.json", find)
    operators = bundle.add_objects(
        "operator.json", partial(operator_pods, kubectl, operator_namespace)
    )
    uids = {each["metadata"].get("uid") for each in objects}
    bundle.add_objects(
        "events.json",
        lambda: [e for e in kubectl.find("events") if e["involvedObject"].get("uid") in uids],
    )
    bundle.add_text("nodes.txt", partial(kubectl.text, "get", "nodes", "-o", "wide"))
    bundle.add_logs(kubectl, [each for each in objects if each["kind"] == "Pod"] + operators)
    return bundle


def _referring(kubectl: Kubectl, kind: str, cluster: str) -> list[Manifest]:
    """Return the custom resources of a kind that belong to `cluster`."""

    def cluster_of(spec: Manifest) -> str:
        spec, target = spec.get("template", {}).get("spec", spec), spec.get("target")
        if isinstance(target, dict):
            return target_cluster(target)
        return str(spec.get("clusterRef", {}).get("name"))

    found = kubectl.find(f"{kind}.fauna.dev")
    return [each for each in found if cluster_of(each["spec"]) == cluster]


def operator_pods(kubectl: Kubectl, namespace: str) -> list[Manifest]:
    """Return the operator's pods in `namespace`, or else in the cluster's or any namespace."""
    if namespace:
        return kubectl.with_options(namespace=namespace).find("pods", OPERATOR_SELECTOR)
    everywhere = ("get", "pods", "-l", OPERATOR_SELECTOR, "--all-namespaces", "-o", "json")
    found = kubectl.find("pods", OPERATOR_SELECTOR)
    return found or list(json.loads(kubectl.text(*everywhere))["items"])
