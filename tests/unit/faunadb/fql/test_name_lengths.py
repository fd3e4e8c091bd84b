"""Tests of the length limit at every place where a definition or a secret can hold a string."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from faunadb.fql.catalog.system_collections import DEFINITION_TYPES
from faunadb.fql.catalog.validate import ACTIONS
from faunadb.fql.runtime.authorization import SYSTEM_NAMES
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.limits import NAME_CHARACTERS_MAX
from support.fql.engine_store import EngineStore

LONG = "x" * 3000
CODE = "x => true"  # marks the strings that are not names, and may be long
TERM = {"field": ".a", "mva": False}
STATUS = {"status": "complete", "reason": "r"}
# These need not be valid, because lengths are checked first.
EXAMPLES: dict[str, dict[str, Any]] = {
    "Collection": {
        "name": "n",
        "alias": "n",
        "fields": {"n": {"signature": CODE, "default": CODE}},
        "computed_fields": {"n": {"body": CODE, "signature": CODE}},
        "wildcard": CODE,
        "migrations": [
            {"add": {"field": ".a"}},
            {"drop": {"field": ".a"}},
            {"backfill": {"field": ".a", "value": CODE}},
            {"move": {"field": ".a", "to": ".b"}},
            {"split": {"field": ".a", "to": [".b"]}},
            {"move_conflicts": {"into": ".a"}},
            {"move_wildcard": {"into": ".a"}},
            {"add_wildcard": {}},
        ],
        **dict.fromkeys(("history_days", "ttl_days", "document_ttls")),
        "indexes": {
            "body": {"terms": [TERM], "values": [{**TERM, "order": "asc"}], "queryable": True}
            | STATUS,
            "words": {"text": [{"field": ".a"}], "language": "n"},
            "totals": {"aggregates": [{"kind": "sum", "field": ".a"}]},
        },
        "constraints": [
            {"check": {"name": "n", "body": CODE}},
            {"unique": [".a"], **STATUS},
            {"unique": [TERM]},
        ],
    },
    "Function": {"name": "n", "alias": "n", "role": "n", "body": CODE, "signature": CODE},
    "Role": {
        "name": "n",
        "privileges": [{"resource": "n", "actions": dict.fromkeys(ACTIONS, CODE)}],
        "membership": {"resource": "n", "predicate": CODE},
    },
    "AccessProvider": {
        **dict.fromkeys(("name", "issuer", "jwks_uri", "audience"), "n"),
        "audiences": {"n": "n"},
        "roles": ["n", {"role": "n", "predicate": CODE}],
    },
    "Database": {
        "name": "n",
        "global_id": "n",
        "mode": "read_only",
        **dict.fromkeys(("mode_ts", "audience")),
        "restored": dict.fromkeys(
            ("operation", "ts", "source", "source_ts", "moved_at", "replaced")
        ),
        **dict.fromkeys(("typechecked", "protected", "priority")),
        "limits": dict.fromkeys(
            ("requests_per_second", "storage_bytes", "query_timeout_ms", "databases"), 1
        ),
    },
    "Key": {"role": "n", "database": "n", "ttl": None, "secret": "n"},
    "Token": {"document": "n", "ttl": None, "secret": "n"},
    "Credential": {"document": "n", "password": CODE},
}


def with_one_long_name(value: Any) -> Iterator[Any]:
    """Yield a copy of `value` for each of its keys and names, in which that one is too long."""
    if isinstance(value, str) and value != CODE:
        yield LONG
    elif isinstance(value, list):
        for at, item in enumerate(value):
            yield from ([*value[:at], new, *value[at + 1 :]] for new in with_one_long_name(item))
    elif isinstance(value, dict):
        yield {**value, LONG: 1}
        for key, item in value.items():
            yield from ({**value, key: new} for new in with_one_long_name(item))


@pytest.mark.parametrize("coll", DEFINITION_TYPES, ids=lambda coll: SYSTEM_NAMES[coll])
def test_every_name_in_a_definition_is_limited(coll: Any) -> None:
    store, kind = EngineStore(), SYSTEM_NAMES[coll]
    declared = set(re.findall(r"(\w+):", DEFINITION_TYPES[coll])) - {"data"}
    assert declared <= set(re.findall(r"'(\w+)':", repr(EXAMPLES[kind]))), "extend the example"

    for definition in with_one_long_name(EXAMPLES[kind]):
        response = str(store.query(f"{kind}.create(definition)", definition=definition))

        assert "has 3000 characters, and the limit is" in response, definition
        assert LONG not in response


@pytest.mark.parametrize("kind", ["Collection", "Role", "Database"])
def test_longest_name_is_accepted_and_cannot_be_extended(kind: str) -> None:
    store, name = EngineStore(), "n" * NAME_CHARACTERS_MAX
    store.data(f"{kind}.create({{name: name, data: {{text: long}}}})", name=name, long=LONG)

    response = store.query(f"{kind}.byName(name)!.update({{name: name + 'n'}})", name=name)

    assert "the limit is 255" in str(response)


def test_source_code_may_be_long() -> None:
    EngineStore().data("Function.create({name: 'f', body: body})", body=f"() => '{LONG}'")


@pytest.mark.parametrize("is_staged", [False, True])
@pytest.mark.parametrize(
    "file",
    [(f"{LONG}.fsl", "collection A {}"), ("main.fsl", f"collection {LONG} {{}}")],
    ids=["file", "definition"],
)
def test_names_in_a_schema_push_are_limited(file: tuple[str, str], *, is_staged: bool) -> None:
    response = EngineStore().schema(SchemaRequest("update", (file,), staged=is_staged))

    assert "the limit is 255" in str(response)
