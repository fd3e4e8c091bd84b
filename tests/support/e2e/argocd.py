"""A real Argo CD with the manual's configuration, and a Git repository for it to sync.

Its application controller, its repository server and Redis run on this machine. Tests use the
Kubernetes API in place of Argo CD's API server.
"""

import contextlib
import json
import os
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import run, wait_for
from devcluster.tool_versions import ARGO_CD, HELM_3, KUSTOMIZE, REDIS
from devcluster.tools import ensure
from support.health_checks import manual_example
from support.s3 import DIE_WITH_PARENT, free_port

GROUP, VERSION = "argoproj.io", "v1alpha1"
HOST = "127.0.0.1"
REFRESH = "argocd.argoproj.io/refresh"
TIMEOUT_S = 300.0


@dataclass(frozen=True)
class Application:
    """An Application whose source is the branch `main` of the local repository `repository`."""

    cluster: Cluster
    path: str  # on the API server
    repository: Path

    def status(self) -> Json:
        found: Json = self.cluster.api.get(self.path).get("status", {})
        return found

    def push(self) -> str:
        """Commit all changes, notify Argo CD as a webhook would, and return the commit's ID."""
        revision = commit(self.repository)
        self.refresh()
        return revision

    def refresh(self) -> None:
        """Wait until Argo CD has compared the repository with the live objects again."""
        self.cluster.api.merge(self.path, {"metadata": {"annotations": {REFRESH: "normal"}}})
        self.await_status("the refresh", lambda _: not self._is_refreshing())

    def _is_refreshing(self) -> bool:
        return REFRESH in self.cluster.api.get(self.path)["metadata"].get("annotations", {})

    def await_sync(self, revision: str) -> None:
        """Wait until a commit is synced and healthy, and check that nothing has drifted from it."""

        def has_succeeded(status: Json) -> bool:
            operation = status.get("operationState", {})
            return (revision, "Succeeded", "Synced", "Healthy") == (
                operation.get("syncResult", {}).get("revision"),
                operation.get("phase"),
                status.get("sync", {}).get("status"),
                status.get("health", {}).get("status"),
            )

        self.await_status(f"the sync of {revision}", has_succeeded)
        self.refresh()
        status = self.status()
        assert "Synced" == status["sync"]["status"], status["resources"]

    def await_degraded(self, name: str) -> str:
        """Wait until Argo CD shows the resource `name` as Degraded, and return its message."""

        def health(status: Json) -> Json:
            found = (each for each in status.get("resources", ()) if each["name"] == name)
            resource: Json = next(found, {})
            return dict(resource.get("health", {}))

        what = f"{name} to be Degraded"
        status = self.await_status(what, lambda each: health(each).get("status") == "Degraded")
        return str(health(status)["message"])

    def await_status(self, what: str, is_reached: Callable[[Json], bool]) -> Json:
        """Wait for a status and return it. A timeout includes the last status."""

        def reached() -> Json | None:
            status = self.status()
            return status if is_reached(status) else None

        try:
            return wait_for(
                what,
                reached,
                seconds_max=TIMEOUT_S,
                every=0.5,
                progress=lambda: self.status().get("operationState", {}).get("message"),
            )
        except Exception as error:
            error.add_note(json.dumps(self.status()))
            raise


def commit(repository: Path) -> str:
    """Commit all files of a folder, which becomes a repository if necessary. Return the ID."""
    git = ("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.com")
    run(*git, "init", "--initial-branch=main")
    run(*git, "add", "--all")
    run(*git, "commit", "--no-gpg-sign", "--message=change")
    return run(*git, "rev-parse", "HEAD").strip()


def create_application(
    cluster: Cluster, namespace: str, manifest: Json, repository: Path
) -> Application:
    """Create an Application of the manual, with `namespace` for itself and its destination."""
    manifest["metadata"]["namespace"] = namespace
    manifest["spec"]["destination"]["namespace"] = namespace
    manifest["spec"]["source"]["repoURL"] = repository.as_uri()
    applications = f"/apis/{GROUP}/{VERSION}/namespaces/{namespace}/applications"
    cluster.api.create(applications, manifest)
    return Application(cluster, f"{applications}/{manifest['metadata']['name']}", repository)


@contextlib.contextmanager
def argo_cd(cluster: Cluster, namespace: str, folder: Path) -> Iterator[None]:
    """Run an Argo CD whose settings are in `namespace`. The new directory `folder` has its logs."""
    folder.mkdir()
    _install_settings(cluster, namespace)
    parameters = manual_example("name: argocd-cmd-params-cm")["data"]
    tools = [str(each.parent) for each in (ensure(HELM_3), ensure(KUSTOMIZE))]  # as it ships
    environment = {
        "PATH": os.pathsep.join([*tools, os.environ["PATH"]]),
        "HOME": str(folder),
        "TMPDIR": str(folder),
        "KUBECONFIG": str(cluster.kubeconfig),
        "ARGOCD_FAKE_IN_CLUSTER": "true",
        "ARGOCD_GPG_ENABLED": "false",
        # Argo CD's own manifests turn the parameter into this variable.
        "ARGOCD_APPLICATION_CONTROLLER_SYNC_TIMEOUT": parameters["controller.sync.timeout.seconds"],
    }
    with contextlib.ExitStack() as processes:

        def start(name: str, *command: str | Path, port_option: str) -> str:
            port = free_port(HOST)
            variables = {**environment, "ARGOCD_BINARY_NAME": name}
            arguments = [*command, port_option, str(port)]
            processes.enter_context(_server(arguments, variables, port, folder / f"{name}.log"))
            return f"{HOST}:{port}"

        redis = start("redis", ensure(REDIS), "--bind", HOST, "--save", "", port_option="--port")
        repository_server = start(
            "argocd-repo-server",
            *(ensure(ARGO_CD), f"--redis={redis}", f"--address={HOST}", "--disable-tls"),
            *(f"--metrics-address={HOST}", "--metrics-port=0"),
            port_option="--port",
        )
        start(
            "argocd-application-controller",
            *(ensure(ARGO_CD), f"--redis={redis}", f"--namespace={namespace}"),
            *(f"--repo-server={repository_server}", "--repo-server-plaintext"),
            "--persist-resource-health",
            port_option="--metrics-port",
        )
        yield


@contextlib.contextmanager
def _server(
    command: list[str | Path], environment: Mapping[str, str], port: int, log: Path
) -> Iterator[None]:
    with (
        log.open("wb") as output,
        subprocess.Popen(
            [*DIE_WITH_PARENT, *command],
            env=environment,
            cwd=log.parent,
            stdout=output,
            stderr=output,
        ) as process,
    ):
        try:
            wait_for(
                f"the server that writes {log}",
                lambda: process.poll() is not None or _is_listening(port),
                seconds_max=TIMEOUT_S,
                every=0.5,
            )
            assert process.poll() is None, log.read_text()
            yield
        finally:
            process.kill()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def _install_settings(cluster: Cluster, namespace: str) -> None:
    def metadata(name: str) -> Json:
        labels = {"app.kubernetes.io/part-of": "argocd"}
        return {"name": name, "namespace": namespace, "labels": labels}

    crds = [_crd("Application"), _crd("AppProject")]
    cluster.apply(*crds)
    names = (f"crd/{each['metadata']['name']}" for each in crds)
    cluster.kubectl("wait", "--for=condition=Established", *names)
    settings = manual_example("name: argocd-cm\n")
    project = {
        "sourceRepos": ["*"],
        "destinations": [{"server": "*", "namespace": "*"}],
        "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
    }
    cluster.apply(
        {**settings, "apiVersion": "v1", "metadata": metadata("argocd-cm")},
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": metadata("argocd-secret"),
            "stringData": {"server.secretkey": "unused"},
        },
        {
            "apiVersion": f"{GROUP}/{VERSION}",
            "kind": "AppProject",
            "metadata": metadata("default"),
            "spec": project,
        },
    )


def _crd(kind: str) -> Json:
    """Return a CRD with an open schema, because the program does not contain Argo CD's own."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": VERSION, "served": True, "storage": True, "schema": schema}],
        },
    }
