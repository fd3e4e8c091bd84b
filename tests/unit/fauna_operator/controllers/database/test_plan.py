"""The order in which the settings and the schema of a FaunaDatabase are applied."""

from fauna_operator.controllers.database.model import (
    Contents,
    Database,
    Observation,
    SchemaDiff,
    StageSchema,
    WriteDatabase,
)
from fauna_operator.controllers.database.plan import plan
from fauna_operator.model.api.database import (
    ConfigMapReference,
    DatabaseClusterRef,
    DatabaseSpec,
    SchemaSpec,
)

FILES = {"main.fsl": "collection Book {}"}


def actions(summary: str, *, protected: bool | None = None) -> tuple[object, ...]:
    """Return the actions that turn `typechecked` on, given the summary of the schema's diff."""
    spec = DatabaseSpec(
        DatabaseClusterRef("orders"),
        "shop",
        typechecked=True,
        schema_protection=protected,
        schema=SchemaSpec(ConfigMapReference("files")),
    )
    contents = Contents({"typechecked": False}, frozenset(), (), SchemaDiff(FILES, 7, summary))
    return plan(Database("shop", "default", 1, spec), Observation(contents=contents), 0).actions


def test_new_schema_is_applied_before_typechecked_is_turned_on() -> None:
    assert (StageSchema(FILES, 7),) == actions("a change")
    assert (WriteDatabase(create=False),) == actions("")


def test_protection_is_turned_on_before_a_new_schema_is_applied() -> None:
    assert (WriteDatabase(create=False),) == actions("a change", protected=True)
