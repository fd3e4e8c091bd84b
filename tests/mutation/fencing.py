"""Mutations of the fencing record and its lease (safety rule 38)."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/node/fencing/test_fencing.py"

MUTATIONS = (
    Mutation(
        name="claimant does not allow for clock drift",
        file="model/fencing.py",
        old="WAIT_FACTOR = 1.25",
        new="WAIT_FACTOR = 1.0",
        test=f"{TESTS}::test_failover_waits_out_the_lease_of_a_slow_clock",
    ),
    Mutation(
        name="lease counts from the end of a read",
        file="node/fencing/enforcer.py",
        old="reading.began_us + record.lease_s",
        new="reading.ended_us + record.lease_s",
        test=f"{TESTS}::test_lease_counts_from_the_start_of_a_slow_read",
    ),
    Mutation(
        name="write is acknowledged after the lease has ended",
        file="node/leader/leadership.py",
        old="if self.permit.obstacle(leader.role) else None",
        new="if False else None",
        test=f"{TESTS}::test_write_that_commits_after_the_lease_is_not_acknowledged",
    ),
    Mutation(
        name="rebuilt cluster writes before it has read the record",
        file="node/cluster/write_permit.py",
        old="if fencing.holder != self._salt:",
        new="if False:",
        test=f"{TESTS}::test_rebuilt_cluster_never_outranks_a_failover",
    ),
    Mutation(
        name="rebuilt cluster takes the record from another site",
        file="model/fencing.py",
        old="return is_same_site and self.incarnation",
        new="return self.incarnation",
        test=f"{TESTS}::test_copy_in_another_site_does_not_take_the_record",
    ),
    Mutation(
        name="two standbys use one demotion",
        file="model/fencing.py",
        old="return is_unchanged or record.epoch < demoted.epoch",
        new="return True",
        test=f"{TESTS}::test_switchover_does_not_wait_and_only_one_of_its_claimants_wins",
    ),
)
