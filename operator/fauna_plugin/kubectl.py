"""Access to Kubernetes by running kubectl, so that all of its authentication methods work.

Error messages from kubectl are passed to the user unchanged.

Note: kubectl does not pass its global flags to a plugin, so the plugin has its own options for the
namespace and the context.
"""

import json
import queue
import re
import shlex
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import IO

from fauna_operator.model.objects import Manifest

BACKUP = "faunabackups.fauna.dev"
CLUSTER = "faunaclusters.fauna.dev"
DATABASE = "faunadatabases.fauna.dev"
RESTORE = "faunarestores.fauna.dev"
STORE = "faunaobjectstores.fauna.dev"
ROLE_CHANGE = "faunarolechanges.fauna.dev"
TIMEOUT_S = 60
FORWARDED_PORT = re.compile(r"Forwarding from 127\.0\.0\.1:(\d+) ->")


class Refused(Exception):
    """A kubectl command or a request to a member failed. The message is shown to the user."""


class NotFound(Refused):
    """The requested object does not exist."""


class Kubectl:
    """Runs kubectl with a fixed namespace and context. "" selects kubectl's default."""

    def __init__(self, program: str, namespace: str, context: str) -> None:
        self._program = program
        self._namespace = namespace
        self._context = context
        self._base_command = [program, *(["--context", context] if context else [])]
        self._namespace_args = ["--namespace", namespace] if namespace else []

    def with_options(self, **overrides: str) -> Kubectl:
        """Return a copy with a different `program`, `namespace` or `context`."""
        own = {"program": self._program, "namespace": self._namespace, "context": self._context}
        return Kubectl(**(own | overrides))

    @property
    def context(self) -> str:
        """The kubeconfig context that was chosen, or ""."""
        return self._context

    def namespace(self) -> str:
        """Return the namespace in which commands run."""
        current = ("config", "view", "--minify", "-o", "jsonpath={..namespace}")
        return self._namespace or self.text(*current).strip() or "default"

    def command_line(self, *arguments: str) -> str:
        """Return the shell command that runs kubectl with `arguments`."""
        return shlex.join([*self._base_command, *self._namespace_args, *arguments])

    def text(self, *arguments: str, stdin: str | None = None) -> str:
        """Run kubectl and return its standard output. Raises `Refused` or `NotFound`."""
        command = [*self._base_command, *self._namespace_args, *arguments]
        try:
            process = subprocess.run(  # noqa: S603 - no shell, and the user chose the executable
                command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
            )
        except FileNotFoundError:
            raise Refused(f"cannot run {self._base_command[0]}: executable not found") from None
        except subprocess.TimeoutExpired:
            raise Refused(f"kubectl timed out after {TIMEOUT_S} s") from None
        if process.returncode:
            message = process.stderr.strip() or f"kubectl exited with code {process.returncode}"
            raise (NotFound if "(NotFound)" in message else Refused)(message)
        return process.stdout

    def get(self, kind: str, name: str) -> Manifest:
        """Return an object. Raises `NotFound` if it does not exist."""
        if not name or name.startswith("-"):
            raise Refused(f"{name!r} is not a valid name: it is empty or begins with a hyphen")
        found: Manifest = json.loads(self.text("get", kind, name, "-o", "json"))
        return found

    def find(self, kind: str, selector: str = "", *, everywhere: bool = False) -> list[Manifest]:
        """List objects in the namespace, or in all. Returns [] if the CRD is not installed."""
        selector_args = ("-l", selector) if selector else ()
        scope_args = ("--all-namespaces",) if everywhere else ()
        try:
            found: list[Manifest] = json.loads(
                self.text("get", kind, *selector_args, "-o", "json", *scope_args)
            )["items"]
        except Refused as refused:
            if "doesn't have a resource type" in str(refused):
                return []
            raise
        return found

    def is_allowed(self, verb: str, kind: str) -> bool:
        """Return whether RBAC lets the user do this in the namespace. Raises `Refused`."""
        attributes = {"verb": verb, "namespace": self.namespace()}
        attributes["resource"], _, attributes["group"] = kind.partition(".")
        review = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview",
            "spec": {"resourceAttributes": attributes},
        }
        path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
        response = self.text("create", "--raw", path, "-f", "-", stdin=json.dumps(review))
        return bool(json.loads(response)["status"]["allowed"])

    def create(self, manifest: Manifest) -> Manifest:
        """Create an object and return it as stored."""
        stdin = json.dumps(manifest)
        created: Manifest = json.loads(self.text("create", "-f", "-", "-o", "json", stdin=stdin))
        return created

    def merge(self, kind: str, name: str, patch: Manifest) -> None:
        """Apply a JSON merge patch to an object."""
        self.text("patch", kind, name, "--type=merge", "-p", json.dumps(patch))

    def set_spec(self, kind: str, name: str, fields: Manifest) -> None:
        """Merge `fields` into the spec of an object."""
        self.merge(kind, name, {"spec": fields})

    def follow(self, *arguments: str) -> int:
        """Run kubectl with its output attached to the terminal, and return its exit code."""
        try:
            command = [*self._base_command, *self._namespace_args, *arguments]
            return subprocess.run(command, check=False).returncode  # noqa: S603
        except KeyboardInterrupt:
            return 130

    @contextmanager
    def forward(self, target: str, port: int) -> Iterator[int]:
        """Forward a local port to `port` of a pod or Service, and yield the local port."""
        command: Sequence[str] = (
            *(*self._base_command, *self._namespace_args, "port-forward", target, f":{port}"),
            *("--address", "127.0.0.1"),
        )
        with tempfile.TemporaryFile("w+") as errors:
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, text=True)  # noqa: S603
            first_line: queue.Queue[str] = queue.Queue()
            reader = threading.Thread(target=_drain, args=(process.stdout, first_line), daemon=True)
            reader.start()
            try:
                try:
                    found = FORWARDED_PORT.search(first_line.get(timeout=TIMEOUT_S))
                except queue.Empty:
                    raise Refused(f"kubectl port-forward timed out after {TIMEOUT_S} s") from None
                if found is None:
                    errors.seek(0)
                    raise Refused(errors.read().strip() or "kubectl port-forward exited")
                yield int(found[1])
            finally:
                process.kill()
                process.wait()
                reader.join(1)  # a wrapper script's child may keep the pipe open


def _drain(output: IO[str], first_line: queue.Queue[str]) -> None:
    """Read all of `output`. kubectl prints a line for each connection, and must not block."""
    with output:
        first_line.put(output.readline())
        for _ in output:
            pass
