"""The embedded kopf operator, which watches the Kubernetes API and calls `handlers.py`.

kopf never writes to the API, so it stores no finalizers or annotations on any object. If a watch
stalls, the resync still picks up changes, and the watchdog eventually stops the process.
"""

import os
import ssl
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import aiohttp
import kopf

from fauna_operator.clients.kube import PATHS
from fauna_operator.manager.event_handler import WATCHED_CHILD_KINDS, WATCHED_KINDS, EventHandler
from fauna_operator.manager.handlers import REGISTRY
from fauna_operator.manager.watch_filter import WatchFilter
from fauna_operator.manager.watchdog import Watchdog
from fauna_operator.model.names import CLUSTER
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.settings import Settings

# Deleting a watched namespace also deletes the operator's Role in it. The resulting 403 or 404 is
# not a stalled watch and must not stop an operator that watches other namespaces too.
LIVE_STATUS_CODES = (200, 403, 404)


class ShutdownRequested(Exception):
    """The process received a termination signal."""


class WatchMonitor:
    """Reports the responses to kopf's watch requests to the watchdog and the metrics."""

    def __init__(self, watchdog: Watchdog, metrics: Metrics, namespaces: tuple[str, ...]) -> None:
        self._watchdog = watchdog
        self._metrics = metrics
        self._streams = {
            _path(*PATHS[kind], namespace): (namespace, PATHS[kind][1])
            for kind in WATCHED_KINDS
            for namespace in namespaces
        }
        watchdog.expect(self._streams, time.monotonic())

    def session(self, info: kopf.ConnectionInfo, on_gap: Callable[[], None]) -> kopf.AiohttpSession:
        """Return an HTTP session for kopf that traces and filters its watches."""
        prefix = urlsplit(info.server).path.rstrip("/")
        children = {PATHS[kind][1] for kind in WATCHED_CHILD_KINDS}
        paths = {prefix + path: plural in children for path, (_, plural) in self._streams.items()}

        async def on_response(
            _: aiohttp.ClientSession, __: SimpleNamespace, end: aiohttp.TraceRequestEndParams
        ) -> None:
            path = end.url.path.removeprefix(prefix)
            if "watch" not in end.url.query or path not in self._streams:
                return
            if end.response.status in LIVE_STATUS_CODES:
                self._watchdog.record_activity(path, time.monotonic())
            if end.response.status == 200:
                self._metrics.stream_times[self._streams[path]] = time.time()

        trace = aiohttp.TraceConfig()
        trace.on_request_end.append(on_response)
        tls = info.as_ssl_context()
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as in `kube.connect`
        session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0, ssl=tls),
            headers=info.as_http_headers(),
            proxy=info.proxy_url,
            trace_configs=[trace],
            middlewares=[WatchFilter(paths, on_gap)],
        )
        return kopf.AiohttpSession(
            server=info.server,
            default_namespace=info.default_namespace,
            aiohttp_session=session,
        )


def _path(base: str, plural: str, namespace: str) -> str:
    return f"{base}/namespaces/{namespace}/{plural}" if namespace else f"{base}/{plural}"


@kopf.on.login(registry=REGISTRY)
async def login(memo: kopf.Memo, **arguments: Any) -> kopf.AiohttpSession | None:
    """Authenticate with the kubeconfig or the service account, in a session that is monitored."""
    monitor: WatchMonitor = memo.monitor
    if memo.kubeconfig:
        os.environ["KUBECONFIG"] = memo.kubeconfig
        info = kopf.login_with_kubeconfig(**arguments)
    else:
        info = kopf.login_with_service_account(**arguments)
    return monitor.session(info, memo.handler.needs_list.set) if info is not None else None


async def run_watches(handler: EventHandler, settings: Settings, monitor: WatchMonitor) -> None:
    """Run kopf and pass its events to `handler`. Raises `ShutdownRequested` when kopf stops."""
    await kopf.operator(
        registry=REGISTRY,
        memo=kopf.Memo(handler=handler, monitor=monitor, kubeconfig=settings.kubeconfig),
        settings=kopf_settings(),
        standalone=True,
        namespaces=settings.namespaces,
        clusterwide=not settings.namespaces,
    )
    raise ShutdownRequested


def _group_version(kind: str) -> tuple[str, str]:
    """Return the API group and version of a kind.

    >>> _group_version("Pod"), _group_version("FaunaCluster")
    (('', 'v1'), ('fauna.dev', 'v1beta1'))
    """
    *_, group, version = ("", *PATHS[kind][0].split("/"))
    return ("" if group == "api" else group), version


def kopf_settings() -> kopf.OperatorSettings:
    """Return kopf settings that make it reconnect idle watches and never write to the API."""
    options = kopf.OperatorSettings()
    options.posting.enabled = False
    # By default, kopf kills the process ten minutes after it was stopped, even a standby.
    options.process.ultimate_exiting_timeout = None
    # Scanning would watch all CRDs. The operator's own are installed before it starts.
    options.scanning.disabled = True
    options.networking.request_timeout = 30
    options.networking.connect_timeout = 10
    options.watching.server_timeout = 120  # must be below watchdog.WATCH_TIMEOUT_S
    options.watching.client_timeout = 130
    options.watching.connect_timeout = 10
    # Filter on the server. Otherwise the operator would receive every pod in Kubernetes.
    for kind in WATCHED_CHILD_KINDS:
        options.watching.label_selectors[*_group_version(kind), PATHS[kind][1]] = CLUSTER
    return options
