"""Mutations that let background work fail a client's write, or take its space or memory."""

from mutation.model import Mutation

CHECKS = "tests/unit/faunadb/node/leader/test_index_checks.py"
WITHOUT_SPACE = (
    f"{CHECKS}::test_check_without_spare_space_writes_nothing_keeps_no_history_and_ends_later"
)
WRITES = "tests/unit/faunadb/node/leader/test_precedence.py"
CHECK = "store/catalog/index_check.py"

MUTATIONS = (
    Mutation(
        name="repair writes the entries that are right",
        file=CHECK,
        old="filter(self._differs, source.entries(row, fields))",
        new="source.entries(row, fields)",
        test=f"{CHECKS}::test_repair_writes_exactly_the_entries_that_differ_from_a_right_index",
    ),
    Mutation(
        name="check takes the last space",
        file="node/leader/index_builder.py",
        old="if build.step.is_check and not has_spare_space:",
        new="if False:",
        test=WITHOUT_SPACE,
    ),
    Mutation(
        name="idle check keeps history",
        file="store/history/mvcc_gc.py",
        old=" and not is_idle(index.id):",
        new=":",
        test=WITHOUT_SPACE,
    ),
    Mutation(
        name="check continues without its history",
        file=CHECK,
        old="has_groups and not is_idle",
        new="has_groups",
        test=f"{CHECKS}::test_check_that_has_lost_its_history_begins_again",
    ),
    Mutation(
        name="build of totals continues without its history",
        file="store/catalog/index_backfill.py",
        old="if index.is_aggregate and index.since_us < ",
        new="if False and index.since_us < ",
        test=f"{CHECKS}::test_build_of_totals_that_waits_for_space_keeps_no_history_and_begins_again",
    ),
    Mutation(
        name="step of a build uses up an attempt of a write",
        file="node/leader/leader.py",
        old="if is_excused or ",
        new="if ",
        test=f"{WRITES}::test_no_step_fails_a_write_and_no_load_of_writes_stops_the_steps",
    ),
    Mutation(
        name="step of a build overtakes a write twice",
        file="node/leader/precedence.py",
        old="if write.precedes_steps in affected or ",
        new="if ",
        test=f"{WRITES}::test_write_that_outlasts_the_wait_is_repeated_once_and_keeps_its_attempts",
    ),
)
