"""Mutations of the batch executor (safety rules 3, 29, 31 and 32)."""

from mutation.model import Mutation

BATCHES = "tests/unit/faunadb/fql/test_batches.py"
CONFLICTS = f"{BATCHES}::test_rows_beyond_a_limit_and_branches_not_taken_cause_no_conflict"
DOCUMENTS = "fql/executor/batches/documents.py"
FILTERS = "fql/executor/batches/filters.py"

MUTATIONS = (
    Mutation(
        name="column serves a version that a read at another time has left",
        file=DOCUMENTS,
        old="        return is_intact and all(",
        new="        return all(",
        test=f"{BATCHES}::test_read_at_another_time_does_not_replace_the_current_version",
    ),
    Mutation(
        name="column takes the author of its time from its first document",
        file=DOCUMENTS,
        old="any(doc.at is not at for doc in docs)",
        new="False",
        test=f"{BATCHES}::test_time_of_a_caller_does_not_get_the_author_of_an_equal_time",
    ),
    Mutation(
        name="references of a batch are not authorized",
        file=DOCUMENTS,
        old="if found and not is_unrestricted(rt, rt.context, coll, at):",
        new="if False:",
        test=f"{BATCHES}::test_hidden_document_is_null_in_a_batch",
    ),
    Mutation(
        name="column keeps the privileges of a function that has returned",
        file="fql/executor/scans.py",
        old="_privileges_of(context) == _privileges_of(reader)",
        new="True",
        test=f"{BATCHES}::test_hidden_document_is_null_in_a_batch",
    ),
    Mutation(
        name="subqueries are read together without a proof of the read predicate",
        file="fql/planner/groups.py",
        old="        if fields.is_free:\n            return True\n",
        new="        if fields:\n            return True\n",
        test=f"{BATCHES}::test_hidden_document_is_null_in_a_batch",
    ),
    Mutation(
        name="caller's lambda runs on columns with the role of a function",
        file="fql/executor/batches/calls.py",
        old="invoke(rt, function.code, context, captured",
        new="invoke(rt, function.code, rt.context, captured",
        test=f"{BATCHES}::test_hidden_document_is_null_in_a_batch",
    ),
    Mutation(
        name="array function writes during a read that may be repeated",
        file="fql/executor/batches/calls.py",
        old="if rt.is_batched and rt.effect_limit == WRITE:",
        new="if False:",
        test=f"{BATCHES}::test_expensive_function_writes_once",
    ),
    Mutation(
        name="look-ahead of a filter may read",
        file=FILTERS,
        old="rt.effect_limit = OBSERVATION",
        new="rt.effect_limit = OBSERVATION + 1",
        test=CONFLICTS,
    ),
    Mutation(
        name="references of a batch are missing from the read set",
        file="store/row_blocks.py",
        old="        self._record(prefixes)\n",
        new="",
        test=CONFLICTS,
    ),
    Mutation(
        name="documents of a look-ahead are missing from the read set",
        file="store/row_blocks.py",
        old="        if self._unread:\n",
        new="        if False:\n",
        test=f"{BATCHES}::test_documents_of_a_look_ahead_are_read_with_their_entries",
    ),
    Mutation(
        name="result outlives the TTL of a reference",
        file="store/row_blocks.py",
        old="if block.has_ttl and not self._is_past:",
        new="if False:",
        test=f"{BATCHES}::test_result_is_valid_until_the_first_needed_document_expires",
    ),
)
