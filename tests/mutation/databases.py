"""Mutations that break the isolation between databases."""

from mutation.model import Mutation

STORE = "tests/unit/faunadb/store/catalog/test_databases.py"
SCENARIOS = "tests/unit/faunadb/fql/test_databases.py"
MODES = "tests/unit/faunadb/node/tenants/test_modes.py"

MUTATIONS = (
    Mutation(
        name="read-only database accepts writes",
        file="node/query/engine.py",
        old="response = read_only_response(mode, response)",
        new="pass",
        test=f"{MODES}::test_write_in_a_worker_commits_before_the_change_or_fails",
        violations=("contrary to the mode",),
    ),
    Mutation(
        name="mode is not inherited",
        file="model/limits.py",
        old="definition in databases:",
        new="definition in databases[-1:]:",
        test=f"{MODES}::test_every_write_is_refused",
    ),
    Mutation(
        name="read-only database accepts new secrets",
        file="node/query/engine.py",
        old=" and (raw == mvcc.DELETED or caller.ignores_limits)",
        new="",
        test=f"{MODES}::test_every_write_is_refused",
    ),
    Mutation(
        name="disabled database accepts its secrets",
        file="fql/auth/database_scope.py",
        old="mode_on_path(database.ancestors) == DISABLED",
        new="False",
        test=f"{MODES}::test_disabled_database_rejects_cached_secrets_until_it_is_enabled",
    ),
    Mutation(
        name="child database remains reachable after its parent is deleted",
        file="store/catalog/databases.py",
        old="return known if len(known) == len(found) else None",
        new="return known or None",
        test=f"{STORE}::test_deleting_database_makes_descendants_unreachable_immediately",
    ),
    Mutation(
        name="deleted database is garbage-collected while a query reads it",
        file="store/history/mvcc_gc.py",
        old="deleted_us is not None and deleted_us <= oldest_readable_us",
        new="deleted_us is not None",
        test=f"{STORE}::test_deleted_database_is_collected_after_retention_period",
    ),
    Mutation(
        name="dropped collection is garbage-collected while a query reads it",
        file="store/history/mvcc_gc.py",
        old=" or self._owner(reader, key, oldest_readable_us)",
        new="",
        test="tests/unit/faunadb/store/history/test_mvcc_gc.py"
        "::test_query_started_before_drop_can_read_collection_and_index",
    ),
    Mutation(
        name="deleting a parent database does not conflict with a write in its child",
        file="store/transaction.py",
        old="            buffer=buffer or self._buffer.for_database(number),\n",
        new="",
        test=f"{STORE}::test_query_conflicts_only_with_its_database_and_ancestor_definitions",
    ),
    Mutation(
        name="parent schema change conflicts with a write in a child database",
        file="store/writes/buffer.py",
        old="        self._points.discard(keys.schema_prefix(self.scope))\n",
        new="",
        test=f"{STORE}::test_query_conflicts_only_with_its_database_and_ancestor_definitions",
    ),
    Mutation(
        name="non-admin key can access child databases",
        file="fql/auth/database_scope.py",
        old='if path and secret.data.get("role") != "admin":',
        new="if False:",
        test=f"{SCENARIOS}::test_scenario",
    ),
    Mutation(
        name="key for a child database acts on the parent",
        file="fql/auth/database_scope.py",
        old="        database = _descend(database, (child,))\n",
        new="        pass\n",
        test=f"{SCENARIOS}::test_scenario",
    ),
    Mutation(
        name="cursor is accepted in any database",
        file="fql/executor/pagination/cursors.py",
        old="VERSION, kind, rt.schema.scope, rt.context.incarnation,\n    ):",
        new="VERSION, kind, scope, rt.context.incarnation,\n    ):",
        test=f"{SCENARIOS}::test_scenario",
    ),
    Mutation(
        name="program cache is shared between databases",
        file="node/query/program_cache.py",
        old="(text, names, schema.scope, schema.version)",
        new="(text, names, 0, 0)",
        test=f"{SCENARIOS}::test_query_is_compiled_per_database",
    ),
    Mutation(
        name="request ID is not scoped to the caller",
        file="api/auth/header.py",
        old="    encoded_caller = msgspec.msgpack.encode(caller)\n",
        new='    encoded_caller = b""\n',
        test="tests/unit/faunadb/api/test_headers.py::test_request_id_is_scoped_to_its_caller",
    ),
)
