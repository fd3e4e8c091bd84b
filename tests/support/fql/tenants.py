"""A database of notes that belong to users, with the usual ways to confine a user to its own."""

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

ME = "Query.identity()"
# The read predicates of the roles of `User(1)`. Each kind accepts the same twelve notes.
ROLES = {
    "owner": [f"n => n.owner == {ME}"],
    "short lambda": [f".owner == {ME} && .status != 'gone'"],
    "owner's ID": [f"n => n.owner!.id == {ME}!.id"],
    "stored ID": [f"n => n.ownerId == {ME}!.id"],
    "tenant": [f"n => {{ let me = {ME}!; me.isAdmin || n.org == me.org }}"],
    "function": ["n => if (myOrg() == null) false else n.org == myOrg()"],
    "list in the identity": [f"n => {ME}!.teams.includes(n.team)"],
    "list in the note": [f"n => n.members.includes({ME})"],
    "set": [f"n => Member.byUser({ME}).map(.team).includes(n.team)"],
    "several roles": [f"n => n.owner == {ME} && n.rank < 6", f"n => {ME}!.teams.includes(n.team)"],
}
SCHEMA = """
collection User {}
collection Member { index byUser { terms [.user] } }
collection Note {
  unique [.email]
  index byStatus { terms [.status] }
  index byOwner { terms [.owner] }
  index byOwnerId { terms [.ownerId] }
  index byOrgStatus { terms [.org, .status]; values [desc(.rank)] }
  index byTeam { terms [.team]; values [.title] }
  index byMember { terms [mva(.members)] }
  index byStatusRank { terms [.status]; values [.rank] }
  index byRank { values [.rank] }
  index search { text [.body] }
  index ofOwner { terms [.owner]; text [.body] }
}
function myOrg() { Query.identity()!.org }
"""
QUERIES = [
    f"{source}.map(.rank).{read}"
    for source, read in [
        ("Note.all()", "toArray()"),
        ("Note.all({ from: 3 }).reverse()", "first()"),
        ("Note.all()", "distinct().count()"),
        ("Note.all().order(desc(.rank))", "take(3).toArray()"),
        ("Note.all().order(.title)", "paginate(20)"),
        ("Note.all()", "max()"),
        ("Note.where(.rank == 5)", "count()"),
        ("Note.byStatusRank('open', { from: 5 })", "toArray()"),
        ("Note.where(.owner == User(2) || .rank > 5)", "count()"),
        ("Note.where(.owner == Query.identity())", "count()"),
        ("Note.where(.title.startsWith('t1'))", "count()"),
        ("Note.byRank({ from: 5 }).reverse()", "toArray()"),
        ("Note.byOwner(Query.identity())", "count()"),
        ("Note.search('pin2', { prefix: true })", "count()"),
        ("Note.search('invoice pin1')", "toArray()"),
        ("Note.ofOwner('invoice')", "toArray()"),
        ("Note.search('\"invoice pin2\" pin1', { anyWord: true })", "toArray()"),
        ("Note.ofOwner('\"invoice pin2\" pin1', { anyWord: true })", "toArray()"),
        ("Note.ofOwner(User(2), 'pin2', { prefix: true })", "count()"),
    ]
]
# Lookups of exact terms that the notes of `User(2)` have, and the field that each one names first.
EXACT_LOOKUPS = {
    "Note.where(.status == 'open').count()": "status",
    "Note.where(.email == 'e2-101').count()": "email",
    "Note.byStatus('open').map(.rank).toArray()": "status",
    "Note.byOwner(User(2)).count()": "owner",
    "Note.where(.owner == User(2)).count()": "owner",
    "Note.byOwnerId('2').count()": "ownerId",
    "Note.byOrgStatus('o2', 'open').count()": "org",
    "Note.byTeam('a2').count()": "team",
    "Note.where(n => ['a1', 'a2'].includes(n.team)).count()": "team",
    "Note.byMember(User(2)).count()": "members",
    "Note.where(.members.includes(User(2))).count()": "members",
}
_CREATE = """Set.sequence(first, first + count).forEach(n => Note.create({
  id: n, owner: User(user), ownerId: "#{user}", org: "o#{user}", members: [User(user)],
  team: ["a", "b"][n % 2] + "#{user}", email: "e#{user}-#{n}", status: ["open", "done"][n % 2],
  rank: n % 12, title: "t#{n}", body: "invoice pin#{user}" }))"""


def database(role: str, others: int) -> tuple[EngineStore, str]:
    """Return a store with `others` notes of another user, and the secret of `User(1)`."""
    roles = [
        f"role r{n} {{ membership User\nprivileges Note {{ read {{ predicate ({text}) }} }} }}"
        for n, text in enumerate(ROLES[role])
    ]
    store = EngineStore(typechecked=False)
    response = store.schema(SchemaRequest("update", (("main.fsl", "\n".join([SCHEMA, *roles])),)))
    assert 200 == response["status"], response
    assert "that it cannot read" not in str(response["data"])
    secret = store.data("""
        User.create({ id: 1, org: 'o1', teams: ['a1', 'b1'], isAdmin: false })
        User.create({ id: 2 })
        Member.create({ id: 1, user: User(1), team: 'a1' })
        Member.create({ id: 2, user: User(1), team: 'b1' })
        Token.create({ id: 1, document: User(1) }).secret""")
    store.data(_CREATE, user=1, first=1, count=12)
    for first in range(100, 100 + others, 1000):
        store.data(_CREATE, user=2, first=first, count=min(others, 1000))
    return store, secret
