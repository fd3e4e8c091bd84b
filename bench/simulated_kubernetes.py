"""A simulated Kubernetes API and simulated members, against which a real operator process runs.

Each namespace is one `ClusterEnvironment` of the unit tests, served over HTTPS. The members answer
status requests over mutual TLS. Hundreds of clusters therefore fit on a small machine.

Note: the objects have no `managedFields` and no defaults, so they are smaller than real ones.
"""

import asyncio
import random
import ssl
import time
from base64 import b64decode
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
from aiohttp import web

from fauna_operator import pki
from fauna_operator.clients.admin_api import Address
from fauna_operator.clients.database_api import QUERY_PATH
from fauna_operator.clients.kube import PATHS
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Stale
from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from support.k8s.apiserver import ApiServer, free_ports
from support.k8s.fake_cluster import NAME, ClusterEnvironment, converge, resource
from support.k8s.nodes import node

KINDS = {plural: kind for kind, (_, plural) in PATHS.items()}
MEMBER_IDS = (1, 2, 3)


class SimulatedKubernetes:
    """The objects of all namespaces. `requests` counts by verb and kind, except for Leases."""

    def __init__(self, folder: Path, nodes: int) -> None:
        self.requests = Counter[str]()
        self.written_at_s = 0.0  # on the monotonic clock
        self._folder = folder
        self._nodes = [node(f"node-{number}") for number in range(nodes)]
        self._spaces: dict[str, ClusterEnvironment] = defaultdict(ClusterEnvironment)
        for each in self._nodes:
            self._spaces[""].put(each)
        self._network = f"127.{random.randrange(100, 200)}.0"
        self._watches: dict[str, set[asyncio.Queue[bytes]]] = defaultdict(set)
        self._published: dict[str, dict[tuple[str, str], bytes]] = defaultdict(dict)
        self._member_contexts: dict[str, ssl.SSLContext] = {}  # by host name

    async def add_healthy_cluster(self, namespace: str) -> None:
        """Add a cluster whose three members are Ready."""
        env = self._add_cluster(namespace)
        await converge(env, ClusterReconciler(env, env, (namespace, NAME)))
        for name, host in zip(env.pods(), random.sample(self._nodes, 3), strict=True):
            env.objects["Pod", name]["spec"]["nodeName"] = host["metadata"]["name"]
        self._publish(namespace)

    def add_unschedulable_cluster(self, namespace: str) -> None:
        """Add a new FaunaCluster whose pods fit no node."""
        self._add_cluster(namespace).nodes = 0
        self._publish(namespace)

    def annotate(self, namespace: str, value: str) -> None:
        """Change an annotation of a FaunaCluster, which has no effect on its members."""
        cluster = self._spaces[namespace].objects[names.KIND, NAME]
        cluster["metadata"]["annotations"] = {"example.com/change": value}
        self._publish(namespace)

    def clusters(self) -> Iterator[Manifest]:
        """Yield the stored FaunaClusters."""
        return self._find(names.KIND, "", "")

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[Path]:
        """Serve the API and the members for the duration of the block, and yield a kubeconfig."""
        ca = pki.create_ca("api", time.time())
        (self._folder / "certificates").mkdir()
        (self._folder / "certificates" / "apiserver.crt").write_bytes(ca.certificate)
        server = pki.issue(ca, cluster_id="api", names=("127.0.0.1",), now=time.time())
        members = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        members.verify_mode = ssl.CERT_OPTIONAL
        members.sni_callback = self._select_member
        (port,) = free_ports(1)
        runner = web.ServerRunner(web.Server(self._handle, access_log=None), shutdown_timeout=0.1)
        await runner.setup()
        try:
            context = self._context(server.certificate + server.key)
            await web.TCPSite(runner, "127.0.0.1", port, ssl_context=context).start()
            for number in MEMBER_IDS:
                ip = f"{self._network}.{number}"
                for member_port in (names.ADMIN_PORT, names.CLIENT_PORT):
                    await web.TCPSite(runner, ip, member_port, ssl_context=members).start()
            yield ApiServer(self._folder, port).kubeconfig("program")
        finally:
            await runner.cleanup()

    def _add_cluster(self, namespace: str) -> ClusterEnvironment:
        env = self._spaces[namespace]
        env.put({**resource(), "metadata": {"name": NAME, "namespace": namespace}})
        return env

    def _publish(self, namespace: str) -> None:
        """Give each object that has changed a new version, and send it to the watches."""
        env, published = self._spaces[namespace], self._published[namespace]
        for key, item in env.objects.items():
            text = self._encode(item)
            if (before := published.get(key)) != text:
                version = item["metadata"]["resourceVersion"]
                if before and msgspec.json.decode(before)["metadata"]["resourceVersion"] == version:
                    item["metadata"]["resourceVersion"] += "+"
                published[key] = self._encode(item)
                for queue in self._watches[key[0]]:
                    queue.put_nowait(b'{"type":"MODIFIED","object":%b}\n' % published[key])

    def _encode(self, value: object) -> bytes:
        return msgspec.json.encode(value).replace(b'"10.0.0.', f'"{self._network}.'.encode())

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/cluster":
            return self._respond(await self._member_status(request))
        if request.path == QUERY_PATH:  # the search for tenants
            return self._respond({"data": []})
        base, *parts = _split(request.path)
        if not parts:
            return self._respond(_discovery(base))
        return await self._handle_resource(request, parts)

    async def _handle_resource(
        self, request: web.BaseRequest, parts: list[str]
    ) -> web.StreamResponse:
        namespace = parts[1] if parts[0] == "namespaces" and len(parts) > 2 else ""
        plural, name, *_ = (*parts[2 if namespace else 0 :], "")
        kind = KINDS[plural]
        if "watch" in request.query:
            return await self._watch(request, kind)
        if kind != "Lease":
            self.requests[f"{request.method} {kind}"] += 1
        try:
            if request.method != "GET":
                return self._respond(await self._write(request, kind, namespace))
            if name:
                return self._respond(self._spaces[namespace].objects[kind, name])
        except (KeyError, Stale) as error:
            status = 409 if isinstance(error, Stale) else 404
            return self._respond({"message": str(error)}, status)
        return self._respond(self._page(request, kind, namespace))

    def _respond(self, body: object, status: int = 200) -> web.Response:
        return web.Response(body=self._encode(body), status=status, content_type="application/json")

    async def _write(self, request: web.BaseRequest, kind: str, namespace: str) -> Manifest:
        env, manifest = self._spaces[namespace], await request.json()
        if request.method == "POST":
            stored = await env.create(manifest)
        elif request.method == "PUT":
            stored = await env.replace_status(manifest)
        else:
            stored = await env.patch(manifest, apply="apply" in request.content_type)
        if kind != "Lease":
            self.written_at_s = time.monotonic()
            self._publish(namespace)
            env.run_kubelets()
            self._publish(namespace)
        return stored

    def _page(self, request: web.BaseRequest, kind: str, namespace: str) -> Manifest:
        selector = request.query.get("labelSelector", "")
        items = [] if "fieldSelector" in request.query else [*self._find(kind, namespace, selector)]
        start = int(request.query.get("continue", 0))
        end = start + int(request.query.get("limit", len(items)))
        page = items[start:end]
        if "PartialObjectMetadata" in request.headers.get("Accept", ""):
            page = [{"metadata": item["metadata"]} for item in page]
        token = str(end) if end < len(items) else ""
        return {"metadata": {"resourceVersion": "1", "continue": token}, "items": page}

    def _find(self, kind: str, namespace: str, selector: str) -> Iterator[Manifest]:
        terms = [term.partition("=") for term in selector.split(",") if term]
        for env in [self._spaces[namespace]] if namespace else self._spaces.values():
            for item in (item for key, item in env.objects.items() if key[0] == kind):
                labels = item["metadata"].get("labels", {})
                if all(key in labels and value in ("", labels[key]) for key, _, value in terms):
                    yield item

    async def _watch(self, request: web.BaseRequest, kind: str) -> web.StreamResponse:
        response, queue = web.StreamResponse(), asyncio.Queue[bytes]()
        self._watches[kind].add(queue)
        try:
            await response.prepare(request)
            async with asyncio.timeout(float(request.query["timeoutSeconds"])):
                while True:
                    await response.write(await queue.get())
        except TimeoutError, ConnectionError:
            return response
        finally:
            self._watches[kind].remove(queue)

    def _select_member(self, connection: ssl.SSLObject, host: str | None, _: object) -> None:
        assert host is not None, "the operator always names the member"
        if host not in self._member_contexts:
            namespace, member_id = _member_of(host)
            secret = names.member_secret(NAME, member_id)
            data = self._spaces[namespace].objects["Secret", secret]["data"]
            context = self._context(b64decode(data["tls.crt"]) + b64decode(data["tls.key"]))
            context.load_verify_locations(cadata=b64decode(data["ca.crt"]).decode())
            vars(context)["host"] = host
            self._member_contexts[host] = context
        connection.context = self._member_contexts[host]

    async def _member_status(self, request: web.BaseRequest) -> object:
        host = request.get_extra_info("ssl_object").context.host
        namespace, member_id = _member_of(host)
        return await self._spaces[namespace].get_status(Address(member_id, "", host))

    def _context(self, pem: bytes) -> ssl.SSLContext:
        path = self._folder / "server.pem"
        path.write_bytes(pem)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(path)
        return context


def _member_of(host: str) -> tuple[str, int]:
    """Return the namespace and the member ID for a host name. Member 1 serves the Service."""
    first, *others = host.split(".")
    if first == NAME:
        return others[0], 1
    return others[1], int(first.rpartition("-")[2])


def _split(path: str) -> list[str]:
    """Return the path of the API group's version, and then each further segment."""
    parts = path.strip("/").split("/")
    length = 2 if parts[0] == "api" else 3
    return ["/" + "/".join(parts[:length]), *parts[length:]]


def _discovery(path: str) -> Manifest:
    """Return what kopf needs of any of the documents that describe the API."""
    groups = {tuple(base.split("/")[2:]) for base, _ in PATHS.values() if base != "/api/v1"}
    described = {"namespaced": True, "singularName": "", "verbs": ["list", "watch", "patch"]}
    return {
        "versions": ["v1"],
        "groups": [
            {"name": name, "preferredVersion": {"version": each}, "versions": [{"version": each}]}
            for name, each in groups
        ],
        "resources": [
            {"name": plural, "kind": kind, **described}
            for kind, (base, plural) in PATHS.items()
            if base == path
        ],
    }
