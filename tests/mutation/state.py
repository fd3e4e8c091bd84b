"""Mutations of the replicated state machine and the storage layer in `faunadb/store`."""

from mutation.model import Mutation

MACHINE = "tests/unit/faunadb/test_state_machine.py"
STORE = "tests/unit/faunadb/store"

MUTATIONS = (
    Mutation(
        name="applied index is not written in the same transaction as the data",
        file="state_machine.py",
        old="        self._writer.put_many([metadata_pair(self.record())])\n",
        new="",
        test=f"{MACHINE}::test_state_is_independent_of_batching_and_crashes",
    ),
    Mutation(
        name="duplicate request is applied without a report",
        file="state_machine.py",
        old="if position in applied:",
        new="if False:",
        test=f"{MACHINE}::test_duplicate_request_is_applied_and_reported",
    ),
    Mutation(
        name="replaced versions are not compared",
        file="state_machine.py",
        old="self._versions.stored(next_keys)",
        new="pass",
        test=f"{STORE}/replicated/test_mismatches.py"
        "::test_write_is_reported_exactly_if_the_live_versions_differ",
    ),
    Mutation(
        name="version in the next step of a flush counts as missing",
        file="state_machine.py",
        old="next_keys[last] = min(next_keys[last], step[0][0])",
        new="pass",
        test=f"{STORE}/replicated/test_mismatches.py::test_healthy_member_reports_no_mismatch",
    ),
    Mutation(
        name="removed deletion counts as a mismatch",
        file="store/writes/document_writes.py",
        old="if base is None or not (base.raw[0] & mvcc.NO_TTL or base.live_at(ts)):",
        new="if base is None:",
        test=f"{STORE}/replicated/test_mismatches.py::test_healthy_member_reports_no_mismatch",
    ),
    Mutation(
        name="copies of a diverged member outvote a healthy one",
        file="node/cluster/hash_comparison.py",
        old="for member in point.confirmed",
        new="for member in point.hashes",
        test="tests/unit/faunadb/node/test_state_checks.py"
        "::test_diverged_member_and_its_copies_never_stop_a_healthy_one",
        fails_with="Corrupt",
    ),
    Mutation(
        name="installed snapshot stays confirmed",
        file="disk/checkpoint.py",
        old="self.is_suspect = self.is_confirmed = False\n        self.request(done)",
        new="self.is_suspect = False\n        self.request(done)",
        test="tests/unit/faunadb/disk/test_diverged_marker.py"
        "::test_confirmation_survives_a_restart_but_not_a_snapshot",
    ),
    Mutation(
        name="removed pairs remain in the state hash",
        file="state_machine.py",
        old="self._update_hash(pairs, -1)",
        new="pass",
        test=f"{MACHINE}::test_removed_pair_is_removed_from_state_hash",
    ),
    Mutation(
        name="state hash depends on Python's hash seed",
        file="state_machine.py",
        old="hasher.update(key + raw)",
        new="hasher.update(hash((key, raw)).to_bytes(8, signed=True))",
        test=f"{MACHINE}::test_state_is_independent_of_python_hash_seed",
    ),
    Mutation(
        name="removal misses writes from its own batch",
        file="state_machine.py",
        old="yield from self._flush_usage()  # while",
        new="# while",
        test=f"{MACHINE}::test_version_removal_sees_writes_of_same_batch",
    ),
    Mutation(
        name="hash entry reports the hash from before its batch",
        file="state_machine.py",
        old="return Hashed(index, self._state_hash(),",
        new="return Hashed(index, self._record.state_hash,",
        test=f"{MACHINE}::test_state_is_independent_of_batching_and_crashes",
    ),
    Mutation(
        name="entry of an unknown kind is skipped",
        file="state_machine.py",
        old='raise Malformed(f"entry {entry.index} is of unknown kind {entry.kind}")',
        new="return NoopApplied(entry.index)",
        test=f"{MACHINE}::test_malformed_entry_aborts_its_batch",
        fails_with="Failed",
    ),
    Mutation(
        name="request IDs expire while retries are still possible",
        file="store/replicated/idempotency.py",
        old="max(ts - REQUEST_HORIZON_US, 0)",
        new="max(ts, 0)",
        test=f"{MACHINE}::test_idempotency_records_expire_correctly_when_applied_out_of_order",
    ),
    Mutation(
        name="worker number is assigned twice",
        file="store/replicated/metadata.py",
        old="while worker in held:",
        new="while False:",
        test=f"{STORE}/replicated/test_metadata.py::test_worker_numbers_wrap_around_and_stay_unique",
    ),
    Mutation(
        name="MVCC snapshot misses writes at its own timestamp",
        file="store/keyspace/mvcc.py",
        old="if tail >= first and prefix != done:",
        new="if tail > first and prefix != done:",
        test=f"{STORE}/keyspace/test_mvcc.py::test_snapshot_reads_match_model",
    ),
    Mutation(
        name="one command removes a history of any length",
        file="store/history/mvcc_gc.py",
        old="removable[prefix] = [key for key, _ in reversed(oldest.pairs)]",
        new="removable[prefix] = unfinished",
        test=f"{STORE}/history/test_mvcc_gc.py::test_long_history_is_removed_from_its_oldest_end",
    ),
    Mutation(
        name="removal leaves the older versions that the leader lacks",
        file="store/history/mvcc_gc.py",
        old="(key, keys.after(key[: -keys.SUFFIX_BYTES]))",
        new="(key, key + bytes(1))",
        test=f"{STORE}/history/test_mvcc_gc.py"
        "::test_stale_planner_changes_no_read_of_a_healthy_state",
    ),
    Mutation(
        name="versions visible at the horizon are removed",
        file="store/history/mvcc_gc.py",
        old="if prefix == last_prefix or not mvcc.is_live(raw, horizon_us):",
        new="if True:",
        test=f"{STORE}/history/test_mvcc_gc.py::test_removal_preserves_snapshots_from_horizon_on",
    ),
    Mutation(
        name="index keeps the entries of earlier versions",
        file="store/writes/document_writes.py",
        old="entries[entry_prefix] = Entry(mvcc.DELETED, None)",
        new="continue",
        test=f"{STORE}/test_transaction.py::test_view_matches_dictionary_model",
    ),
    Mutation(
        name="unique constraint is not checked",
        file="store/document_writer.py",
        old="            check_unique(coll, by_index, stored or {}, self.buffer)\n",
        new="            pass\n",
        test=f"{STORE}/writes/test_unique.py::test_write_is_rejected_exactly_when_tuple_is_taken",
        fails_with="Failed",
    ),
    Mutation(
        name="unique constraint admits 1.0 beside 1",
        file="store/writes/constraints.py",
        old="    if not entry.terms:\n",
        new="    if True:\n",
        test="tests/unit/faunadb/fql/test_unique_numbers.py::test_write_is_refused_exactly_if_another_document_has_equal_terms",
    ),
    Mutation(
        name="unique constraint misses the query's own writes",
        file="store/writes/buffer.py",
        old="if head[: keys.TERMS_HEAD_BYTES] in self._heads or self.reader",
        new="if self.reader",
        test=f"{STORE}/writes/test_unique.py::test_constraint_sees_writes_of_same_query",
        fails_with="Failed",
    ),
    Mutation(
        name="distant TTL overflows the result of a worker",
        file="store/writes/buffer.py",
        old="min(until, keys.TS_MAX)",
        new="until",
        test=f"{STORE}/test_transaction.py"
        "::test_worker_can_encode_the_effects_of_reading_a_distant_ttl",
        fails_with="OverflowError",
    ),
    Mutation(
        name="free unique tuple is not in the read set",
        file="store/writes/buffer.py",
        old="        self._spans.append(_Span(head, end))\n",
        new="",
        test=f"{STORE}/writes/test_unique.py::test_concurrent_writes_of_same_tuple_conflict[False]",
    ),
    Mutation(
        name="generated ID is not in the read set",
        file="store/writes/buffer.py",
        old="        self._points.add(prefix)  # Another transaction may create it.\n",
        new="",
        test=f"{STORE}/test_transaction.py"
        "::test_generated_ids_skip_stored_and_buffered_documents_and_join_the_read_set",
    ),
    Mutation(
        name="index build does not claim its disk space",
        file="node/leader/proposals.py",
        old="            self._disk_admission.claim(self._open.index, self._cost)\n",
        new="",
        test="tests/unit/faunadb/node/test_background_work.py"
        "::test_index_build_claims_disk_space_for_each_step",
    ),
    Mutation(
        name="index build overwrites the entries of concurrent writes",
        file="node/leader/leader.py",
        old="outcome = self._tip.without_overwritten(outcome)",
        new="pass",
        test="tests/unit/faunadb/node/test_background_work.py"
        "::test_writes_during_a_step_neither_repeat_it_nor_leave_wrong_entries",
    ),
    Mutation(
        name="later parts of a build step overwrite concurrent writes",
        file="node/leader/leader.py",
        old="if query.kind.yields_to_writes:\n                outcome",
        new="if query.kind.yields_to_writes and query.attempt == 1:\n                outcome",
        test="tests/unit/faunadb/node/test_background_work.py"
        "::test_writes_between_the_parts_of_a_step_leave_no_wrong_entries",
    ),
    Mutation(
        name="wait for disk space repeats the parts of a build step",
        file="node/leader/leader.py",
        old="elif each.write.part is None:",
        new="elif True:",
        test="tests/unit/faunadb/node/test_background_work.py"
        "::test_step_that_waits_for_disk_space_between_parts_repeats_no_entry",
    ),
    Mutation(
        name="index build that kills its worker is repeated for ever",
        file="node/leader/index_builder.py",
        old="build.failed_attempts += 1",
        new="pass",
        test="tests/unit/faunadb/node/test_background_work.py"
        "::test_step_beyond_the_bounds_fails_the_build_with_a_reason",
    ),
    Mutation(
        name="index with another collation is used",
        file="store/indexes/entries.py",
        old="    if index.is_outdated:\n        message =",
        new="    if False:\n        message =",
        test=f"{STORE}/test_collation_version.py"
        "::test_index_with_another_collation_is_unusable_until_it_is_rebuilt",
    ),
)
