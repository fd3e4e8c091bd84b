"""Every built-in has an example that passes type checking and has the outcome that it shows."""

import json
import re

import pytest

from faunadb.fql.runtime.registry import DECLARATIONS
from faunadb.fql.schema_api.endpoints import SchemaRequest
from generate_references import MARKER, REFERENCE, fql_examples
from support.fql.engine_store import EngineStore

ADMIN = "shop:admin"
AS_TOKEN = "// Run with the sample token.\n"
BUILT_INS = [
    (owner, name)
    for owner, members in DECLARATIONS.items()
    for name, member in members.items()
    if not member.hidden
]


class SampleDatabase:
    """A typechecked database with the schema and the data from the top of the reference."""

    def __init__(self) -> None:
        introduction = (REFERENCE / "fql-functions.md").read_text().partition(MARKER)[0]
        schema, data, document = re.findall(r"```\w+\n(.*?)```", introduction, re.DOTALL)
        self._store = EngineStore()
        self._store.data("Database.create({ name: 'shop', typechecked: true })")
        pushed = self._store.schema(SchemaRequest("update", (("main.fsl", schema),)), ADMIN)
        assert 200 == pushed["status"], pushed
        self._token = self._store.data(data, ADMIN, typecheck=True)
        batch = [{"action": "documents", "collection": "Author", "key": ""}, json.loads(document)]
        self._store.import_request("\n".join(map(json.dumps, batch)).encode(), ADMIN)

    def outcome(self, query: str) -> str:
        """Run a query without committing it, and return its outcome as one line of comments."""
        who = self._token if query.startswith(AS_TOKEN) else ADMIN
        response = self._store.query(
            query, who, commit=False, form="decorated", typecheck=True, hints=False
        )
        data, summary = response["data"], response["summary"]
        if response["status"] != 200:
            return one_line(f"// error {data['code']}: {data.get('abort', summary)}")
        logged = f" // summary: {summary.splitlines()[0]}" if summary else ""
        return one_line(f"// => {data}{logged}")


def one_line(text: str) -> str:
    """Join the lines of a value in FQL notation, without changing its strings."""
    return re.sub(r"\n *", " ", re.sub(r"(?<=\[)\n *|\n *(?=\])", "", text))


@pytest.fixture(name="database", scope="module")
def _database() -> SampleDatabase:
    return SampleDatabase()


@pytest.mark.sampled(20)
@pytest.mark.parametrize(("owner", "name"), BUILT_INS)
def test_built_in_has_examples_with_their_real_outcomes(
    database: SampleDatabase, owner: str, name: str
) -> None:
    examples = fql_examples(owner, name)

    assert examples, "end the docstring with a paragraph such as `Math.abs(-3) // => 3`"
    for query, shown in examples:
        assert one_line(shown) == database.outcome(query), query
