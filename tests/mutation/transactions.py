"""Mutations of transaction evaluation, conflict detection and commit."""

from mutation.model import Mutation

NODE = "tests/unit/faunadb/node"
STORE = "tests/unit/faunadb/store"

MUTATIONS = (
    Mutation(
        name="retried request is applied again",
        file="node/leader/leader.py",
        old="        known = self._tip.find(query)\n",
        new="        known = None\n",
        test=f"{NODE}/test_member.py::test_retry_returns_original_response",
        violations=("applied twice", "appended once", "not linearizable"),
    ),
    Mutation(
        name="write is acknowledged before it is committed",
        file="node/leader/leader.py",
        old="        self._tip.add(index, transaction)\n",
        new="        self._tip.add(index, transaction)\n        write.done(response)\n",
        test=f"{NODE}/test_member.py::test_responses_wait_for_log_sync",
    ),
    Mutation(
        name="response without a log entry skips leadership confirmation",
        file="node/leader/leader.py",
        old="self.read_index.join(lambda confirmed: done(response if confirmed else NotLeader()))",
        new="done(response)",
        test=f"{NODE}/leader/test_leader.py::test_response_without_log_entry_waits_for_leadership_confirmation",
    ),
    Mutation(
        name="write replaced by an entry of another term is acknowledged",
        file="node/leader/proposals.py",
        old="if term == self._term:",
        new="if True:",
        test=f"{NODE}/leader/test_leader.py::test_write_replaced_by_later_term_is_not_leader",
    ),
    Mutation(
        name="effects from a worker are not validated",
        file="node/leader/leader.py",
        old="if self._tip.still_valid(outcome, self.term) and not self._tip.expired(",
        new="if not self._tip.expired(",
        test=f"{NODE}/test_member.py::test_long_write_with_conflict_is_evaluated_again",
    ),
    Mutation(
        name="two attempts of a long write are both applied",
        file="node/leader/leader.py",
        old="elif self._handle_retry(write, now_us):",
        new="elif False:",
        test=f"{NODE}/test_member.py::test_two_attempts_of_long_write_are_applied_once",
    ),
    Mutation(
        name="response to a retry is not recorded",
        file="node/leader/leader.py",
        old="return query.request is not None and query.attempt > 1",
        new="return False",
        test=f"{NODE}/leader/test_leader.py::test_error_response_to_retry_is_logged",
    ),
    Mutation(
        name="client writes are accepted while writes are disabled",
        file="node/leader/leader.py",
        old="elif not self._tip.is_open:",
        new="elif False:",
        test=f"{NODE}/test_member.py::test_cluster_serves_only_reads_until_writes_are_enabled",
    ),
    Mutation(
        name="tip drops entries that are appended but not applied",
        file="node/leader/tip.py",
        old="self._overlay.prune(self._open_view.applied_index)",
        new="self._overlay.prune(self._overlay.last_index)",
        test=f"{NODE}/test_member.py::test_tip_includes_unapplied_entries_across_batches",
    ),
    Mutation(
        name="request in the log tail is not recognized",
        file="store/replicated/overlay.py",
        old="idempotency_record(found) if found is not None else stored.find(request)",
        new="stored.find(request)",
        test=f"{STORE}/replicated/test_overlay.py::test_new_leader_loads_inherited_entries",
    ),
    Mutation(
        name="deletion in the log tail does not hide the applied value",
        file="store/replicated/overlay.py",
        old="return self._base.get(key) if found is None else found[1]",
        new="return self._base.get(key) if found is None or found[1] is None else found[1]",
        test=f"{STORE}/replicated/test_overlay.py::test_deletion_in_overlay_hides_applied_key",
    ),
    Mutation(
        name="conflict window is trusted beyond its start",
        file="store/replicated/overlay.py",
        old="return base >= self.start",
        new="return True",
        test=f"{STORE}/replicated/test_overlay.py::test_conflict_window_evicts_oldest_entries_at_byte_limit",
    ),
    Mutation(
        name="lookup of an absent key does not conflict",
        file="store/writes/buffer.py",
        old="        self._points.add(prefix)\n",
        new="",
        test=f"{STORE}/test_transaction.py::test_read_set_covers_exactly_what_was_read",
    ),
    Mutation(
        name="range read conflicts only on the keys that it found",
        file="store/writes/buffer.py",
        old="        span.last = None\n",
        new="",
        test=f"{STORE}/writes/test_unique.py::test_concurrent_writes_of_same_tuple_conflict[True]",
    ),
    Mutation(
        name="schema change does not conflict with queries",
        file="store/writes/buffer.py",
        old="        self._points.add(keys.schema_prefix(scope))\n",
        new="",
        test=f"{STORE}/test_transaction.py::test_schema_write_conflicts_with_every_query",
    ),
    Mutation(
        name="set does not include the query's own writes",
        file="store/writes/buffer.py",
        old="        if not own:\n            return stored\n",
        new="        if True:\n            return stored\n",
        test=f"{STORE}/test_transaction.py::test_view_matches_dictionary_model",
    ),
    Mutation(
        name="worker result is accepted after the leader has resigned",
        file="node/leader/leader.py",
        old="elif self._resigned:\n            done(NotLeader())\n        elif isinstance",
        new="elif isinstance",
        test=f"{NODE}/leader/test_leader.py::test_long_write_is_not_proposed_after_deadline_or_resignation",
    ),
)
