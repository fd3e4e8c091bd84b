"""Reading the root secret of a cluster, and the command that rotates it."""

import json
import secrets
from base64 import b64decode, b64encode
from contextlib import suppress
from typing import TextIO

import click

from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import Object
from fauna_operator.model.root_secrets import ENTRY, RootSecretSet, defect, parse_root_secrets
from fauna_plugin.arguments import cluster_argument, no_wait_option
from fauna_plugin.kubectl import CLUSTER, Kubectl, NotFound, Refused
from fauna_plugin.lifecycle import get_unpaused
from fauna_plugin.specs import SpecPatch, cluster_spec
from fauna_plugin.waiting import wait_with_progress
from faunadb.cli.output import echo, output_option, show_result

SECRET_BYTES = 32
CHANGED = "fauna.dev/root-secret-version"  # changing this annotation wakes the operator


def root_secret(kubectl: Kubectl, cluster: Object) -> str:
    """Return the root secret that is in force. Raises `Refused` if it cannot be read.

    That is the value in the root Secret, unless the operator has rejected it.
    """
    if find_condition(cluster_status(cluster), ConditionType.CREDENTIALS_READY, "False"):
        with suppress(Refused):
            if stored := _stored(kubectl, cluster):
                return stored.current
    name, key = _source(cluster)
    data = kubectl.get("secret", name).get("data") or {}
    if key not in data:
        raise Refused(f"Secret {name} has no key {key}")
    return b64decode(data[key]).decode().strip()


def root_secret_command(kubectl: Kubectl, cluster: Object) -> str:
    """Return a shell command with which the user can print the value of the root Secret."""
    name, key = _source(cluster)
    template = f'go-template={{{{index .data "{key}" | base64decode | println}}}}'
    scoped = kubectl.with_options(namespace=cluster["metadata"]["namespace"])
    return scoped.command_line("get", "secret", name, "-o", template)


@click.command("rotate-root-secret")
@cluster_argument
@click.option(
    "--overlap",
    default="",
    metavar="DURATION",
    help="How long the old secret keeps working, such as 30m, or 0s if it has leaked. Sets "
    "spec.auth.rootSecretOverlap. Default: keep that field.",
)
@click.option(
    "--from-file",
    type=click.File(errors="replace"),
    help="File with the new secret, or - for standard input. Default: generate one.",
)
@no_wait_option
@output_option
@click.pass_obj
def rotate_root_secret(
    kubectl: Kubectl, name: str, overlap: str, from_file: TextIO | None, *, no_wait: bool
) -> None:
    """Write a new root secret to the root Secret of cluster NAME. No member restarts.

    Waits until every member accepts the new secret. The secret is never printed.
    """
    cluster = get_unpaused(kubectl, name)
    value = from_file.read().strip() if from_file else secrets.token_urlsafe(SECRET_BYTES)
    if why := defect(value):
        raise Refused(f"the new root secret {why}; nothing was changed")
    source, key = _source(cluster)
    kubectl.get("secret", source)  # fail before anything is changed
    if overlap:
        _patch(kubectl, CLUSTER, name, {"spec": SpecPatch(auth={"rootSecretOverlap": overlap})})
    written = _patch(kubectl, "secret", source, {"data": {key: b64encode(value.encode()).decode()}})
    annotations = {CHANGED: written["metadata"]["resourceVersion"]}
    _patch(kubectl, CLUSTER, name, {"metadata": {"annotations": annotations}})
    echo(f"{name}: the new root secret is in key {key} of Secret {source}")
    result = {"secret_name": source, "key": key}
    if no_wait:
        show_result(result)
        return

    def is_loaded(current: Object) -> bool:
        stored = _stored(kubectl, current)
        status = cluster_status(current)
        in_source = (kubectl.get("secret", source).get("data") or {}).get(key, "")
        if b64decode(in_source) != value.encode():
            raise Refused(f"Secret {source} was overwritten; rotate it in the tool that manages it")
        if stored is None or stored.current != value:
            return False
        return bool(status.get("rootSecret", {}).get("loadedGeneration") == stored.generation)

    def is_seen(current: Object) -> bool:  # the spec, and so its generation, may be unchanged
        stored = _stored(kubectl, current)
        return stored is not None and stored.current == value

    done = wait_with_progress(lambda: kubectl.get(CLUSTER, name), is_loaded, _progress, is_seen)
    ready = find_condition(done["status"], ConditionType.CREDENTIALS_READY)
    show_result(result, f"{name}: {ready.get('message', 'done')}")


def _progress(cluster: Object) -> str:
    condition = find_condition(cluster_status(cluster), ConditionType.CREDENTIALS_READY, "False")
    return str(condition.get("message", "waiting for the operator"))


def _source(cluster: Object) -> tuple[str, str]:
    """Return the name and the key of the Secret that the spec selects."""
    reference = cluster_spec(cluster).auth.root_secret
    return reference.name or f"{cluster['metadata']['name']}-root", reference.key


def _stored(kubectl: Kubectl, cluster: Object) -> RootSecretSet | None:
    """Return the root secrets that the operator has stored for the members, if any."""
    try:
        copy = kubectl.get("secret", f"{cluster['metadata']['name']}-member-auth")
    except NotFound:
        return None
    return parse_root_secrets(b64decode((copy.get("data") or {}).get(ENTRY, "")))


def _patch(kubectl: Kubectl, kind: str, name: str, patch: Object) -> Object:
    """Merge `patch` into an object. It is passed on stdin, because arguments are not private."""
    command = ("patch", kind, name, "--type=merge", "--patch-file=/dev/stdin", "-o", "json")
    patched: Object = json.loads(kubectl.text(*command, stdin=json.dumps(patch)))
    return patched
