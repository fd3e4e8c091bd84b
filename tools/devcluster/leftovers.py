"""Detection of anything that a local cluster has left on the machine.

Tests capture the machine's state before a cluster starts and compare it after the cluster is
removed.
"""

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

from devcluster.commands import run
from devcluster.providers.local import cluster as local
from devcluster.tool_versions import KUBERNETES

GONE_SECONDS_MAX = 180.0
# Settings that the kernel or other programs can change at any time.
VOLATILE_SYSCTLS = (
    r"^(fs\.(file-nr|inode-|dentry-state|aio-nr)|fs\.quota|kernel\.(ns_last_pid|random|pty\.nr|perf)"
    r"|kernel\.sched_domain|net\.netfilter\.nf_conntrack_count|net\..*\.(fl[0-9a-f]{6}.*)\.|vm\.stat"
    r"|fs\.mqueue)"
)


def assert_same(before: dict[str, list[str]]) -> None:
    """Wait until the machine's state equals `before`, because the kernel cleans up asynchronously.

    A process that has ended since then is no leftover. It may be a pod of another test's cluster.
    """

    def differing() -> dict[str, set[str]]:
        now = traces()
        differences = {what: set(now[what]) ^ set(before[what]) for what in before}
        differences["processes"] -= set(before["processes"])
        return {what: lines for what, lines in differences.items() if lines}

    deadline = time.monotonic() + GONE_SECONDS_MAX
    while differing() and time.monotonic() < deadline:
        time.sleep(0.2)
    left = differing()
    assert not left, f"the machine is not as it was: {left}"


def traces() -> dict[str, list[str]]:
    """Return everything that a cluster could leave behind, as lines grouped by kind."""
    settings = run("sh", "-c", "sysctl -a 2>/dev/null || true").splitlines()
    return {
        "iptables": rules(),
        "links": [link["ifname"] for link in json.loads(run("ip", "-json", "link"))],
        "routes": run("ip", "route", "show", "table", "all").splitlines(),
        "rules": run("ip", "rule").splitlines(),
        "mounts": ours(Path("/proc/mounts").read_text().splitlines()),
        "namespaces": [path.name for path in Path("/run/netns").glob("*")],
        "cgroups": ours(str(path) for path in Path("/sys/fs/cgroup").rglob("fauna-local-*")),
        "processes": ours(commands()),
        "sysctl": [line for line in settings if not re.search(VOLATILE_SYSCTLS, line)],
        "folders": [str(path) for path in map(Path, local.folders_needed()) if path.exists()],
    }


def rules() -> list[str]:
    """Return the iptables rules, ignoring counters and empty tables with default policies."""
    saved = run("sh", "-c", "iptables-save; ip6tables-save").splitlines()
    return [
        re.sub(r"\[\d+:\d+\]", "", line)
        for line in saved
        if not line.startswith("#")
        and not re.match(r"\*|COMMIT|:(PREROUTING|INPUT|FORWARD|OUTPUT|POSTROUTING) ACCEPT", line)
    ]


def ours(lines: Iterator[str] | list[str]) -> list[str]:
    """Return the lines that belong to a local cluster, ignoring those of other programs."""
    return sorted(line for line in lines if "fauna-local" in line or str(KUBERNETES.folder) in line)


def commands() -> Iterator[str]:
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            yield f"{path.parent.name} {path.read_text().replace(chr(0), ' ')}"
        except OSError:
            continue
