"""Tests of `kubectl fauna backup list`."""

import pytest

from support.k8s.fake_kubectl import LEFT_BEHIND, Object, Plugin


def container_state(**state: Object) -> Object:
    return {"containerStatuses": [{"name": "faunadb", "state": state}]}


@pytest.fixture
def store(plugin: Plugin) -> Plugin:
    """A namespace with an operator, credentials, and a FaunaBackup of a deleted cluster."""
    operator = {"spec": {"containers": [{"args": ["--member-image=registry:5000/faunadb:1"]}]}}
    objects = {"pods/operator": operator, "secret/s3": {}, "faunabackups.fauna.dev/b": LEFT_BEHIND}
    plugin.put(**objects, pod_status=container_state(terminated={"exitCode": 0}))
    return plugin


@pytest.mark.slow
@pytest.mark.parametrize(("output", "line"), [("text", "CLUSTER"), ("json", '{"timelines": []}')])
def test_backups_prints_the_listing_of_a_temporary_pod(
    store: Plugin, output: str, line: str
) -> None:
    store.put(log=f'{{"event": "progress"}}\n{line}')

    assert f"{line}\n" == store.run("backup", "list", "gone", "-o", output).output

    [container] = store.created("pod/")["spec"]["containers"]
    assert "registry:5000/faunadb:1" == container["image"]
    assert ["backup", "list", "--store=s3://backups", "gone"] == [
        container["args"][at] for at in (0, 1, 2, -1)
    ]
    assert ["delete", "pod", "listing"] == store.kubectl_calls()[-1][:3]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"terminated": {"exitCode": 74, "message": '{"detail": "HTTP 403"}'}}, ": HTTP 403"),
        ({"waiting": {"reason": "ErrImagePull"}}, "ImagePullBackOff registry:5000/faunadb:1"),
    ],
)
def test_backups_reports_why_its_pod_failed_and_deletes_it(
    store: Plugin, state: Object, message: str
) -> None:
    store.put(pod_status=container_state(**state))

    assert message in str(store.run("backup", "list").exception)
    assert "delete" == store.kubectl_calls()[-1][0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["unknown"], "pass --store URL and --credentials-secret SECRET"),
        (["--store", "typo"], "FaunaObjectStore typo not found"),
        (["--store", "gs://b", "--credentials-secret", "typo"], "Secret typo not found"),
    ],
)
def test_backups_creates_no_pod_without_a_usable_store(
    store: Plugin, args: list[str], message: str
) -> None:
    assert message in str(store.run("backup", "list", *args).exception)
    assert not [each for each in store.kubectl_calls() if "create" in each]
