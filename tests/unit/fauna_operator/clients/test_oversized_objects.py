"""Tests that the size and the shape of objects in one namespace cannot exhaust the operator."""

import asyncio
import json
import sys
import tracemalloc
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest
import yaml

from devcluster.paths import REPOSITORY
from fauna_operator.__main__ import RECURSION_LIMIT
from fauna_operator.clients import holdings, kube
from fauna_operator.clients.decoding import (
    MIB,
    OBJECT_WEIGHT_MAX,
    Oversized,
    decode_object,
    outline_event,
    weight,
)
from fauna_operator.clients.kube import PATHS, Kube
from fauna_operator.errors import TooLarge, Unreachable
from fauna_operator.manager.event_handler import CUSTOM_KINDS
from fauna_operator.manager.manager import _work_queue
from fauna_operator.model.conditions import find_condition
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.change_tracker import ChangeTracker
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.workqueue import ReconcileLoop
from support.k8s.paged_api import PagedApi

# Each fits in the 1.5 MiB that etcd stores.
SHAPES = {
    "empty objects": "[" + ",".join(["{}"] * 100_000) + "]",
    "short keys": json.dumps({f"{number:x}": "" for number in range(40_000)}),
    "deep": "[" * 9_990 + "]" * 9_990,
    "one emoji": json.dumps("\U0001f600" + "a" * 1_000_000, ensure_ascii=False),
    "escapes": '"' + "\\u003c" * 500_000 + '"',
}
PLACES: dict[str, dict[str, Any]] = {
    "spec": {"spec": {"clusterRef": {"name": "orders"}, "podTemplate": "RAW"}},
    "status": {"status": {"internal": "RAW"}},
    "data": {"data": "RAW"},
    "annotations": {"metadata": {"annotations": "RAW"}},
    "labels": {"metadata": {"labels": {"fauna.dev/cluster": "orders", "other": "RAW"}}},
    "managedFields": {"metadata": {"managedFields": "RAW"}},
}


@pytest.fixture(autouse=True)
def _recursion_limit() -> Iterator[None]:
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(RECURSION_LIMIT)
    yield
    sys.setrecursionlimit(limit)


def call[T](api: PagedApi, work: Callable[[Kube], Awaitable[T]]) -> T:
    async def main() -> T:
        async with api.client() as client:
            return await work(client)

    return asyncio.run(main())


async def scanned(client: Kube, kind: str) -> list[Any]:
    return [each async for each in client.scan(kind, "")]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("shape", SHAPES)
def test_hostile_object_is_not_decoded(shape: str, place: str) -> None:
    api = PagedApi()
    api.put("Pod", "guest", "big", SHAPES[shape], **PLACES[place])
    raw = api.objects["pods", "guest", "big"].encode()
    line = b'{"type":"ADDED","object":%b}' % raw

    tracemalloc.start()
    (item, _), event = decode_object(raw, "Pod"), outline_event(line)
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()

    assert peak_bytes < len(raw) + OBJECT_WEIGHT_MAX
    assert isinstance(item, Oversized) or place == "managedFields"
    assert max(len(json.dumps(item)), len(event)) < 300
    assert "big" == item["metadata"]["name"] == json.loads(event)["object"]["metadata"]["name"]


def with_every_field(schema: dict[str, Any]) -> Any:
    if schema.get("type") == "object":
        return {name: with_every_field(each) for name, each in schema.get("properties", {}).items()}
    return {"array": [], "boolean": True, "integer": 1, "number": 1.5}.get(
        schema.get("type", ""), "a"
    )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("path", sorted((REPOSITORY / "crds").glob("*.yaml")), ids=lambda p: p.stem)
def test_outline_of_every_custom_resource_keeps_its_spec(path: Path) -> None:
    (version,) = yaml.safe_load(path.read_text())["spec"]["versions"]
    item = with_every_field(version["schema"]["openAPIV3Schema"])

    event = json.loads(outline_event(json.dumps({"type": "ADDED", "object": item}).encode()))

    assert item["spec"].get("clusterRef") == event["object"]["spec"].get("clusterRef")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("shape", ["empty objects", "short keys", "one emoji"])
def test_weight_is_close_to_the_memory_of_the_decoded_value(shape: str) -> None:
    raw = SHAPES[shape].encode()

    tracemalloc.start()
    decoded = msgspec.json.decode(raw)
    held_bytes = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()

    assert decoded
    assert held_bytes < 1.5 * weight(raw)


@pytest.mark.parametrize(
    ("kind", "text"), [("Secret", "A" * 1_398_104), ("ConfigMap", "é," * 20_000)], ids=len
)
def test_large_legitimate_object_is_read(kind: str, text: str) -> None:
    api = PagedApi()
    api.put(kind, "shop", "one", data={"entry": text})

    found = call(api, lambda client: client.get(kind, "shop", "one"))

    assert found is not None
    assert (text, "v1", kind) == (found["data"]["entry"], found["apiVersion"], found["kind"])


@pytest.mark.slow
def test_scan_gets_past_oversized_objects() -> None:
    api = PagedApi()
    for number, raw in enumerate(SHAPES.values()):
        api.put("FaunaBackup", "guest", f"big-{number}", raw, **PLACES["spec"])
    for number in range(1200):
        api.put("FaunaBackup", "shop", f"b-{number}", spec={})

    found = call(api, lambda client: scanned(client, "FaunaBackup"))

    assert [key[2] for key in api.objects] == [each["metadata"]["name"] for each in found]
    assert len(SHAPES) == sum(isinstance(each, Oversized) for each in found)
    assert {"clusterRef": {"name": "orders"}} == found[0]["spec"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", [kind for kind in PATHS if kind != "Namespace"])
def test_oversized_object_is_never_taken_for_an_absent_one(kind: str) -> None:
    api = PagedApi()
    api.put(kind, "guest", "big", SHAPES["deep"], **PLACES["spec"], status={"phase": "Running"})

    with pytest.raises(TooLarge, match=f"{kind} big is too large"):
        call(api, lambda client: client.find(kind, "guest"))


def test_resource_that_was_always_oversized_does_not_affect_its_neighbors() -> None:
    api = PagedApi()
    api.put("FaunaRestore", "guest", "big", SHAPES["deep"], **PLACES["spec"])
    api.put("FaunaRestore", "guest", "small")

    [found] = call(api, lambda client: client.find("FaunaRestore", "guest"))

    assert "small" == found["metadata"]["name"]


def test_expired_list_is_not_taken_for_a_missing_kind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kube, "PAGE_ITEMS_MAX", 1)
    api = PagedApi()
    api.expires_tokens = True
    for name in "ab":
        api.put("Pod", "shop", name)

    with pytest.raises(Unreachable, match="too old"):
        call(api, lambda client: client.find("Pod", "shop"))


def test_namespace_holds_no_more_than_its_share(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(holdings, "NAMESPACE_WEIGHT_MIN", OBJECT_WEIGHT_MAX)
    monkeypatch.setattr(holdings, "_LIMIT_FILES", ())
    api = PagedApi()
    for namespace in ("a", "b", "c"):
        api.put("Secret", namespace, "large", data={"entry": "A" * (MIB - 1000)})
        api.put("Secret", namespace, "small")

    async def work(client: Kube) -> None:
        held = [await client.get("Secret", "a", "large") for _ in range(2)]
        with pytest.raises(TooLarge, match="memory for namespace a"):
            await client.find("Secret", "a")
        held += [await client.get("Secret", "b", "large") for _ in range(2)]
        with pytest.raises(TooLarge):
            await client.get("Secret", "c", "large")
        assert await client.get("Secret", "c", "small")
        held.clear()
        assert await client.get("Secret", "a", "large")

    call(api, work)


@pytest.mark.slow
@pytest.mark.parametrize("kind", CUSTOM_KINDS)
def test_oversized_resource_reports_it_and_waits_for_a_change(kind: str) -> None:
    api = PagedApi()
    status = {"phase": "Running", "conditions": [{"type": "Available", "status": "True"}]}
    api.put(kind, "guest", "big", SHAPES["deep"], **PLACES["spec"], status=status)

    async def work(client: Kube) -> None:
        queue = _work_queue(client, Mock(), Metrics(), ChangeTracker(), DEFAULT_POLICY)
        await ReconcileLoop(queue._factories[kind](("guest", "big")), f"{kind} guest/big").run()

    call(api, work)

    stored = api.statuses["big"]
    assert "Running" == stored["phase"]
    assert "ObjectTooLarge" == find_condition(stored, "Stalled", "True")["reason"]
    assert f"{kind} big is too large" in find_condition(stored, "Ready", "False")["message"]
    assert "Unknown" == find_condition(stored, "Available")["status"]
