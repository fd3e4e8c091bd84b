"""The control plane of a local cluster: etcd, the Kubernetes daemons and CoreDNS.

They use their standard ports, because they have their own network namespace. etcd does not fsync.
The API server writes an audit log for service accounts, from which tests determine the permissions
that the operator used.
"""

import json
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path

from devcluster.api import Api, Refused
from devcluster.commands import wait_for
from devcluster.providers.local.layout import API_PORT
from devcluster.providers.local.machine import Machine
from devcluster.providers.local.pki import FRONT_PROXY

ETCD = "http://127.0.0.1:2379"
START_SECONDS_MAX = 180.0
COREFILE = """\
cluster.local:53 {
  bind ADDRESS
  errors
  kubernetes cluster.local in-addr.arpa {
    kubeconfig KUBECONFIG
    ttl 1
  }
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
        (self.machine.folder / "Corefile").write_text(corefile)
        (self.machine.folder / "audit-policy.yaml").write_text(AUDIT_POLICY)
        for name in names or self.daemons:
            if not self.machine.is_running(name):
                self.machine.start(name, *self.daemons[name])
            if name == "apiserver":
                wait_for("the API server", self.answers, seconds_max=START_SECONDS_MAX)

    def answers(self) -> bool:
        """Return whether the API server is ready."""
        pki = self.machine.layout.folder / "pki"
        try:
            return Api.of(json.loads((pki / "admin.conf").read_text())).text("/readyz") == "ok"
        except (OSError, HTTPException, Refused):
            return False
