"""Mutations of the evaluations that pause (safety rules 29 and 51)."""

from mutation.model import Mutation

PAUSES = "tests/unit/faunadb/node/test_pauses.py"
MEDIUM = "tests/unit/faunadb/node/test_medium_queries.py"

MUTATIONS = (
    Mutation(
        name="paused write is not validated",
        file="node/leader/leader.py",
        old="if not isinstance(outcome, Evaluated) or self._is_valid(outcome, ts):",
        new="if True:",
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
        old="elif not self._handle_retry(write, now_us := self._cluster_clock.now_us()):",
        new="elif now_us := self._cluster_clock.now_us():",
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
        old="may_pause &= len(self.paused) < PAUSED_MAX",
        new="pass",
        test=f"{MEDIUM}::test_paused_evaluations_are_bounded",
    ),
    Mutation(
        name="paused evaluations can take any memory together",
        file="node/overload/pauses.py",
        old="> PAUSED_BYTES_MAX:",
        new="> 1 << 60:",
        test=f"{MEDIUM}::test_memory_of_paused_evaluations_is_bounded",
    ),
    Mutation(
        name="short writes wait for every long one",
        file="node/overload/costs.py",
        old="if self.expected_s(call.query, call.shape) is None:",
        new="return (group_for(call.query, WRITES),)\n        if False:",
        test=f"{MEDIUM}::test_small_write_waits_for_one_long_write",
    ),
)
