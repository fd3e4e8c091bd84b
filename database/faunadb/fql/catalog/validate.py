"""Validation of functions, roles, access providers, databases, keys, tokens and credentials.

These checks cover what the type of a definition cannot express: names, function bodies and
references. Each `check_*` function takes the new fields and the previous document (None on
creation) and returns the `constraint_failures` for the client, worded as in Fauna wherever Fauna
has the same rule. Collections are checked in `validate_collection`.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.errors import ConstraintFailure
from faunadb.fql.auth.access_providers import AUDIENCE, audience_database
from faunadb.fql.auth.database_scope import DATABASE_DEPTH_MAX
from faunadb.fql.catalog.validate_source import (
    lambda_failure,
    non_null,
    parse_failure,
    parse_new_lambda,
    signature_failure,
)
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES, as_object_list
from faunadb.fql.runtime.documents import find_definition
from faunadb.fql.runtime.errors import unique_failure
from faunadb.fql.runtime.names import identifier_failure as identifier
from faunadb.fql.runtime.names import is_accepted_as_is, names_failures, role_failure
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.syntax.nodes import ShortLambda
from faunadb.fql.syntax.parser import parse_type
from faunadb.model.limits import DATABASE_COUNT, limits_on_path
from faunadb.model.schema import USER_COLLECTION_MIN, SystemCollection
from faunadb.model.values import Ref

Fields = dict[str, Any]
_ARITIES = {"read": (1,), "create": (1,), "delete": (1,), "history_read": (1,),
            "unrestricted_read": (1,), "write": (2, 3), "create_with_id": (1, 2),
            "history_write": (4,)}  # fmt: skip
ACTIONS = (*_ARITIES, "call")
_ACCESS_CONTROL_COLLECTIONS = frozenset(("Key", "Role", "Database", "AccessProvider"))
_WRITE_ACTIONS = ("create", "write", "create_with_id", "delete")
ROLES_MAX = 64  # Roles whose membership names the same collection.


def check_function(rt: Runtime, data: Fields, old: Document | None) -> list[ConstraintFailure]:
    failures = [*names_failures(rt, "Function", data, old)]
    failures += non_null(parse_failure(_parse_function, data["body"], ("body",), "*body*"))
    if "signature" in data:
        failures += non_null(signature_failure(parse_type, data["signature"], ("signature",)))
    role = data.get("role")
    if role is not None:
        if rt.context.role != "admin":  # The checks below need the role's privileges.
            failures += reference_failures(rt, data)
        if role == "admin" and rt.context.role != "admin":
            verb = "create a function with admin permissions using the server role"
            if old is not None:
                verb = "grant a function admin permissions using the server role"
            failures.append(((("role",),), f"Cannot {verb}."))
        elif rt.context.role != "admin" and _can_grant_privileges(rt, role):
            text = (
                f"Cannot give a function the role `{role}`, because that role can write keys, "
                "roles, databases or access providers. Use an admin secret."
            )
            failures.append(((("role",),), text))
        elif not rt.context.role and role not in (*rt.context.roles, "client"):
            text = (
                f"Cannot give a function the role `{role}`, because the caller does not have that "
                "role. Use an admin or server secret."
            )
            failures.append(((("role",),), text))
    return failures


def check_collection_code(rt: Runtime, data: Fields, before: Fields) -> list[ConstraintFailure]:
    """Reject code that a user-defined role adds to a collection, as it runs with other roles."""
    if rt.context.role:
        return []
    code = _collection_code(data)
    old_code = _collection_code(before)
    text = "Only an admin or server secret can add or change computed fields and check constraints."
    return [
        (((field,),), text)
        for field, items in code.items()
        if any(item not in old_code[field] for item in items)
    ]


def _collection_code(data: Fields) -> dict[str, list[Any]]:
    return {
        "computed_fields": list(data.get("computed_fields", {}).items()),
        "constraints": [item for item in data.get("constraints", ()) if "check" in item],
    }


def _can_grant_privileges(rt: Runtime, role: str) -> bool:
    """Return whether a user-defined role can grant access, which normally only admins can."""
    written = find_definition(rt, SystemCollection.ROLE, role)  # It may be new.
    versions = (rt.schema.roles.get(role, {}), {} if written is None else written.data)
    return any(
        privilege["resource"] in _ACCESS_CONTROL_COLLECTIONS
        and any(map(privilege.get("actions", {}).get, _WRITE_ACTIONS))
        for version in versions
        for privilege in as_object_list(version.get("privileges"))
    )


def _parse_function(text: str) -> None:
    body = parse_new_lambda(text)
    if isinstance(body, ShortLambda):
        problem = Diagnostic("Short form lambdas are not allowed here", body.span)
        raise InvalidQuery(problem)


def reference_failures(rt: Runtime, data: Fields) -> list[ConstraintFailure]:
    """Return a failure if the role or database that a function or key names does not exist.

    The role of a key for a child database is defined in that database, and is not checked.
    """
    field = "role" if data.get("database") is None else "database"
    name = data.get(field)
    if name is None or (field == "role" and name in BUILT_IN_ROLES):
        return []
    coll = SystemCollection.ROLE if field == "role" else SystemCollection.DATABASE
    if find_definition(rt, coll, name) is not None:
        return []
    return [(((field,),), f"Field refers to an unknown {field} name `{name}`.")]


def check_unique_name(rt: Runtime, coll: int, data: Fields, old: Document | None) -> None:
    """Raise a unique constraint failure if the name, or an access provider's issuer, is in use."""
    other = find_definition(rt, coll, data["name"])
    if other is not None and (old is None or other.id != old.id):
        raise unique_failure([("name",)])
    if coll == SystemCollection.ACCESS_PROVIDER:
        for provider in rt.view.scan(coll):
            rt.charge(1)
            same = provider.data.get("issuer") == data["issuer"]
            if same and (old is None or provider.id != old.id):
                raise unique_failure([("issuer",)])


def check_role(rt: Runtime, data: Fields, old: Document | None) -> list[ConstraintFailure]:
    name = data["name"]
    is_accepted = is_accepted_as_is(rt, name, old) and name not in BUILT_IN_ROLES
    failures = [] if is_accepted else [*non_null(role_failure(name))]
    failures += _role_limit_failures(rt, data, old)
    for path, item in _items_with_paths(data.get("privileges"), ("privileges",)):
        failures += _privilege_failures(item.get("actions", {}), (*path, "actions"))
    for path, item in _items_with_paths(data.get("membership"), ("membership",)):
        if "predicate" in item:
            item_path = (*path, "predicate")
            failures += non_null(lambda_failure(item["predicate"], (1,), item_path, "*predicate*"))
    return failures


def _items_with_paths(
    value: Any, path: tuple[str | int, ...]
) -> Iterator[tuple[tuple[str | int, ...], Any]]:
    """Yield (path, item) for a field that holds either one item or an array of items."""
    if isinstance(value, list):
        yield from (((*path, position), item) for position, item in enumerate(value))
    elif value is not None:
        yield path, value


def _role_limit_failures(
    rt: Runtime, data: Fields, old: Document | None
) -> Iterator[ConstraintFailure]:
    """Enforce `ROLES_MAX`, because every request by an identity evaluates all of these roles."""
    collections = membership_collections(data)
    if not collections:
        return
    counts = dict.fromkeys(collections, 1)
    for other in rt.view.scan(SystemCollection.ROLE):
        rt.charge(1)
        if old is None or other.id != old.id:
            for resource in membership_collections(other.data) & collections:
                counts[resource] += 1
    if max(counts.values()) > ROLES_MAX:
        text = (
            f"The maximum number of roles per resource ({ROLES_MAX}) have been exceeded. Merge or "
            "delete roles whose membership names this collection."
        )
        yield (((),), text)


def membership_collections(data: Fields) -> set[str]:
    """Return the names of the collections whose documents can be members of a role."""
    names = (item.get("resource") for item in as_object_list(data.get("membership")))
    return {name for name in names if isinstance(name, str)}


def _privilege_failures(
    actions: Fields, path: tuple[str | int, ...]
) -> Iterator[ConstraintFailure]:
    for action, allowed in actions.items():
        if not isinstance(allowed, str):
            continue
        item_path = (*path, action)
        source = f"*{action}*"
        if action == "call":
            yield from non_null(parse_failure(parse_new_lambda, allowed, item_path, source))
        else:
            yield from non_null(lambda_failure(allowed, _ARITIES[action], item_path, source))


def check_access_provider(
    rt: Runtime, data: Fields, old: Document | None
) -> list[ConstraintFailure]:
    is_accepted = is_accepted_as_is(rt, data["name"], old)
    failures = [] if is_accepted else [*non_null(identifier(data["name"], ("name",)))]
    is_changed = old is None or old.data.get("roles") != data.get("roles")
    failures += _provider_role_failures(data.get("roles"), is_changed=is_changed)
    if not data["jwks_uri"].lower().startswith("https://"):
        failures.append(((("jwks_uri",),), f"`{data['jwks_uri']}` must be a valid https URI."))
    bound = data.get("audiences") or {}
    if bound and rt.view.ancestors:
        text = "Only the root database can bind audiences. Ask its administrator to do so."
        failures.append(((("audiences",),), text))
    elif any(key.startswith(AUDIENCE) or audience_database(bound[key]) is None for key in bound):
        text = (
            "Map each audience of the issuer to the `audience` of the access provider that should "
            f"accept it, which starts with {AUDIENCE}."
        )
        failures.append(((("audiences",),), text))
    return failures


def _provider_role_failures(roles: Any, *, is_changed: bool) -> Iterator[ConstraintFailure]:
    """Check the roles of an access provider. An array may not repeat a role or hold a built-in one.

    A single built-in role outside an array is rejected later, by `validate_schema`. An unchanged
    array may repeat a role, because renaming a role can cause that.
    """
    seen = set()
    for path, item in _items_with_paths(roles, ("roles",)):
        role = item if isinstance(item, str) else item["role"]
        if is_changed and role in seen:
            text = f"The role `{role}` is present more than once, there can only be one entry"
            yield ((("roles",),), f"{text} per role.")
        if isinstance(roles, list) and role in BUILT_IN_ROLES:
            yield ((("roles",),), f"Builtin role `{role}` not allowed.")
        seen.add(role)
        if not isinstance(item, str):
            item_path = (*path, "predicate")
            yield from non_null(lambda_failure(item["predicate"], (1,), item_path, "*predicate*"))


def check_database(rt: Runtime, data: Fields, old: Document | None) -> list[ConstraintFailure]:
    failures = [*non_null(identifier(data["name"], ("name",)))]
    failures += [
        (
            (("limits", name),),
            f"The limit must be at least 1, but is {value}. Use null for no limit.",
        )
        for name, value in (data.get("limits") or {}).items()
        if value is not None and value < 1
    ]
    if old is None and len(rt.view.ancestors) >= DATABASE_DEPTH_MAX:
        text = (
            f"Cannot create a database more than {DATABASE_DEPTH_MAX} levels below the root. "
            "Create it in a database that is closer to the root."
        )
        return [*failures, ((), text)]
    return [*failures, *(_database_count_failures(rt) if old is None else ())]


def _database_count_failures(rt: Runtime) -> Iterator[ConstraintFailure]:
    """Yield a failure if this database or an ancestor may have no further descendant."""
    for number, limit in limits_on_path(rt.view.ancestors, DATABASE_COUNT):
        for count, _ in enumerate(rt.view.descendants(number), start=1):
            rt.charge(1)
            if count >= limit:
                text = (
                    f"The limit of {limit} databases, including their child databases, has been "
                    "reached. Delete a database, or ask an administrator to raise "
                    f"`limits.{DATABASE_COUNT}`."
                )
                yield (), text
                return


def check_secret_owner(rt: Runtime, data: Fields, old: Document | None) -> list[ConstraintFailure]:
    if data.get("password") == "":
        return [((("password",),), "The password must not be empty.")]
    owner = data["document"]
    if isinstance(owner, Ref) and owner.coll >= USER_COLLECTION_MIN:
        return []
    return [((("document",),), "Expected document from a user-defined collection.")]
