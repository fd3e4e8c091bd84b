"""Mutations of standby clusters, demotions and promotions (safety rule 37)."""

from mutation.model import Mutation

READS = "tests/unit/faunadb/backup/standby/test_standby_reads.py"
RESTORED = "tests/unit/faunadb/cli/test_restored_role.py"
ROLES = "tests/unit/faunadb/backup/standby/test_standby_roles.py"
STOPS = "tests/unit/faunadb/backup/standby/test_standby_stops.py"

MUTATIONS = (
    Mutation(
        name="leader goes on writing after it has proposed a demotion",
        file="node/leader/leader.py",
        old="self.final_index = self.proposals.last\n        self._is_staging = True",
        new="self.final_index = self.proposals.last",
        test=f"{ROLES}::test_writes_around_a_demotion_are_acknowledged_and_kept_or_plainly_refused",
    ),
    Mutation(
        name="promotion does not wait for the demotion of its token",
        file="node/admin/standby.py",
        old="    if request.token and request.token != record.demotion_token:\n",
        new="    if False:\n",
        test=f"{ROLES}::test_token_waits_for_exactly_its_demotion",
    ),
    Mutation(
        name="demoted source follows a successor with other data",
        file="backup/standby/replayer.py",
        old=" and (found.ts, found.state_hash) == expected:",
        new=":",
        test=f"{ROLES}::test_old_source_with_writes_of_its_own_never_follows",
    ),
    Mutation(
        name="failover of a demoted cluster skips the store",
        file="node/admin/standby.py",
        old="    if request.undo_demotion and request.force:\n",
        new="    if not record.standby.source:\n",
        test=f"{ROLES}::test_failover_to_a_demoted_cluster_applies_the_writes_of_its_successor",
    ),
    Mutation(
        name="restore takes the role of the restored point",
        file="cli/backup/restore.py",
        old="else Role(), named, recorded_role(context.objects, folders))",
        new="else Role())",
        test=f"{RESTORED}::test_role_of_a_name_comes_from_its_latest_cluster",
    ),
    Mutation(
        name="standby reads beyond its replayed timestamp",
        file="node/routing/read_points.py",
        old="ts += not (is_probe or point.is_shared)",
        new="ts += not is_probe",
        test=f"{READS}::test_reads_of_one_batch_share_the_replayed_timestamp",
    ),
    Mutation(
        name="standby reads a snapshot whose history was removed",
        file="node/workers/jobs.py",
        old="    if ts < record.replayed_us - QUERY_US_MAX:\n",
        new="    if False:\n",
        test=f"{READS}::test_slow_follower_never_reads_a_snapshot_whose_history_was_removed",
    ),
    Mutation(
        name="secrets on a standby expire by the replayed time",
        file="node/state/callers.py",
        old="            if now_us:\n",
        new="            if False:\n",
        test=f"{READS}::test_open_stream_loses_access_when_its_key_expires",
    ),
    Mutation(
        name="replayed transaction may change a served snapshot",
        file="state_machine.py",
        old="if not last_ts < transaction.ts <= read_ts",
        new="if not last_ts <= transaction.ts <= read_ts",
        test=f"{STOPS}::test_invalid_changes_are_refused_before_they_are_proposed[served snapshot]",
        fails_with="Failed",
    ),
)
