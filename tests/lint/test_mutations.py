"""A quick check of the mutation catalogue. `make mutation` applies each mutation."""

from mutation import MUTATIONS
from stage_runner import ROOT


def test_text_of_each_mutation_occurs_once() -> None:
    folder = ROOT / "database/faunadb"

    assert [] == [m.name for m in MUTATIONS if (folder / m.file).read_text().count(m.old) != 1]


def test_each_mutation_names_an_existing_test() -> None:
    for mutation in MUTATIONS:
        module, _, function = mutation.test.partition("[")[0].partition("::")
        assert f"def {function}(" in (ROOT / module).read_text(), mutation.name
