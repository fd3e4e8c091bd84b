"""A simulated machine of a local cluster.

A machine is a process tree with its own PID, mount and network namespaces, a veth link to the
bridge, a private /run and a cgroup. Killing its init process ends everything in it at once, like a
power failure. Nothing is mounted on the host.

Note: a daemon is a descendant of the `nsenter` that started it. `ip netns exec` is not used because
it hides the cgroup file systems.
"""

import contextlib
import os
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from devcluster.commands import run, wait_for
from devcluster.providers.local import cgroups
from devcluster.providers.local.layout import Layout

START_SECONDS_MAX = 60.0
# Paths that Kubernetes hard-codes. Each machine gets a private copy.
PRIVATE_FOLDERS = ("/run", "/var/lib/kubelet", "/var/lib/cni", "/var/log/containers")
# Host-wide sysctls that the kubelet sets. A private file is mounted over each.
SHIELDED_SETTINGS = {
    "vm/overcommit_memory": "1",
    "vm/panic_on_oom": "0",
    "kernel/panic": "10",
    "kernel/panic_on_oops": "1",
    "kernel/keys/root_maxkeys": "1000000",
    "kernel/keys/root_maxbytes": "25000000",
}
# Restart a daemon as systemd would. The kubelet exits when it loses containerd.
SUPERVISE = ("sh", "-c", 'while :; do "$@"; sleep 0.5; done', "supervise")
WRAPPERS = ("nsenter", "sh", "sleep", "unshare")
ENTER_CGROUP = 'echo $$ > "$1" && echo $$ > "$2.tmp" && mv "$2.tmp" "$2" && shift 2 && exec "$@"'


@dataclass(frozen=True, slots=True)
class Machine:
    """A node or the control plane, by its name in the layout."""

    layout: Layout
    name: str
    pause: Path  # the init process, which reaps orphans

    @property
    def folder(self) -> Path:
        return self.layout.folder / self.name

    @property
    def cgroup(self) -> str:
        return f"{self.layout.cgroup}/{self.name}"

    @property
    def init(self) -> int:
        """The host PID of the init process. Raises LookupError if the machine is off."""
        return self.pid("init")

    @property
    def is_on(self) -> bool:
        try:
            return self.init > 0
        except LookupError:
            return False

    def power_on(self) -> None:
        """Create the namespaces and the network link. Files are kept, except for /run."""
        shutil.rmtree(self.folder / "private/run", ignore_errors=True)
        for path in ("log", "pids", "settings", *(f"private{each}" for each in PRIVATE_FOLDERS)):
            (self.folder / path).mkdir(parents=True, exist_ok=True)
        namespaces = "unshare --mount --propagation slave --net --pid --fork --kill-child"
        self._launch("init", [*namespaces.split(), "--mount-proc", str(self.pause)])
        wait_for(f"{self.name} to be on", lambda: self.is_on, seconds_max=START_SECONDS_MAX)
        self._mount()
        self._plug_in()

    def power_off(self) -> None:
        """Kill every process of the machine at once."""
        with contextlib.suppress(LookupError, ProcessLookupError):
            os.kill(self.init, signal.SIGKILL)
        cgroups.kill_all(self.cgroup)
        with contextlib.suppress(Exception):
            run("ip", "link", "delete", self.layout.veth(self.name))

    def command(self, *command: str | Path) -> list[str]:
        """Return the command line that runs `command` inside the machine."""
        return [
            *("nsenter", f"--target={self.init}", "--mount", "--net", "--pid", "--"),
            *(str(word) for word in command),
        ]

    def run(self, *command: str | Path) -> str:
        """Run a command inside the machine and return its output."""
        return run(*self.command(*command))

    def start(self, daemon: str, *command: str | Path) -> None:
        """Start a daemon inside the machine, and restart it whenever it exits."""
        self._launch(daemon, self.command(*SUPERVISE, *command))

    def start_outside(self, daemon: str, *command: str | Path) -> None:
        """Start a daemon in the host's namespaces but in this machine's cgroup."""
        self._launch(daemon, [*SUPERVISE, *(str(word) for word in command)])

    def start_on_network(self, daemon: str, *command: str | Path) -> None:
        """Start a daemon that sees the host's files but this machine's network."""
        network = ("nsenter", f"--target={self.init}", "--net", "--no-fork", "--")
        self._launch(daemon, [*network, *(str(word) for word in command)])

    def pid(self, daemon: str) -> int:
        """Return the host PID of a daemon. Raises LookupError if it is not running."""
        chain = self._chain(daemon)
        if not chain or is_wrapper(chain[-1]):
            raise LookupError(f"{daemon} does not run on {self.name}")
        return chain[-1]

    def is_running(self, daemon: str) -> bool:
        """Return whether a daemon has been started and not stopped. It may be restarting."""
        return bool(self._chain(daemon))

    def stop(self, daemon: str, sent: signal.Signals = signal.SIGKILL) -> None:
        """Stop a daemon without restarting it, and wait until it has exited."""
        for pid in self._chain(daemon):  # suspend the supervisor first
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP if is_wrapper(pid) else sent)
        left = self._chain(daemon)
        for pid in (each for each in left if is_wrapper(each)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_for(
            f"{daemon} on {self.name} to end",
            lambda: not any(living(pid) for pid in left),
            seconds_max=START_SECONDS_MAX,
        )

    def _chain(self, daemon: str) -> list[int]:
        """Return the running processes from the outermost wrapper down to the daemon."""
        try:
            pid = living(int((self.folder / "pids" / daemon).read_text()))
        except FileNotFoundError:
            return []
        chain: list[int] = []
        while pid is not None:
            chain.append(pid)
            pid = child_of(pid) if is_wrapper(pid) else None
        return chain

    def log(self, daemon: str) -> Path:
        return self.folder / "log" / f"{daemon}.log"

    def _launch(self, daemon: str, command: list[str]) -> None:
        """Start a detached process that joins the cgroup before it does anything else."""
        pid_file = self.folder / "pids" / daemon
        pid_file.unlink(missing_ok=True)
        with self.log(daemon).open("ab") as log:
            subprocess.run(
                [
                    *("setsid", "--fork", "sh", "-c", ENTER_CGROUP, "sh"),
                    *(str(cgroups.entrance(self.cgroup)), str(pid_file), *command),
                ],
                check=True,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        wait_for(f"{daemon} to start", pid_file.exists, seconds_max=START_SECONDS_MAX)

    def _mount(self) -> None:
        script = ["set -e", "mount --make-rshared /"]
        script += [f"mount --bind {self.folder}/private{path} {path}" for path in PRIVATE_FOLDERS]
        for setting, value in SHIELDED_SETTINGS.items():
            shield = self.folder / "settings" / setting.replace("/", ".")
            shield.write_text(f"{value}\n")
            target = f"/proc/sys/{setting}"
            script.append(f"test ! -e {target} || mount --bind {shield} {target}")
        self.run("sh", "-c", "\n".join(script))

    def _plug_in(self) -> None:
        """Connect the machine to the bridge and add routes to the pods of all nodes."""
        layout = self.layout
        veth = layout.veth(self.name)
        routes = [
            f"ip route add {layout.pods_of(node)} via {layout.address(node)}"
            for node in layout.node_names
            if node != self.name
        ]
        inside = [
            "set -e",
            "ip link set lo up",
            f"ip address add {layout.address(self.name)}/24 dev eth0",
            "ip link set eth0 up",
            f"ip route add {layout.network} via {layout.gateway}",
            *routes,
            "echo 1 > /proc/sys/net/ipv4/ip_forward",
        ]
        wait_for(
            f"the old veth link of {self.name} to disappear",
            lambda: not Path("/sys/class/net", veth).exists(),
            seconds_max=START_SECONDS_MAX,
        )
        run(
            *("ip", "link", "add", veth, "type", "veth"),
            *("peer", "name", "eth0", "netns", str(self.init)),
        )
        run("ip", "link", "set", veth, "master", layout.bridge, "up")
        self.run("sh", "-c", "\n".join(inside))


def child_of(parent: int) -> int | None:
    """The first living child of a process; None when there is none."""
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            state, parent_pid = stat.read_text().rpartition(")")[2].split()[:2]
        except OSError:  # it ended meanwhile
            continue
        if int(parent_pid) == parent and state not in "ZX":
            return int(stat.parent.name)
    return None


def living(pid: int) -> int | None:
    """Return `pid` if it is a running process of a local cluster, or else None."""
    try:
        groups = Path(f"/proc/{pid}/cgroup").read_text()
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return None
    return pid if "/fauna-local-" in groups and state not in "ZX" else None


def is_wrapper(pid: int) -> bool:
    """Return whether a process only enters the machine or supervises a daemon."""
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip() in WRAPPERS
    except OSError:
        return False
