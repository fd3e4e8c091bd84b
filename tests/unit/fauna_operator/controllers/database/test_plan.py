"""The order in which a FaunaDatabase's settings and schema are applied, and its keys' overlap."""

import pytest

from fauna_operator.controllers.database.model import (
    Contents,
    Database,
    Key,
    KeyRecord,
    KeySecret,
    Observation,
    RevokeKey,
    SchemaDiff,
    StageSchema,
    WriteDatabase,
)
from fauna_operator.controllers.database.plan import plan
from fauna_operator.model.api.database import (
    ConfigMapReference,
    DatabaseClusterRef,
    DatabaseSpec,
    KeySpec,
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


CURRENT = KeyRecord("app")


@pytest.mark.parametrize(
    ("records", "held_id", "endpoint", "overlap_s"),
    [
        pytest.param({"99": CURRENT}, "100", "here", 0, id="restored to before a rotation"),
        pytest.param({"99": CURRENT, "100": CURRENT}, "100", "here", 3600, id="successor deleted"),
        pytest.param({"99": KeyRecord("app", 1060)}, "100", "here", 60, id="overlap in progress"),
        pytest.param({"99": CURRENT}, "98", "here", 3600, id="issued by the other site"),
        pytest.param({"99": CURRENT}, "100", "target", 3600, id="move abandoned"),
    ],
)
def test_only_a_key_that_a_restore_brought_back_gets_no_overlap(
    records: dict[str, KeyRecord], held_id: str, endpoint: str, overlap_s: int
) -> None:
    spec = DatabaseSpec(DatabaseClusterRef("orders"), "shop", keys=(KeySpec("app", "server"),))
    key = Key("99", "app", "server")
    secret = KeySecret("shop-app", "u", "1", held_id, "", {"FAUNA_ENDPOINT": endpoint})
    observed = Observation(
        {secret.name: secret},
        address={"FAUNA_ENDPOINT": "here"},
        contents=Contents({}, frozenset(), (key,), records=records),
    )

    planned = plan(Database("shop", "default", 1, spec), observed, 1000)

    assert RevokeKey(key, overlap_s) in planned.actions
