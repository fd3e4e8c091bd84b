"""The checks that an import gives no access that was revoked, or that its source did not give."""

from collections.abc import Iterable, Iterator

from faunadb.fql.auth.access_providers import audience
from faunadb.fql.fsl.files import DefinitionKey, Definitions
from faunadb.fql.importing.messages import SchemaImport, Writer
from faunadb.fql.importing.receipts import RECEIPTS, put_receipt, receipt_id
from faunadb.fql.runtime.authorization import as_object_list
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import View
from faunadb.model.schema import CREDENTIALS, TOKENS, CollectionDefinition, SystemCollection

_HAS_HAD_LOGINS = receipt_id(CREDENTIALS, ["has had logins"], ())


def is_own_export(view: View, request: SchemaImport) -> bool:
    """Return whether the export is of this database. Older root databases share one audience."""
    return request.audience == audience(view) and bool(view.ancestors or view.audience_bits())


def is_first_import(rt: Runtime, request: SchemaImport, collections: Iterable[int]) -> bool:
    """Return whether the database was unused when the import began, and record that if so.

    Deleted documents leave no trace once their history has expired. The source of the export and
    `record_logins` still show the use then. The record lasts no longer than the receipts of the
    batches and than the IDs of their `collections`, which keep a deleted login deleted.
    """
    view = rt.view
    run_id = receipt_id(CREDENTIALS, ["first", request.run, *map(str, sorted(collections))], ())
    if view.get(RECEIPTS, run_id) is not None:
        return True
    is_empty = all(map(view.is_empty, (*rt.schema.collections, CREDENTIALS.id, TOKENS.id)))
    if not is_empty or view.get(RECEIPTS, _HAS_HAD_LOGINS) or is_own_export(view, request):
        return False
    put_receipt(view, CREDENTIALS, run_id, {})
    return True


def record_logins(view: View) -> None:
    """Record for good that the database has imported a credential."""
    if view.get(RECEIPTS, _HAS_HAD_LOGINS) is None:
        view.catalog.put_definition(RECEIPTS, _HAS_HAD_LOGINS, {"name": CREDENTIALS.name})


def granting_access(rt: Runtime, live: Definitions, wanted: Definitions) -> Iterator[DefinitionKey]:
    """Yield the new roles and access providers that apply to something the database already has.

    The keys that a parent holds for this database are not visible here. A role therefore counts
    not only for its members and holders, but also for its privileges.
    """
    new = sorted(wanted.keys() - live.keys())
    if roles := [key for key in new if key[0] == SystemCollection.ROLE]:
        assigned = set(_assigned_roles(rt, live))
        in_use = _resources_in_use(rt, wanted)
        for key in roles:
            entries = as_object_list(wanted[key]["membership"])
            entries += as_object_list(wanted[key]["privileges"])
            if key[1] in assigned or any(each["resource"] in in_use for each in entries):
                yield key
    if live:  # The issuer's JWTs for this database may still be valid.
        yield from (key for key in new if key[0] == SystemCollection.ACCESS_PROVIDER)


def _assigned_roles(rt: Runtime, live: Definitions) -> Iterator[object]:
    """Yield the names of the roles that keys, functions and access providers have."""
    for key in rt.view.scan(SystemCollection.KEY):
        rt.charge(READ_STEPS)
        if key.data.get("database") is None:
            yield key.data.get("role")
    for fields in live.values():
        yield fields.get("role")
        entries = fields.get("roles")
        for entry in entries if isinstance(entries, list) else [entries]:
            yield entry.get("role") if isinstance(entry, dict) else entry


def _resources_in_use(rt: Runtime, wanted: Definitions) -> set[str]:
    """Return the names of the existing functions, and of the resources that lead to documents.

    If a collection has had documents, a new function or a system collection may lead to them too.
    """
    names = rt.schema.names
    collections = {name: it for name, it in names.items() if isinstance(it, CollectionDefinition)}
    found = {name for name, coll in collections.items() if not rt.view.is_empty(coll.id)}
    if found:
        found.update(SYSTEM_BY_NAME)
        for (coll, name), fields in wanted.items():
            if coll == SystemCollection.FUNCTION:
                found |= {name, fields.get("alias") or name}
    return found | (names.keys() - collections.keys())


def presumed_writers(definitions: Definitions) -> dict[str, Writer]:
    """Return for each function the least trusted writer that the definitions allow."""
    has_writing_role = any(
        entry["resource"] == "Function"
        for fields in definitions.values()
        for entry in as_object_list(fields.get("privileges"))
    )
    names = (name for coll, name in definitions if coll == SystemCollection.FUNCTION)
    return dict.fromkeys(names, "user" if has_writing_role else "server")
