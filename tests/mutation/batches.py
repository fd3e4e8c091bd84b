"""Mutations of the rules for batches of transactions (safety rule 33)."""

from mutation.model import Mutation

BATCHES = "tests/unit/faunadb/node/test_batches.py"

MUTATIONS = (
    Mutation(
        name="transaction does not see the earlier ones in its batch",
        file="node/leader/tip.py",
        old="        self._overlay.extend(transaction)\n",
        new="",
        test=f"{BATCHES}::test_each_transaction_has_its_own_timestamp_and_outcome",
    ),
    Mutation(
        name="command is logged before the open batch",
        file="node/leader/proposals.py",
        old="        self.close_entry()\n        self._add_payload(",
        new="        self._add_payload(",
        test=f"{BATCHES}::test_command_follows_the_transactions_before_it",
    ),
    Mutation(
        name="audited transaction shares an entry",
        file="node/leader/leader.py",
        old="elif not evaluated.effects.audit and self.proposals.reserve(",
        new="elif self.proposals.reserve(",
        test=f"{BATCHES}::test_audited_transaction_has_an_entry_of_its_own",
        fails_with="Malformed",
    ),
    Mutation(
        name="batch is admitted without disk space",
        file="node/leader/proposals.py",
        old=" and self._disk_admission.has_room(SHARED_COST_MAX)",
        new="",
        test=f"{BATCHES}::test_writes_are_admitted_one_by_one_when_space_is_short",
    ),
    Mutation(
        name="batch grows without limit",
        file="node/leader/proposals.py",
        old=" and _is_small(self._cost + cost):",
        new=":",
        test=f"{BATCHES}::test_full_entry_is_followed_by_another",
    ),
    Mutation(
        name="retry gets the response of another request in its batch",
        file="store/replicated/idempotency.py",
        old="[positions.index(request.nonce[-1])]",
        new="[0]",
        test=f"{BATCHES}::test_resent_batch_is_applied_once_and_gets_its_own_responses",
    ),
    Mutation(
        name="shared idempotency record is not found",
        file="store/replicated/idempotency.py",
        old="if request.nonce[-1] in positions:",
        new="if request.nonce[-1:] == positions:",
        test=f"{BATCHES}::test_resent_batch_is_applied_once_and_gets_its_own_responses",
    ),
    Mutation(
        name="only the first record of a group is searched",
        file="store/replicated/idempotency.py",
        old="        for key, raw in self._pairs:\n",
        new="        for key, raw in self._pairs[:1]:\n",
        test=f"{BATCHES}::test_group_that_spans_entries_and_pages_is_found",
    ),
    Mutation(
        name="restore to a time includes the rest of a batch",
        file="backup/replay.py",
        old="payload_of(earlier)",
        new="payload_of(transactions)",
        test="tests/unit/faunadb/backup/test_replay.py::test_time_target_selects_single_transactions_of_a_batch",
    ),
    Mutation(
        name="batch ignores the time slice",
        file="node/run_queue.py",
        old="if at_s >= until_s:",
        new="if False:",
        test=f"{BATCHES}::test_batch_that_exceeds_the_slice_waits_by_tenant",
    ),
)
