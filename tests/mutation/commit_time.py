"""Mutations of the index entries that depend on the timestamp of a commit (safety rule 52)."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/node/test_commit_time.py"

MUTATIONS = (
    Mutation(
        name="pending entries use the time of the snapshot",
        file="node/leader/final_entries.py",
        old="work),\n            ts,",
        new="work),\n            effects.snapshot_ts,",
        test=f"{TESTS}::test_entry_has_the_value_at_the_commit_and_is_deleted_with_its_document",
    ),
    Mutation(
        name="provisional increments are committed",
        file="store/document_writer.py",
        old="buffer_increments(buffer, pending.increments, undo=True)",
        new="pass",
        test=f"{TESTS}::test_stored_entries_equal_those_of_the_documents",
    ),
    Mutation(
        name="provisional entries are committed",
        file="store/document_writer.py",
        old="buffer.discard_writes(buffer.own.keys() & pending.document.provisional)",
        new="pass",
        test=f"{TESTS}::test_stored_entries_equal_those_of_the_documents",
    ),
    Mutation(
        name="stored entry that equals a provisional one is kept",
        file="store/document_writer.py",
        old="for prefix in pending.stored]",
        new="for prefix in ()]",
        test=f"{TESTS}::test_entry_that_changes_only_at_the_commit_is_replaced",
    ),
    Mutation(
        name="rewritten document stays pending",
        file="store/document_writer.py",
        old="if state.pending or raw.find(",
        new="if raw.find(",
        test=f"{TESTS}::test_only_the_last_write_of_a_document_is_pending",
    ),
    Mutation(
        name="deleted document stays pending",
        file="store/document_writer.py",
        old="        if state.pending:\n",
        new="        if False:\n",
        test=f"{TESTS}::test_only_the_last_write_of_a_document_is_pending",
    ),
    Mutation(
        name="staged index gets the provisional entries",
        file="store/document_writer.py",
        old="is not None and staged.backing_indexes:",
        new="is not None and False:",
        test=f"{TESTS}::test_staged_index_gets_the_value_at_the_commit",
    ),
    Mutation(
        name="commit lacks a field that the query has not read",
        file="store/indexes/commit_time.py",
        old="paths = [path for each in inputs.values() for path in each]",
        new='paths = [("t",)]',
        test=f"{TESTS}::test_entry_has_the_value_at_the_commit_and_is_deleted_with_its_document",
    ),
    Mutation(
        name="unique values are not checked at the commit",
        file="store/writes/pending.py",
        old="if prefix not in checked and",
        new="if False and",
        test=f"{TESTS}::test_unique_value_is_checked_at_the_commit",
    ),
    Mutation(
        name="unique transaction time is only inserted",
        file="store/indexes/commit_time.py",
        old="index.unique or Time.from_micros",
        new="Time.from_micros",
        test=f"{TESTS}::test_transaction_time_cannot_duplicate_a_unique_time",
    ),
    Mutation(
        name="provisional entry hides another entry of its document",
        file="store/indexes/commit_time.py",
        old="Time.from_micros(context.now_us) in nested_values(row)",
        new="False",
        test=f"{TESTS}::test_transaction_time_and_the_time_of_the_snapshot_get_an_entry_each",
    ),
    Mutation(
        name="provisional entry hides the deletion of a stored one",
        file="store/indexes/commit_time.py",
        old="index.id in ambiguous or ",
        new="",
        test=f"{TESTS}::test_stored_entry_with_the_time_of_the_snapshot_is_removed",
    ),
    Mutation(
        name="commit has no limit on its steps",
        file="store/writes/pending.py",
        old="pending.size_bytes(steps,",
        new="pending.size_bytes((),",
        test=f"{TESTS}::test_steps_at_the_commit_count_against_the_size_of_the_transaction",
    ),
    Mutation(
        name="commit computes all pending entries in one step",
        file="node/leader/tip.py",
        old="                if is_late():\n",
        new="                if False:\n",
        test=f"{TESTS}::test_commit_of_many_documents_takes_steps_and_holds_only_writes",
    ),
    Mutation(
        name="indexed field notices that a collection is deleted",
        file="fql/runtime/documents.py",
        old="rt.schema.collections or rt.computing",
        new="rt.schema.collections",
        test=f"{TESTS}::test_field_that_reads_a_reference_fails_even_if_its_collection_is_deleted",
    ),
    Mutation(
        name="collection is renamed under an index on its name",
        file="fql/catalog/validate_schema.py",
        old="        *_pinned_name_errors(rt, collections),\n",
        new="",
        test="tests/unit/faunadb/fql/test_computed_index.py"
        "::test_entries_that_use_the_name_of_a_collection_stay_exact",
        fails_with="Failed",
    ),
    Mutation(
        name="index over a backfilled transaction time is built at once",
        file="store/catalog/definitions.py",
        old="may_build &= not _may_compute_with_commit_time(data, all_steps)",
        new="pass",
        test=f"{TESTS}::test_index_over_a_backfilled_transaction_time_has_the_time_of_the_commit",
    ),
    Mutation(
        name="held writes resume in the order of their arrival",
        file="node/leader/leader.py",
        old="after=write.query.tenant.path",
        new="",
        test=f"{TESTS}::test_write_overtakes_the_queued_commits_of_another_tenant",
    ),
    Mutation(
        name="final entries do not count against the size",
        file="store/writes/pending.py",
        old="steps, entries, increments",
        new="steps, {}, {}",
        test=f"{TESTS}::test_entries_that_only_the_commit_finds_count_against_the_size",
    ),
)
