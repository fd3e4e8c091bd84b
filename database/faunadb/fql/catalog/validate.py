"""What the type of a definition cannot say: its names, bodies and references.

Each check returns the failures that a client sees under `constraint_failures`; those of
collections are in `collectionchecks`.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.fql.auth.database_scope import DATABASES_DEEP_MAX
from faunadb.fql.catalog.validate_source import (
    lambda_failure,
    parse_failure,
    signature_failure,
    some,
)
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES, listed
from faunadb.fql.runtime.documents import by_name
from faunadb.fql.runtime.errors import Failure, unique_failure
from faunadb.fql.runtime.names import identifier_failure as identifier
from faunadb.fql.runtime.names import names_failures, role_failure
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.syntax.nodes import ShortLambda
from faunadb.fql.syntax.parser import parse_lambda, parse_type
from faunadb.model.schema import USER_COLLECTION_MIN, SystemCollection
from faunadb.model.values import Ref

Fields = dict[str, Any]
_ARITIES = {"read": (1,), "create": (1,), "delete": (1,), "history_read": (1,),
            "unrestricted_read": (1,), "write": (2, 3), "create_with_id": (1, 2),
            "history_write": (4,)}  # fmt: skip
ACTIONS = (*_ARITIES, "call")
_GIVERS = frozenset(("Key", "Role", "Database", "AccessProvider"))
_WRITES = ("create", "write", "create_with_id", "delete")
ROLES_MAX = 64  # for the documents of one collection


def check_function(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    found = [*names_failures(rt, "Function", data, old)]
    found += some(parse_failure(_parse_function, data["body"], ("body",), "*body*"))
    if "signature" in data:
        found += some(signature_failure(parse_type, data["signature"], ("signature",)))
    role = data.get("role")
    if role is not None:
        found += some(_known_role(rt, role))
        if role == "admin" and rt.context.role != "admin":
            verb = "create a function with admin permissions using the server role"
            if old is not None:
                verb = "grant a function admin permissions using the server role"
            found.append(((("role",),), f"Cannot {verb}."))
        elif rt.context.role != "admin" and _makes_rights(rt, role):
            text = f"Cannot give a function the role `{role}`, which may write keys or roles."
            found.append(((("role",),), text))
    return found


def _makes_rights(rt: Runtime, role: str) -> bool:
    """Return whether a role of one's own may do what only an admin may: give rights to others."""
    return any(
        privilege["resource"] in _GIVERS and any(map(privilege["actions"].get, _WRITES))
        for privilege in listed(rt.schema.roles.get(role, {}).get("privileges"))
    )


def _parse_function(text: str) -> None:
    body = parse_lambda(text)
    if isinstance(body, ShortLambda):
        problem = Diagnostic("Short form lambdas are not allowed here", body.span)
        raise InvalidQuery(problem)


def _known_role(rt: Runtime, role: str) -> Failure | None:
    if role in BUILT_IN_ROLES or by_name(rt, SystemCollection.ROLE, role) is not None:
        return None
    return ((("role",),), f"Field refers to an unknown role name `{role}`.")


def refuse_same_name(rt: Runtime, coll: int, data: Fields, old: Document | None) -> None:
    """Raise as a unique constraint does: roles, databases and providers have one on their name,
    providers also on their issuer."""
    other = by_name(rt, coll, data["name"])
    if other is not None and (old is None or other.id != old.id):
        raise unique_failure([("name",)])
    if coll == SystemCollection.ACCESS_PROVIDER:
        for provider in rt.view.scan(coll):
            rt.tick(1)
            same = provider.data.get("issuer") == data["issuer"]
            if same and (old is None or provider.id != old.id):
                raise unique_failure([("issuer",)])


def check_role(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    found = [*some(role_failure(data["name"]))]
    found += _too_many_roles(rt, data, old)
    for path, item in _each(data.get("privileges"), ("privileges",)):
        found += _privilege(item.get("actions", {}), (*path, "actions"))
    for path, item in _each(data.get("membership"), ("membership",)):
        if "predicate" in item:
            place = (*path, "predicate")
            found += some(lambda_failure(item["predicate"], (1,), place, "*predicate*"))
    return found


def _each(value: Any, path: tuple[str | int, ...]) -> Iterator[tuple[tuple[str | int, ...], Any]]:
    """Yield what may be one object or an array of them, with its place."""
    if isinstance(value, list):
        yield from (((*path, place), item) for place, item in enumerate(value))
    elif value is not None:
        yield path, value


def _too_many_roles(rt: Runtime, data: Fields, old: Document | None) -> Iterator[Failure]:
    """A request of an identity asks all roles of its collection: their number has a limit."""
    wanted = members_of(data)
    if not wanted:
        return
    counts = dict.fromkeys(wanted, 1)
    for other in rt.view.scan(SystemCollection.ROLE):
        rt.tick(1)
        if old is None or other.id != old.id:
            for resource in members_of(other.data) & wanted:
                counts[resource] += 1
    if max(counts.values()) > ROLES_MAX:
        text = f"The maximum number of roles per resource ({ROLES_MAX}) have been exceeded."
        yield (((),), text)


def members_of(data: Fields) -> set[str]:
    """Return the names of the collections whose documents may be members of a role."""
    names = (item.get("resource") for item in listed(data.get("membership")))
    return {name for name in names if isinstance(name, str)}


def _privilege(actions: Fields, path: tuple[str | int, ...]) -> Iterator[Failure]:
    for action, allowed in actions.items():
        if not isinstance(allowed, str):
            continue
        place, source = (*path, action), f"*{action}*"
        if action == "call":
            yield from some(parse_failure(parse_lambda, allowed, place, source))
        else:
            yield from some(lambda_failure(allowed, _ARITIES[action], place, source))


def check_access_provider(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    found = [*some(identifier(data["name"], ("name",)))]
    found += _provider_roles(data.get("roles"))
    if not data["jwks_uri"].lower().startswith("https://"):
        found.append(((("jwks_uri",),), f"`{data['jwks_uri']}` must be a valid https URI."))
    return found


def _provider_roles(roles: Any) -> Iterator[Failure]:
    """A list names each role once, and none that is built in; one alone is judged with the whole
    schema (`wholeschema`)."""
    seen = set()
    for path, item in _each(roles, ("roles",)):
        role = item if isinstance(item, str) else item["role"]
        if isinstance(roles, list) and role in seen:
            text = f"The role `{role}` is present more than once, there can only be one entry"
            yield ((("roles",),), f"{text} per role.")
        if isinstance(roles, list) and role in BUILT_IN_ROLES:
            yield ((("roles",),), f"Builtin role `{role}` not allowed.")
        seen.add(role)
        if not isinstance(item, str):
            place = (*path, "predicate")
            yield from some(lambda_failure(item["predicate"], (1,), place, "*predicate*"))


def check_database(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    found = some(identifier(data["name"], ("name",)))
    if old is None and len(rt.view.above) >= DATABASES_DEEP_MAX:
        return [*found, ((), f"Databases nest {DATABASES_DEEP_MAX} deep at most.")]
    return [*found]


def check_key(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    found: list[Failure] = []
    database = data.get("database")
    if database is None:
        found += some(_known_role(rt, data["role"]))
    elif by_name(rt, SystemCollection.DATABASE, database) is None:
        text = f"Field refers to an unknown database name `{database}`."
        found.append(((("database",),), text))
    return found


def check_secret_owner(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    owner = data["document"]
    if isinstance(owner, Ref) and owner.coll >= USER_COLLECTION_MIN:
        return []
    return [((("document",),), "Expected document from a user-defined collection.")]
