"""Tests of the warning for a user's certificate that lacks the name of the Service."""

import asyncio
import time
from base64 import b64encode

import pytest

from fauna_operator import pki
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model.conditions import find_condition
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions, converge, new_environment

SERVICE = f"{NAME}.{NAMESPACE}.svc"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("host", "is_covered"),
    [
        (SERVICE.upper(), True),
        (f"*.{NAMESPACE}.svc", True),
        ("db.example.com", False),
        (f"{SERVICE}.cluster.local", False),
        (f"*.{NAME}-members.{NAMESPACE}.svc", False),
        ("*.svc", False),
        ("10.0.0.1", False),
    ],
)
def test_missing_service_name_is_reported_until_it_is_added(host: str, is_covered: bool) -> None:
    env = new_environment(replicas=1, tls={"mode": "Secret", "secretName": "own"})
    ca = pki.create_ca("company", time.time())

    def message_with(*hosts: str) -> str:
        pair = pki.issue(ca, cluster_id="any", names=hosts, now=time.time())
        files = {"tls.crt": pair.certificate, "tls.key": pair.key}
        data = {name: b64encode(pem).decode() for name, pem in files.items()}
        env.put({"kind": "Secret", "metadata": {"name": "own"}, "data": data})
        asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
        status = env.objects["FaunaCluster", NAME]["status"]
        return str(find_condition(status, "CredentialsReady").get("message", ""))

    assert is_covered == (f"is not valid for {SERVICE}" not in message_with(host))
    assert ["True"] * 2 == [conditions(env)[kind][0] for kind in ("Ready", "CredentialsReady")]
    assert SERVICE not in message_with(host, SERVICE)
    assert (not is_covered) == [reason for reason, _ in env.events].count("ServiceNameMissing")
