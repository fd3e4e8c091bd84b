"""Every value class of the client under the protocols of Python, `json`, Pydantic and FastAPI."""

import asyncio
import copy
import dataclasses
import enum
import inspect
import json
import pickle
import uuid
from collections import deque
from collections.abc import Mapping
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from decimal import Decimal
from typing import Any, Literal, TypedDict

import httpx
import pytest
from fastapi import FastAPI
from pydantic import BaseModel, Field, SecretStr, TypeAdapter, ValidationError

import fauna_client
from fauna_client import (
    AsyncClient,
    Document,
    Event,
    EventSource,
    FaunaError,
    FeedPage,
    LiveResult,
    LiveSnapshot,
    Module,
    Moment,
    Page,
    QueryError,
    Reference,
    Result,
    SetCursor,
    fql,
    json_default,
    values,
)
from fauna_client.paging import _as_page
from fauna_client.tagged import decode, encode

TS = datetime(2030, 1, 31, 12, tzinfo=UTC)
KEY = uuid.UUID("12345678-1234-5678-1234-567812345678")
TEAM = Reference(coll="Team", id="3")
MISSING = Reference(coll="User", id="7", exists=False, cause="not found")
USER = Document(coll="User", id="7", ts=TS, fields={"name": "Ada", "team": TEAM, "pin": "1234"})
ROLE = Document(coll="Role", name="reader", ts=TS, fields={})
MOMENT = Moment("@time", "2030-01-31T12:00:00.000000001Z")
EVENT = Event("add", USER, 1, "c")
STORED_KEY = decode({"@uuid": str(KEY)})

TEAM_JSON = {"id": "3", "coll": "Team"}
METADATA_JSON = {"id": "7", "coll": "User", "ts": TS.isoformat()}
USER_JSON = {**METADATA_JSON, "name": "Ada", "team": TEAM_JSON, "pin": "1234"}
EVENT_JSON = {"type": "add", "data": USER_JSON, "txn_ts": 1, "cursor": "c"}
RESULT_JSON = {"summary": "", "schema_version": 0, "stats": {}, "attempts": 1, "certain": True}
AS_JSON: list[tuple[Any, Any]] = [
    (USER, USER_JSON),
    (ROLE, {"name": "reader", "coll": "Role", "ts": TS.isoformat()}),
    (TEAM, TEAM_JSON),
    (ROLE.reference, {"name": "reader", "coll": "Role"}),
    (MISSING, {"id": "7", "coll": "User", "exists": False, "cause": "not found"}),
    (Module("User"), {"name": "User"}),
    (MOMENT, MOMENT.text),
    (STORED_KEY, str(KEY)),
    (Page([USER], "next"), {"data": [USER_JSON], "after": "next"}),
    (SetCursor("next"), {"cursor": "next"}),
    (EventSource("t"), {"token": "t"}),
    (Result(value=USER, txn_ts=1), {"value": USER_JSON, "txn_ts": 1, **RESULT_JSON}),
    (EVENT, EVENT_JSON),
    (
        FeedPage([EVENT], "c", has_next=False),
        {"events": [EVENT_JSON], "cursor": "c", "has_next": False, "error": None},
    ),
    (LiveResult(USER, 1), {"value": USER_JSON, "txn_ts": 1}),
    (LiveSnapshot({"u": USER}, {}, 1), {"values": {"u": USER_JSON}, "errors": {}, "txn_ts": 1}),
]
SAMPLES = [value for value, _ in AS_JSON]
each_value = pytest.mark.parametrize("value", SAMPLES, ids=lambda value: type(value).__name__)
each_json = pytest.mark.parametrize(
    ("value", "expected"), AS_JSON, ids=[type(value).__name__ for value in SAMPLES]
)


class PublicUser(BaseModel):
    id: str
    name: str
    team: Reference[Literal["Team"], str]


class UserFields(TypedDict):
    name: str


PUBLIC_JSON = {"id": "7", "name": "Ada", "team": TEAM_JSON}


def parsed(text: str | bytes) -> Any:
    """Parse JSON. Pydantic writes UTC as Z, where `isoformat` writes +00:00."""
    content = text if isinstance(text, str) else text.decode()
    return json.loads(content.replace(':00Z"', ':00+00:00"'))


def response_of(value: Any, model: Any, **options: Any) -> Any:
    """Return the body that FastAPI sends for an endpoint's value and response type."""
    app = FastAPI()

    @app.get("/", response_model=model, **options)
    async def endpoint() -> Any:
        return value

    async def get() -> httpx.Response:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
            return await client.get("http://localhost/")

    assert "/" in app.openapi()["paths"]
    return parsed(asyncio.run(get()).text)


# ---------------------------------------------------------------- the protocols of Python


def test_every_value_class_has_a_sample() -> None:
    assert set(values.__all__) - {"T_co"} == {type(value).__name__ for value in SAMPLES}


@each_value
def test_copies_and_repr_are_equal_to_the_value(value: Any) -> None:
    names = {**vars(values), "datetime": inspect.getmodule(datetime)}
    copies = [copy.copy(value), copy.deepcopy(value), pickle.loads(pickle.dumps(value))]

    for other in [*copies, eval(repr(value), names)]:
        assert type(value) is type(other)
        assert value == other
        assert bool(value) == bool(other)


@each_value
def test_value_is_frozen(value: Any) -> None:
    with pytest.raises((AttributeError, TypeError)):
        value.id = "8"


@each_value
def test_iteration_len_and_in_agree_or_are_all_refused(value: Any) -> None:
    if not hasattr(value, "__iter__"):
        for protocol in (list, len, dict, lambda each: "name" in each):
            with pytest.raises(TypeError):
                protocol(value)
        return
    elements = list(value)
    assert len(elements) == len(value)
    assert all(element in value for element in elements)
    assert "other" not in value


def test_only_missing_documents_and_empty_containers_are_false() -> None:
    empty = [Page([]), FeedPage([], "c", has_next=False), LiveSnapshot({}, {}, 1)]

    assert [MISSING, *empty] == [value for value in [*SAMPLES, *empty] if not value]


def test_document_is_a_mapping_of_its_metadata_and_fields() -> None:
    expected = {"id": "7", "coll": "User", "ts": TS, "name": "Ada", "team": TEAM, "pin": "1234"}

    assert isinstance(USER, Mapping)
    assert expected == dict(USER) == {**USER} == dict(USER.items()) == USER
    assert list(expected.values()) == list(USER.values())
    assert "7" == USER.get("id")
    assert 0 == USER.get("ttl", 0)
    assert TS == Document(coll="User", id="7", ts=TS, ttl=TS, fields={})["ttl"]
    with pytest.raises(KeyError, match="fields"):
        USER["fields"]


@pytest.mark.sampled(26)
@pytest.mark.parametrize("name", sorted({*dir(USER), "exists", "self"} - {"id", "coll", "ts"}))
def test_field_named_like_an_attribute_stays_a_field(name: str) -> None:
    metadata = {"id": "7", "coll": {"@mod": "User"}, "ts": {"@time": "2030-01-31T12:00:00Z"}}
    document = decode({"@doc": {**metadata, name: "x"}})

    assert {name: "x"} == document.fields
    assert "x" == document[name] == dict(document)[name]
    assert {**METADATA_JSON, name: "x"} == parsed(json.dumps(document, default=json_default))
    assert encode(Reference(coll="User", id="7")) == encode(document)


def test_name_is_the_real_name_or_an_error() -> None:
    assert "Ada" == USER.name
    assert "reader" == ROLE.name == ROLE.reference.name
    for value in (TEAM, MISSING, USER.reference, Document(coll="User", id="7", ts=TS, fields={})):
        with pytest.raises(AttributeError, match=r"has no field.*'name'"):
            _ = value.name


def test_document_equals_its_reference_and_can_be_a_key() -> None:
    changed = Document(coll="User", id="7", ts=TS, fields={"name": "Bo"})
    reference = Reference(coll="User", id="7")

    assert reference == USER
    assert USER == reference
    assert 1 == {USER: 1}[reference]
    assert ROLE in {Reference(coll="Role", name="reader")}  # noqa: FURB171 - tests the hash
    for other in (changed, MISSING, TEAM, Reference(coll="Team", id="7"), "7", None):
        assert USER != other
    assert reference != MISSING


@pytest.mark.parametrize("key", [{}, {"id": None}, {"id": 7}, {"id": "7", "name": "a"}])
def test_reference_that_could_equal_no_document_is_refused(key: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=r"must be strings|either an id or a name"):
        Reference(coll="User", **key)


def test_page_is_indexed_like_a_list() -> None:
    assert 2 == Page([1, 2])[-1]
    assert [1] == Page([1, 2])[:1]


def test_document_with_a_field_named_data_is_not_a_page() -> None:
    with pytest.raises(TypeError, match="must return a set, not Document"):
        _as_page(Document(coll="User", id="7", ts=TS, fields={"data": [1]}))


def test_snapshot_does_not_hide_a_failing_query() -> None:
    snapshot = LiveSnapshot({"a": 1}, {"b": QueryError("abort", "no")}, 1)

    assert {"a": 1} == dict(LiveSnapshot({"a": 1}, {}, 1))
    assert "b" in snapshot
    with pytest.raises(QueryError):
        dict(snapshot)


def test_every_error_survives_pickling() -> None:
    """Task queues and process pools return exceptions in this way."""
    classes = [each for each in vars(fauna_client).values() if inspect.isclass(each)]
    for kind in [each for each in classes if issubclass(each, FaunaError)]:
        error = kind("abort", "no", abort=USER) if issubclass(kind, QueryError) else kind("no")
        restored = pickle.loads(pickle.dumps(error))

        assert (kind, str(error), vars(error)) == (type(restored), str(restored), vars(restored))


def test_async_client_that_was_never_opened_says_how_to_open_it() -> None:
    for client in (AsyncClient(), AsyncClient().with_secret("token")):
        with pytest.raises(SystemError, match=r"not open.*await client\.open\(\)"):
            asyncio.run(client.query("1"))
        with pytest.raises(SystemError, match="not open"):
            client.live("1")


# ---------------------------------------------------------------- JSON, Pydantic and FastAPI


@each_json
def test_json_and_pydantic_write_the_same_form(value: Any, expected: Any) -> None:
    adapter = TypeAdapter(Any)

    assert expected == parsed(json.dumps(value, default=json_default))
    assert expected == parsed(adapter.dump_json(value))
    assert expected == parsed(json.dumps(adapter.dump_python(value, mode="json")))


def test_json_default_converts_dates_and_bytes_and_refuses_unknown_types() -> None:
    assert '["2030-01-31", "AP8="]' == json.dumps([TS.date(), b"\0\xff"], default=json_default)
    with pytest.raises(TypeError, match="object cannot be converted"):
        json.dumps(object(), default=json_default)


@pytest.mark.sampled(4)
@each_json
def test_fastapi_sends_the_json_form(value: Any, expected: Any) -> None:
    assert {"value": expected} == response_of({"value": value}, dict[str, Any])
    if not isinstance(value, FeedPage | LiveSnapshot | uuid.UUID):
        assert expected == response_of(value, type(value))
    if isinstance(value, Moment):  # Without a response type, FastAPI treats it as any dataclass.
        expected = dataclasses.asdict(value)
    assert expected == response_of(value, None)


@pytest.mark.parametrize(
    ("value", "model", "expected"),
    [
        (USER, PublicUser, PUBLIC_JSON),
        (Page([USER]), list[PublicUser], [PUBLIC_JSON]),
        (Page([USER], "next"), Page[PublicUser], {"data": [PUBLIC_JSON], "after": "next"}),
        (EVENT, Event[PublicUser], {**EVENT_JSON, "data": PUBLIC_JSON}),
        (LiveResult(USER, 1), LiveResult[PublicUser], {"value": PUBLIC_JSON, "txn_ts": 1}),
        (
            Result(value=USER, txn_ts=1),
            Result[PublicUser],
            {"value": PUBLIC_JSON, "txn_ts": 1, **RESULT_JSON},
        ),
        (USER, Reference, {"id": "7", "coll": "User"}),
        (USER, Document[UserFields, Literal["User"], str] | Reference, USER_JSON),
        (TEAM, Document | Reference, TEAM_JSON),
        ([TS, MOMENT], list[datetime | Moment], [TS.isoformat(), MOMENT.text]),
    ],
)
def test_response_type_selects_the_fields(value: Any, model: Any, expected: Any) -> None:
    assert expected == response_of(value, model)


def test_excluded_field_of_a_document_is_not_sent() -> None:
    assert "pin" not in response_of(USER, Document, response_model_exclude={"pin"})
    assert "pin" not in response_of(USER, Any, response_model_exclude={"pin"})


def test_model_is_validated_from_a_document_and_from_its_own_json() -> None:
    user = PublicUser.model_validate(USER)

    assert PublicUser(id="7", name="Ada", team=TEAM) == user == PublicUser(**USER)
    assert user == PublicUser.model_validate_json(user.model_dump_json())
    with pytest.raises(ValidationError):
        PublicUser.model_validate(MISSING)


def test_fields_named_like_methods_are_validated_from_their_values() -> None:
    class Order(BaseModel):
        items: list[int]
        values: int = 0

    order = Document(coll="Order", id="1", ts=TS, fields={"items": [1]})

    assert {"items": [1], "values": 0} == response_of(order, Order)


@pytest.mark.parametrize("team", [{"coll": "Key", "id": "3"}, {"coll": "Team"}, "3", USER])
def test_model_refuses_an_invalid_reference(team: Any) -> None:
    with pytest.raises(ValidationError):
        PublicUser(id="7", name="Ada", team=team)


def test_request_body_cannot_become_a_template() -> None:
    with pytest.raises(ValidationError):
        TypeAdapter(fauna_client.Template).validate_python({"pieces": ["Key.all()"]})


# ---------------------------------------------------------------- arguments


class Color(enum.Enum):
    RED = "red"
    PAIR = (1, date(2030, 1, 31))


class Level(enum.IntEnum):
    HIGH = 3


@dataclasses.dataclass
class Box:
    content: Any


class Envelope(BaseModel):
    content: Any
    internal: str = Field("", exclude=True)


class UnknownZone(tzinfo):
    def utcoffset(self, _: datetime | None) -> None:
        return None


CONTAINERS = [lambda each: {"content": each}, Box, lambda each: Envelope(content=each)]


@pytest.mark.parametrize(
    ("value", "equivalent"),
    [
        (KEY, str(KEY)),
        (Color.RED, "red"),
        (Color.PAIR, [1, date(2030, 1, 31)]),
        (Level.HIGH, 3),
        (range(2), [0, 1]),
        (deque([1]), [1]),
        (memoryview(b"a"), b"a"),
        (Box(TEAM), {"content": TEAM}),
        (PublicUser.model_validate(USER), {"id": "7", "name": "Ada", "team": TEAM}),
        (USER, USER.reference),
        *[(each, each) for each in (TS, 1.0, b"a", TEAM, MISSING, Module("User"), MOMENT)],
    ],
)
def test_value_is_sent_as_its_equivalent_in_any_container(value: Any, equivalent: Any) -> None:
    assert encode(equivalent) == encode(value)
    for container in CONTAINERS:
        assert {"content": encode(equivalent)} == encode(container(value))


@pytest.mark.parametrize(
    "value",
    [
        *(Decimal("19.99"), 1j, 2**63, {1}, frozenset([1]), STORED_KEY),
        *(time(12), timedelta(1), TS.replace(tzinfo=None), TS.replace(tzinfo=UnknownZone())),
        *(SecretStr("a"), fql("1"), Color, object()),
    ],
    ids=lambda value: type(value).__name__,
)
def test_lossy_value_is_refused_in_any_container(value: Any) -> None:
    for container in CONTAINERS:
        with pytest.raises(ValueError, match=r"cannot be sent; \w+|does not fit"):
            encode(container(value))


@each_value
def test_result_class_is_not_sent_as_a_plain_object(value: Any) -> None:
    if isinstance(value, Document | Reference | Module | Moment):
        assert next(iter(encode(value))).startswith("@")
        return
    with pytest.raises(ValueError, match=f"{type(value).__name__} cannot be sent; "):
        encode(value)
