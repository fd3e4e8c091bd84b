"""Mutations of the protection against operations that hold the event loop (safety rule 29)."""

from mutation.model import Mutation

STALLS = "tests/unit/faunadb/node/overload/test_stalls.py"
TURNS = "tests/unit/faunadb/fql/test_bounded_turns.py"

MUTATIONS = (
    Mutation(
        name="moved caller still starts on the event loop",
        file="node/overload/pauses.py",
        old="if self.stalls.is_moved(call.query):",
        new="if False:",
        test=f"{STALLS}::test_work_of_any_kind_stalls_only_once",
    ),
    Mutation(
        name="paused query of a moved caller continues",
        file="node/overload/pauses.py",
        old="self.stalls.is_moved(evaluation.call.query)",
        new="False",
        test=f"{STALLS}::test_paused_queries_of_the_group_get_no_further_turn",
    ),
    Mutation(
        name="compilation can stall a member again",
        file="node/state/reads.py",
        old="if stalls.is_barred(call.query, Stage.COMPILATION):",
        new="if False:",
        test=f"{STALLS}::test_compilation_stalls_a_member_only_once",
    ),
    Mutation(
        name="each new key can stall a member",
        file="node/overload/stalls.py",
        old="len(other_keys) >= SINGLE_KEYS_MAX",
        new="False",
        test=f"{STALLS}::test_new_secrets_scopes_and_databases_allow_only_a_few_stalls",
    ),
    Mutation(
        name="waiting for a CPU counts as a stall",
        file="node/overload/stalls.py",
        old="if cpu_s >= STALL_S:",
        new="if True:",
        test=f"{STALLS}::test_turn_that_waits_for_a_cpu_or_the_disk_is_no_stall",
    ),
    Mutation(
        name="includes builds a set of long strings",
        file="fql/executor/column_functions.py",
        old="if str in kinds and not _are_short(elements):",
        new="if False:",
        test=f"{TURNS}::test_operation_that_once_failed_checks_the_time",
    ),
    Mutation(
        name="search for phrases is not charged",
        file="store/indexes/text_search.py",
        old="self._charge_searches(text, len(present))",
        new="pass",
        test=f"{TURNS}::test_search_in_the_largest_texts_checks_the_time",
    ),
)
