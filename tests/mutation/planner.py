"""Mutations that make a planned query differ from a plain scan."""

from mutation.model import Mutation

PLANS = "tests/unit/faunadb/fql/planner/test_plans.py"
IRREGULAR = f"{PLANS}::test_index_is_not_used_while_a_readable_document_is_irregular"
CONFLICTS = (
    "tests/unit/faunadb/fql/planner/test_plan_conflicts.py"
    "::test_write_that_changes_the_result_conflicts"
)
PREPARED = "tests/unit/faunadb/fql/planner/test_prepared_plans.py"
ROUTES = "tests/unit/faunadb/node/query/test_routes.py"
OMITTED = f"{ROUTES}::test_change_that_a_route_omits_has_no_event"
SKIPS = "tests/unit/faunadb/fql/planner/test_skip_scans.py"
NEW_TERM = (
    "tests/unit/faunadb/fql/planner/test_plan_conflicts.py"
    "::test_skip_scan_conflicts_with_every_new_first_term_and_not_with_other_rooms"
)
UNLISTED = f"{SKIPS}::test_first_terms_are_not_listed_for_a_caller_with_a_read_predicate"

MUTATIONS = (
    Mutation(
        name="skip scan does not record the gaps between its terms",
        file="store/read_view.py",
        old="pair = self._buffer.first_live(start, end)\n            return pair and",
        new="pair = self._buffer.reader.first(start, end)\n            return pair and",
        test=NEW_TERM,
    ),
    Mutation(
        name="skip scan keeps its terms after a write",
        file="fql/lookups/skipping.py",
        old="known.epoch != rt.epoch",
        new="False",
        test=f"{SKIPS}::test_result_is_that_of_a_scan",
    ),
    Mutation(
        name="skip scan uses the terms of another time",
        file="fql/lookups/skipping.py",
        old="key = rt.view, index.id, at",
        new="key = rt.view, index.id",
        test=f"{SKIPS}::test_past_read_and_cursor_find_a_clinic_that_has_no_documents_any_more",
    ),
    Mutation(
        name="skip scan looks up only some of many terms",
        file="fql/lookups/skipping.py",
        old="0 < len(terms) <= TERMS_MAX and",
        new="0 < len(terms) and",
        test=f"{SKIPS}::test_many_clinics_are_probed_once_and_the_hint_gives_the_remedy",
    ),
    Mutation(
        name="skip scan is planned for a restricted caller",
        file="fql/optimizer/selection.py",
        old="        if fields.is_free:\n            selection.first_terms",
        new="        if True:\n            selection.first_terms",
        test=UNLISTED,
    ),
    Mutation(
        name="skip scan of a prepared plan lists terms for a restricted caller",
        file="fql/optimizer/prepared/binding.py",
        old="if plan.skippable and is_unrestricted(rt, reader, source.coll, at):",
        new="if plan.skippable:",
        test=UNLISTED,
    ),
    Mutation(
        name="hint reads the operands of a filter",
        file="fql/optimizer/outlines.py",
        old="self._rt.effect_limit = PURE",
        new="pass",
        test=f"{PLANS}::test_suggestion_reads_no_operand",
    ),
    Mutation(
        name="hints add conditions to a plan",
        file="fql/lookups/fields.py",
        old="return path.parts in self.coll.indexed_paths and",
        new="return (path.parts in self.coll.indexed_paths or bool(self._rt.hints)) and",
        test="tests/unit/faunadb/fql/planner/test_plans_equal_scans.py"
        "::test_hints_and_plans_change_neither_the_plan_nor_the_reads",
    ),
    Mutation(
        name="confined caller reads the index that it calls",
        file="fql/planner/choice.py",
        old="    return bool(index.terms) and not has_range and not is_foreign\n",
        new="    return True\n",
        test="tests/unit/faunadb/fql/test_non_interference.py"
        "::test_work_of_a_confined_caller_does_not_depend_on_others[40-owner]",
    ),
    Mutation(
        name="conditions of a query are tested on the document of another caller",
        file="fql/lookups/reading.py",
        old=" or role.admits(document) else None",
        new=" or True else None",
        test="tests/unit/faunadb/fql/test_non_interference.py"
        "::test_work_of_an_exact_lookup_does_not_depend_on_a_bound",
    ),
    Mutation(
        name="plan ignores irregular documents",
        file="fql/lookups/fields.py",
        old="        if not path.can_be_irregular:\n            return True\n        rt.charge(",
        new="        if True:\n            return True\n        rt.charge(",
        test=IRREGULAR,
    ),
    Mutation(
        name="plan depends on the marks of hidden documents",
        file="fql/lookups/fields.py",
        old="next(authorized_entries(rt, rows, coll, None, self.reader, at), None)",
        new="next(iter(rows), None)",
        test=IRREGULAR,
    ),
    Mutation(
        name="documents that a block looks up are missing from the read set",
        file="store/row_blocks.py",
        old="            part.read(len(part))\n",
        new="",
        test=CONFLICTS,
    ),
    Mutation(
        name="forEach sorts again after its callback has written",
        file="fql/executor/parts.py",
        old="if saved is None or rt.writes == writes:",
        new="if True:",
        test="tests/unit/faunadb/fql/test_reports.py"
        "::test_callback_that_changes_the_sort_key_visits_each_document_once",
    ),
    Mutation(
        name="route ignores the old version",
        file="node/state/subscriptions.py",
        old="for at in (ts - 1, ts):",
        new="for at in (ts,):",
        test=f"{OMITTED}[0]",
    ),
    Mutation(
        name="prepared lookup needs no proof",
        file="fql/optimizer/prepared/binding.py",
        old="if not rt.predicates.proves(rt, base, index, terms):",
        new="if False:",
        test=f"{PREPARED}::test_lookup_is_granted_only_for_the_values_of_each_caller",
    ),
    Mutation(
        name="prepared plan outlives its schema",
        file="fql/optimizer/prepared/plans.py",
        old="key = coll.cache_key,",
        new="key = coll.id, rt.schema.version,",
        test=f"{PREPARED}::test_schemas_with_the_same_database_and_version_share_no_plan",
    ),
    Mutation(
        name="prepared plan reads an index before it was complete",
        file="fql/optimizer/prepared/binding.py",
        old="if plan.since_us and ",
        new="if False and ",
        test=f"{PREPARED}::test_warm_plan_serves_other_callers_values_and_times[0]",
    ),
    Mutation(
        name="prepared plan looks up a missing document",
        file="fql/optimizer/prepared/binding.py",
        old=" and not exists(rt, value):",
        new=" and False:",
        test=f"{PREPARED}::test_one_place_follows_its_values_and_the_writes_of_its_query",
    ),
    Mutation(
        name="prepared plan finds a pending time",
        file="fql/optimizer/prepared/binding.py",
        old="elif kind is Time and ",
        new="elif False and ",
        test=f"{PREPARED}::test_one_place_follows_its_values_and_the_writes_of_its_query",
    ),
    Mutation(
        name="result of a read predicate holds for another document",
        file="fql/optimizer/predicates.py",
        old=", doc.id, version.ts",
        new=", version.ts",
        test=f"{PREPARED}::test_result_for_a_version_ends_with_a_write",
    ),
    Mutation(
        name="empty lookup is missing from the read set",
        file="store/writes/buffer.py",
        old="            self.record_range_read(start, end)\n            return None\n",
        new="            return None\n",
        test=f"{PREPARED}::test_lookup_that_finds_nothing_conflicts_with_a_new_entry",
    ),
)
