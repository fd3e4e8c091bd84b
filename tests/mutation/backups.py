"""Mutations of the authentication of backups and of the recoverable times in `faunadb/backup`."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/cli/test_encrypted_backups.py"
DAMAGE = "tests/unit/faunadb/backup/test_damaged_times.py"
PROPERTY = (
    "tests/unit/faunadb/backup/test_recoverability_property.py"
    "::test_what_the_status_lists_can_be_restored"
)
CLOCK_TIMES = (
    "tests/unit/faunadb/backup/test_clock_times.py"
    "::test_time_from_a_clock_selects_the_state_at_that_time"
)

MUTATIONS = (
    Mutation(
        name="time from a clock is compared with cluster time",
        file="model/clock_leads.py",
        old="        return high\n",
        new="        return wall_us\n",
        test=CLOCK_TIMES,
    ),
    Mutation(
        name="archive keeps only the latest sample of the clocks",
        file="backup/archive_format.py",
        old="with_samples(self.clocks, later.clocks)",
        new="with_samples((), later.clocks)",
        test=CLOCK_TIMES,
    ),
    Mutation(
        name="backup after a gap in the archive counts as replaceable",
        file="backup/monitor/recovery.py",
        old="if backup.last_index > reached_index:",
        new="if reached_index < 0:",
        test="tests/unit/faunadb/backup/test_checker.py"
        "::test_only_needed_backups_extend_the_recoverable_times",
    ),
    Mutation(
        name="document that had expired at the restored time counts as lost",
        file="backup/expired_documents.py",
        old="sum(map(self._restored_us.__lt__, sample.expiries_us.values()))",
        new="len(sample.expiries_us)",
        test="tests/unit/faunadb/backup/test_expired_documents.py"
        "::test_count_equals_a_model_for_any_history",
    ),
    Mutation(
        name="import with duplicates succeeds",
        file="cli/importer/run.py",
        old="    report.problems += report.duplicates.problems()\n",
        new="",
        test="tests/unit/faunadb/cli/importer/test_duplicates.py"
        "::test_duplicate_is_named_although_the_response_was_lost",
    ),
    Mutation(
        name="import closes a database that is in use",
        file="cli/importer/modes.py",
        old="_Plan.SET if is_new else _Plan.KEEP",
        new="_Plan.SET",
        test="tests/unit/faunadb/cli/importer/test_modes.py"
        "::test_topmost_database_gets_the_mode_only_if_it_was_empty",
    ),
    Mutation(
        name="plaintext backup is accepted although a key is configured",
        file="backup/encrypted_store.py",
        old="        if is_encrypted(block):\n",
        new="        if not is_encrypted(block):\n            return block\n        else:\n",
        test=f"{TESTS}::test_forged_backup_is_never_selected",
    ),
    Mutation(
        name="encrypted object is not bound to its name",
        file="backup/encrypted_store.py",
        old="    return key if _COPY_FOLDER.match(key) else self._copy_prefix + key\n",
        new='    return ""\n',
        test=f"{TESTS}::test_swapped_segments_are_refused",
    ),
    Mutation(
        name="names in a listing are believed without authentication",
        file="backup/encrypted_store.py",
        old="listed if self._keys is None else self._authenticated(dict(listed))",
        new="listed",
        test="tests/unit/faunadb/backup/standby/test_standby_forgeries.py"
        "::test_archiver_ignores_forged_names",
    ),
    Mutation(
        name="recorded manifest digest is ignored",
        file="backup/verify.py",
        old="    if sha256 and (",
        new="    if False and (",
        test=f"{TESTS}::test_manifest_digest_refuses_a_replaced_backup",
    ),
    Mutation(
        name="status: restarted archiver counts as current before it has caught up",
        file="backup/monitor/recovery.py",
        old="    if status.is_catching_up:\n",
        new="    if False:\n",
        test="tests/unit/faunadb/backup/test_checker.py"
        "::test_archiver_is_not_current_until_it_has_caught_up",
    ),
    Mutation(
        name="status: read point before a gap is overwritten",
        file="backup/archive_format.py",
        old="if self.ts and self.index < skipped_index else ()",
        new="if False else ()",
        test=f"{PROPERTY}[20]",
    ),
    Mutation(
        name="status: lagging archive counts as recoverable",
        file="backup/monitor/recovery.py",
        old="    if status.lag_s > READY_LAG_S:\n",
        new="    if False:\n",
        test=f"{PROPERTY}[37]",
    ),
    Mutation(
        name="status: archiver never asks for a backup",
        file="backup/monitor/recovery.py",
        old="needs_backup=needs_backup",
        new="needs_backup=False",
        test=f"{PROPERTY}[8]",
    ),
    Mutation(
        name="status: failed verification reads no other object",
        file="cli/backup/verify_archive.py",
        old="        if self._has_read_everything:\n",
        new="        if True:\n",
        test=f"{DAMAGE}::test_routine_check_that_finds_damage_also_reads_the_older_objects",
    ),
    Mutation(
        name="status: checker forgets damage that it could not record",
        file="backup/monitor/checker.py",
        old="                self._unrecorded.add(segment)\n",
        new="                pass\n",
        test="tests/unit/faunadb/backup/test_checker.py::test_damage_stays_known_in_a_read_only_store",
    ),
    Mutation(
        name="status: faulty scratch disk is recorded as damage",
        file="cli/backup/verify_archive.py",
        old='if error.reason == "state":',
        new="if False:",
        test=f"{DAMAGE}::test_faulty_scratch_disk_is_not_recorded_as_damage",
    ),
)
