"""Randomized test of the cluster controller under faults and user interference.

It interleaves operator crashes, lost responses, stale reads, lost pods and volumes, and spec edits.
`support.k8s.fake_cluster` checks the invariants: the cluster is bootstrapped once, membership
changes one at a time, no pod that the majority needs is deleted, and no volume of a configured
member is modified. After the faults stop, the cluster must converge to its spec.
"""

import asyncio

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import OperatorError
from fauna_operator.model import names
from support.effort import examples
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import (
    MISSING_CLASS,
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)

EXAMPLES = examples(40)
LOST_MAX = 3  # volumes that one run may lose, each of which needs a replacement


class Machine(RuleBasedStateMachine):
    """Runs the cluster reconciler against the fake environment."""

    env: ClusterEnvironment
    runner: asyncio.Runner

    @initialize(replicas=st.sampled_from([1, 3, 4, 5]))
    def begin(self, replicas: int) -> None:
        self.runner = asyncio.Runner()
        self.lost = 0
        self.env = new_environment(
            replicas=replicas,
            selfHealing={"maxReplacementsPerHour": 100},
            updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"},
        )
        self.start()

    def start(self) -> None:
        self.cluster = ClusterReconciler(self.env, self.env, (NAMESPACE, NAME))

    @rule(rounds=st.integers(1, 12))
    def work(self, rounds: int) -> None:
        for _ in range(rounds):
            self.reconcile()
            self.env.run_kubelets()

    @rule()
    def reconcile(self) -> None:
        try:
            self.runner.run(self.cluster.reconcile())
        except OperatorError:
            pass
        except Crash:
            self.start()
        self.env.faults.stale = False

    @rule()
    def run_kubelets(self) -> None:
        self.env.run_kubelets()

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
    @rule()
    def reconcile_with_stale_reads(self) -> None:
        self.env.faults.stale = True
        self.reconcile()

    @rule(reads=st.integers(1, 8))
    def fail_reads(self, reads: int) -> None:
        self.env.faults.refuse_reads = reads

    @rule(which=st.integers(0, 4))
    def delete_a_pod(self, which: int) -> None:
        pods = self.env.pods()
        if pods:
            del self.env.objects["Pod", pods[which % len(pods)]]

    @rule()
    def delete_all_pods(self) -> None:
        for name in self.env.pods():
            del self.env.objects["Pod", name]

    @rule(which=st.integers(0, 4))
    def fail_a_pod(self, which: int) -> None:
        pods = self.env.pods()
        if pods:
            self.env.objects["Pod", pods[which % len(pods)]]["status"] = {"phase": "Failed"}

    @rule()
    def wipe_status(self) -> None:
        self.env.objects[names.KIND, NAME].pop("status", None)
        self.env._bump_version(self.env.objects[names.KIND, NAME])

    @rule()
    def delete_identity_config_map(self) -> None:
        self.env.objects.pop(("ConfigMap", f"{NAME}-identity"), None)

    @rule(which=st.integers(0, 4), emptied=st.booleans())
    def lose_a_volume(self, which: int, emptied: bool) -> None:
        """Lose one voter's volume, provided that a majority of the volumes remains."""
        voters = sorted(self.env.voters)
        if not voters or self.lost == LOST_MAX:
            return
        victim = voters[which % len(voters)]
        remaining = [s for s in voters if s != victim and self.intact(s)]
        if 2 * len(remaining) <= len(voters):
            return
        self.lost += 1
        key = ("PersistentVolumeClaim", f"data-{NAME}-{victim}")
        pvc = self.env.objects.get(key)
        if emptied and pvc is not None:
            self.env.directories.pop(pvc["metadata"]["uid"], None)
        else:
            self.env.objects.pop(key, None)
            self.env.objects.pop(("Pod", f"{NAME}-{victim}"), None)

    @rule(
        replicas=st.sampled_from([1, 3, 4, 5, 6]),
        tag=st.sampled_from(["one", "two", "broken"]),
        voters_max=st.sampled_from([3, 5]),
    )
    def edit(self, replicas: int, tag: str, voters_max: int) -> None:
        resource = self.env.objects[names.KIND, NAME]
        image = {"tag": tag}
        resource["spec"] |= {"replicas": replicas, "image": image, "maxVoters": voters_max}
        resource["metadata"]["generation"] += 1
        self.env._bump_version(resource)

    @rule(hibernated=st.booleans())
    def hibernate(self, hibernated: bool) -> None:
        self.set_spec(hibernated=hibernated)

    @rule(member_id=st.integers(1, 7))
    def replace_member(self, member_id: int) -> None:
        self.set_spec(replaceMembers=[member_id])

    @rule(name=st.sampled_from(["fast", "slow", MISSING_CLASS]))
    def change_storage_class(self, name: str) -> None:
        self.set_spec(storage={"size": "1Gi", "storageClassName": name})

    def set_spec(self, **fields: object) -> None:
        resource = self.env.objects[names.KIND, NAME]
        resource["spec"] |= fields
        self.env._bump_version(resource)

    def intact(self, member_id: int) -> bool:
        pvc = self.env.objects.get(("PersistentVolumeClaim", f"data-{NAME}-{member_id}"))
        directory = self.env.directories.get(pvc["metadata"]["uid"]) if pvc else None
        return directory is not None and directory.nonce == self.env.voters[member_id]

    def teardown(self) -> None:
        """Stop all faults, then check that the cluster converges to its spec and is Ready."""
        if not hasattr(self, "runner"):
            return
        self.env.faults = type(self.env.faults)()
        spec = self.env.objects[names.KIND, NAME]["spec"]
        if spec.get("image") == {"tag": "broken"}:
            self.set_spec(image={"tag": "one"})
        if spec["storage"].get("storageClassName") == MISSING_CLASS:
            self.set_spec(storage={"size": "1Gi"})
        self.set_spec(hibernated=False)
        self.start()
        self.runner.run(converge(self.env, self.cluster, reconciles_max=400))
        voters_max = min(spec["replicas"], spec.get("maxVoters", 5))
        voters = voters_max if voters_max % 2 else voters_max - 1
        assert voters == len(self.env.voters)
        assert spec["replicas"] - voters == len(self.env.learners)
        assert ("True", "AllMembersReady") == conditions(self.env)["Ready"]
        assert 1 == self.env.bootstrap_count
        assert not {*self.env.voters, *self.env.learners} & {*spec.get("replaceMembers", ())}
        self.runner.close()


TestMachine = Machine.TestCase
TestMachine.settings = settings(max_examples=EXAMPLES, stateful_step_count=30, deadline=None)
