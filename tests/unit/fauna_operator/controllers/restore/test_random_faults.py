"""Randomized test of restores under faults and user interference.

It interleaves restores, permanent volume loss, operator crashes, lost responses and stale reads.
`support.k8s.fake_restore` checks the invariants: no incarnation acknowledges a write after a later
one has, no volume is deleted, no volume of a configured member is quarantined, and no Job
overwrites data. After the faults stop, every restore must finish and the cluster must be Ready.
"""

import asyncio
import contextlib
from typing import Any

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from fauna_operator.errors import OperatorError
from fauna_operator.model import names
from fauna_operator.model.restores import TERMINAL_PHASES
from support.effort import examples
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.fake_restore import (
    AUTO,
    EXTERNAL,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    voters,
)

EXAMPLES = examples(25)
RESTORES_MAX = 3  # restores that one run may request, each of which adds an incarnation
LOST_MAX = 5


class Machine(RuleBasedStateMachine):
    """Runs the operator and a user against the fake environment."""

    env: RestoreEnvironment
    runner: asyncio.Runner

    @initialize(replicas=st.sampled_from([1, 3]))
    def begin(self, replicas: int) -> None:
        self.runner = asyncio.Runner()
        self.requested = self.lost = 0
        self.env = new_environment(replicas=replicas)
        self.operator = Operator(self.env)
        self.runner.run(converge(self.env, self.operator))
        self.env.log.clear()

    @rule(ticks=st.integers(1, 15))
    def work(self, ticks: int) -> None:
        for _ in range(ticks):
            self.tick()

    def tick(self) -> None:
        try:
            self.runner.run(self.operator.tick())
        except Crash:
            self.operator = Operator(self.env)
        self.env.faults.stale = False

    @rule()
    def run_kubelets(self) -> None:
        self.env.run_kubelets()

    @rule(writes=st.integers(0, 5))
    def crash_soon(self, writes: int) -> None:
        self.env.faults.crash_after = writes

    @rule()
    def lose_response(self) -> None:
        self.env.faults.lose_response = True

    @rule()
    def save_stale_view(self) -> None:
        self.env.save_stale_view()

    @precondition(lambda self: self.env.stale_view)
    @rule()
    def reconcile_with_stale_reads(self) -> None:
        """Let a second operator process act on an outdated view."""
        self.env.faults.stale = True
        stale_operator = Operator(self.env)
        with contextlib.suppress(OperatorError, Crash):
            self.runner.run(stale_operator.cluster.reconcile())
        self.env.faults.stale = False
        self.env.run_kubelets()

    @rule(reads=st.integers(1, 8))
    def fail_reads(self, reads: int) -> None:
        self.env.faults.refuse_reads = reads

    @rule(which=st.integers(0, 6))
    def delete_a_pod(self, which: int) -> None:
        pods = [
            p for p in self.env.pods() if int(p.rpartition("-")[2]) not in self.env.kubelet_down
        ]
        if pods:
            del self.env.objects["Pod", pods[which % len(pods)]]

    @rule(which=st.integers(0, 6))
    def toggle_unreachable(self, which: int) -> None:
        """Cut a member off from the operator while it keeps serving, or reconnect it."""
        members = voters(self.env)
        if members:
            self.env.unreachable ^= {members[which % len(members)]}

    @rule(which=st.integers(0, 6))
    def toggle_kubelet(self, which: int) -> None:
        members = voters(self.env)
        if members:
            self.env.kubelet_down ^= {members[which % len(members)]}

    @rule(which=st.integers(0, 6))
    def lose_a_volume(self, which: int) -> None:
        """Permanently lose one voter's volume, even if that loses the majority, but not the
        last.
        """
        members = voters(self.env)
        with_volume = [
            m for m in members if ("PersistentVolumeClaim", f"data-{NAME}-{m}") in self.volumes
        ]
        if len(with_volume) > 1 and self.lost < LOST_MAX:
            self.lost += 1
            self.env.destroy_volume(with_volume[which % len(with_volume)])

    @property
    def volumes(self) -> set[tuple[str, str]]:
        return {key for key in self.env.objects if key[0] == "PersistentVolumeClaim"}

    @rule(source=st.sampled_from([AUTO, EXTERNAL]), safety_backup=st.booleans())
    def request_restore(self, source: dict[str, Any], safety_backup: bool) -> None:
        if self.requested < RESTORES_MAX:
            self.requested += 1
            self.env.request_restore(source, f"r{self.requested}", safetyBackup=safety_backup)

    @rule(which=st.integers(1, 3))
    def cancel_restore(self, which: int) -> None:
        """Delete a FaunaRestore in whatever phase it has reached."""
        self.env.objects.pop(("FaunaRestore", f"r{which}"), None)
        self.env.objects.pop(("Job", f"r{which}-restore"), None)

    @rule(fails=st.booleans())
    def set_job_failure(self, fails: bool) -> None:
        self.env.job_fails = fails

    @rule()
    def wipe_status(self) -> None:
        self.env.objects[names.KIND, NAME].pop("status", None)
        self.env._bump_version(self.env.objects[names.KIND, NAME])

    def teardown(self) -> None:
        if not hasattr(self, "runner"):
            return
        with self.runner:
            self.heal()

    def heal(self) -> None:
        """Stop all faults, recover from a survivor if necessary, and check the final state."""
        env = self.env
        env.faults, env.job_fails = type(env.faults)(), False
        env.unreachable, env.kubelet_down = set(), set()
        self.operator = Operator(env)
        self.runner.run(converge(env, self.operator))
        if ("True", "AllMembersReady") != conditions(env)["Ready"]:
            # as the restore's status message instructs users to do
            self.delete_pods_without_volume()
            env.request_restore(AUTO, "last")
            self.runner.run(converge(env, self.operator))
        assert ("True", "AllMembersReady") == conditions(env)["Ready"]
        assert env.objects[names.KIND, NAME]["spec"]["replicas"] == len(voters(env))
        assert set() == set(env.restores().values()) - TERMINAL_PHASES

    def delete_pods_without_volume(self) -> None:
        for name in self.env.pods():
            if ("PersistentVolumeClaim", f"data-{name}") not in self.volumes:
                del self.env.objects["Pod", name]


TestMachine = Machine.TestCase
TestMachine.settings = settings(max_examples=EXAMPLES, stateful_step_count=30, deadline=None)
