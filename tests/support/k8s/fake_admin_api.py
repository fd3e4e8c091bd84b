"""Fake members that serve only the admin API, over real TLS, for a real operator process.

The state and invariants of each cluster come from `fake_cluster.ClusterEnvironment`. This module
connects that model to a real API server: it binds PVCs, marks pods as running and serves each
member's admin API on its own loopback address. Each namespace holds one FaunaCluster, `orders`.

Note: pods are never assigned to a node. Deleting one therefore takes effect immediately, without a
kubelet to confirm it.
"""

import asyncio
import secrets
import ssl
import tempfile
from base64 import b64decode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
from aiohttp import web

from fauna_operator.clients.admin_api import Address
from fauna_operator.clients.kube import Kube, connect
from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable
from fauna_operator.model import images, names
from fauna_operator.model.objects import Manifest, Object
from support.k8s.api_faults import InvariantViolation
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, ClusterEnvironment

KINDS = (names.KIND, "Pod", "PersistentVolumeClaim")
MEMBER_SELECTOR = {names.COMPONENT: "member"}
OCTETS = range(16, 240)  # each run picks a random 127.N/16, so that tests can run in parallel


@dataclass
class FakeAdminApi:
    """The kubelets and members of every FaunaCluster on an API server."""

    kube: Kube
    runner: web.AppRunner
    poll_interval_s: float = 0.5
    network: int = field(default_factory=lambda: OCTETS[secrets.randbelow(len(OCTETS))])
    environments: dict[str, ClusterEnvironment] = field(default_factory=dict)  # by namespace
    listening: dict[str, tuple[str, int]] = field(default_factory=dict)  # ip -> member
    violations: list[str] = field(default_factory=list)  # messages of violated invariants

    async def run(self) -> None:
        """Call `sync` periodically until cancelled."""
        while True:
            try:
                await self.sync()
            except OperatorError as error:
                if not isinstance(error, Stale | Unreachable):
                    raise
            await asyncio.sleep(self.poll_interval_s)

    async def sync(self) -> None:
        """Load the objects from the API server, advance the model and write back status changes."""
        found: dict[str, dict[tuple[str, str], Manifest]] = {}
        for kind in KINDS:
            for item in await self.kube.find(
                kind, "", {} if kind == names.KIND else MEMBER_SELECTOR
            ):
                metadata = item["metadata"]
                found.setdefault(metadata["namespace"], {})[kind, metadata["name"]] = dict(item)
        for pod in await self.kube.find("Pod", "", {names.COMPONENT: images.COMPONENT}):
            env = self.environments[pod["metadata"]["namespace"]]
            if "containerStatuses" not in pod["status"]:
                await self._patch_status({**pod, "status": env.check_status(pod)})
        for namespace, objects in found.items():
            env = self.environments.setdefault(namespace, ClusterEnvironment())
            old_status = {key: item.get("status") for key, item in objects.items()}
            env.objects = deep_copy(objects)
            # a real leader appends entries even when idle
            env.idle_entries, env.ts_ceiling = env.idle_entries + 1, 1
            env.run_kubelets()
            for key, item in env.objects.items():
                if key[0] == "Pod":
                    item["status"] = await self._start_pod(namespace, item)
                if item.get("status") != old_status[key] and key[0] != names.KIND:
                    await self._patch_status(item)

    def ready_count(self) -> int:
        """Return the number of clusters that were Ready at the last `sync`."""
        ready = [
            entry["status"]
            for env in self.environments.values()
            for entry in env.objects[names.KIND, NAME].get("status", {}).get("conditions", ())
            if entry["type"] == "Ready"
        ]
        return ready.count("True")

    async def _start_pod(self, namespace: str, pod: Manifest) -> Manifest:
        """Return the pod's status. If it is running, also start listening on its address."""
        status: Manifest = pod["status"]
        if "podIP" not in status:
            return status
        member_id = int(pod["metadata"]["labels"][names.MEMBER_ID])
        position = list(self.environments).index(namespace)
        ip = f"127.{self.network + position // 250}.{position % 250}.{member_id}"
        if ip not in self.listening:
            tls_secret = await self.kube.get("Secret", namespace, f"{NAME}-member-tls-{member_id}")
            if tls_secret is None:
                return {"phase": "Pending"}
            site = web.TCPSite(self.runner, ip, names.ADMIN_PORT, ssl_context=_context(tls_secret))
            await site.start()
            self.listening[ip] = namespace, member_id
        return {**status, "podIP": ip, "podIPs": [{"ip": ip}]}

    async def _patch_status(self, item: Manifest) -> None:
        metadata = item["metadata"]
        identity = {key: metadata[key] for key in ("namespace", "name")}
        fields = {key: item[key] for key in ("apiVersion", "kind", "status")}
        await self.kube.patch({**fields, "metadata": identity}, apply=False, status=True)

    async def handle(self, request: web.Request) -> web.Response:
        """Serve a request as the member that owns the destination address."""
        assert request.transport is not None
        ip = request.transport.get_extra_info("sockname")[0]
        namespace, member_id = self.listening[ip]
        env, address = self.environments[namespace], Address(member_id, ip, "")
        try:
            if request.method == "GET":
                return web.Response(body=msgspec.json.encode(await env.get_status(address)))
            await env.post(address, request.path, await request.json())
        except Stale as error:
            return _conflict_response("configuration_changed", error)
        except Refused as error:
            return _conflict_response(error.code, error)
        except Unreachable:
            request.transport.abort()
        except InvariantViolation as error:
            self.violations.append(str(error))
        return web.Response(body=b"{}")


@asynccontextmanager
async def fake_admin_api(kubeconfig: Path) -> AsyncIterator[FakeAdminApi]:
    """Run the fake members of every FaunaCluster for the duration of the block."""

    async def handle(request: web.Request) -> web.Response:
        return await fakes.handle(request)

    application = web.Application()
    application.add_routes([web.route("*", "/{path:.*}", handle)])
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    try:
        async with await connect(str(kubeconfig)) as client:
            fakes = FakeAdminApi(Kube(client), runner)
            async with asyncio.TaskGroup() as group:
                task = group.create_task(fakes.run())
                yield fakes
                task.cancel()
    finally:
        await runner.cleanup()


def _conflict_response(code: str, error: Exception) -> web.Response:
    body = {"error": {"code": code, "message": str(error)}}
    return web.Response(status=409, body=msgspec.json.encode(body))


def _context(tls_secret: Object) -> ssl.SSLContext:
    files = {key: b64decode(value) for key, value in tls_secret["data"].items()}
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=files["ca.crt"].decode())
    context.verify_mode = ssl.CERT_REQUIRED
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "leaf.pem"
        path.write_bytes(files["tls.crt"] + files["tls.key"])
        context.load_cert_chain(path)
    return context
