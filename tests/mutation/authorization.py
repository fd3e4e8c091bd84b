"""Mutations that let a caller read or do what its roles forbid."""

from mutation.model import Mutation

CASES = "tests/unit/faunadb/fql/test_authorization.py"
RANDOM = (
    "tests/unit/faunadb/fql/test_non_interference.py::test_hidden_documents_do_not_affect_responses"
)
LATER = (
    "tests/unit/faunadb/fql/test_non_interference.py"
    "::test_later_grant_does_not_reveal_earlier_versions"
)

AUDIT = "tests/unit/faunadb/node/test_audit.py"
CALLERS = "tests/unit/faunadb/node/query/test_caller_cache.py"

SCANS = (
    "tests/unit/faunadb/fql/test_scans.py"
    "::test_scanned_document_is_read_again_when_privileges_time_or_data_change"
)
SHARED = (
    "tests/unit/faunadb/fql/planner/test_predicates.py"
    "::test_shared_predicates_equal_plain_evaluation"
)
WITHDRAWAL = "tests/unit/faunadb/api/auth/test_withdrawal.py"
ROOT_SECRETS = "tests/unit/faunadb/server/test_root_secrets.py"
COMPLETE_HISTORY = (
    "tests/unit/faunadb/node/query/test_event_history.py"
    "::test_events_are_those_of_a_complete_history_up_to_an_error"
)

MUTATIONS = (
    Mutation(
        name="JWT outlives its signing key",
        file="api/auth/jwks.py",
        old="key_set.lists(jwt.kid, jwt.key)",
        new="True",
        test=f"{WITHDRAWAL}::test_key_ends_at_once_when_another_token_causes_a_fetch",
    ),
    Mutation(
        name="stream outlives the read privilege",
        file="node/query/feeds.py",
        old="    if not may_list(rt, parts.coll):",
        new="    if is_opening and not may_list(rt, parts.coll):",
        test=f"{WITHDRAWAL}::test_stream_names_the_privilege_that_it_has_lost",
    ),
    Mutation(
        name="member keeps a root secret that a peer has withdrawn",
        file="server/root_secrets.py",
        old="for secret in secrets if secret not in withdrawn",
        new="for secret in secrets",
        test=f"{ROOT_SECRETS}::test_member_that_has_missed_an_overlap_ends_it_with_the_others",
    ),
    Mutation(
        name="decision of a predicate outlives a write",
        file="fql/optimizer/predicates.py",
        old="past, rt.epoch, rt.depth",
        new="past, rt.depth",
        test=SHARED,
    ),
    Mutation(
        name="read of a predicate outlives a write",
        file="fql/optimizer/predicates.py",
        old="(coll, epoch, key)",
        new="(coll, key)",
        test=SHARED,
    ),
    Mutation(
        name="scan of the present skips the read predicate",
        file="fql/executor/scans.py",
        old="        return grant.always\n",
        new="        return not grant.never\n",
        test=SCANS,
    ),
    Mutation(
        name="scan of the past skips the read predicate",
        file="fql/runtime/authorization.py",
        old="    if not _collection_grant(rt, _read_action(rt, at), coll).always:\n",
        new="    if _collection_grant(rt, _read_action(rt, at), coll).never:\n",
        test=f"{CASES}::test_index_entry_is_judged_by_the_version_that_it_belongs_to",
    ),
    Mutation(
        name="scan in a function reads history for a caller without history_read",
        file="fql/runtime/authorization.py",
        old="    if (chooser := _time_chooser(rt, at)) is None:\n",
        new="    if True:\n",
        test=SCANS,
    ),
    Mutation(
        name="function with a role checks a past version that its caller has passed",
        file="fql/runtime/chosen_times.py",
        old="    if at.author is context or at == context.called_at:\n",
        new="    if True:\n",
        test="tests/unit/faunadb/fql/test_past_arguments.py::test_only_the_current_owner_gets_current_data",
    ),
    Mutation(
        name="function that is called in the past reads the present with its role",
        file="fql/runtime/authorization.py",
        old="    called_at = None if rt.in_predicate else rt.context.called_at\n",
        new="    called_at = None\n",
        test="tests/unit/faunadb/fql/test_past_arguments.py::test_call_in_the_past_does_not_reach_the_present",
    ),
    Mutation(
        name="scanned document keeps the privileges of the function that found it",
        file="fql/executor/scans.py",
        old="            rt.context is self.reader\n",
        new="            True\n",
        test=SCANS,
    ),
    Mutation(
        name="scanned document ignores a later write",
        file="fql/executor/scans.py",
        old="            and rt.epoch == self.epoch\n",
        new="",
        test=SCANS,
    ),
    Mutation(
        name="scanned document ignores the time of an enclosing at",
        file="fql/executor/scans.py",
        old="            and rt.at is self.at\n",
        new="",
        test=SCANS,
    ),
    Mutation(
        name="block scan skips the read predicates",
        file="fql/executor/batches/filters.py",
        old="        return readable(rt, column, self._scan, self.memo)\n",
        new="        return [True] * column.size\n",
        test="tests/unit/faunadb/fql/test_batches.py"
        "::test_read_predicates_are_evaluated_in_blocks[I.all().count()]",
    ),
    Mutation(
        name="scanned fields are not migrated",
        file="store/field_decoder.py",
        old="        if selection.before_us and _written_us(",
        new="        if False and _written_us(",
        test=SCANS,
    ),
    Mutation(
        name="reads do not repeat the lookups of a cached caller after a write",
        file="node/state/applied.py",
        old="        self.revision = object()\n        self.tenants",
        new="        self.tenants",
        test=f"{CALLERS}::test_reads_repeat_the_lookups_only_after_a_write",
    ),
    Mutation(
        name="caller is cached from a snapshot before its revocation",
        file="store/writes/saved_view.py",
        old="return None if is_outdated else lookups",
        new="return lookups",
        test=f"{CALLERS}::test_authentication_in_the_past_is_not_cached_after_a_revocation",
    ),
    Mutation(
        name="cached caller outlives its key",
        file="store/writes/saved_view.py",
        old="if reader.first(prefix, end) != found:",
        new="if False:",
        test=f"{CALLERS}::test_key_is_revoked_at_tip_and_in_applied_state",
    ),
    Mutation(
        name="cached caller adds nothing to the read set",
        file="store/writes/buffer.py",
        old="        self._points |= saved.points\n",
        new="",
        test=f"{CALLERS}::test_write_of_cached_caller_in_worker_conflicts_with_revocation",
    ),
    Mutation(
        name="followers write audit entries too",
        file="node/member.py",
        old="        if self.core.role is Role.LEADER:\n            for entry in audited",
        new="        if True:\n            for entry in audited",
        test=f"{AUDIT}::test_retried_change_is_reported_once_with_its_origin",
    ),
    Mutation(
        name="read predicate judges the current version instead of the one that is read",
        file="fql/runtime/authorization.py",
        old="    allowed = _allows_version(rt, grant, version)\n",
        new="    allowed = _grant_allows(rt, grant, (doc,))\n",
        test=f"{CASES}::test_past_version_needs_history_read_and_its_own_predicate",
    ),
    Mutation(
        name="statistics include unreadable documents",
        file="fql/evaluate.py",
        old="    if not rt.exact_stats:\n",
        new="    if False:\n",
        test=f"{RANDOM}[0]",
    ),
    Mutation(
        name="restricted caller gets hints",
        file="fql/evaluate.py",
        old="    if wants_hints and not rt.exact_stats:\n",
        new="    if False:\n",
        test="tests/unit/faunadb/fql/planner/test_plans.py"
        "::test_restricted_caller_gets_no_plans_hints_or_read_counts",
    ),
    Mutation(
        name="hints show a server key the predicate of a role",
        file="fql/optimizer/advisor.py",
        old="rt.on_admin_data()",
        new="pass",
        test="tests/unit/faunadb/fql/planner/test_plans.py"
        "::test_hints_do_not_show_a_server_key_the_predicate_of_a_function_role",
    ),
    Mutation(
        name="scope of a server key gets plans",
        file="fql/auth/authenticate.py",
        old="is_run_as = is_admin and scope",
        new="is_run_as = scope",
        test="tests/unit/faunadb/fql/planner/test_plans.py"
        "::test_restricted_caller_gets_no_plans_hints_or_read_counts",
    ),
    Mutation(
        name="caller's lambda runs with the role of a function",
        file="fql/runtime/state.py",
        old="                self.context = self.context_for(function.author)\n",
        new="                pass\n",
        test=f"{CASES}::test_callback_cannot_write_with_the_role_of_a_function",
    ),
    Mutation(
        name="function that a server key wrote acts as an admin",
        file="fql/runtime/calls.py",
        old='context if definition.written_by == "admin" else context.with_cap()',
        new="context",
        test=f"{CASES}::test_function_that_a_server_key_wrote_cannot_act_as_admin",
    ),
    Mutation(
        name="new document inherits the tokens of an expired one",
        file="fql/documents/writes.py",
        old="        delete_secrets(rt, Ref(coll, doc_id), is_new=True)\n",
        new="",
        test=f"{CASES}::test_token_and_password_end_with_their_document",
    ),
    Mutation(
        name="cursor reads its snapshot with privileges that were granted later",
        file="fql/runtime/authorization.py",
        old="    if allowed and is_past:\n",
        new="    if False:\n",
        test=LATER,
    ),
    Mutation(
        name="next cursor records a later grant for the earlier snapshot",
        file="fql/runtime/authorization.py",
        old="        return rt.past.privileges\n",
        new="        pass\n",
        test=LATER,
    ),
    Mutation(
        name="function that was granted later reads the snapshot of a cursor",
        file="fql/runtime/calls.py",
        old="        and not could_call_in_past(rt, definition, args)\n",
        new="        and False\n",
        test=LATER,
    ),
    Mutation(
        name="event is judged by privileges that were granted later",
        file="node/query/feeds.py",
        old="elif change.ts <= context.roles_since_us:",
        new="elif False:",
        test=LATER,
    ),
    Mutation(
        name="event trusts a scan of a collection without history",
        file="node/query/event_history.py",
        old="(*not_found, *(start for start, _ in reads.ranges))",
        new="not_found",
        test=COMPLETE_HISTORY,
    ),
    Mutation(
        name="feed omits the events of roles that are no longer known",
        file="node/query/feeds.py",
        old="return short_before or short_after",
        new="return None",
        test=COMPLETE_HISTORY,
    ),
)
