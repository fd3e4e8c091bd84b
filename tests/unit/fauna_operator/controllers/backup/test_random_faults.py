"""Randomized test of the backup controller under faults and user interference.

It interleaves operator crashes, lost responses, stale reads, pod failures and deletions.
`support.k8s.fake_jobs` checks the invariants: no Job is created before its backup is recorded, a
cluster never has two running backups, data is not deleted while it is being written, and a finished
backup is not modified. After the faults stop, every backup must finish or be deleted, and every
Completed backup must have all of its data.
"""

import asyncio

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.errors import OperatorError
from support.effort import examples
from support.k8s.api_faults import Crash
from support.k8s.fake_jobs import CLUSTER, NAMESPACE, PARTS, backup, new_environment

EXAMPLES = examples(40)
NAMES = ("one", "two")
BACKUP_NAME = st.sampled_from(NAMES)


class Machine(RuleBasedStateMachine):
    """Runs the backup reconcilers against the fake environment."""

    @initialize(policy=st.sampled_from(["Delete", "Retain"]))
    def begin(self, policy: str) -> None:
        self.runner = asyncio.Runner()
        self.env, self.policy = new_environment(), policy
        self.start()

    def start(self) -> None:
        locks = ClusterLocks()
        self.reconcilers = {
            name: BackupReconciler(self.env, locks, (NAMESPACE, name), lambda: self.env.now)
            for name in NAMES
        }

    @rule(which=BACKUP_NAME)
    def reconcile(self, which: str) -> None:
        try:
            self.runner.run(self.reconcilers[which].reconcile())
        except OperatorError:
            pass
        except Crash:
            self.start()
        self.env.faults.stale = False

    @rule(rounds=st.integers(1, 12))
    def work(self, rounds: int) -> None:
        for _ in range(rounds):
            for name in NAMES:
                self.reconcile(name)
            self.env.step()

    @rule()
    def step(self) -> None:
        self.env.step()

    @rule(which=BACKUP_NAME, retries=st.integers(0, 2))
    def create_backup(self, which: str, retries: int) -> None:
        if ("FaunaBackup", which) not in self.env.objects:
            spec = {"deletionPolicy": self.policy, "backoffLimit": retries, "timeout": "2h"}
            self.env.put(backup(which, **spec))

    @rule(which=BACKUP_NAME)
    def delete(self, which: str) -> None:
        self.env.remove("FaunaBackup", which)

    @rule(which=BACKUP_NAME)
    def delete_its_jobs(self, which: str) -> None:
        for kind in ("backup", "delete"):
            self.env.remove("Job", f"{which}-{kind}")

    @rule()
    def kill_a_pod(self) -> None:
        self.env.kill_pod()

    @rule(code=st.sampled_from([1, 64, 74, 78]))
    def fail_next_pod(self, code: int) -> None:
        self.env.forced_exits.append((code, '{"reason": "store", "detail": "full"}'))

    @rule(hours=st.sampled_from([0.1, 1.1, 3.0]))
    def advance_clock(self, hours: float) -> None:
        self.env.now += hours * 3600

    @rule(writes=st.integers(0, 4))
    def crash_soon(self, writes: int) -> None:
        self.env.faults.crash_after = writes

    @rule()
    def lose_response(self) -> None:
        self.env.faults.lose_response = True

    @rule()
    def save_stale_view(self) -> None:
        self.env.save_stale_view()

    @precondition(lambda self: self.env.stale_view)
    @rule(which=BACKUP_NAME)
    def reconcile_with_stale_reads(self, which: str) -> None:
        self.env.faults.stale = True
        self.reconcile(which)

    @rule(reads=st.integers(1, 8))
    def fail_reads(self, reads: int) -> None:
        self.env.faults.refuse_reads = reads

    @rule()
    def delete_cluster(self) -> None:
        self.env.remove("FaunaCluster", CLUSTER)

    def teardown(self) -> None:
        """Stop all faults, then check that every backup finishes and matches the store."""
        if not hasattr(self, "env"):
            return
        self.env.faults = type(self.env.faults)()
        self.env.forced_exits = []
        for _ in range(6):
            self.work(20)
            self.env.now += 4000
        self.work(20)
        known = set()
        for name in NAMES:
            resource = self.env.objects.get(("FaunaBackup", name))
            if resource is None:
                continue
            assert "deletionTimestamp" not in resource["metadata"]
            status = resource["status"]
            assert status["phase"] in ("Completed", "Failed")
            known.add(status.get("backupID"))
            if status["phase"] == "Completed":
                assert PARTS + 1 == self.env.store[status["backupID"]]
        self.runner.close()


Machine.TestCase.settings = settings(max_examples=EXAMPLES, stateful_step_count=30, deadline=None)
TestMachine = Machine.TestCase
