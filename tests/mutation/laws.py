"""Mutations that break a law of sets, pages, feeds, documents or indexes."""

from mutation.model import Mutation

LAWS = "tests/unit/faunadb/fql/laws"
LIST = f"{LAWS}/test_sets.py::test_methods_agree_with_a_list"
PAGES = f"{LAWS}/test_pages.py"
PASSED = f"{LAWS}/test_passed_documents.py"
HIDING = f"{PASSED}::test_hiding_a_passed_document_changes_nothing_or_fails_the_call"
SNAPSHOT = f"{LAWS}/test_function_cursors.py::test_cursor_shows_its_snapshot_or_is_refused"
TYPE_CHANGES = (
    f"{LAWS}/test_type_changes.py::test_change_is_accepted_exactly_if_every_document_fits"
)
CHECKS = "tests/unit/faunadb/node/leader/test_index_checks.py"
REPAIR = f"{CHECKS}::test_wrong_entries_and_totals_are_repaired_while_clients_read_and_write"
CHANGES = "tests/unit/faunadb/node/query/test_schema_changes.py"
SETS = "fql/executor/sets.py"
PAGE_TIME = "fql/runtime/page_time.py"
KINDS_LAW = "test_read_is_refused_exactly_if_a_declared_field_meets_another_kind"
CHECK = "store/catalog/index_check.py"

MUTATIONS = (
    Mutation(
        name="reverse of a sorted set keeps the order of its ties",
        file=SETS,
        old="OrderSet(self.source.reverse(), flipped,",
        new="OrderSet(self.source, flipped,",
        test=LIST,
    ),
    Mutation(
        name="second reverse of flatMap leaves its inner sets reversed",
        file=SETS,
        old="source=self.source.reverse(), backward=not self.backward)",
        new="source=self.source.reverse(), backward=True)",
        test=f"{LIST}[1]",
    ),
    Mutation(
        name="forEach meets the documents that it has moved",
        file="fql/executor/parts.py",
        old="with rt.view.rewound(saved):",
        new="if True:",
        test=f"{LAWS}/test_sets.py::test_for_each_visits_the_elements_from_before_its_writes",
        fails_with="hang",
    ),
    Mutation(
        name="document of a later page is read at the present time",
        file=PAGE_TIME,
        old="if kind is Doc and value.at is None:",
        new="if False:",
        test=f"{PAGES}::test_pages_add_up_while_others_write",
    ),
    Mutation(
        name="set in a later page is read at the present time",
        file=PAGE_TIME,
        old="if isinstance(value, SetValue) and kind is not PinnedSet:",
        new="if False:",
        test=f"{PAGES}::test_sets_and_references_in_a_page_show_its_snapshot",
    ),
    Mutation(
        name="write is computed from the version of a later page",
        file=PAGE_TIME,
        old="if doc.key in self.keys or (is_read and (self.copies_us or self.has_reads)):\n"
        "                raise PageIsWritten",
        new="if True:\n                return",
        test=f"{PAGES}::test_write_to_a_document_of_a_page_loses_no_update",
    ),
    Mutation(
        name="function with a role reads the snapshot of its caller's page",
        file=PAGE_TIME,
        old="is_trusted = not role or",
        new="is_trusted = True or",
        test=f"{PAGES}::test_page_does_not_give_a_function_with_a_role_the_past",
    ),
    Mutation(
        name="client chooses the snapshot of a cursor",
        file="fql/executor/pagination/cursors.py",
        old="return ts == issued_us or (is_known and ts > issued_us)",
        new="return True",
        test=f"{PAGES}::test_time_that_a_client_appends_reveals_no_history",
    ),
    Mutation(
        name="cursor survives a change of the code that sorts it",
        file="fql/executor/pagination/cursors.py",
        old="if flags[2:] and flags[2] != order_digest(rt, tree):",
        new="if False:",
        test=f"{CHANGES}::test_cursor_continues_its_order_or_fails_after_a_change_of_code",
    ),
    Mutation(
        name="cursor includes the later writes of its query",
        file="fql/executor/pagination/cursors.py",
        old="rt.view.before_writes_us if rt.may_write else",
        new="0 if False else",
        test=f"{PAGES}::test_loop_that_moves_its_documents_visits_each_once",
    ),
    Mutation(
        name="filtered index has no event unless an entry changes",
        file="node/query/feeds.py",
        old="            if watches_documents:",
        new="            if False:",
        test=f"{LAWS}/test_feeds.py::test_index_source_follows_a_field_that_it_does_not_cover",
    ),
    Mutation(
        name="value that a page has copied overwrites a later update",
        file=PAGE_TIME,
        old="self.copies_us = min(time.micros, self.copies_us or time.micros)",
        new="pass",
        test=f"{PAGES}::test_copied_value_loses_no_update_however_the_document_is_found",
    ),
    Mutation(
        name="value that a page has copied brings back a deleted document",
        file=PAGE_TIME,
        old="if committed_us is None or committed_us > self.copies_us:",
        new="if False:",
        test=f"{LAWS}/test_page_jobs.py::test_job_that_creates_missing_documents_undoes_no_deletion",
    ),
    Mutation(
        name="page lacks an earlier write of its own query",
        file="fql/evaluate.py",
        old="rt.pages.check_end(rt)",
        new="pass",
        test=f"{LAWS}/test_page_jobs.py::test_job_on_a_later_page_acts_as_on_the_first",
    ),
    Mutation(
        name="page of a function with a role shows what its filter now excludes by a reference",
        file="fql/executor/pagination/later_pages.py",
        old="current, _ = present.run(rt, page, rt, source, size, cursor.position)",
        new="current = items",
        test=f"{LAWS}/test_page_jobs.py::test_job_in_a_function_fails_if_its_filter_now_excludes_a_document",
    ),
    Mutation(
        name="frozen page of a job shows what the function's filter now excludes",
        file="fql/executor/pagination/later_pages.py",
        old="if cursor.is_frozen or ",
        new="if ",
        test=f"{LAWS}/test_page_jobs.py::test_filter_of_a_function_is_tested_for_every_later_page",
    ),
    Mutation(
        name="cursor of a function with a role reads the present",
        file="fql/executor/pagination/cursors.py",
        old="if guards_access(rt, rt.context) and (ts != now or held is None):",
        new="if False:",
        test=SNAPSHOT,
    ),
    Mutation(
        name="page of a function with a role follows references to later data",
        file=PAGE_TIME,
        old="if since_us is not None and rt.view.has_read_changes(since_us):",
        new="if False:",
        test=SNAPSHOT,
    ),
    Mutation(
        name="page of a function with a role calls a changed function on later data",
        file="fql/runtime/calls.py",
        old="if rt.context.function_role:  # It has",
        new="if False:  # It has",
        test=SNAPSHOT,
    ),
    Mutation(
        name="caller chooses the commit time of a function's cursor",
        file="fql/executor/pagination/cursors.py",
        old="if key and not time_signatures.is_signed(key, time_text, signature):",
        new="if False:",
        test=f"{LAWS}/test_page_jobs.py::test_time_of_a_function_cannot_be_changed",
    ),
    Mutation(
        name="cursor of a function with a role shows versions that its filter has not seen",
        file=PAGE_TIME,
        old="return bool(reader.function_role) and",
        new="return False and",
        test=f"{LAWS}/test_page_jobs.py::test_cursor_of_a_function_never_shows_what_its_filter_now_excludes",
    ),
    Mutation(
        name="commit of a narrower type ignores the documents that do not fit",
        file="fql/schema_api/staging.py",
        old="if failure := staged_failure(rt, coll):",
        new='if failure := "":',
        test=TYPE_CHANGES,
    ),
    Mutation(
        name="check of a narrower type misses the writes beside it",
        file="store/document_writer.py",
        old="for index in staged.maintained_indexes:",
        new="for index in [one for one in staged.maintained_indexes if not one.fits]:",
        test=TYPE_CHANGES,
    ),
    Mutation(
        name="check of a narrower type skips the stored documents",
        file="store/catalog/type_checks.py",
        old="IndexStatus.COMPLETE if is_complete else IndexStatus.BUILDING",
        new="IndexStatus.COMPLETE",
        test=TYPE_CHANGES,
    ),
    Mutation(
        name="watched fields decide about an add",
        file="fql/executor/set_events.py",
        old="        if was_member and not (\n",
        new="        if not (\n",
        test=f"{LAWS}/test_feeds.py::test_events_rebuild_the_set",
    ),
    Mutation(
        name="renewal shortens a lifetime",
        file="fql/documents/writes.py",
        old="document.ttl and max(document.ttl, ttl or document.ttl)",
        new="ttl or document.ttl",
        test=f"{LAWS}/test_documents.py"
        "::test_update_never_shortens_a_lifetime_that_it_does_not_mention",
    ),
    Mutation(
        name="update replaces a nested object",
        file="fql/runtime/storable.py",
        old="apply_patch(merged.get(key), item)",
        new="apply_patch(None, item)",
        test=f"{LAWS}/test_documents.py::test_writes_agree_with_a_dictionary",
    ),
    Mutation(
        name="field that reads another document is indexed as null",
        file="fql/executor/computed_index.py",
        old="        except QueryError:\n            value = None\n",
        new="        except (QueryError, NotIndexable):\n            value = None\n",
        test=f"{LAWS}/test_indexes.py::test_write_is_refused_if_the_schema_has_been_accepted",
        fails_with="TypeError",
    ),
    Mutation(
        name="check accepts wrong entries",
        file=CHECK,
        old="if any(digest := _encoded(sums)) else None",
        new="if False else None",
        test=REPAIR,
    ),
    Mutation(
        name="repair leaves the wrong entries",
        file=CHECK,
        old="if is_suspect and",
        new="if False and",
        test=REPAIR,
    ),
    Mutation(
        name="check takes an entry with the transaction's time for a wrong one",
        file=CHECK,
        old="if mvcc.PLACEHOLDER not in raw:",
        new="if True:",
        test=f"{CHECKS}::test_index_that_is_right_keeps_its_entries_history_and_cursors",
    ),
    Mutation(
        name="query changes a definition while a schema is staged",
        file="fql/catalog/system_collections.py",
        old="    if data or replace or doc.coll != SystemCollection.COLLECTION:",
        new="    if replace or doc.coll != SystemCollection.COLLECTION:",
        test=f"{LAWS}/test_rules.py::test_acknowledged_change_of_a_definition_is_in_force",
    ),
    Mutation(
        name="read compares a declared field with another kind of type",
        file="fql/typecheck/proven_mistakes.py",
        old="check(types.without_fields()).other_kinds",
        new="check(types).other_kinds",
        test=f"{LAWS}/test_compared_kinds.py::{KINDS_LAW}",
    ),
    Mutation(
        name="test of an argument for null excuses a comparison of another kind",
        file="fql/typecheck/expressions.py",
        old="    if inference.uses.is_present.get(id(condition)) and",
        new="    if False and",
        test=f"{LAWS}/test_compared_kinds.py::test_date_is_not_compared_with_a_time",
    ),
    Mutation(
        name="unique constraint becomes active before its build",
        file="store/catalog/definitions.py",
        old="    if not staging:",
        new="    if steps and not staging:",
        test=f"{LAWS}/test_rules.py::test_exactly_an_active_constraint_refuses_a_duplicate",
    ),
    Mutation(
        name="query with a proven mistake writes through a computed name",
        file="node/query/handlers.py",
        old="verdict.refusal is not None and view.bytes_written",
        new="False",
        test=f"{LAWS}/test_proven_mistakes.py::test_proven_mistake_in_a_write_is_refused",
    ),
    Mutation(
        name="function reads a hidden document that its caller passes",
        file="fql/runtime/documents.py",
        old="_require_known(rt, passer, doc, at, is_whole=False)",
        new="pass",
        test=f"{PASSED}::test_response_depends_on_a_readable_document_and_not_on_a_hidden_one",
    ),
    Mutation(
        name="function takes a hidden document that its caller passes for a missing one",
        file="fql/runtime/documents.py",
        old="_require_known(rt, passer, doc, at, is_whole=False)",
        new="if rt.run_as(passer, read_at, rt, doc, at) is None: return None",
        test=HIDING,
    ),
    Mutation(
        name="function prints a hidden document that its caller passes as null",
        file="fql/runtime/documents.py",
        old="if chooser.call is not rt.context.call or rt.in_predicate:",
        new="if False:",
        test=HIDING,
    ),
    Mutation(
        name="replace shortens a lifetime without the privilege to delete",
        file="fql/documents/writes.py",
        old="without_nulls(provided), ttl)\n    authorize_expiry(rt, document, ttl)",
        new="without_nulls(provided), ttl)",
        test=f"{LAWS}/test_documents.py::test_only_a_caller_that_may_delete_shortens_a_lifetime",
    ),
    Mutation(
        name="function reads a batch of hidden documents that its caller passes",
        file="fql/executor/batches/documents.py",
        old="if rt.context.call is not None and _has_passed_documents(rt, column):",
        new="if False:",
        test=f"{PASSED}::test_documents_that_another_function_has_scanned_stay_hidden",
    ),
)
