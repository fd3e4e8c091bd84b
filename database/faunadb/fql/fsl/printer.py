"""Printing of definitions as FSL, the inverse of `to_definition`.

The output is canonical: equivalent definitions print the same text, however they were written. The
bodies of functions, predicates and computed fields keep their source text.

Note: FQL accepts a path without its leading dot, and a single item in place of a one-element array.
Both forms print identically.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.fql.fsl.to_definition import Fields, path_text, split_path
from faunadb.fql.runtime.authorization import as_object_list
from faunadb.fql.runtime.names import is_identifier
from faunadb.fql.syntax.nodes import Block, Lambda, TypeFunction
from faunadb.fql.syntax.parser import parse_expression, parse_lambda, parse_schema_type, parse_type
from faunadb.fql.syntax.unparse import quote, unparse
from faunadb.model.schema import SystemCollection
from faunadb.model.values import LONG_MAX


def print_definition(coll: int, fields: Fields) -> str:
    """Return the FSL item for a document of the system collection `coll`, without a final
    newline.
    """
    if coll == SystemCollection.COLLECTION:
        return _collection(fields)
    if coll == SystemCollection.FUNCTION:
        return _function(fields)
    if coll == SystemCollection.ROLE:
        return _role(fields)
    return _access_provider(fields)


def _members(fields: Fields) -> Iterator[str]:
    """Yield the text of each member of a collection, in the same order as Fauna's output."""
    for name, field in (fields.get("fields") or {}).items():
        yield _field(name, field)
    for name, field in (fields.get("computed_fields") or {}).items():
        yield _computed(name, field)
    if fields.get("wildcard") is not None:
        yield f"*: {_type(fields['wildcard'])}"
    for name, index in (fields.get("indexes") or {}).items():
        yield _index(name, index)
    yield from map(_constraint, sorted(fields.get("constraints") or [], key=_is_check))
    days = fields.get("history_days", 0)
    if days != 0:
        yield f"history_days {LONG_MAX if days is None else days}"
    for name in ("ttl_days", "document_ttls"):
        if fields.get(name) is not None:
            yield f"{name} {str(fields[name]).lower()}"
    if fields.get("migrations"):
        steps = "".join(f"  {_migration(step)}\n" for step in fields["migrations"])
        yield f"migrations {{\n{steps}}}"


def _is_check(constraint: Fields) -> bool:
    return "check" in constraint


def _collection(fields: Fields) -> str:
    body = "".join(f"{_indented(member)}\n" for member in _members(fields))
    return f"{_alias(fields)}collection {name_text(fields['name'])} {{\n{body}}}"


def _migration(step: Fields) -> str:
    ((kind, parts),) = step.items()
    source = parts.get("field", parts.get("into"))
    text = kind if source is None else f"{kind} {path_text(split_path(source))}"
    if "value" in parts:
        return f"{text} = {parts['value']}"
    if "to" in parts:
        targets = [path_text(split_path(path)) for path in _list(parts["to"])]
        return f"{text} -> {', '.join(targets)}"
    return text


def _alias(fields: Fields) -> str:
    return f"@alias({fields['alias']})\n" if fields.get("alias") else ""


def _indented(text: str) -> str:
    return "\n".join(f"  {line}" if line else "" for line in text.split("\n"))


def name_text(name: str) -> str:
    """Return a name as FSL writes it, in quotes unless it is an identifier."""
    return name if is_identifier(name) else f"'{name}'"


def _field(name: str, field: Fields) -> str:
    default = ""
    if field.get("default") is not None:
        default = f" = {unparse(parse_expression(field['default']))}"
    return f"{name_text(name)}: {_type(field['signature'])}{default}"


def _type(text: str) -> str:
    return unparse(parse_schema_type(text))


def _computed(name: str, field: Fields) -> str:
    signature = f": {_type(field['signature'])}" if field.get("signature") is not None else ""
    return f"compute {name_text(name)}{signature} = {field['body']}"


def _index(name: str, index: Fields) -> str:
    lines = [
        f"{keyword} {print_index_paths(index[keyword])}"
        for keyword in ("terms", "values")
        if index.get(keyword)
    ]
    body = "".join(f"  {line}\n" for line in lines)
    return f"index {name} {{\n{body}}}"


def print_index_paths(items: list[Any]) -> str:
    """Return the terms or values of an index as an FSL array."""
    return f"[{', '.join(map(_indexed, items))}]"


def _indexed(item: Any) -> str:
    field = {"field": item} if isinstance(item, str) else item
    text = path_text(split_path(field["field"]))
    if field.get("mva"):
        text = f"mva({text})"
    return f"desc({text})" if field.get("order") == "desc" else text


def _constraint(item: Fields) -> str:
    if _is_check(item):
        return f"check {item['check']['name']} {_in_parentheses(item['check']['body'])}"
    return f"unique {print_index_paths(item['unique'])}"


def _in_parentheses(body: str) -> str:
    """Parenthesize a lambda for a check or predicate. A short lambda already has parentheses."""
    return f"({body})" if isinstance(parse_lambda(body), Lambda) else body


def _function(fields: Fields) -> str:
    role = f"@role({name_text(fields['role'])})\n" if fields.get("role") else ""
    code = parse_lambda(fields["body"])
    names, variadic, body = ["value"], None, f"{{\n  {fields['body']}(value)\n}}"
    if isinstance(code, Lambda):
        start, end = code.body.span
        body = fields["body"][start:end]
        if not isinstance(code.body, Block):
            body = f"{{\n{_indented(body)}\n}}"
        names = [parameter.name for parameter in code.parameters]
        variadic = None if code.variadic is None else code.variadic.name
    head = _signature(names, variadic, fields.get("signature"))
    return f"{_alias(fields)}{role}function {fields['name']}{head} {body}"


def _signature(names: list[str], variadic: str | None, signature: str | None) -> str:
    types: list[str] = [""] * len(names)
    rest = result = ""
    if signature is not None:
        node = parse_type(signature)
        if isinstance(node, TypeFunction):
            types = [f": {unparse(parameter.type)}" for parameter in node.parameters]
            if node.variadic is not None:
                rest = f": {unparse(node.variadic.type)}"
            result = f": {unparse(node.result)}"
    arguments = [f"{name}{kind}" for name, kind in zip(names, types, strict=False)]
    if variadic is not None:
        arguments.append(f"...{variadic}{rest}")
    return f"({', '.join(arguments)}){result}"


def role_members(fields: Fields) -> dict[str, str]:
    """Return the FSL text of each `privileges` and `membership` entry of a role, by label."""
    members = {}
    for item in as_object_list(fields.get("privileges")):
        lines = [
            action
            if allowed is True
            else f"{action} {{\n  predicate {_in_parentheses(allowed)}\n}}"
            for action, allowed in (item.get("actions") or {}).items()
            if allowed
        ]
        body = "".join(f"{_indented(line)}\n" for line in lines)
        resource = name_text(item["resource"])
        members[f"privileges `{item['resource']}`"] = f"privileges {resource} {{\n{body}}}"
    for item in as_object_list(fields.get("membership")):
        members[f"membership `{item['resource']}`"] = _member("membership", "resource", item)
    return members


def _member(keyword: str, key: str, item: Fields) -> str:
    head = f"{keyword} {name_text(item[key])}"
    if item.get("predicate") is None:
        return head
    return f"{head} {{\n  predicate {_in_parentheses(item['predicate'])}\n}}"


def _role(fields: Fields) -> str:
    body = "".join(f"{_indented(member)}\n" for member in role_members(fields).values())
    return f"role {name_text(fields['name'])} {{\n{body}}}"


def _access_provider(fields: Fields) -> str:
    lines = [f"issuer {quote(fields['issuer'])}", f"jwks_uri {quote(fields['jwks_uri'])}"]
    lines += [_member("role", "role", item) for item in provider_roles(fields)]
    body = "".join(f"{_indented(line)}\n" for line in lines)
    return f"access provider {name_text(fields['name'])} {{\n{body}}}"


def provider_roles(fields: Fields) -> list[Any]:
    """Return the roles of an access provider, each normalized to an object with a `role` key."""
    roles = _list(fields.get("roles") or [])
    return [{"role": one} if isinstance(one, str) else one for one in roles]


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
