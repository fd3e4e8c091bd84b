"""Mutations that make a declared count or sum differ from a scan."""

from mutation.model import Mutation

TOTALS = "tests/unit/faunadb/fql/planner/test_totals.py"
LEADER = "tests/unit/faunadb/node/leader/test_totals.py"
BUILD = f"{LEADER}::test_writes_during_a_step_of_a_build_are_counted_once"
ELEMENTS = (
    "tests/unit/faunadb/fql/planner/test_totals_equal_scans.py"
    "::test_groups_of_elements_equal_plain_scans[mva(.tags)]"
)

MUTATIONS = (
    Mutation(
        name="increment replaces its total",
        file="store/writes/increments.py",
        old="prefix, incremented(total, increment)",
        new="prefix, increment",
        test=f"{LEADER}::test_long_writes_to_one_total_do_not_conflict[3]",
    ),
    Mutation(
        name="build of totals reads the newest versions",
        file="store/catalog/index_backfill.py",
        old="if keys.key_ts(row[0]) > index.since_us:",
        new="if False:",
        test=BUILD,
    ),
    Mutation(
        name="build of totals loses its increments to concurrent writes",
        file="node/leader/tip.py",
        old="        if effects.increments:\n            return step",
        new="        effects = msgspec.structs.replace(effects, increments=())\n"
        "        if False:\n            return step",
        test=BUILD,
    ),
    Mutation(
        name="history that a build of totals needs is removed",
        file="store/history/mvcc_gc.py",
        old="min([horizon, *held])",
        new="horizon",
        test=f"{TOTALS}::test_build_keeps_the_history_that_it_reads[active]",
    ),
    Mutation(
        name="totals are used under a read predicate",
        file="fql/optimizer/selection.py",
        old="if question is None or self._fields.is_free:",
        new="if True:",
        test=f"{TOTALS}::test_role_that_hides_documents_gets_a_scan",
    ),
    Mutation(
        name="totals ignore a Double",
        file="fql/optimizer/totals.py",
        old="if numbers[place + 2]:",
        new="if False:",
        test=f"{TOTALS}::test_totals_are_used_again_once_an_unsuitable_value_is_gone[double]",
    ),
    Mutation(
        name="totals of elements ignore a null element",
        file="fql/optimizer/totals.py",
        old="in without_element.values():",
        new="in ():",
        test=ELEMENTS,
    ),
    Mutation(
        name="totals of equal numbers in different forms replace each other",
        file="fql/optimizer/totals.py",
        old="if len(ranked) < len(groups):",
        new="if False:",
        test=ELEMENTS,
    ),
    Mutation(
        name="totals of elements include a nested array",
        file="fql/optimizer/totals.py",
        old="key in given or not source.fields.is_stored(key)",
        new="key in given",
        test=ELEMENTS,
    ),
)
