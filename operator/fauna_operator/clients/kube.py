"""The client for the Kubernetes API. Failures are raised as `Stale`, `Refused` or `Unreachable`.

Invariants:
- Reads are never served from a cache, because acting on a stale list can destroy data.
- A delete carries the UID and resourceVersion that were observed.
- Every call has a timeout, and every response has a size limit. Every list is read in pages.
- An oversized object is never mistaken for an absent one, once a controller has acted on it.
- Every name and label is validated before it becomes part of a path or a selector.
- Responses are rejected while the local clock differs too much from the API server's.

Note: the library provides only the configuration, the credentials and the connection. Its dynamic
client would discover every API of the server at startup, and format a traceback for every 404.
"""

import asyncio
import re
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing
from email.utils import parsedate_to_datetime
from functools import partial
from http import HTTPStatus
from typing import Protocol
from urllib.parse import urlencode, urlsplit
from urllib.request import getproxies, proxy_bypass

import aiohttp
import msgspec
from kubernetes.aio import config
from kubernetes.aio.client import ApiClient, Configuration
from yaml import YAMLError

from fauna_operator.clients.decoding import (
    MIB,
    OBJECT_BYTES_MAX,
    Oversized,
    decode_object,
    decode_page,
    outline,
)
from fauna_operator.clients.holdings import FREE_WEIGHT, Holdings
from fauna_operator.clients.responses import read_body
from fauna_operator.clients.slots import CallSlots
from fauna_operator.errors import (
    InvalidName,
    Refused,
    Stale,
    TooLarge,
    Unreachable,
    WebhookDown,
    WriteTimedOut,
    error_message,
)
from fauna_operator.model.names import LABEL_KEY, LABEL_VALUE, NAME
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest, Object

TIMEOUT_S = 10.0
# One reconcile makes about ten reads in parallel, and an open TLS connection takes about 200
# KiB. The client's default of 100 connections would cost 20 MiB without being faster.
CALLS_MAX = 16
NAMESPACE_CALLS_MAX = 10
CONNECTIONS_MAX = 2 * CALLS_MAX  # leader election and the resync have their own slots
CLOCK_SKEW_S_MAX = 1_800.0  # half of pki.BACKDATED
PAGE_ITEMS_MAX = 500
PAGE_BYTES_MAX = OBJECT_BYTES_MAX
# The API server accepts 3 MiB in a request, and JSON can take six bytes for one.
LARGE_BYTES_MAX = 20 * MIB
FIELD_MANAGER = "fauna-operator"
JSON = "application/json"
Query = Sequence[tuple[str, str]]
METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
PATHS = {
    "ConfigMap": ("/api/v1", "configmaps"),
    "Deployment": ("/apis/apps/v1", "deployments"),
    "Event": ("/apis/events.k8s.io/v1", "events"),
    "FaunaBackup": ("/apis/fauna.dev/v1beta1", "faunabackups"),
    "FaunaCluster": ("/apis/fauna.dev/v1beta1", "faunaclusters"),
    "FaunaDatabase": ("/apis/fauna.dev/v1beta1", "faunadatabases"),
    "FaunaObjectStore": ("/apis/fauna.dev/v1beta1", "faunaobjectstores"),
    "FaunaRestore": ("/apis/fauna.dev/v1beta1", "faunarestores"),
    "FaunaRoleChange": ("/apis/fauna.dev/v1beta1", "faunarolechanges"),
    "FaunaScheduledBackup": ("/apis/fauna.dev/v1beta1", "faunascheduledbackups"),
    "Job": ("/apis/batch/v1", "jobs"),
    "Lease": ("/apis/coordination.k8s.io/v1", "leases"),
    "Namespace": ("/api/v1", "namespaces"),
    "NetworkPolicy": ("/apis/networking.k8s.io/v1", "networkpolicies"),
    "Node": ("/api/v1", "nodes"),
    "PersistentVolume": ("/api/v1", "persistentvolumes"),
    "PersistentVolumeClaim": ("/api/v1", "persistentvolumeclaims"),
    "Pod": ("/api/v1", "pods"),
    "PodDisruptionBudget": ("/apis/policy/v1", "poddisruptionbudgets"),
    "Secret": ("/api/v1", "secrets"),
    "Service": ("/api/v1", "services"),
}


class KubernetesReader(Protocol):
    """The calls that store nothing. Controllers make all others through a `ResourceWriter`."""

    async def get(self, kind: str, namespace: str, name: str) -> Object | None:
        """Return the current object, or None if it does not exist."""
        ...

    async def find(
        self, kind: str, namespace: str, labels: Labels = ANY_LABELS
    ) -> Sequence[Object]:
        """List the objects with these labels. Use "" for all namespaces or cluster-scoped kinds."""
        ...

    def scan(self, kind: str, namespace: str) -> AsyncIterator[Object]:
        """Yield all objects of a kind, and an `Oversized` for each that is too large.

        It serves several namespaces at once, so none can make it fail. Do not keep the objects.
        """
        ...

    async def find_events(self, namespace: str, uid: str) -> Sequence[Object]:
        """List the first Events about the object with this UID."""
        ...

    async def dry_run(self, manifest: Manifest) -> None:
        """Validate and admit a new object without storing it. Unknown fields raise `Refused`."""
        ...


class Kubernetes(KubernetesReader, Protocol):
    """The Kubernetes API as the operator uses it. The tests provide a fake implementation."""

    async def create(self, manifest: Manifest) -> Object:
        """Create an object. Raises `Stale` if it already exists."""
        ...

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Object:
        """Patch an object, or its status, by server-side apply or else by JSON merge patch.

        A `resourceVersion` in the manifest is a precondition.
        """
        ...

    async def replace_status(self, resource: Manifest) -> Object:
        """Replace the entire status. Raises `Stale` if the resource changed since it was read."""
        ...

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        """Delete an object if it matches `preconditions`. `grace_s` replaces its grace period.

        Raises `Stale` if the object has changed or is already gone.
        """
        ...


class Kube:
    """The network implementation of `Kubernetes`.

    At most `CALLS_MAX` calls run at once. A call's timeout starts when it gets a slot. `fence` is
    called just before each write, and may raise to prevent it. A call raises `TooLarge` if an
    object exceeds the limits of `decoding.py` or `holdings.py`.
    """

    def __init__(self, client: ApiClient, fence: Callable[[], None] = lambda: None) -> None:
        self._fence = fence
        self._client = client
        self._slots = CallSlots(CALLS_MAX, NAMESPACE_CALLS_MAX)
        self._large_slot = CallSlots(1, 1)  # for a response of up to `LARGE_BYTES_MAX`
        self._holdings = Holdings()

    async def get(self, kind: str, namespace: str, name: str) -> Object | None:
        """Return the current object, or None if it does not exist."""
        try:
            path = _path(kind, namespace, name)
            text = await self._send("get", path) or await self._read_large(path)
        except Stale, InvalidName:  # no object can have an invalid name
            return None
        return self._decode(text, kind, namespace)

    async def find(
        self, kind: str, namespace: str, labels: Labels = ANY_LABELS
    ) -> Sequence[Object]:
        """List objects. The request has no resourceVersion, so the result is never stale."""
        selector = ",".join(_term(key, value) for key, value in labels.items())
        query = [("labelSelector", selector)] if selector else []
        found = []
        total = 0
        async with aclosing(self._objects(kind, namespace, query)) as objects:
            async for item, weight in objects:
                if not isinstance(item, Oversized):
                    total += weight
                    found.append(self._holdings.hold(item, namespace, weight, total))
                elif not _is_untouched(item):
                    raise _too_large(item)
        return found

    async def scan(self, kind: str, namespace: str) -> AsyncIterator[Object]:
        """Yield all objects of a kind. See `KubernetesReader.scan`."""
        async for item, _ in self._objects(kind, namespace, []):
            yield item

    async def scan_outlines(self, kind: str, namespace: str, label: str) -> AsyncIterator[Object]:
        """Yield the outline of the metadata of each object that has a label, whatever its value."""
        query = [("labelSelector", _valid(LABEL_KEY, label))]
        async for raw in self._items(_path(kind, namespace), query, METADATA_ONLY):
            yield outline(raw)

    async def find_events(self, namespace: str, uid: str) -> Sequence[Object]:
        """List the Events about the object with this UID, as far as they weigh `FREE_WEIGHT`."""
        query = [("fieldSelector", _term("regarding.uid", uid))]
        found = []
        total = 0
        async with aclosing(self._objects("Event", namespace, query)) as events:
            async for item, weight in events:
                if isinstance(item, Oversized) or (total := total + weight) > FREE_WEIGHT:
                    break
                found.append(item)
        return found

    async def create(self, manifest: Manifest) -> Object:
        """Create an object. Raises `Stale` if it already exists."""
        path = _path(manifest["kind"], manifest["metadata"].get("namespace", ""))
        query = [("fieldManager", FIELD_MANAGER)]
        if manifest["kind"] == "FaunaCluster":  # its spec is user input from a FaunaRestore
            query.append(("fieldValidation", "Strict"))
        return await self._write("post", path, manifest, query)

    async def dry_run(self, manifest: Manifest) -> None:
        """Validate and admit a new object without storing it. Unknown fields raise `Refused`."""
        path = _path(manifest["kind"], manifest["metadata"]["namespace"])
        query = [("dryRun", "All"), ("fieldValidation", "Strict")]
        await self._send("post", path, body=manifest, query=query)

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Object:
        """Patch an object or its status. See `Kubernetes.patch`."""
        metadata = manifest["metadata"]
        path = _path(manifest["kind"], metadata.get("namespace", ""), metadata["name"])
        query = [("fieldManager", FIELD_MANAGER), *([("force", "true")] if apply else [])]
        content = "apply-patch+yaml" if apply else "merge-patch+json"
        path += "/status" if status else ""
        return await self._write("patch", path, manifest, query, f"application/{content}")

    async def replace_status(self, resource: Manifest) -> Object:
        """Replace the entire status. Raises `Stale` if the resource changed since it was read."""
        metadata = resource["metadata"]
        path = _path(resource["kind"], metadata["namespace"], metadata["name"])
        return await self._write("put", f"{path}/status", resource, [])

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        """Delete an object if it matches `preconditions`. See `Kubernetes.delete`."""
        body: Manifest = {
            "kind": "DeleteOptions",
            "apiVersion": "v1",
            "preconditions": preconditions,
            "propagationPolicy": "Background",  # by default, a Job's pods would keep running
        }
        if grace_s is not None:
            body["gracePeriodSeconds"] = grace_s
        await self._send("delete", _path(kind, namespace, name), body=body)

    async def _write(
        self,
        verb: str,
        path: str,
        manifest: Manifest,
        query: Query,
        content_type: str = "application/json",
    ) -> Object:
        text = await self._send(verb, path, body=manifest, query=query, content_type=content_type)
        if text is None:
            raise _too_large(manifest)
        return self._decode(text, manifest["kind"], manifest["metadata"].get("namespace", ""))

    def _decode(self, text: bytearray, kind: str, namespace: str) -> Object:
        item, weight = _typed(text, kind)
        if isinstance(item, Oversized):
            raise _too_large(item)
        return self._holdings.hold(item, namespace, weight, weight)

    async def _objects(
        self, kind: str, namespace: str, query: Query
    ) -> AsyncGenerator[tuple[Manifest, int]]:
        """Yield each object of a list with its weight."""
        async with aclosing(self._items(_path(kind, namespace), query, JSON)) as items:
            async for raw in items:
                typed = _typed(raw, kind)
                del raw
                yield typed

    async def _items(self, path: str, query: Query, accept: str) -> AsyncGenerator[msgspec.Raw]:
        """Yield the undecoded items of one consistent list. Its pages shrink to fit their limit."""
        limit = PAGE_ITEMS_MAX
        token = ""
        while True:
            paged = [*query, ("limit", str(limit)), *([("continue", token)] if token else [])]
            try:
                text = await self._read_page(path, paged, accept, is_single=limit == 1)
            except Stale as error:
                if token:  # not `Stale`, which some callers take to mean an empty list
                    raise Unreachable(f"list {path}: {error}") from error
                raise
            if text is None:
                limit = max(1, limit // 10)
                continue
            page = decode_page(text)
            if len(text) < PAGE_BYTES_MAX // 4:
                limit = min(2 * limit, PAGE_ITEMS_MAX)
            items = deque(page.items or ())
            token = page.metadata.token
            del text, page  # An item keeps its page alive, and many lists may wait for their next.
            while items:
                yield items.popleft()
            if not token:
                return

    async def _read_page(
        self, path: str, query: Query, accept: str, *, is_single: bool
    ) -> bytearray | None:
        """Return a page, or None if it must be requested with fewer items."""
        try:
            text = await self._send("get", path, query=query, accept=accept)
        except Unreachable as error:
            # The API server decodes a whole page before it responds. Only the lists of all
            # namespaces are worth the further attempts.
            if is_single or _namespace_of(path) or not isinstance(error.__cause__, TimeoutError):
                raise
            return None
        return await self._read_large(path, query, accept) if is_single and not text else text

    async def _read_large(self, path: str, query: Query = (), accept: str = JSON) -> bytearray:
        """Read a response with one oversized object, for its outline and the next page."""
        async with self._large_slot.hold(_namespace_of(path)):
            send = partial(self._send, "get", path, query=query, accept=accept)
            if (text := await send(bytes_max=LARGE_BYTES_MAX)) is None:
                raise TooLarge(f"get {path}: an object has more than {LARGE_BYTES_MAX >> 20} MiB")
            return text

    async def _send(
        self,
        verb: str,
        path: str,
        *,
        body: Manifest | None = None,
        query: Query = (),
        content_type: str = "application/json",
        accept: str = JSON,
        bytes_max: int = PAGE_BYTES_MAX,
    ) -> bytearray | None:
        """Send a request. Return its response, or None if that is too long. 404 raises `Stale`."""
        try:
            async with self._slots.hold(_namespace_of(path)), asyncio.timeout(TIMEOUT_S):
                if verb != "get":
                    self._fence()
                headers = {"Accept": accept, "Content-Type": content_type}
                response = await self._request(verb.upper(), path, query, headers, body)
                text = await read_body(response, bytes_max)
        except (TimeoutError, aiohttp.ClientError, OSError) as error:
            if verb != "get" and isinstance(error, TimeoutError):
                why = f"no response in {TIMEOUT_S:g} s; check the API server and its webhooks"
                raise WriteTimedOut(f"{verb} {path}: {why}") from error
            reason = error_message(error) or type(error).__name__
            raise Unreachable(f"{verb} {path}: {reason}") from error
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise _to_operator_error(response, text)
        _check_clock_skew(response.headers)
        return text

    async def _request(
        self, method: str, path: str, query: Query, headers: dict[str, str], body: Manifest | None
    ) -> aiohttp.ClientResponse:
        """Add the credentials, which the library refreshes, and return the unread response."""
        client = self._client
        headers |= client.default_headers
        await client.update_params_for_auth(headers, [], ["BearerToken"], path, method, body)
        url = client.configuration.host + path + (f"?{urlencode(query)}" if query else "")
        response: aiohttp.ClientResponse = (
            await client.call_api(method, url, headers, body)
        ).response
        return response


async def connect(kubeconfig: str | None) -> ApiClient:
    """Return an API client for `kubeconfig`, or for the pod's service account if it is None.

    Raises `Refused` if the configuration cannot be loaded.
    """
    configuration = Configuration(connection_pool_maxsize=CONNECTIONS_MAX)
    try:
        if kubeconfig:
            await config.load_kube_config(  # type: ignore[no-untyped-call]
                kubeconfig, client_configuration=configuration
            )
        else:
            config.load_incluster_config(configuration)  # type: ignore[no-untyped-call]
    except (config.ConfigException, YAMLError, TypeError, OSError) as error:
        problem = (
            f"{kubeconfig} is not a valid kubeconfig"
            if kubeconfig
            else "not running in a pod; use --kubeconfig"
        )
        raise Refused(f"{problem}: {error}") from error
    # By default, Python rejects the CA of an old Kubernetes cluster, which kubectl accepts.
    configuration.disable_strict_ssl_verification = True
    # With `trust_env`, every request would look for a proxy and a `.netrc` file in a thread.
    configuration.client_session_kwargs = {
        "trust_env": False,
        "cookie_jar": aiohttp.DummyCookieJar(),
    }
    configuration.proxy = configuration.proxy or _environment_proxy(configuration.host)
    return ApiClient(configuration)


def _environment_proxy(url: str) -> str | None:
    """Return the proxy that `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` select for a URL, if any."""
    parts = urlsplit(url)
    return None if proxy_bypass(parts.hostname or "") else getproxies().get(parts.scheme)


def _check_clock_skew(headers: Mapping[str, str]) -> None:
    """Raise `Unreachable` if the local clock is too far from the response's `Date` header.

    Retention and certificate validity depend on the clock. An operator whose clock is days ahead
    would delete volumes and backups too early, and issue certificates that members reject.
    """
    if "Date" not in headers:
        return
    skew_s = time.time() - parsedate_to_datetime(headers["Date"]).timestamp()
    if abs(skew_s) > CLOCK_SKEW_S_MAX:
        direction = "ahead of" if skew_s > 0 else "behind"
        raise Unreachable(
            f"the clock of this node is {abs(skew_s) / 60:.0f} minutes {direction} that of the API "
            "server; reconciliation is suspended until the clocks are synchronized"
        )


def _path(kind: str, namespace: str, name: str | None = None) -> str:
    """Return the path of an object, or of its collection if `name` is None."""
    base, plural = PATHS[kind]
    scope = f"/namespaces/{_valid(NAME, namespace)}" if namespace else ""
    return f"{base}{scope}/{plural}" + ("" if name is None else f"/{_valid(NAME, name)}")


def _namespace_of(path: str) -> str:
    return path.partition("/namespaces/")[2].partition("/")[0]


def _typed(raw: bytearray | msgspec.Raw, kind: str) -> tuple[Manifest, int]:
    """Decode an object, with the `apiVersion` and `kind` that the items of a list omit."""
    item, weight = decode_object(raw, kind)
    item.update(apiVersion=PATHS[kind][0].split("/", 2)[2], kind=kind)
    return item, weight


def _is_untouched(item: Oversized) -> bool:
    """Return whether no controller has acted on a resource, so that it may as well not exist yet.

    A FaunaDatabase always counts, because it keeps another from deleting its database.
    """
    is_optional = item["kind"].startswith("Fauna") and item["kind"] != "FaunaDatabase"
    return is_optional and item.has_status and item["status"].keys() <= {"conditions"}


def _too_large(item: Object) -> TooLarge:
    return TooLarge(
        f"{item['kind']} {item['metadata'].get('name')} is too large or too complex for the "
        f"operator, whose limit is about {OBJECT_BYTES_MAX >> 20} MiB or 15,000 values; make it "
        "smaller, including its labels and annotations, or delete it",
        item if isinstance(item, Oversized) and item.has_status else None,
    )


def _term(key: str, value: str) -> str:
    return f"{_valid(LABEL_KEY, key)}={_valid(LABEL_VALUE, value)}"


def _valid(pattern: re.Pattern[str], text: str) -> str:
    if not pattern.fullmatch(text):
        raise InvalidName(f"{text!r} is not a valid Kubernetes name or label; correct it")
    return text


def _to_operator_error(response: aiohttp.ClientResponse, body: bytearray | None) -> Exception:
    status = response.status
    message = _message(body or b"null") or f"{status} {response.reason}"
    if status in (404, 409, 410, 412):
        return Stale(message)
    if status == 500 and "failed calling webhook" in message:
        return WebhookDown(message)
    if status == 429 or status >= 500:
        return Unreachable(message)
    return Refused(message, code=str(status))


def _message(body: bytes | bytearray) -> str:
    try:
        decoded = msgspec.json.decode(body)
    except msgspec.DecodeError:
        return body.decode(errors="replace")
    return str(decoded.get("message", "")) if isinstance(decoded, Mapping) else ""
