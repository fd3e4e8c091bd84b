"""Mutations of the evaluations that pause (safety rules 29 and 51)."""

from mutation.model import Mutation

PAUSES = "tests/unit/faunadb/node/test_pauses.py"
WRITES = "tests/unit/faunadb/node/test_paused_writes.py"
MEDIUM = "tests/unit/faunadb/node/test_medium_queries.py"

MUTATIONS = (
    Mutation(
        name="paused write is not validated",
        file="node/leader/leader.py",
        old="outcome, ts) and self._is_valid(outcome, ts):",
        new="outcome, ts) and (attempt.is_on_loop or self._is_valid(outcome, ts)):",
        test=f"{PAUSES}::test_paused_write_commits_only_if_it_is_still_valid",
    ),
    Mutation(
        name="paused write shares its base with later writes",
        file="node/leader/leader.py",
        old="self.proposals.close_entry()  # Validation",
        new="pass  # Validation",
        test=f"{PAUSES}::test_paused_write_conflicts_with_a_write_of_its_own_batch",
    ),
    Mutation(
        name="paused write is applied after its retry",
        file="node/leader/leader.py",
        old="elif self._handle_retry(write, now_us):",
        new="elif not attempt.is_on_loop and self._handle_retry(write, now_us):",
        test=f"{PAUSES}::test_paused_write_is_not_applied_after_its_retry",
    ),
    Mutation(
        name="scan does not resume after a pause",
        file="node/query/metered_reader.py",
        old="        self.moves += 1\n",
        new="",
        test=f"{PAUSES}::test_paused_read_keeps_its_snapshot",
        fails_with="Error",
    ),
    Mutation(
        name="backward scan trusts a version from before its pause",
        file="store/keyspace/mvcc.py",
        old="                if current and moves != reader.moves:",
        new="                if False:",
        test=f"{PAUSES}::test_backward_scan_does_not_revive_a_document_whose_history_is_removed",
    ),
    Mutation(
        name="paused read skips ranges that died after its snapshot",
        file="store/writes/dead_ranges.py",
        old="return DeadRanges(self._starts, self._ends) if self._starts else None",
        new="return self",
        test=f"{PAUSES}::test_paused_read_does_not_skip_documents_that_were_deleted_later",
    ),
    Mutation(
        name="paused query caches an outdated schema",
        file="store/schema.py",
        old="        self._latest = {}\n",
        new="        self._latest.clear()\n",
        test=f"{PAUSES}::test_schema_that_changes_during_its_lookup_is_not_cached",
    ),
    Mutation(
        name="paused write caches the schema that a staged write replaces",
        file="node/leader/tip.py",
        old="has_schema_change |= changes_schema(part)",
        new="if changes_schema(part): self._schemas.forget_latest()",
        test=f"{PAUSES}::test_paused_write_does_not_cache_the_schema_that_a_staged_one_replaces",
    ),
    Mutation(
        name="paused query shares its password checks",
        file="fql/auth/password_state.py",
        old="        self.checks = {}\n",
        new="",
        test=f"{PAUSES}::test_paused_query_keeps_its_password_checks",
    ),
    Mutation(
        name="paused read continues in another state",
        file="node/state/reads.py",
        old=" or generation != self._state.generation:",
        new=":",
        test=f"{PAUSES}::test_paused_read_fails_if_the_state_is_replaced",
    ),
    Mutation(
        name="paused evaluation keeps its readers",
        file="node/overload/pauses.py",
        old="        self._opened.close()\n        self.stored",
        new="        self.stored",
        test=f"{PAUSES}::test_paused_query_holds_no_reader",
    ),
    Mutation(
        name="stack can overflow inside a pause",
        file="node/overload/pauses.py",
        old="            _require_stack(PAUSE_FRAMES)\n",
        new="",
        test=f"{PAUSES}::test_query_can_reach_a_pause_with_any_part_of_its_stack_left",
        fails_with="TypeError",
    ),
    Mutation(
        name="paused evaluation has no ceiling",
        file="node/overload/pauses.py",
        old=">= CEILING_S:",
        new=">= 1000:",
        test=f"{MEDIUM}::test_longer_query_moves_to_a_worker",
    ),
    Mutation(
        name="any number of evaluations can pause",
        file="node/overload/pauses.py",
        old="may_pause &= self.places.has_share(call.query)",
        new="pass",
        test=f"{MEDIUM}::test_paused_evaluations_are_bounded",
    ),
    Mutation(
        name="paused evaluations can take any memory together",
        file="node/overload/pauses.py",
        old="if len(self.paused) > 1 and self._exceeds_memory():",
        new="if False:",
        test=f"{MEDIUM}::test_memory_of_paused_evaluations_is_bounded",
    ),
    Mutation(
        name="paused evaluations reuse freed memory unnoticed",
        file="node/overload/pauses.py",
        old="self.release_memory()\n            self._base_bytes +=",
        new="self._base_bytes +=",
        test=f"{MEDIUM}::test_freed_memory_does_not_raise_the_limit_of_paused_evaluations",
    ),
    Mutation(
        name="one caller can take the places of its database",
        file="node/overload/places.py",
        old="    limits[path[0], *caller] = CALLER_PLACES\n",
        new="    limits[path[:2]] = CALLER_PLACES\n",
        test=f"{WRITES}::test_first_attempts_delay_no_write_of_another_caller",
    ),
    Mutation(
        name="paused query without writes is validated",
        file="node/leader/leader.py",
        old="now_s, is_pinned, is_on_loop=True)",
        new="now_s, is_on_loop=True)",
        test=f"{WRITES}::test_query_that_has_written_nothing_is_answered_from_its_snapshot",
    ),
    Mutation(
        name="paused write of a restricted caller reserves",
        file="node/tenants/tenant.py",
        old=" and not group_of(self.path)",
        new="",
        test=f"{WRITES}::test_paused_write_of_a_restricted_caller_reserves_nothing",
    ),
    Mutation(
        name="reservation outlasts an attempt that does not pause",
        file="node/leader/leader.py",
        old="if not self._run_queue.evaluations.is_paused(write):",
        new="if False:",
        test=f"{WRITES}::test_reservation_ends_with_an_attempt_that_does_not_pause",
    ),
    Mutation(
        name="timeout begins when a request is parsed",
        file="node/routing/router.py",
        old=" - call.queued_s",
        new="",
        test=f"{MEDIUM}::test_timeout_includes_the_wait_before_a_request_was_parsed",
    ),
)
