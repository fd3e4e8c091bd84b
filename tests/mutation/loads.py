"""Mutations that break the load of a database into a running cluster (safety rules 48 to 50)."""

from mutation.model import Mutation

LOADS = "tests/unit/faunadb/node/test_loads.py"
FORGED = "tests/unit/faunadb/node/test_forged_loads.py"
SNAPSHOT = (
    "tests/unit/faunadb/disk/stream/test_transfer.py"
    "::test_snapshot_during_a_load_has_every_pair_once"
)
COPY = "tests/unit/faunadb/backup/test_partial_copy.py"
STEPS = "node/query/load/steps.py"
PUBLICATION = "node/query/load/publication.py"

MUTATIONS = (
    Mutation(
        name="copy of a database keeps removed versions",
        file="backup/database/partial_copy.py",
        old="            self._remove(payload)\n",
        new="            pass\n",
        test=f"{COPY}::test_copy_equals_a_full_restore",
    ),
    Mutation(
        name="copy of a database lacks a child that the log has created",
        file="backup/database/partial_copy.py",
        old="                if ranges.includes(needed):\n",
        new="                if ranges.databases & needed.databases or ranges.includes(needed):\n",
        test=f"{COPY}::test_copy_equals_a_full_restore",
    ),
    Mutation(
        name="copy of a database is not verified",
        file="backup/database/partial_copy.py",
        old="            verify_state(engine)\n",
        new="",
        test=f"{COPY}::test_damage_in_the_scratch_directory_is_detected",
        fails_with="Failed",
    ),
    Mutation(
        name="snapshot takes every loaded pair from the log",
        file="disk/stream/partial_state.py",
        old="filter(self._is_never_sent, transaction.loaded)",
        new="transaction.loaded",
        test=SNAPSHOT,
    ),
    Mutation(
        name="snapshot takes no loaded pair beyond its cursor from the log",
        file="disk/stream/partial_state.py",
        old=" or keys.key_ts(loaded[0]) > self._start_ts",
        new="",
        test=SNAPSHOT,
    ),
    Mutation(
        name="part is accepted at another cursor",
        file=STEPS,
        old="        if part.after != load.cursor:\n            return load\n",
        new="        load = replace(load, cursor=part.after)\n",
        test=f"{LOADS}::test_repeated_part_is_stored_once",
    ),
    Mutation(
        name="load begins before the last transaction of its source",
        file=STEPS,
        old="plan.origin.txn_ts >= self._root.snapshot_ts",
        new="False",
        test=f"{LOADS}::test_load_waits_for_the_time_of_its_source",
        fails_with="Malformed",
    ),
    Mutation(
        name="history removal ignores unfinished loads",
        file="store/history/mvcc_gc.py",
        old="is_loading(reader, scope, oldest_query_us)",
        new="False",
        test=f"{LOADS}::test_history_removal_skips_a_load_until_it_has_ended",
    ),
    Mutation(
        name="load never expires",
        file="store/catalog/loads.py",
        old="None if load.is_published else",
        new="None if True else",
        test=f"{LOADS}::test_history_removal_skips_a_load_until_it_has_ended",
    ),
    Mutation(
        name="incomplete load is published",
        file=STEPS,
        old="(step.cursor, step.checksum) == (load.cursor, load.checksum)",
        new="True",
        test=f"{LOADS}::test_incomplete_load_is_not_published",
    ),
    Mutation(
        name="new leader evaluates without the loaded pairs",
        file="node/leader/leadership.py",
        old="state.lacks_loaded_pairs(tail)",
        new="False",
        test=f"{LOADS}::test_new_leader_evaluates_only_with_all_loaded_pairs",
    ),
    Mutation(
        name="reads skip the loaded pairs that are not stored",
        file="node/state/applied.py",
        old="if any(each.loaded for each in transactions):",
        new="if False:",
        test=f"{LOADS}::test_follower_reads_a_published_database_only_with_all_loaded_pairs",
    ),
    Mutation(
        name="index builds of a loaded database are not queued",
        file=PUBLICATION,
        old="parent.loads.queue_build(number, build)",
        new="pass",
        test=f"{LOADS}::test_index_builds_of_the_source_continue",
    ),
    Mutation(
        name="load accepts keys and tokens",
        file="node/query/load/pairs.py",
        old="if not _is_loaded(head[:1], owner):",
        new="if False:",
        test=f"{LOADS}::test_part_with_an_invalid_key_is_refused",
    ),
    Mutation(
        name="replacement ignores the identity of the target",
        file=PUBLICATION,
        old="if found != target.replace:",
        new="if False:",
        test=f"{LOADS}::test_publication_fails_if_the_target_has_changed",
    ),
    Mutation(
        name="keys of the parent open the replacement",
        file=PUBLICATION,
        old="self.parent.catalog.delete_definition(key.coll, key.id)",
        new="pass",
        test=f"{LOADS}::test_replaced_database_is_kept_and_accepts_no_secret",
    ),
    Mutation(
        name="copy inherits the audience of its source",
        file=PUBLICATION,
        old="        if keeps:\n",
        new="        if keeps or replaced:\n",
        test=f"{LOADS}::test_audience_belongs_to_one_database",
        fails_with="LoadRefused",
    ),
    Mutation(
        name="load accepts any definition",
        file=STEPS,
        old="DefinitionChecker(self._root).check_part([*part.pairs])",
        new="pass",
        test=f"{FORGED}::test_collection_with_the_id_of_a_system_collection_is_refused",
        fails_with="Failed",
    ),
    Mutation(
        name="load accepts any schema",
        file=STEPS,
        old="check_schema(parent.reader, number)",
        new="pass",
        test=f"{FORGED}::test_index_of_two_collections_is_refused",
        fails_with="Failed",
    ),
    Mutation(
        name="query enters a database that is not a child",
        file="store/transaction.py",
        old="if not self._has_child(entry.id):",
        new="if False:",
        test=f"{FORGED}::test_query_does_not_enter_a_database_that_is_not_a_child[bank]",
    ),
    Mutation(
        name="backup claims the audience of another tenant",
        file="fql/auth/access_providers.py",
        old=" or next(last, None)",
        new="",
        test=f"{FORGED}::test_backup_cannot_claim_the_audience_of_another_tenant",
        fails_with="Failed",
    ),
    Mutation(
        name="history removal trusts nested prefixes",
        file="store/history/mvcc_gc.py",
        old="len(set(map(len, ordered))) > 1 and",
        new="False and",
        test=f"{FORGED}::test_history_removal_passes_keys_that_begin_with_another_prefix",
    ),
    Mutation(
        name="leader trusts a stored total",
        file="store/indexes/totals.py",
        old="Malformed, ArithmeticError, LookupError, TypeError, ValueError",
        new="()",
        test=f"{FORGED}::test_forged_total_counts_as_zero[5]",
        fails_with="TypeError",
    ),
    Mutation(
        name="history removal waits for a schema forever",
        file="store/history/mvcc_gc.py",
        old="self._schema_steps == SCHEMA_STEPS_MAX",
        new="False",
        test=f"{FORGED}::test_history_removal_passes_a_database_whose_schema_it_cannot_load",
    ),
)
