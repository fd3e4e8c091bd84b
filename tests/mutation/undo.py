"""Mutations with which the undo of a migration overwrites a later write or breaks a constraint."""

from mutation.model import Mutation

FILE = "fql/importing/undo.py"
TEST = "tests/unit/faunadb/cli/test_bulk_undo.py::test_undo_agrees_with_a_model"

MUTATIONS = (
    Mutation(
        name="undo overwrites a later write",
        file=FILE,
        old=" or not _holds(field.path, data, left):",
        new=":",
        test=TEST,
    ),
    Mutation(
        name="resumed undo fills a field that was emptied since",
        file=FILE,
        old="series, own | filled, []))",
        new="series, own, []))",
        test=TEST,
    ),
    Mutation(
        name="undo keeps a write that a constraint has refused",
        file=FILE,
        old="        view.discard_write(coll.id, record.id)\n",
        new="",
        test=TEST,
    ),
)
