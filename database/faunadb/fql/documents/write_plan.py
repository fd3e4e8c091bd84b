"""The field checks, defaults and check constraints of a collection, prepared for its writes.

A plan is valid for one schema version of one database. It holds code only, so every write still
evaluates its defaults and constraints.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from faunadb.cache import MEMO, code_bytes, memoized, text_bytes
from faunadb.fql.documents.field_checks import Check, compile_check
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Lambda, LambdaCode
from faunadb.fql.syntax.nodes import Type, TypeObject
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import CollectionDefinition


@dataclass(slots=True)
class StoredCode:
    """FQL text that is compiled when it is first needed. `source` names it in error messages."""

    text: str
    source: str
    _compiled: Lambda | None = None

    def compiled(self, compile_text: Callable[[str, str], LambdaCode]) -> Lambda:
        if self._compiled is None:
            self._compiled = Lambda(compile_text(self.text, self.source), [])
        return self._compiled


class Default(NamedTuple):
    """The default of the field `name`, if any. `nested` is None unless its type is an object."""

    name: str
    code: StoredCode | None
    nested: tuple[Default, ...] | None


@dataclass(frozen=True, slots=True)
class WritePlan:
    """The prepared code by name. The wildcard is None if undefined fields are not allowed."""

    types: dict[str, Type]
    checks: dict[str, Check]
    wildcard: Type | None
    wildcard_check: Check | None
    defaults: tuple[Default, ...]
    constraints: tuple[tuple[str, StoredCode], ...]


def write_plan(rt: Runtime, definition: CollectionDefinition) -> WritePlan:
    """Return the plan of a collection of `rt.schema`, with caching between queries."""
    key = definition.cache_key
    plan: WritePlan | None = rt.write_plans.get(key) or MEMO.get(key)
    if plan is None:
        plan = _prepare(rt, definition)
        size_bytes = _size_bytes(definition)
        if size_bytes < MEMO.bytes_max // 16:  # A larger plan would evict too many other entries.
            MEMO.put(key, plan, size_bytes)
    rt.write_plans[key] = plan
    return plan


@memoized(code_bytes)
def parsed_type(text: str) -> Type:
    """Parse a field's type, with caching. It was validated when the definition was written."""
    return parse_schema_type(text)


def _prepare(rt: Runtime, definition: CollectionDefinition) -> WritePlan:
    def compile_type(text: str) -> tuple[Type, Check]:
        rt.compiler.check(text)
        parsed = parsed_type(text)
        return parsed, compile_check(parsed, rt.schema)

    types: dict[str, Type] = {}
    checks: dict[str, Check] = {}
    defaults: list[Default] = []
    for field in definition.fields:
        name = field.name
        types[name], checks[name] = compile_type(field.signature)
        defaults += _default(name, types[name], field.default, f"*field:{definition.name}:{name}*")
    wildcard, check = compile_type(definition.wildcard) if definition.wildcard else (None, None)
    constraints = tuple(
        (one.name, StoredCode(one.body, f"*check_constraint:{one.name}*"))
        for one in definition.checks
    )
    return WritePlan(types, checks, wildcard, check, tuple(defaults), constraints)


def _default(name: str, field_type: Type, text: str | None, source: str) -> Iterator[Default]:
    """Yield the `Default` of a field, unless an absent field stays absent."""
    code = None if text is None else StoredCode(text, source)
    if isinstance(field_type, TypeObject):
        nested: list[Default] = []
        for field in field_type.fields:
            inner = None if field.default is None else unparse(field.default)
            nested += _default(field.key, field.type, inner, f"*field:{field.key}*")
        yield Default(name, code, tuple(nested))
    elif code is not None:
        yield Default(name, code, None)


def _size_bytes(definition: CollectionDefinition) -> int:
    """Estimate the memory of a plan once all of its code is compiled."""
    size_bytes = code_bytes(definition.wildcard or "")
    for field in definition.fields:
        size_bytes += text_bytes(definition.name, field.name) + code_bytes(field.signature)
        size_bytes += code_bytes(field.default) if field.default else 0
    for check in definition.checks:
        size_bytes += text_bytes(check.name) + code_bytes(check.body)
    return size_bytes
