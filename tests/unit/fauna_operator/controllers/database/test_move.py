"""The plans for a FaunaDatabase whose database is moved or replaced by a restore."""

from itertools import product
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.database.model import (
    Contents,
    Database,
    Departure,
    DisableSource,
    IssueKey,
    Key,
    KeyRecord,
    KeySecret,
    Observation,
    Origin,
    Plan,
    RemoveFinalizer,
    RetainDatabase,
    RevokeKey,
    SchemaDiff,
    SetMode,
    StageSchema,
)
from fauna_operator.controllers.database.move import plan_move
from fauna_operator.controllers.database.plan import plan
from fauna_operator.model import Blocked
from fauna_operator.model.api.database import (
    MODES,
    ConfigMapReference,
    DatabaseClusterRef,
    DatabaseSpec,
    KeySpec,
    SchemaSpec,
)
from fauna_operator.model.enums import Reason

replace = msgspec.structs.replace
APP = KeySpec("app", "server")
SPEC = DatabaseSpec(DatabaseClusterRef("east"), "shop", keys=(APP,), mode="ReadWrite")
MOVING = Database("shop", "web", 1, SPEC, database_id="a", cluster="orders")
DOWN = Blocked(Reason.CLUSTER_UNAVAILABLE, "no leader")


def contents(database_id: str, key: str = "", **fields: Any) -> Contents:
    keys, records = ((Key(key, "app", "server"),), {key: KeyRecord("app")}) if key else ((), {})
    return Contents({}, frozenset(), keys, records=records, id=database_id, **fields)


OPEN = contents("a", "1", mode_change_time="t2")
CLOSED = contents("a", "1", mode="ReadOnly", mode_change_time="t1")
CLOSED_AGAIN = replace(CLOSED, mode_change_time="t3")
DEPARTED = replace(CLOSED_AGAIN, mode="Disabled", departure=Departure("east", "b", "t3"))
ORIGIN = Origin(ts="t2", source="a", moved_at="t1")
ARRIVED = contents("b", "2", mode="ReadOnly", mode_change_time="t2", origin=ORIGIN)
SOURCES = OPEN, CLOSED, CLOSED_AGAIN, DEPARTED, replace(CLOSED, id="other"), None, DOWN
UNRELATED = (
    contents("b", "2"),
    contents("b", "2", origin=Origin(source="a")),  # a copy
    replace(ARRIVED, origin=replace(ORIGIN, source="other")),
)
TARGETS = ARRIVED, replace(ARRIVED, id="c"), *UNRELATED, None, DOWN


def observed(found: Contents | Blocked | None, held_key: str) -> Observation:
    secrets = {"shop-app": KeySecret("shop-app", "u", "1", held_key, "", {})}
    if isinstance(found, Blocked):
        return Observation(secrets, unavailable=found)
    return Observation(secrets, contents=found)


def step(source: Any, target: Any, held_key: str, database: Database = MOVING) -> Plan:
    return plan_move(database, observed(source, held_key), observed(target, held_key), 0)


def summary(planned: Plan) -> tuple[object, ...]:
    steps = [*map(type, planned.actions), *(each.reason for each in planned.blockers)]
    return planned.cluster, planned.database_id, planned.is_for_target, *steps


@pytest.mark.parametrize(
    ("source", "target", "held_key", "expected"),
    [
        (CLOSED, replace(ARRIVED, keys=(), records={}), "1", ("orders", "a", True, IssueKey)),
        (CLOSED, ARRIVED, "2", ("orders", "a", False, DisableSource)),
        (DEPARTED, ARRIVED, "2", ("east", "b", False)),
        (CLOSED, None, "1", ("orders", "a", False, Reason.MOVE_BLOCKED)),
        (CLOSED, DOWN, "2", ("orders", "a", False, Reason.CLUSTER_UNAVAILABLE)),
        (DOWN, ARRIVED, "1", ("orders", "a", False, Reason.CLUSTER_UNAVAILABLE)),
        (None, ARRIVED, "1", ("orders", "a", False, Reason.MOVE_BLOCKED)),
        (CLOSED_AGAIN, ARRIVED, "1", ("orders", "a", False, Reason.MOVE_BLOCKED)),
        (contents("a"), ARRIVED, "2", ("orders", "a", False, IssueKey, Reason.MOVE_BLOCKED)),
        (DEPARTED, replace(ARRIVED, id="c"), "2", ("orders", "a", False, Reason.MOVE_BLOCKED)),
    ],
)
def test_next_step(source: Any, target: Any, held_key: str, expected: tuple[object, ...]) -> None:
    assert expected == summary(step(source, target, held_key))


def test_no_state_opens_the_source_or_touches_a_database_that_was_not_moved() -> None:
    for source, target, held_key, mode in product(SOURCES, TARGETS, "12", ("", *MODES)):
        planned = step(source, target, held_key, replace(MOVING, spec=replace(SPEC, mode=mode)))
        kinds = set(map(type, planned.actions))

        assert SetMode("ReadWrite") not in planned.actions
        assert not {each.__name__ for each in kinds} & {"WriteDatabase", "DeleteDatabase"}
        assert (planned.cluster == "east") == (
            source == DEPARTED and target in (ARRIVED, *UNRELATED)
        )
        if planned.is_for_target or DisableSource in kinds:
            assert (CLOSED, ORIGIN) == (source, target.origin)


def test_access_to_the_source_can_be_withdrawn_while_the_target_is_unavailable() -> None:
    without_keys = replace(MOVING, spec=replace(SPEC, keys=()))
    disabled = replace(MOVING, spec=replace(SPEC, mode="Disabled"))

    assert (RevokeKey(CLOSED.keys[0], 0),) == step(CLOSED, DOWN, "1", without_keys).actions
    assert (SetMode("Disabled"),) == step(CLOSED, DOWN, "1", disabled).actions


def test_deletion_during_a_move_keeps_both_databases() -> None:
    held = replace(MOVING, has_finalizer=True, spec=replace(SPEC, deletion_policy="Delete"))

    assert (RemoveFinalizer(),) == step(CLOSED, ARRIVED, "1", held).actions
    [action] = step(CLOSED, ARRIVED, "1", replace(held, deleted_at=0.0)).actions
    assert isinstance(action, RetainDatabase)


def test_resource_without_a_database_changes_its_cluster_at_once() -> None:
    assert ("east", "", False) == summary(step(DOWN, None, "", replace(MOVING, database_id="")))


@pytest.mark.parametrize(
    ("found", "known_id", "reason"),
    [
        (DEPARTED, "a", Reason.DATABASE_MOVED),
        (DEPARTED, "", Reason.DATABASE_MOVED),
        (ARRIVED, "", Reason.MOVE_BLOCKED),
        (ARRIVED, "a", Reason.MOVE_BLOCKED),  # The target cluster is a clone of the source's.
        (replace(ARRIVED, origin=replace(ORIGIN, replaced="x")), "x", Reason.MOVE_BLOCKED),
    ],
)
def test_other_side_of_a_move_stays_closed(found: Contents, known_id: str, reason: Reason) -> None:
    database = replace(MOVING, cluster="east", database_id=known_id)

    assert ("east", known_id, False, reason) == summary(plan(database, observed(found, "1"), 0))


def test_replaced_database_stays_closed_until_it_is_renamed() -> None:
    def actions(name: str) -> tuple[object, ...]:
        database = Database("kept", "web", 1, replace(SPEC, name=name, keys=()))
        return plan(database, Observation(contents=contents("a", mode="Disabled")), 0).actions

    assert () == actions("shop_replaced_a")
    assert (SetMode("ReadWrite"),) == actions("shop_replaced_monday")


DECLARED = replace(SPEC, keys=(), schema=SchemaSpec(ConfigMapReference("files")))
SETTLED = replace(MOVING, spec=DECLARED, cluster="east")
CHANGED = SchemaDiff({"main.fsl": "function f() { 2 }"}, 7, "* Modifying function `f`")


@pytest.mark.parametrize(
    ("origin", "is_adopted"),
    [
        (Origin(source="a"), True),
        (Origin(source="x", replaced="a"), True),
        (Origin(source="x"), False),
    ],
)
def test_only_a_restore_of_this_database_is_adopted(origin: Origin, *, is_adopted: bool) -> None:
    planned = plan(SETTLED, Observation(contents=contents("b", origin=origin)), 0)

    assert ("b" if is_adopted else "a") == planned.database_id


def test_schema_is_held_after_a_restore_until_it_is_confirmed_or_matches() -> None:
    restored = contents("b", origin=Origin(source="a"), schema=CHANGED)
    first = plan(SETTLED, Observation(contents=restored), 0)
    assert first.consent is not None
    held = replace(SETTLED, database_id="b", is_schema_held=True, consent=first.consent)
    confirmed = replace(held, spec=replace(DECLARED, confirm=first.consent.code))
    matching = replace(restored, schema=replace(CHANGED, summary=""))

    assert ("east", "b", False, Reason.DATA_LOSS_NOT_CONFIRMED) == summary(first)
    assert first == plan(held, Observation(contents=restored), 0)
    assert plan(held, Observation(unavailable=DOWN), 0).is_schema_held
    assert (StageSchema(CHANGED.files, 7),) == (
        plan(confirmed, Observation(contents=restored), 0).actions
    )
    assert not plan(held, Observation(contents=matching), 0).is_schema_held
    again = replace(restored, id="c", origin=Origin(source="b"))
    assert () == plan(confirmed, Observation(contents=again), 0).actions
