"""The FaunaDatabase guide, run from the text of its page against a cluster that serves TLS."""

import base64
import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY

pytestmark = pytest.mark.e2e

PAGE = (REPOSITORY / "docs/how-to/declare-database.md").read_text()
COPY_PAGE = (REPOSITORY / "docs/how-to/other-namespaces.md").read_text()
TIMEOUT_S = 400.0
# An application that knows only the Secret: its environment and the mounted CA certificate.
APPLICATION = """
import json, os, ssl, sys, urllib.error, urllib.request
context = ssl.create_default_context(cafile="/key/ca.crt")
for secret, fql in json.loads(sys.argv[1]):
    headers = {"authorization": f"Bearer {secret or os.environ['FAUNA_SECRET']}"}
    url, body = os.environ["FAUNA_ENDPOINT"] + "/query/1", json.dumps({"query": fql}).encode()
    try:
        request = urllib.request.Request(url, body, headers)
        print(json.load(urllib.request.urlopen(request, context=context))["data"])
    except urllib.error.HTTPError as error:
        print(json.load(error)["error"]["code"])
"""


def run_commands(database: Database, folder: Path, commands: str) -> str:
    """Run shell commands in the database's namespace, and return their output."""
    cluster, kubectl = database.cluster, folder / "kubectl"
    options = f"--kubeconfig={cluster.kubeconfig} --namespace={database.namespace}"
    kubectl.write_text(f'#!/bin/sh\nexec {cluster.kubectl_program} {options} "$@"\n')
    kubectl.chmod(0o755)
    result = subprocess.run(
        ["bash", "-ec", commands],
        cwd=REPOSITORY,
        env={**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert 0 == result.returncode, result.stdout + result.stderr
    return result.stdout


def run_application(
    database: Database, namespace: str, queries: list[tuple[str, str]]
) -> list[str]:
    """Run (secret, FQL) pairs in a pod, and return each result or error code.

    The secret "" stands for the one in the pod's environment.
    """
    (member,) = database.pods()
    container = {
        "name": "application",
        "image": database.cluster.images["faunadb"],
        "command": ["python3", "-c", APPLICATION, json.dumps(queries)],
        "envFrom": [{"secretRef": {"name": "shop-storefront"}}],
        "volumeMounts": [{"name": "key", "mountPath": "/key"}],
        "securityContext": member["spec"]["containers"][0]["securityContext"],
    }
    spec = {
        "restartPolicy": "Never",
        "containers": [container],
        "volumes": [{"name": "key", "secret": {"secretName": "shop-storefront"}}],
        "securityContext": member["spec"]["securityContext"],
    }
    metadata = {"name": "application", "namespace": namespace}
    database.cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    where = ("pod/application", "-n", namespace)
    ended = ("--for=jsonpath={.status.containerStatuses[0].state.terminated}", "--timeout=5m")
    database.cluster.kubectl("wait", *where, *ended, seconds_max=TIMEOUT_S)
    return database.cluster.kubectl("logs", *where).splitlines()


def storefront_secret(database: Database) -> str:
    path = f"/api/v1/namespaces/{database.namespace}/secrets/shop-storefront"
    return base64.b64decode(database.cluster.api.get(path)["data"]["FAUNA_SECRET"]).decode()


def test_guide_gives_an_application_a_working_key(installed: Database, tmp_path: Path) -> None:
    create, *others = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
    installed.create(deploy.manifest(installed.cluster, replicas=1))
    run_commands(installed, tmp_path, create)
    first_secret = storefront_secret(installed)

    output = run_commands(installed, tmp_path, "".join(others))

    assert "at review.fsl:2:" in output
    assert "delete collection `Review` and its documents" in output
    assert first_secret != storefront_secret(installed)
    assert ["tea", "permission_denied", "3"] == run_application(
        installed,
        installed.namespace,
        [
            ("", 'Product.create({ name: "tea", price: 3 }).name'),
            ("", "Product.all().first()!.delete()"),
            (first_secret, 'Product.byName("tea").first()!.price'),  # valid during the overlap
        ],
    )

    web = f"{installed.namespace}-web"
    [copy] = re.findall(r"```sh\n(.*?)```", COPY_PAGE, re.DOTALL)
    installed.cluster.make_namespace(web)
    try:
        run_commands(installed, tmp_path, copy.replace("-n web", f"-n {web}"))
        assert ["1"] == run_application(installed, web, [("", "Product.all().count()")])
    finally:
        installed.cluster.kubectl("delete", "namespace", web, "--wait=false")
