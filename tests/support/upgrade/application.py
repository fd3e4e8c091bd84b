"""A small application whose schema, indexes, token and cursor must outlast an upgrade.

Its checks use the official driver without retries, so each session stays with one member.
"""

import json
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from fauna_client import Client
from support.e2e.sessions import DriverSession

REPEATS = 600  # A member has 512 reader slots.
# The last three have characters that Unicode 15 and 16 added, with a decomposition or a lower case.
_WORDS = ("Running printers", "Straße", "İstanbul", "CAFÉ", "\U0001e030b", "\ua7cbx", "\U00010d50y")
_WORD_LIST = json.dumps(_WORDS, ensure_ascii=False)
_SET_UP = (
    """Collection.create({ name: "Word",
      computed_fields: { lower: { body: "word => word.text.toLowerCase()" } },
      indexes: {
        sorted: { values: [{ field: ".text" }, { field: ".lower" }] },
        search: { text: [{ field: ".text" }] } } })""",
    f"{_WORD_LIST}.forEach(text => Word.create({{ text: text }}))",
    """Collection.create({ name: "User", indexes: {
      byEmail: { terms: [{ field: ".email" }] },
      byCity: { terms: [{ field: ".city" }], values: [{ field: ".age" }] } } })
    Collection.create({ name: "Todo", indexes: { byOwner: { terms: [{ field: ".owner" }] } } })""",
    """Role.create({ name: "owner", membership: { resource: "User" }, privileges: {
      resource: "Todo", actions: { read: "todo => todo.owner == Query.identity()", write: true } }
    })""",
    """Set.sequence(0, 200).forEach(n => Todo.create({
      id: ID(n), edits: 0, owner: User.create({ email: "u#{n}", city: "c#{n % 10}", age: n })
    }))""",
)
# The planner chooses an index for each of these queries.
PLANNED_QUERIES = {
    'User.where(.email == "u7").first()!.age': 7,
    'User.firstWhere(.email == "u7")!.age': 7,
    'User.where(.email == "u7").map(.age).paginate().data': [7],
    'User.where(.city == "c7").take(3).toArray().map(.city)': ["c7"] * 3,
    'User.where(.email == "u7").first()!.update({ seen: true }).age': 7,
}
PLANNED_BY_ROLE = "Todo.all().toArray().map(.id)"
_CURSOR = 'User.where(.city == "c7").order(.age).map(.age).paginate(2).after'
_READ_WORD_INDEXES = f"""[
  Word.sorted().map(word => [word.text, word.lower]).toArray(),
  {_WORD_LIST}.concat(["run", "cafe", "\u0430b", "\u0264x"]).map(text => Word.search(text).count())
]"""
# An entry stays behind if the member derives another key than the one that wrote it.
_REPLACE_WORDS = """Word.all().toArray().forEach(word => {
  Word.create({ text: word.text })
  word.delete()
})"""
_EDIT = 'let todo = Todo.byId("7")!\ntodo.update({ edits: todo.edits + 1 }).edits'


class Application:
    """Users and their to-do items, which the constructor creates through `endpoint`."""

    def __init__(self, endpoint: str, secret: str, ca_file: str | None = None) -> None:
        self._secret, self._ca_file, self._edits = secret, ca_file, 0
        login = 'Token.create({ document: User.byEmail("u7").first()! }).secret'
        with Client(endpoint, secret=secret, ca_file=ca_file, query_timeout=60) as client:
            results: list[Any] = [client.query(text) for text in (*_SET_UP, login, _CURSOR)]
        self._token, self._cursor = results[-2:]
        [self._words] = self._run(endpoint, secret, [_READ_WORD_INDEXES])
        assert len(_WORDS) == len(self._words[0])

    def check(self, endpoint: str) -> None:
        """Write as a user, and use the cursor and the index entries of the previous endpoint."""
        self._edits += 1
        assert [self._edits] == self._run(endpoint, self._token, [_EDIT])
        resume = f'Set.paginate("{self._cursor}").data'
        page, self._cursor = self._run(endpoint, self._secret, [resume, _CURSOR])
        assert [27, 37] == page
        queries = [_READ_WORD_INDEXES, _REPLACE_WORDS, _READ_WORD_INDEXES]
        assert [self._words, None, self._words] == self._run(endpoint, self._secret, queries)

    def repeat_planned_queries(self, endpoint: str) -> None:
        """Run each planned query often enough to stop a member that leaks its reader slot."""
        for text, answer in PLANNED_QUERIES.items():
            assert [answer] * REPEATS == self._run(endpoint, self._secret, [text] * REPEATS), text
        assert [["7"]] * REPEATS == self._run(endpoint, self._token, [PLANNED_BY_ROLE] * REPEATS)

    def _run(self, endpoint: str, secret: str, queries: Sequence[str]) -> list[Any]:
        with closing(DriverSession([endpoint], secret, self._ca_file)) as session:
            return [session.run(text)[0] for text in queries]
