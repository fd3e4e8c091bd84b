"""Mutations that keep a resource after its work has ended."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb"
ENGINE = f"{TESTS}/disk/test_lmdb_engine.py"
MEMBER = f"{TESTS}/node/test_released_resources.py"

MUTATIONS = (
    Mutation(
        name="ended reader keeps its transaction",
        file="disk/lmdb_engine.py",
        old="        self._txn = self._cursor = None\n",
        new="",
        test=f"{ENGINE}::test_reader_releases_its_slot_although_it_is_still_referenced",
        fails_with="ReadersFullError",
    ),
    Mutation(
        name="suspended scan keeps its transaction",
        file="disk/lmdb_engine.py",
        old="scan(proxy(self._txn),",
        new="scan(self._txn,",
        test=f"{ENGINE}::test_suspended_scans_keep_no_reader_slot[read]",
        fails_with="ReadersFullError",
    ),
    Mutation(
        name="ended query keeps its plans",
        file="fql/evaluate.py",
        old="        del rt.planner\n",
        new="",
        test=f"{TESTS}/fql/planner/test_plans.py::test_case",
    ),
    Mutation(
        name="ended query stays in the router",
        file="node/routing/router.py",
        old="        del self._calls[call.id]\n",
        new="",
        test=f"{MEMBER}::test_live_queries_release_everything[disconnected during a job]",
    ),
    Mutation(
        name="ended query keeps its memory charge",
        file="node/admission.py",
        old="release(path, call.charged_bytes)",
        new="release(path, REQUEST_BYTES)",
        test=f"{MEMBER}::test_query_releases_everything[read-completed-leader]",
    ),
    Mutation(
        name="ended session keeps its subscriptions",
        file="api/live/session.py",
        old="        for subscription in list(self._subscriptions):\n"
        "            self._remove(subscription)\n",
        new="",
        test=f"{MEMBER}::test_live_queries_release_everything[disconnected]",
    ),
)
