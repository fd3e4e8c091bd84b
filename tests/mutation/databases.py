"""Bugs that let one database see, open or outlive another."""

from mutation.mutant import Bug

STORE = "tests/unit/faunadb/store/test_databases.py"
STORIES = "tests/unit/faunadb/fql/test_databases.py"

BUGS = (
    Bug(
        name="a database outlives the one above it",
        file="store/databases.py",
        old="return known if len(known) == len(found) else None",
        new="return known or None",
        test=f"{STORE}::test_a_deletion_takes_all_below_out_of_reach_at_once",
    ),
    Bug(
        name="a deleted database is removed under a query that reads it",
        file="store/mvcc_gc.py",
        old="recent if gone is not None and gone <= recent else 0",
        new="recent if gone is not None else 0",
        test=f"{STORE}::test_its_pairs_go_when_no_query_can_need_them",
    ),
    Bug(
        name="a dropped collection is removed under a query that reads it",
        file="store/mvcc_gc.py",
        old=" or self._owner(reader, key, recent)",
        new="",
        test="tests/unit/faunadb/store/test_mvcc_gc.py"
        "::test_who_began_before_a_collection_was_dropped_reads_all_of_it",
    ),
    Bug(
        name="a deletion above does not conflict with who writes below",
        file="store/transaction.py",
        old="            buffer=self._buffer.elsewhere(number),\n",
        new="",
        test=f"{STORE}::test_databases_conflict_with_nobody_else",
    ),
    Bug(
        name="a schema above conflicts with who writes below",
        file="store/buffer.py",
        old="        self._points.discard(keys.schema_prefix(self.scope))\n",
        new="",
        test=f"{STORE}::test_databases_conflict_with_nobody_else",
    ),
    Bug(
        name="every key opens the databases below its own",
        file="fql/auth/database_scope.py",
        old='if path and secret.data.get("role") != "admin":',
        new="if False:",
        test=f"{STORIES}::test_story",
    ),
    Bug(
        name="a key for a child acts where it was made",
        file="fql/auth/database_scope.py",
        old="        here = _down(here, (child,))\n",
        new="        pass\n",
        test=f"{STORIES}::test_story",
    ),
    Bug(
        name="a cursor opens in every database",
        file="fql/executor/cursors.py",
        old="VERSION, kind, rt.schema.scope, rt.context.incarnation,\n    ):",
        new="VERSION, kind, scope, rt.context.incarnation,\n    ):",
        test=f"{STORIES}::test_story",
    ),
    Bug(
        name="programs of one database are run in another",
        file="node/query/engine.py",
        old="key = (query.format, typecheck, schema.scope, schema.version)",
        new="key = (query.format, typecheck, 0, 0)",
        test=f"{STORIES}::test_a_body_is_compiled_for_its_database",
    ),
    Bug(
        name="an answer is kept for whoever knows its request id",
        file="api/auth/header.py",
        old="    whose = msgspec.msgpack.encode(caller)\n",
        new='    whose = b""\n',
        test="tests/unit/faunadb/api/test_headers.py::test_a_request_id_is_its_callers",
    ),
)
