"""Tests of `kubectl fauna backup restore`."""

import json

import pytest

from support.k8s.fake_kubectl import (
    CLUSTER,
    LEFT_BEHIND,
    STORAGE,
    Plugin,
    matches_schema,
    schema,
)
from support.k8s.stores import object_store


@pytest.mark.slow
def test_in_place_restore_is_dry_run_without_accept_data_loss(plugin: Plugin) -> None:
    result = plugin.run("backup", "restore", "b-1", "--in-place", "orders")
    assert "Nothing was changed." in result.output
    created = plugin.created("faunarestores")
    assert {"dryRun": True} == {
        k: v for k, v in created["spec"].items() if k in ("dryRun", "confirm")
    }
    assert matches_schema({"spec": created["spec"]}, schema("restore"))


@pytest.mark.slow
@pytest.mark.parametrize("phase", ["AwaitingConsent", "Failed"])
def test_accepted_restore_is_confirmed_with_its_own_code(plugin: Plugin, phase: str) -> None:
    code, message = "recover-0123456789", "Writes may be lost."
    consent = {"code": code, "loss": {}, "message": message, "expiresAt": "2026-01-01T00:00:00Z"}
    plugin.put(outcome={"phase": phase, "consent": consent})
    arguments = ("--survivor", "auto", "--in-place", "orders", "--accept-data-loss", "--no-wait")

    result = plugin.run("backup", "restore", *arguments)

    spec = plugin.created("faunarestores")["spec"]
    assert {"survivingMember": {"auto": True}} == spec["source"]
    assert {"source", "target"} == spec.keys()
    assert matches_schema({"spec": spec}, schema("restore"))
    patches = [json.loads(args[-1]) for args in plugin.kubectl_calls() if "patch" in args]
    is_offered = phase == "AwaitingConsent"
    assert [{"spec": {"confirm": code}}] * is_offered == patches
    assert (is_offered, is_offered) == (result.exit_code == 0, message in result.output)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("phase", "outcome"),
    [
        ("SafetyBackup", "was cancelled"),
        ("Accepted", "was cancelled"),
        ("Fencing", "continues"),
        ("Completed", "has already ended"),
    ],
)
def test_interrupt_withdraws_an_in_place_restore_until_it_stops_the_members(
    plugin: Plugin, monkeypatch: pytest.MonkeyPatch, phase: str, outcome: str
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("fauna_plugin.commands.restore.wait_with_progress", interrupt)
    plugin.put(outcome={"phase": phase}, metadata={"namespace": "shop", "resourceVersion": "7"})

    result = plugin.run("backup", "restore", "b-1", "--in-place", "orders", "--accept-data-loss")

    name = plugin.created("faunarestores")["metadata"]["name"]
    path = f"/apis/fauna.dev/v1beta1/namespaces/shop/faunarestores/{name}"
    assert 130 == result.exit_code
    assert outcome in result.output
    assert (outcome == "was cancelled") == any(path in args for args in plugin.kubectl_calls())


@pytest.mark.slow
def test_interrupted_restore_to_a_new_cluster_reports_that_it_continues(
    plugin: Plugin, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("fauna_plugin.commands.restore.follow_to_end", interrupt)
    plugin.put(**{"faunabackups.fauna.dev/b-1": {"spec": {"clusterRef": {"name": "orders"}}}})

    result = plugin.run("backup", "restore", "b-1", "--to", "copy")

    name = plugin.created("faunarestores")["metadata"]["name"]
    assert 130 == result.exit_code
    assert f"{name} continues" in result.output
    assert f"get faunarestores.fauna.dev {name} --watch" in result.output
    assert all("delete" not in args for args in plugin.kubectl_calls())


@pytest.mark.slow
@pytest.mark.parametrize("accepts", [False, True])
def test_restore_to_new_cluster_passes_on_consent(plugin: Plugin, *, accepts: bool) -> None:
    plugin.put(**{"faunabackups.fauna.dev/b-1": {"spec": {"clusterRef": {"name": "orders"}}}})
    plugin.run("backup", "restore", "b-1", "--to", "copy", *["--accept-data-loss"] * accepts)
    spec = plugin.created("faunarestores")["spec"]
    assert accepts == spec["target"]["newCluster"].get("acceptDataLoss", False)
    assert matches_schema({"spec": spec}, schema("restore"))


@pytest.mark.slow
def test_restore_to_new_cluster_copies_spec_without_deletion_protection(plugin: Plugin) -> None:
    backup = {"spec": {"clusterRef": {"name": "orders"}}}
    plugin.put(**{"faunabackups.fauna.dev/b-1": backup})
    plugin.run("backup", "restore", "b-1", "--to", "copy", "--target-index", "7")
    spec = plugin.created("faunarestores")["spec"]
    assert {"backupRef": {"name": "b-1"}, "targetIndex": 7} == spec["source"]
    copied = {"replicas": 3, "storage": {"size": "1Gi"}}
    assert {"newCluster": {"name": "copy", "spec": copied}} == spec["target"]
    assert matches_schema({"spec": spec}, schema("restore"))


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["b-1"], "exactly one of --in-place and --to"),
        (["--to", "copy"], "exactly one of BACKUP, --from-cluster and --survivor"),
        (["b", "--to", "c", "--no-safety-backup"], "--no-safety-backup requires --in-place"),
        (["b", "--to", "c", "--store", "s3://b"], "--store requires --from-cluster"),
        (["b", "--to", "c", "--target-time", "noon"], "must be latest or like"),
        (["--from-cluster", "a", "--to", "c", "--store", "/dir"], "--store must be a name, s3://"),
        (["--from-cluster", "a", "--to", "c", "--store", "az://c"], "append ?account=NAME"),
        (["--from-cluster", "a", "--to", "c", "--store", "gs://b?x=1"], "unknown option x"),
        (["--survivor", "auto", "--to", "copy"], "--survivor requires --in-place"),
        (
            ["b", "--to", "c", "--target-index", "7", "--target-time", "x"],
            "are mutually exclusive",
        ),
        (
            ["--survivor", "a", "--in-place", "c", "--target-index", "7"],
            "--survivor cannot be used with --target-time",
        ),
    ],
)
def test_invalid_restore_options_exit_with_2_without_calling_kubectl(
    plugin: Plugin, args: list[str], message: str
) -> None:
    result = plugin.run("backup", "restore", *args)
    assert (2, True) == (result.exit_code, message in result.output)
    assert not (plugin.folder / "calls").exists()


WITH_STORAGE = {**CLUSTER, "spec": {**CLUSTER["spec"], "backup": {"storeRef": {"name": "backups"}}}}
BACKUPS = object_store("backups", STORAGE, "shop")


@pytest.mark.slow
def test_restore_from_store_needs_no_cluster(plugin: Plugin) -> None:
    source = {"backupID": "b-1", "clusterID": "ab"}
    outcome = {"phase": "Completed", "restoredTime": "T", "source": source, "warnings": ["a gap"]}
    plugin.put(outcome=outcome)
    store = (
        "--store",
        "s3://b/p/?endpoint=https://h&path_style=true",
        "--credentials-secret",
        "s3",
    )
    arguments = ("backup", "restore", "--from-cluster", "shop/gone", "--to", "new", *store)
    assert "pass its manifest with -f FILE, or pass --size" in str(plugin.run(*arguments).exception)

    result = plugin.run(*arguments, "--store-ca-secret", "ca", "--size", "2Gi", "--replicas", "1")

    assert "restore point: T, from backup b-1 of cluster ab\nwarning: a gap\n" in result.output
    spec = plugin.created("faunarestores")["spec"]
    s3 = {"bucket": "b", "prefix": "p", "endpoint": "https://h", "forcePathStyle": True}
    s3 |= {"credentials": {"secretName": "s3"}, "endpointCA": {"name": "ca", "key": "ca.crt"}}
    created = plugin.created("faunaobjectstores")
    assert {"s3": s3} == created["spec"]
    assert {"storeRef": created["metadata"], "clusterName": "shop/gone"} == spec["source"]
    assert {"storage": {"size": "2Gi"}, "replicas": 1} == spec["target"]["newCluster"]["spec"]
    assert matches_schema({"spec": spec}, schema("restore"))


@pytest.mark.slow
def test_restore_takes_store_and_spec_from_a_manifest(plugin: Plugin) -> None:
    """The manifest's own restore is replaced, and its other documents are ignored."""
    bootstrap = {"source": {"backupID": "old"}, "discardVolumes": ["ab"]}
    cluster = {**WITH_STORAGE, "spec": {**WITH_STORAGE["spec"], "bootstrap": bootstrap}}
    path = plugin.folder / "manifest"
    path.write_text("\n".join(map(json.dumps, ({"kind": "Secret"}, BACKUPS, cluster))))

    plugin.run(
        "backup", "restore", "--from-cluster=gone", "--to=gone", "--target-time=latest", f"-f{path}"
    )

    spec = plugin.created("faunarestores")["spec"]
    source = {"storeRef": {"name": "backups"}, "clusterName": "gone", "targetTime": "latest"}
    assert source == spec["source"]
    assert STORAGE == plugin.created("faunaobjectstores")["spec"]
    expected = {**WITH_STORAGE["spec"], "bootstrap": {"discardVolumes": ["ab"]}}
    assert expected == spec["target"]["newCluster"]["spec"]


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--store=backups",)])
def test_restore_refers_to_the_named_or_the_only_store(
    plugin: Plugin, options: tuple[str, ...]
) -> None:
    plugin.put(outcome={"phase": "Completed"}, **{"faunaobjectstores.fauna.dev/backups": BACKUPS})

    plugin.run("backup", "restore", "--from-cluster=gone", "--to=new", "--size=1Gi", *options)

    assert {"name": "backups"} == plugin.created("faunarestores")["spec"]["source"]["storeRef"]
    assert BACKUPS == plugin.created("faunaobjectstores")


@pytest.mark.slow
def test_backup_of_a_deleted_cluster_is_restored_with_a_size(plugin: Plugin) -> None:
    plugin.put(**{"faunabackups.fauna.dev/b-1": LEFT_BEHIND})

    assert 0 == plugin.run("backup", "restore", "b-1", "--to", "gone", "--size", "1Gi").exit_code


@pytest.mark.slow
def test_in_place_restore_of_a_copy_uses_its_subfolder_and_can_skip_the_safety_backup(
    plugin: Plugin,
) -> None:
    copy = {**WITH_STORAGE, "status": {"backupSubpath": "copy-1"}}
    plugin.put(
        **{"faunaclusters.fauna.dev/orders": copy, "faunaobjectstores.fauna.dev/backups": BACKUPS}
    )

    plugin.run(
        "backup",
        "restore",
        "--from-cluster",
        "orders",
        "--in-place",
        "orders",
        "--no-safety-backup",
    )

    spec = plugin.created("faunarestores")["spec"]
    assert ({"name": "backups"}, "copy-1") == (
        spec["source"]["storeRef"],
        spec["source"]["subfolder"],
    )
    assert {"clusterRef": {"name": "orders"}, "safetyBackup": False} == spec["target"]["inPlace"]
