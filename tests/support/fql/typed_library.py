"""A typechecked database for a lending library, whose schema uses every kind of definition."""

from typing import Any

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

ADMIN = "library:admin"
SCHEMA = """\
@alias(Patron)
collection Reader {
  name: String
  email: String?
  tier: "basic" | "plus" = "basic"
  address: { city: String, zip: String = "0", floor: Int? }
  compute loans: Set<Loan> = (reader => Loan.byReader(reader))
  compute latest: Loan? = (reader => Loan.byReader(reader).first())
  compute shout = (.name.toUpperCase())
  unique [.email]
  index byEmail { terms [.email] }
  index byTier { terms [.tier] values [.name] }
  index byCity { terms [.address.city] }
}

collection Book {
  title: String
  pages: Int
  rating: Double?
  tags: Array<String> = []
  format: { kind: "paper", grams: Int } | { kind: "audio", minutes: Int } | Null
  extra: { *: Any }?
  check hasPages (book => book.pages > 0)
  index byTag { terms [mva(.tags)] }
  index byLength { values [.pages, .title] }
  document_ttls false
}

collection Loan {
  reader: Ref<Reader>
  book: Ref<Book>
  due: Time = Time.now().add(14, "days")
  compute weight: Number = (loan => loan.book.pages * 2)
  index byReader { terms [.reader] values [desc(.due)] }
}

collection Note {
  text: String?
  *: Any
}

function lend(reader: Ref<Reader>, book: Ref<Book>): Loan {
  Loan.create({ reader: reader, book: book })
}

function total(...counts: Number): Number {
  counts.fold(0, (sum, count) => sum + count)
}

@alias(longest)
function thickest() {
  Book.byLength().last()
}

function countdown(n) {
  if (n <= 0) [] else countdown(n - 1).append(n)
}

function motto() {
  "a secret motto"
}

role member {
  membership Reader { predicate (reader => reader.tier == "plus") }
  privileges Loan {
    read { predicate (loan => loan.reader == Query.identity()!) }
    write { predicate ((before, after) => before.book == after.book) }
  }
  privileges lend {
    call { predicate ((reader, book) => reader == Query.identity()! && book.pages < 900) }
  }
  privileges total {
    call { predicate (args => args != null) }
  }
}

access provider campus {
  issuer "https://campus.example"
  jwks_uri "https://campus.example/keys"
  role member { predicate (jwt => jwt!.scope.includes("library") && thickest() != null) }
}
"""
_DOCUMENTS = """
let reader = Reader.create({ id: 1, name: "Ada", email: "a@example", address: { city: "Bern" } })
let book = Book.create({ id: 1, title: "Maps", pages: 90, rating: 4.5, tags: ["atlas"] })
Loan.create({ id: 1, reader: reader, book: book })
Note.create({ id: 1, text: "hello", mood: 3 })
"""


def push(store: EngineStore, text: str, action: str = "update", **options: Any) -> dict[str, Any]:
    """Send `text` as the library's `main.fsl`, and return the response."""
    return store.schema(SchemaRequest(action, (("main.fsl", text),), **options), ADMIN)


def library(*, typechecked: bool = True) -> EngineStore:
    """Return a store whose child database `library` has `SCHEMA` and documents with the ID 1."""
    store = EngineStore()
    store.data("Database.create({ name: 'library', typechecked: flag })", flag=typechecked)
    response = push(store, SCHEMA)
    assert response["status"] == 200, response["data"]["message"]
    store.data(_DOCUMENTS, ADMIN)
    return store
