"""Real responses have the generated Python types, and the server accepts values of those types.

`tests/integration/clients/test_generated_types.py` runs mypy and the TypeScript compiler.
"""

import re
from collections import defaultdict
from contextlib import suppress
from random import Random

import pytest

from faunadb.fql.codegen.interface import describe
from faunadb.fql.fsl.files import InvalidSchemaFiles
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.codegen.application import Application
from support.codegen.random_schemas import GLOBAL_NAMES, exercise
from support.effort import seeds
from support.fql import specification
from support.fql.engine_store import EngineStore
from support.fql.typed_library import ADMIN, SCHEMA, library
from support.fql.typed_programs import GRAMMAR, expression

KNOWN_LIMITS = re.compile(r'ttl: Time\("2001')  # a write whose `ttl` has passed


@pytest.mark.parametrize("seed", seeds(1, 4, 20))
def test_random_schema(seed: int) -> None:
    app, writes = exercise(seed)

    assert {"create", "update"} == {write.method for write in writes}
    assert app.functions.keys() == {exchange.name for exchange in app.exchanges}


def test_every_awkward_name_works_for_a_call_and_for_a_parameter() -> None:
    functions = [f"function {name}(...{name}) {{ {name}.length }}" for name in GLOBAL_NAMES]
    names = ", ".join(GLOBAL_NAMES)
    app = Application("\n".join(functions), f"query q({names}) {{ [{names}] }}")

    assert GLOBAL_NAMES == app.call("q", *GLOBAL_NAMES).data
    for count, name in enumerate(GLOBAL_NAMES):
        assert {"@int": str(count % 3)} == app.call(name, *[None] * (count % 3)).data, name
    assert app.functions["class_"] is app.module.class_
    assert app.functions["class"] is app.module.class__


@pytest.mark.parametrize("seed", seeds(1, 1, 12))
def test_random_programs(seed: int) -> None:
    rng = Random(seed)
    texts = [expression(rng, rng.choice(list(GRAMMAR)), 3, {}) for _ in range(100)]
    queries = "\n".join(f"query q{number}() {{ {text} }}" for number, text in enumerate(texts))
    app = Application(SCHEMA, queries, library(), ADMIN)

    for number in range(len(texts)):
        app.call(f"q{number}")

    assert sum(app.result_type(one.name) is not object for one in app.exchanges) > 60


@pytest.mark.extended
def test_cases_of_the_language() -> None:
    topics, known = defaultdict(list), 0
    for _, topic, case in specification.load():
        is_plain = case.query and case.role == "admin" and not (case.fails or case.values)
        if is_plain and not KNOWN_LIMITS.search(case.query):
            topics[tuple(topic.setup)].append(case.query)
    for setup, texts in topics.items():
        store = EngineStore(typechecked=False)
        for text in setup:
            store.data(text)
        files = store.schema(SchemaRequest("files", details=True))["data"]["contents"]
        queries = {}
        for number, text in enumerate(texts):
            query = f"query q{number}() {{\n{text}\n}}"
            with suppress(InvalidSchemaFiles):  # Many cases do not pass the type checker.
                describe(files, {"case.fql": query}, typecheck=False)
                queries[f"q{number}"] = query
        if queries:
            app = Application("\n".join(files.values()), "\n".join(queries.values()), store)
            for name in queries:
                with suppress(OverBudget):
                    known += not app.call(name).error and app.result_type(name) is not object

    assert known > 500
