"""Mutations of the batch executor (safety rules 3, 29, 31, 32 and 53)."""

from mutation.model import Mutation

AHEAD = "tests/unit/faunadb/fql/test_read_ahead.py"
AUTHORIZATION = "fql/runtime/authorization.py"
BATCHES = "tests/unit/faunadb/fql/test_batches.py"
CONFLICTS = f"{BATCHES}::test_rows_beyond_a_limit_and_branches_not_taken_cause_no_conflict"
COLUMNS = "tests/unit/faunadb/fql/test_column_cache.py"
CONTROL = "fql/executor/batches/control.py"
DOCUMENTS = "fql/executor/batches/documents.py"
FILTERS = "fql/executor/batches/filters.py"

MUTATIONS = (
    Mutation(
        name="cached segment is used without the writes since its time",
        file="store/columns/reading.py",
        old="table.written(slot, self._slot_ts)",
        new="table.written(slot, slot.ts)",
        test=f"{COLUMNS}::test_report_reads_only_the_written_documents_again",
    ),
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
        file="fql/optimizer/groups.py",
        old="        if fields.is_free:\n            return True\n",
        new="        if fields:\n            return True\n",
        test=f"{BATCHES}::test_hidden_document_is_null_in_a_batch",
    ),
    Mutation(
        name="later page is proven by the earlier privileges alone",
        file=AUTHORIZATION,
        old="return rt.run_as(reader, allows, rt) and rt.run_as(reader, _in_past, rt, allows)",
        new="return rt.run_as(reader, _in_past, rt, allows)",
        test=f"{BATCHES}::test_revocation_takes_effect_on_a_later_page",
    ),
    Mutation(
        name="later page is proven by the present privileges alone",
        file=AUTHORIZATION,
        old=" and rt.run_as(reader, _in_past, rt, allows)",
        new="",
        test=f"{BATCHES}::test_new_tenant_does_not_reveal_its_replaced_versions_on_a_later_page",
    ),
    Mutation(
        name="later page proves an earlier privilege with migrated fields",
        file=AUTHORIZATION,
        old="if at is None or rt.past.runtime.schema is not rt.schema:",
        new="if at is None:",
        test=f"{BATCHES}::test_migration_does_not_prove_an_earlier_privilege_on_a_later_page",
    ),
    Mutation(
        name="unfinished subqueries read a surplus in a query that may write",
        file="fql/executor/subqueries.py",
        old="if start and not rt.may_read_ahead:",
        new="if False:",
        test=f"{BATCHES}::test_unfinished_subqueries_test_no_surplus_in_a_query_that_may_write",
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
        name="filter reads ahead in a query that may write",
        file="fql/evaluate.py",
        old="rt.effect_limit == READ and budget.login is None",
        new="budget.login is None",
        test=f"{AHEAD}::test_query_that_may_write_reads_no_surplus",
    ),
    Mutation(
        name="filter reads ahead in a login",
        file="fql/evaluate.py",
        old="rt.effect_limit == READ and budget.login is None",
        new="rt.effect_limit == READ",
        test=f"{AHEAD}::test_login_does_not_read_ahead",
    ),
    Mutation(
        name="surplus rows make a query exceed its budget",
        file="fql/evaluate.py",
        old="if not (budget.deep and budget.has_read_ahead):",
        new="if True:",
        test=f"{AHEAD}::test_query_that_meets_its_budget_without_a_surplus_succeeds",
        fails_with="OverBudget",
    ),
    Mutation(
        name="role predicate checks a password for a surplus row",
        file="fql/runtime/state.py",
        old="if self.is_batched or self.in_surplus:",
        new="if self.is_batched:",
        test=f"{AHEAD}::test_role_predicate_checks_no_password_for_a_surplus_row",
    ),
    Mutation(
        name="second evaluation reports the cost of admin data in the first",
        file="fql/evaluate.py",
        old="rt.exact_stats = budget.exact_stats",
        new="pass",
        test=f"{AHEAD}::test_second_evaluation_conceals_the_cost_of_admin_data_in_the_first",
    ),
    Mutation(
        name="surplus row may use all steps of a worker",
        file=CONTROL,
        old="held = max(0, rt.steps_left - STEPS_ON_LOOP - steps)",
        new="held = 0",
        test=f"{AHEAD}::test_expensive_surplus_row_wastes_few_steps[worker]",
    ),
    Mutation(
        name="surplus row may use the whole reserve of the event loop",
        file=CONTROL,
        old="if steps <= 0:",
        new="if False:",
        test=f"{AHEAD}::test_expensive_surplus_row_wastes_few_steps[loop]",
        fails_with="OverBudget",
    ),
    Mutation(
        name="page ends where its filter has stopped reading ahead",
        file="fql/executor/pagination/pages.py",
        old="matches.last_row)",
        new="matches.row_count)",
        test=f"{AHEAD}::test_surplus_does_not_change_the_end_of_a_page",
    ),
    Mutation(
        name="page ignores the surplus rows beyond its end",
        file="fql/executor/pagination/pages.py",
        old="        or matches.row_count > end\n",
        new="",
        test=f"{AHEAD}::test_surplus_does_not_change_the_end_of_a_page",
    ),
    Mutation(
        name="filter returns the rejected rows of its surplus",
        file=FILTERS,
        old="self._pending = self._pending[wanted:]",
        new="self._pending = range(places[-1] + 1, self._batch.column.size)",
        test=f"{AHEAD}::test_function_never_sees_a_hidden_row",
    ),
    Mutation(
        name="references of a batch are missing from the read set",
        file="store/row_blocks.py",
        old="        self._record(prefixes)\n",
        new="",
        test=CONFLICTS,
    ),
    Mutation(
        name="result outlives the TTL of a reference",
        file="store/row_blocks.py",
        old="if block.has_ttl and not self._is_past:",
        new="if False:",
        test=f"{BATCHES}::test_result_is_valid_until_the_first_needed_document_expires",
    ),
)
