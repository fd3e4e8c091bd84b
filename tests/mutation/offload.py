"""Mutations of the writes that another member evaluates for the leader (safety rule 54)."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/node/state/test_write_offload.py"

MUTATIONS = (
    Mutation(
        name="offloaded write is not validated",
        file="node/leader/leader.py",
        old="is_valid = self._is_valid(evaluated, ts) and ",
        new="is_valid = ",
        test=f"{TESTS}::test_conflict_costs_the_client_no_retry",
        violations=("not linearizable", "misses an earlier write", "no state is stale"),
    ),
    Mutation(
        name="offloaded write sees a stale time",
        file="node/routing/read_points.py",
        old="                read.index = point.index\n",
        new="                read.index = point.index\n"
        "                if not read.is_read_only and self._reads.readable[0] >= point.index:\n"
        "                    read.ts = min(read.ts, self._reads.readable[1] + 1)\n",
        test=f"{TESTS}::test_time_lies_between_the_request_and_the_commit",
        violations=("is outside the write",),
    ),
    Mutation(
        name="members share a worker number",
        file="node/state/applied.py",
        old="IdSource(self.lease.worker)",
        new="IdSource(0)",
        test=f"{TESTS}::test_members_generate_different_ids_at_the_same_time",
        violations=("was generated twice",),
    ),
    Mutation(
        name="read point shares its entry with later writes",
        file="node/leader/leader.py",
        old="self.proposals.close_entry()  # A write",
        new="pass  # A write",
        test=f"{TESTS}::test_write_in_the_entry_of_the_read_point_conflicts",
    ),
    Mutation(
        name="offloaded write replaces a version that the leader lacks",
        file="node/leader/leader.py",
        old=" and self._tip.has_replaced(evaluated.effects)",
        new="",
        test=f"{TESTS}::test_lost_write_on_a_follower_decides_nothing_and_is_reported",
    ),
    Mutation(
        name="result of another version is accepted",
        file="node/leader/forwarded_writes.py",
        old=" and forward.version == self.version",
        new="",
        test=f"{TESTS}::test_leader_ignores_the_result_of_another_version",
    ),
    Mutation(
        name="contended shape is always offloaded",
        file="node/state/write_offload.py",
        old="if shape.offload_debt >= DEBT_MAX:",
        new="if False:",
        test=f"{TESTS}::test_contended_shape_pauses_and_is_tried_again",
    ),
)
