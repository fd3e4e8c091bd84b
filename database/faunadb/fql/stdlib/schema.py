"""Built-in members of the system collections, of `Query` and of `FQL.Schema`.

The system collections are `Collection`, `Function`, `Role`, `Database`, `AccessProvider`, `Key`,
`Token` and `Credential`.

Note: a new collection or function becomes available as a global name only in the next query.
"""

from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace

from faunadb.errors import QueryError
from faunadb.fql.auth.password_state import PasswordAttempt, PasswordState, digest_of
from faunadb.fql.auth.passwords import WRONG_PASSWORDS_MAX, is_current, password_matches
from faunadb.fql.catalog import system_collections
from faunadb.fql.documents.identities import identity_exists
from faunadb.fql.executor.index_lookup import all_documents
from faunadb.fql.executor.member_access import global_value
from faunadb.fql.executor.sets import ArraySet, WhereSet, iterate
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.calls import set_predicate_holds
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import (
    DELETED_COLLECTION,
    SYSTEM_BY_NAME,
    find_definition,
    missing_cause,
    read,
    read_existing,
)
from faunadb.fql.runtime.errors import NotIndexable, invalid_argument, permission_denied
from faunadb.fql.runtime.registry import declare, getter, method
from faunadb.fql.runtime.state import READ, WRITE, Runtime
from faunadb.fql.runtime.values import (
    NAMED_COLLECTIONS,
    Collection,
    Doc,
    Module,
    SetValue,
    UserFunction,
)
from faunadb.model.codec import HashResult, PasswordCheck
from faunadb.model.schema import (
    CREDENTIALS,
    ROOT,
    TOKENS,
    CollectionDefinition,
    Document,
    SystemCollection,
    database_path,
)
from faunadb.model.values import Ref, Time, replace_surrogates


def _create(rt: Runtime, this: Module, data: dict[str, Any]) -> Doc:
    """Create a document in this system collection from `data` and return it.

    Collection.create({ name: "Review" }).name // => "Review"
    Function.create({ name: "double", body: "x => x * 2" }).body // => "x => x * 2"
    let privileges = [{ resource: "Book", actions: { read: true } }]
    Role.create({ name: "reader", privileges: privileges }).name
    // => "reader"
    Database.create({ name: "test", typechecked: true }).name // => "test"
    let url = "https://id.example.org/"
    AccessProvider.create({ name: "staff", issuer: url, jwks_uri: url + "keys" }).name
    // => "staff"
    Key.create({ role: "server-readonly" }).role // => "server-readonly"
    Token.create({ document: Author.byId("2") }).document.name // => "James Joyce"
    Credential.create({ document: Author.byId("2"), password: "dublin" }).verify("dublin")
    // => true
    """
    return system_collections.create(rt, SYSTEM_BY_NAME[this.name], data)


def _by_name(rt: Runtime, this: Module, name: str) -> Doc:
    """Return a reference to the definition called `name`, which may not exist.

    The name is resolved once. The reference follows a later rename, and a reference to a missing
    definition stays missing.

    Collection.byName("Review").exists() // => false
    Function.byName("withTax")?.signature // => "(price: Number) => Number"
    Role.byName("writer")?.membership // => [{ resource: "Author" }]
    Database.byName("staging").exists() // => true
    AccessProvider.byName("sso")?.issuer // => "https://login.example.com/"
    """
    name = replace_surrogates(name)
    doc = Doc(SYSTEM_BY_NAME[this.name], 0, rt.explicit_at, name=name, author=rt.context)
    if read(rt, doc) is None and missing_cause(rt, doc) == "not found":
        doc.id = -1
    return doc


def _by_id(rt: Runtime, this: Module, doc_id: int) -> Doc:
    """Return a reference to the document with this ID, which may not exist.

    Key.byId("1")?.role // => "server"
    Key("1")?.role // => "server"
    Token.byId("1")?.document?.name // => "Jane Austen"
    Token("2").exists() // => false
    Credential.byId("1")?.document?.name // => "Jane Austen"
    Credential("2").exists() // => false
    """
    return Doc(SYSTEM_BY_NAME[this.name], doc_id, rt.explicit_at, author=rt.context)


def _all(rt: Runtime, this: Module, *bounds: Any) -> SetValue:
    """Return the set of all documents in this system collection, optionally within a range.

    Collection.all().map(.name) // => { data: ["Author", "Book"] }
    Function.all().map(.name) // => { data: ["withTax"] }
    Role.all().map(.name) // => { data: ["writer"] }
    Database.all().map(.name) // => { data: ["staging"] }
    AccessProvider.all().map(.name) // => { data: ["sso"] }
    Key.all().map(.role) // => { data: ["server"] }
    Token.all().map(.document.name) // => { data: ["Jane Austen"] }
    Credential.all().map(.document.name) // => { data: ["Jane Austen"] }
    """
    return all_documents(rt, SYSTEM_BY_NAME[this.name], *bounds)


def _where(rt: Runtime, this: Module, predicate: Any) -> SetValue:
    """Return the set of documents in this system collection for which the predicate is true.

    Collection.where(.name.startsWith("B")).map(.name) // => { data: ["Book"] }
    Function.where(.body.includes("price")).map(.name) // => { data: ["withTax"] }
    Role.where(.membership != null).map(.name) // => { data: ["writer"] }
    Database.where(.name != "production").map(.name) // => { data: ["staging"] }
    AccessProvider.where(.issuer.includes("example.com")).map(.name) // => { data: ["sso"] }
    Key.where(.role == "admin").count() // => 0
    Token.where(.ttl == null).count() // => 1
    Credential.where(.document.name == "Jane Austen").count() // => 1
    """
    source = _all(rt, this)
    return WhereSet(source, predicate, rt.explicit_at, source.size)


def _first_where(rt: Runtime, this: Module, predicate: Any) -> Any:
    """Return the first document for which the predicate is true, or null.

    Collection.firstWhere(.name.startsWith("B"))?.name // => "Book"
    Function.firstWhere(.body.includes("price"))?.name // => "withTax"
    Role.firstWhere(.membership != null)?.name // => "writer"
    Database.firstWhere(.name == "production") // => null
    AccessProvider.firstWhere(.issuer.includes("example.com"))?.name // => "sso"
    Key.firstWhere(.data?.name == "backend")?.role // => "server"
    Token.firstWhere(.data?.name == "laptop")?.document?.name // => "Jane Austen"
    Credential.firstWhere(.document.name == "James Joyce") // => null
    """
    for item in iterate(rt, _all(rt, this)):
        if set_predicate_holds(rt, predicate, item, rt.explicit_at):
            return item
    return None


_PREDICATE = "(pred: ($doc => Boolean | Null))"
_ALL = ("() => Set<$doc>", "(range: { *: Any }) => Set<$doc>")

for _name, _number in SYSTEM_BY_NAME.items():
    if _name == "Credentials":
        continue
    method(_name, "create", "(data: Struct) => $doc", effect=WRITE)(_create)
    method(_name, "all", *_ALL, effect=READ)(_all)
    method(_name, "where", f"{_PREDICATE} => Set<$doc>", effect=READ)(_where)
    method(_name, "firstWhere", f"{_PREDICATE} => $doc | Null", effect=READ)(_first_where)
    if _number in NAMED_COLLECTIONS:
        method(_name, "byName", "(name: String) => NamedRef<$doc>", effect=READ)(_by_name)
    else:
        method(_name, "byId", "(id: ID) => Ref<$doc>", effect=READ)(_by_id)
        method(_name, "()", "(id: ID) => Ref<$doc>")(_by_id)

declare(
    "Definition#",
    "name",
    "String",
    """Return the name of the definition.

    Book.definition.name // => "Book"
    """,
)


@method("Collection", "()", "(collection: String) => Any")
def collection(rt: Runtime, this: Module, name: str) -> Any:
    """Return the user collection with the given name or alias.

    Collection("Book").all().count() // => 3
    """
    if rt.computing:
        raise NotIndexable("looks up a collection with `Collection()`. Store a reference instead.")
    found = rt.schema.names.get(name)
    value = None if found is None else global_value(rt, name)
    if isinstance(value, Collection):
        return value
    for definition in rt.schema.collections.values():  # A built-in shadows the name.
        if name in (definition.name, definition.alias):
            return Collection(definition.id, name)
    hints: tuple[str, ...] = ()
    if find_definition(rt, SystemCollection.COLLECTION, name) is not None:
        hints = ("A collection cannot be created and used in the same query.",)
    raise invalid_argument("collection", f"No such user collection `{name}`.", hints)


@method("Function", "()", "(function: String) => Any")
def function(rt: Runtime, this: Module, name: str) -> Any:
    """Return the user-defined function with the given name or alias.

    Function("withTax")(8) // => 10.0
    """
    if rt.computing:
        raise NotIndexable("looks up a function with `Function()`. Write its code in the field.")
    for definition in rt.schema.functions.values():
        if name in (definition.name, definition.alias):
            return UserFunction(definition, name, rt.context)
    hints: tuple[str, ...] = ()
    if find_definition(rt, SystemCollection.FUNCTION, name) is not None:
        hints = ("A function cannot be created and used in the same query.",)
    raise invalid_argument("function", f"No such user function `{name}`.", hints)


@getter("Collection", "Deleted", "Any", hidden=True)
def deleted(rt: Runtime, this: Module) -> Module:
    """Return the value that `coll` has in a reference whose collection was deleted."""
    return DELETED_COLLECTION


@method("FQL.Schema", "defForIdentifier", "(ident: String) => Any", effect=READ)
def def_for_identifier(rt: Runtime, this: Module, ident: str) -> Any:
    """Return the definition of the collection or function with this name or alias, or null.

    FQL.Schema.defForIdentifier("withTax") { coll, name } // => { coll: Function, name: "withTax" }
    """
    for coll in (SystemCollection.COLLECTION, SystemCollection.FUNCTION):
        for document in rt.view.scan(coll):
            rt.charge(1)
            if ident in (document.data.get("name"), document.data.get("alias")):
                return Doc(coll, document.id, name=str(document.data["name"]), author=rt.context)
    return None


# ---------------------------------------------------------------- tokens and credentials


declare(
    "Key#",
    "role",
    "String",
    """Return the role that the key grants.

    Key.byId("1")!.role // => "server"
    """,
)
declare(
    "Key#",
    "database",
    "String | Null",
    """Return the child database of the key, or null for this database.

    Key.create({ role: "admin", database: "staging" }).database // => "staging"
    """,
)
declare(
    "Token#",
    "document",
    "Any",
    """Return the identity document of the token.

    Token.byId("1")!.document.name // => "Jane Austen"
    """,
)
for _name in ("Key#", "Token#"):
    declare(
        _name,
        "secret",
        "String | Null",
        """Return the secret, which is available only in the query that creates it.

        Key.create({ role: "server" }).secret != null // => true
        Token.byId("1")!.secret // => null
        """,
    )
    declare(
        _name,
        "ttl",
        "Time | Null",
        """Return the expiry time, or null if there is none.

        Key.create({ role: "server", ttl: Time("2999-01-01T00:00:00Z") }).ttl
        // => Time("2999-01-01T00:00:00Z")
        Token.byId("1")!.ttl // => null
        """,
    )
    declare(
        _name,
        "data",
        "{ *: Any } | Null",
        """Return the user-defined metadata, or null.

        Key.byId("1")!.data // => { name: "backend" }
        Token.byId("1")!.data // => { name: "laptop" }
        """,
    )


def _secrets_by_document(
    rt: Runtime, secrets: CollectionDefinition, document: Doc
) -> Iterator[Doc]:
    """Yield the readable tokens or credentials of an identity document."""
    (index,) = secrets.indexes
    owner = Ref(document.coll, document.id)
    for entry in rt.view.scan_index(index, secrets.id, [owner], at=rt.at):
        rt.charge(READ_STEPS)
        doc = Doc(secrets.id, entry.id, rt.explicit_at, rt.context)
        if read(rt, doc) is not None:
            yield doc


@method("Token", "byDocument", "(document: Doc) => Set<Token>", effect=READ)
def tokens_by_document(rt: Runtime, this: Module, document: Doc) -> SetValue:
    """Return the set of tokens that belong to an identity document.

    Token.byDocument(Author.byId("1")).map(.data) // => { data: [{ name: "laptop" }] }
    """
    return ArraySet(list(_secrets_by_document(rt, TOKENS, document)))


@method("Credential", "byDocument", "(document: Doc) => Ref<Credential>", effect=READ)
def credential_by_document(rt: Runtime, this: Module, document: Doc) -> Doc:
    """Return a reference to the credential of an identity document, which may not exist.

    Credential.byDocument(Author.byId("1")).exists() // => true
    """
    found = _secrets_by_document(rt, CREDENTIALS, document)
    return next(found, Doc(SystemCollection.CREDENTIAL, -1, rt.explicit_at, rt.context))


@method("Credential#", "verify", "(secret: String) => Boolean", effect=READ)
def verify(rt: Runtime, this: Doc, secret: str) -> bool:
    """Return whether `secret` matches the password, or fail with `too_many_wrong_passwords`.

    Credential.byDocument(Author.byId("1"))!.verify("a wrong guess") // => false
    """
    document = read_existing(rt, this, "verify")
    return _check_password(rt, document, secret) and identity_exists(rt, document.data["document"])


def _check_password(rt: Runtime, credential: Document, password: str) -> bool:
    """Compare a password with a credential's hash, once in an evaluation, and record the result."""
    rt.require_rows("verify")
    state = rt.context.passwords or PasswordState()
    checks = state.checks
    system_collections.charge_digest(rt, password)
    digest = digest_of(credential.data.get("password_hash"), password)
    key = credential.id, digest
    if key not in checks:
        if sum(not check.matched for check in checks.values()) >= WRONG_PASSWORDS_MAX:
            raise QueryError(
                "invalid_request",
                f"A query cannot check another password after {WRONG_PASSWORDS_MAX} wrong ones. "
                "Use several queries.",
            )
        matched = _compare_with_approval(rt, state, credential, password, digest)
        checks[key] = PasswordCheck(database_path(rt.view.ancestors), credential.id, matched)
    return checks[key].matched


def _compare_with_approval(
    rt: Runtime, state: PasswordState, credential: Document, password: str, digest: bytes
) -> bool:
    """Return the outcome of a comparison once the leader has counted it (safety rule 45)."""
    stored = credential.data.get("password_hash")
    if not is_current(stored):
        state.end_speculation(None)  # Its cost differs, and a login must replace it in any case.
    if stored is None:  # There is no password to guess.
        system_collections.charge_hash(rt)
        return False
    ancestors = rt.view.ancestors
    account = digest_of(rt.schema.scope, credential.id, stored)
    attempt = PasswordAttempt(
        tenant=ancestors[0].id if ancestors else ROOT,
        account=account,
        fingerprint=digest_of(account, digest, state.request),
        is_speculative=state.is_speculative,
        database=database_path(ancestors),
        credential=credential.id,
    )
    matched = state.supplied_match(digest)
    if matched is None:
        state.approve(attempt)
        system_collections.charge_hash(rt)
        matched = password_matches(password, stored)
        state.end_speculation(HashResult(digest, matched))
    state.approve(replace(attempt, matched=matched))
    return matched


@method(
    "Credential#",
    "login",
    "(secret: String) => Token",
    "(secret: String, ttl: Time) => Token",
    effect=WRITE,
)
def login(rt: Runtime, this: Doc, secret: str, ttl: Time | None = None) -> Doc:
    """Check the password and create a token for the credential's document, expiring at `ttl`.

    let credential = Credential.byDocument(Author.byId("1"))!
    credential.login("pemberley", Time.now().add(1, "hour")).document.name
    // => "Jane Austen"
    """
    if this.at is not None:  # A past version may have a password that has been replaced.
        this = Doc(this.coll, this.id, author=this.author, cause=this.cause)
    if not verify(rt, this, secret):
        raise QueryError("invalid_secret", "Provided secret did not match.")
    credential = read_existing(rt, this, "login")
    owner = credential.data["document"]
    assert isinstance(owner, Ref)
    created = system_collections.create_token(rt, owner, ttl)
    system_collections.upgrade_password_hash(rt, credential, secret)
    return created


def _environment(rt: Runtime) -> Context:
    if rt.computing:
        raise NotIndexable("uses `Query`, which differs between queries. Store the value instead.")
    return rt.context


@method("Query", "identity", "() => { *: Any } | Null")
def identity(rt: Runtime, this: Module) -> Any:
    """Return the identity document of the caller's token, or null if there is none.

    // Run with the sample token.
    Query.identity()?.name
    // => "Jane Austen"
    """
    found = _environment(rt).identity
    return None if found is None else Doc(found.coll, found.id, author=rt.context)


@method("Query", "token", "() => Any")
def token(rt: Runtime, this: Module) -> Any:
    """Return the caller's token document or JWT payload, or null for a key.

    // Run with the sample token.
    Query.token()?.data
    // => { name: "laptop" }
    """
    found = _environment(rt).token
    if rt.context.payload is not None:
        return rt.context.payload
    return None if found is None else Doc(SystemCollection.TOKEN, found)


@method("Query", "isEnvTypechecked", "() => Boolean")
def is_env_typechecked(rt: Runtime, this: Module) -> bool:
    """Return whether type checking is enabled for the current database.

    Query.isEnvTypechecked() // => true
    """
    return _environment(rt).typechecked


@method("Query", "isEnvProtected", "() => Boolean")
def is_env_protected(rt: Runtime, this: Module) -> bool:
    """Return whether the current database is in protected mode, which needs the `admin` role.

    Query.isEnvProtected() // => false
    """
    if rt.context.role != "admin":
        raise permission_denied()
    return _environment(rt).protected
