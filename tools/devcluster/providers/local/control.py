"""The control plane of a local cluster: etcd, the Kubernetes daemons and CoreDNS.

They use their standard ports, because they have their own network namespace. etcd does not fsync.
The API server writes an audit log for service accounts, from which tests determine the permissions
that the operator used. metrics-server runs only while a test needs it.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path

from devcluster.api import Api, Refused
from devcluster.commands import wait_for
from devcluster.providers.local.layout import API_PORT
from devcluster.providers.local.machine import Machine
from devcluster.providers.local.pki import FRONT_PROXY
from devcluster.tool_versions import METRICS_SERVER
from devcluster.tools import ensure

ETCD = "http://127.0.0.1:2379"
START_SECONDS_MAX = 180.0
KUBECONFIG_USES = ("", "authentication-", "authorization-")  # metrics-server's option prefixes
METRICS_PORT = 4443
METRICS_API = "/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.metrics.k8s.io"
METRICS_SERVICE = "/api/v1/namespaces/kube-system/services/metrics-server"
CUSTOM_DOMAIN = "k8s.example"  # a second cluster domain, for pods that set their own search path
# Like AKS and GKE, it caches every answer for 30 s, including the lack of an address.
COREFILE = """\
cluster.local:53 CUSTOM_DOMAIN:53 {
  bind ADDRESS
  errors
  kubernetes cluster.local CUSTOM_DOMAIN in-addr.arpa {
    kubeconfig KUBECONFIG
    ttl 30
  }
  cache 30
}
.:53 {
  bind ADDRESS
  template ANY ANY {
    rcode NXDOMAIN
  }
}
"""
AUDIT_POLICY = """\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  - {level: None, userGroups: ["system:serviceaccounts:kube-system"]}
  - {level: Metadata, userGroups: ["system:serviceaccounts"]}
  - {level: None}
"""


@dataclass(frozen=True, slots=True)
class ControlPlane:
    """The control-plane daemons, which tests can stop and start by name."""

    machine: Machine
    programs: Path  # the folder with etcd and the Kubernetes programs
    coredns: Path

    @property
    def daemons(self) -> dict[str, list[str | Path]]:
        """The command line of each daemon, in startup order."""
        pki = self.machine.layout.folder / "pki"
        layout = self.machine.layout
        admin = f"--kubeconfig={pki}/admin.conf"
        return {
            "etcd": [
                *(self.programs / "etcd", "--data-dir", self.machine.folder / "etcd"),
                *("--listen-client-urls", ETCD, "--advertise-client-urls", ETCD),
                *("--listen-peer-urls", "http://127.0.0.1:2380"),
                *("--unsafe-no-fsync", "--log-level", "warn"),
            ],
            "apiserver": [
                *(self.programs / "kube-apiserver", f"--etcd-servers={ETCD}"),
                f"--advertise-address={layout.address(self.machine.name)}",
                f"--secure-port={API_PORT}",
                f"--service-cluster-ip-range={layout.services}",
                f"--tls-cert-file={pki}/apiserver.crt",
                f"--tls-private-key-file={pki}/apiserver.key",
                f"--client-ca-file={pki}/ca.crt",
                f"--kubelet-client-certificate={pki}/admin.crt",
                f"--kubelet-client-key={pki}/admin.key",
                f"--kubelet-certificate-authority={pki}/ca.crt",
                "--kubelet-preferred-address-types=InternalIP",  # names of nodes are not in DNS
                f"--proxy-client-cert-file={pki}/{FRONT_PROXY}.crt",
                f"--proxy-client-key-file={pki}/{FRONT_PROXY}.key",
                f"--requestheader-client-ca-file={pki}/{FRONT_PROXY}-ca.crt",
                f"--requestheader-allowed-names={FRONT_PROXY}",
                "--requestheader-username-headers=X-Remote-User",
                "--requestheader-group-headers=X-Remote-Group",
                "--requestheader-extra-headers-prefix=X-Remote-Extra-",
                "--service-account-issuer=https://kubernetes.default.svc",
                f"--service-account-signing-key-file={pki}/sa.key",
                f"--service-account-key-file={pki}/sa.pub",
                "--authorization-mode=Node,RBAC",
                "--enable-admission-plugins=NodeRestriction",
                "--allow-privileged=true",
                "--endpoint-reconciler-type=lease",
                f"--audit-policy-file={self.machine.folder}/audit-policy.yaml",
                f"--audit-log-path={self.machine.folder}/audit.log",
                "--audit-log-maxsize=200",  # MiB
                "--audit-log-maxbackup=1",
            ],
            "controller-manager": [
                *(self.programs / "kube-controller-manager", admin),
                f"--service-account-private-key-file={pki}/sa.key",
                f"--root-ca-file={pki}/ca.crt",
                f"--cluster-signing-cert-file={pki}/ca.crt",
                f"--cluster-signing-key-file={pki}/ca.key",
                "--use-service-account-credentials",
                "--leader-elect=false",
                "--node-monitor-grace-period=20s",
                "--horizontal-pod-autoscaler-sync-period=5s",
            ],
            "scheduler": [self.programs / "kube-scheduler", admin, "--leader-elect=false"],
            "coredns": [self.coredns, "-conf", self.machine.folder / "Corefile"],
        }

    def start(self, *names: str) -> None:
        """Start the named daemons, or all of them, and wait for the API server."""
        address = str(self.machine.layout.address(self.machine.name))
        admin = self.machine.layout.folder / "pki/admin.conf"
        corefile = COREFILE.replace("ADDRESS", address).replace("KUBECONFIG", str(admin))
        corefile = corefile.replace("CUSTOM_DOMAIN", CUSTOM_DOMAIN)
        (self.machine.folder / "Corefile").write_text(corefile)
        (self.machine.folder / "audit-policy.yaml").write_text(AUDIT_POLICY)
        for name in names or self.daemons:
            if not self.machine.is_running(name):
                self.machine.start(name, *self.daemons[name])
            if name == "apiserver":
                wait_for("the API server", self.answers, seconds_max=START_SECONDS_MAX)

    @property
    def api(self) -> Api:
        return Api.from_file(self.machine.layout.folder / "pki/admin.conf")

    @contextlib.contextmanager
    def metrics_server(self) -> Iterator[None]:
        """Run metrics-server beside the API server during the block. Build it if necessary."""
        pki = self.machine.layout.folder / "pki"
        self.machine.stop(METRICS_SERVER.name)  # an interrupted test may have left it running
        self.machine.start(
            METRICS_SERVER.name,
            ensure(METRICS_SERVER),
            *(f"--{use}kubeconfig={pki}/admin.conf" for use in KUBECONFIG_USES),
            *("--bind-address=127.0.0.1", f"--secure-port={METRICS_PORT}"),
            f"--tls-cert-file={pki}/apiserver.crt",
            f"--tls-private-key-file={pki}/apiserver.key",
            "--kubelet-preferred-address-types=InternalIP",
            "--metric-resolution=10s",  # the minimum
            "--kubelet-request-timeout=9s",  # must be shorter than the resolution
        )
        try:
            self._register_metrics_api()
            yield
        finally:
            # An API that is registered but unavailable blocks the deletion of every namespace.
            for path in (METRICS_API, METRICS_SERVICE):
                with contextlib.suppress(Refused):
                    self.api.delete(path)
            self.machine.stop(METRICS_SERVER.name)

    def _register_metrics_api(self) -> None:
        service = {"type": "ExternalName", "externalName": "localhost"}
        registration = {
            "group": "metrics.k8s.io",
            "version": "v1beta1",
            "service": {"namespace": "kube-system", "name": "metrics-server", "port": METRICS_PORT},
            "insecureSkipTLSVerify": True,
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
        }
        for path, version, kind, spec in (
            (METRICS_SERVICE, "v1", "Service", service),
            (METRICS_API, "apiregistration.k8s.io/v1", "APIService", registration),
        ):
            metadata = {"name": path.rpartition("/")[2]}
            manifest = {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
            self.api.apply(path, manifest, "devcluster")

        def available() -> bool:
            conditions = self.api.get(METRICS_API).get("status", {}).get("conditions", ())
            return ("Available", "True") in [(each["type"], each["status"]) for each in conditions]

        wait_for("the metrics API", available, seconds_max=START_SECONDS_MAX, every=0.5)

    def answers(self) -> bool:
        """Return whether the API server is ready."""
        try:
            return self.api.text("/readyz") == "ok"
        except OSError, HTTPException, Refused:
            return False
