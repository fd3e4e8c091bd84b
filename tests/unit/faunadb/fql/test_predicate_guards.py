"""Tests that a null or a failing read predicate hides its documents, with and without an index."""

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

INDEXES = """
  index byMember { terms [mva(.members)] }
  index byTeam { terms [.team] }
  index byTeamAndLevel { terms [.team]; values [.level] }
"""
READS = [
    "Note.all().map(.id).toArray()",
    "Note.where(.level != -1).map(.id).toArray()",
    "Note.all().order(.level).map(.id).toArray()",
]


@pytest.fixture(params=["", INDEXES], ids=["scan", "index"])
def indexes(request):
    return request.param


def notes(indexes, predicate, data):
    """Return a database whose keys with the role `reader` and whose users share one predicate."""
    schema = f"""
    collection User {{}}
    collection Team {{}}
    collection Note {{ {indexes} }}
    role reader {{
      membership User
      privileges Note {{ read {{ predicate ({predicate}) }} }}
    }}
    """
    store = EngineStore()
    pushed = store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    assert 200 == pushed["status"], pushed
    store.data(data)
    return store


@pytest.mark.parametrize("read", READS)
def test_deleted_member_does_not_match_a_caller_without_an_identity(indexes, read):
    data = """
    Note.create({ id: 1, members: [User.create({ id: 1 })] })
    Note.create({ id: 2, members: [User.create({ id: 2 })] })
    User(2)!.delete()
    null
    """
    store = notes(indexes, "note => note.members.includes(Query.identity())", data)

    assert ["1"] == store.data(read, "@doc/User/1")
    assert [] == store.data(read, "@role/reader")


@pytest.mark.parametrize("read", READS)
def test_deleted_team_of_a_user_does_not_match_a_note_without_a_team(indexes, read):
    data = """
    User.create({ id: 1, teams: [Team.create({ id: 1 }), Team.create({ id: 2 })] })
    Note.create({ id: 1, team: Team(1) })
    Note.create({ id: 2 })
    Team(2)!.delete()
    null
    """
    store = notes(indexes, "note => Query.identity()!.teams.includes(note.team)", data)

    assert ["1"] == store.data(read, "@doc/User/1")


@pytest.mark.sampled(6)
@pytest.mark.parametrize("read", [*READS, 'Note.where(.team == "red").map(.id).toArray()'])
@pytest.mark.parametrize(
    "predicate",
    [
        "note => 6 / note.level > 0 && note.team == Query.identity()!.team!",
        "note => 6 / note.level < 0 || note.team == Query.identity()!.team!",
        "note => if (note.level == 0) abort(0) else note.team == Query.identity()!.team!",
    ],
)
def test_document_for_which_the_predicate_fails_is_hidden(indexes, predicate, read):
    data = """
    User.create({ id: 1, team: "red" })
    Note.create({ id: 1, team: "red", level: 1 })
    Note.create({ id: 2, team: "red", level: 0 })
    Note.create({ id: 3, team: "blue", level: 1 })
    null
    """
    store = notes(indexes, predicate, data)

    assert ["1"] == store.data(read, "@doc/User/1")
    assert 1 == store.data("Note.all().count()", "@doc/User/1")
