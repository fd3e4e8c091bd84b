"""The parser for type expressions in `let x: T`, field definitions and function signatures.

    type    := operand (("|" | "&" | "=>") operand)*       on one line; => binds loosest
    operand := base "?"*
    base    := name ["<" type,.. ">"] | literal | object | "[" type,.. "]"
             | "(" [[name ":"] ["..."] type],.. ")"

Default values (`{ a: Int = 3 }`) are parsed everywhere, then reported where they are not allowed.

Note: the lexer emits `>=` and `??` as single tokens, but in a type each of them counts as two.
"""

from collections.abc import Sequence

import msgspec

from faunadb.fql.syntax.diagnostics import Hint
from faunadb.fql.syntax.lexer import signed
from faunadb.fql.syntax.nodes import (
    Expr,
    Span,
    Type,
    TypeApplication,
    TypeField,
    TypeFunction,
    TypeIntersection,
    TypeLiteral,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeParameter,
    TypeTuple,
    TypeUnion,
)
from faunadb.fql.syntax.parser_base import NAMES, TokenReader


class _Parameters:
    """A parameter list such as `(a: A, rest: ...B)`, which is valid only before `=>`."""

    __slots__ = ("named", "span", "variadic")

    def __init__(
        self, named: tuple[TypeParameter, ...], variadic: TypeParameter | None, span: Span
    ) -> None:
        self.named = named
        self.variadic = variadic
        self.span = span


class TypeParser(TokenReader):
    __slots__ = ()

    def expression(self, *, short: bool = False) -> Expr:
        """Parse a field's default value. The subclass `Parser` implements this."""
        raise NotImplementedError

    def annotation(self) -> Type:
        """Parse a type in which default values are not allowed."""
        found = self.type_()
        self._forbid_defaults(found, None)
        return found

    def schema_type(self) -> Type:
        """Parse the type of a collection's field, in which object types may have default values."""
        found = self.type_()
        self._check_defaults(found)
        return found

    def type_(self) -> Type:
        """type := operand (("|" | "&" | "=>") operand)*"""
        self.enter()
        start = self.starts[self.pos]
        operands: list[Type | _Parameters] = [self._type_operand()]
        operators: list[str] = []
        while self.kinds[self.pos] in ("|", "&", "=>") and self.pos not in self.newlines:
            operators.append(self.kinds[self.pos])
            self.pos += 1
            self.check_height(len(operators))
            operands.append(self._type_operand())
        self.depth -= 1
        found = self._type_fold(operands, operators)
        # The span of a parenthesized operand omits the parentheses, so extend it to the start.
        if isinstance(found, TypeFunction):
            return msgspec.structs.replace(found, span=(start, found.span[1]))
        return found

    def _type_fold(self, operands: list[Type | _Parameters], operators: list[str]) -> Type:
        sides: list[Type | _Parameters] = []  # The types between the arrows.
        first = 0
        for i, operator in enumerate([*operators, "=>"]):
            if operator == "=>":
                sides.append(self._type_union(operands[first : i + 1], operators[first:i]))
                first = i + 1
        result = self._type_plain(sides.pop())
        while sides:
            result = self._type_function(sides.pop(), result)
        return result

    def _type_union(
        self, operands: list[Type | _Parameters], operators: list[str]
    ) -> Type | _Parameters:
        if not operators:
            return operands[0]
        members: list[Type] = []
        first = 0
        for i, operator in enumerate([*operators, "|"]):
            if operator == "|":
                conjuncts = tuple(self._type_plain(one) for one in operands[first : i + 1])
                members.append(
                    conjuncts[0]
                    if len(conjuncts) == 1
                    else TypeIntersection(conjuncts, _covering_span(conjuncts))
                )
                first = i + 1
        return (
            members[0] if len(members) == 1 else TypeUnion(tuple(members), _covering_span(members))
        )

    def _type_function(self, left: Type | _Parameters, result: Type) -> Type:
        span = (left.span[0], result.span[1])
        if isinstance(left, _Parameters):
            all_parameters = [*left.named, *([left.variadic] if left.variadic else [])]
            if len({parameter.name is None for parameter in all_parameters}) > 1:
                self.report("All parameters must be named, or none", left.span)
            return TypeFunction(left.named, left.variadic, result, span)
        types = left.elements if isinstance(left, TypeTuple) else (left,)
        return TypeFunction(
            tuple(TypeParameter(None, one, one.span) for one in types), None, result, span
        )

    def _type_plain(self, operand: Type | _Parameters) -> Type:
        """Return an operand as a type, and report any syntax that is valid only before `=>`."""
        if not isinstance(operand, _Parameters):
            return operand
        for parameter in operand.named:
            if parameter.name is not None:
                self.report("Only lambda argument types may be named", parameter.span)
        if operand.variadic:
            self.report("Invalid variadic argument", operand.variadic.span)
        return TypeTuple(tuple(parameter.type for parameter in operand.named), operand.span)

    def _type_operand(self) -> Type | _Parameters:
        """operand := base "?"*"""
        found = self._type_base()
        first = self.pos
        while (kind := self.kinds[self.pos]) in ("?", "??") and self.pos not in self.newlines:
            end = self.starts[self.pos]
            for _ in kind:
                end += 1
                base = self._type_plain(found)
                found = TypeNullable(base, (base.span[0], end))
            self.pos += 1
            self.check_height(2 * (self.pos - first))
        return found

    def _type_base(self) -> Type | _Parameters:
        """base := name | literal | object | tuple | parameters"""
        pos = self.pos
        kind = self.kinds[pos]
        self.pos = pos + 1
        if kind in ("true", "false", "string"):
            value = kind == "true" if kind != "string" else str(self.values[pos])
            return TypeLiteral(value, self.span(pos))
        if kind in NAMES:
            return self._type_name(pos)
        if kind in ("number", "-", "+"):
            return self._type_number(pos)
        if kind == "{":
            return self._type_object(self.starts[pos])
        if kind == "[":
            elements, end = self._type_list("]")
            return TypeTuple(elements, (self.starts[pos], end))
        if kind != "(":
            self.pos = pos
            self.fail("type")
        return self._type_parameters(self.starts[pos])

    def _type_name(self, pos: int) -> Type:
        """name := identifier ("." identifier)* ["<" type,.. ">"]"""
        while self.kinds[self.pos] == "." and self.kinds[self.pos + 1] in NAMES:
            self.pos += 2
        name = self.text[self.starts[pos] : self.ends[self.pos - 1]]
        if not self.peek_same_line("<"):
            return TypeName(name, (self.starts[pos], self.ends[self.pos - 1]))
        self.pos += 1
        if self.kinds[self.pos] in (">", ">="):
            self.fail("type")
        arguments, end = self._type_list(">")
        return TypeApplication(name, arguments, (self.starts[pos], end))

    def _type_number(self, pos: int) -> Type:
        """literal := ["+" | "-"] integer"""
        sign = ""
        if self.kinds[pos] != "number":
            sign = self.kinds[pos]
            self.pos += 1
        value = self.values.get(self.pos - 1)
        if not isinstance(value, int) or self.kinds[self.pos - 1] != "number":
            self.pos = pos
            self.fail("type")
        value = signed(value, sign)
        return TypeLiteral(int(value), (self.starts[pos], self.ends[self.pos - 1]))

    def _type_list(self, close: str) -> tuple[tuple[Type, ...], int]:
        """[type ("," type)* [","]] close; returns the types and the offset after `close`"""
        found: list[Type] = []
        while (kind := self.kinds[self.pos]) != close and not (kind == ">=" and close == ">"):
            found.append(self.type_())
            if self.kinds[self.pos] == ",":
                self.pos += 1
            elif self.kinds[self.pos] not in (close, ">=" if close == ">" else close):
                self.fail("`,`", f"`{close}`")
        end = self.starts[self.pos] + 1
        if kind == close:
            self.pos += 1
        else:  # In `Array<Int>= 3`, consume the `>` and leave the `=`.
            self.kinds[self.pos] = "="
            self.starts[self.pos] = end
        return tuple(found), end

    def _type_parameters(self, start: int) -> Type | _Parameters:
        """parameters := "(" [[name ":"] ["..."] type ("," ..)* [","]] ")" """
        found: list[TypeParameter] = []
        variadic: TypeParameter | None = None
        while self.kinds[self.pos] != ")":
            parameter, is_variadic = self._type_parameter()
            if variadic:
                self.report("Invalid variadic argument", variadic.span)
            variadic = parameter if is_variadic else None
            if not is_variadic:
                found.append(parameter)
            if self.kinds[self.pos] == ",":
                self.pos += 1
            elif self.kinds[self.pos] != ")":
                self.fail("`)`", "`,`")
        self.pos += 1
        span = (start, self.ends[self.pos - 1])
        if variadic or any(parameter.name is not None for parameter in found):
            return _Parameters(tuple(found), variadic, span)
        if len(found) == 1:
            return found[0].type
        return TypeTuple(tuple(parameter.type for parameter in found), span)

    def _type_parameter(self) -> tuple[TypeParameter, bool]:
        """parameter := [name ":"] ["..."] type"""
        name = None
        start = self.starts[self.pos]
        if self.kinds[self.pos] == "identifier" and self.kinds[self.pos + 1] == ":":
            name = self.identifier()
            self.pos += 1
        is_variadic = self.kinds[self.pos] == "..."
        self.pos += is_variadic
        found = self.type_()
        return TypeParameter(name, found, (start, found.span[1])), is_variadic

    def _type_object(self, start: int) -> Type:
        """object := "{" [field ((";" | "," | newline) field)* [","]] "}" """
        fields: list[TypeField] = []
        seen: dict[str, Span] = {}
        wildcard: Type | None = None
        is_open = False
        last: tuple[str, Span] | None = None  # The wildcard or `...`, which must come last.
        while self.kinds[self.pos] != "}":
            field_start = self.starts[self.pos]
            ends: tuple[str, Span] | None = None
            if self.kinds[self.pos] == "...":
                self.pos += 1
                is_open = True
                ends = ("Interface", self.span(self.pos - 1))
            elif self.kinds[self.pos] == "*":
                self.pos += 1
                self.expect(":")
                wildcard = self.type_()
                ends = ("Wildcard", wildcard.span)
            else:
                fields.append(self._type_field(seen))
            if last is not None:
                label, related_span = last
                message = f"{label} must be the last element in an object"
                hint = Hint(f"{label} defined here", related_span)
                self.report(message, (field_start, self.ends[self.pos - 1]), hints=(hint,))
            last = ends or last
            if self.kinds[self.pos] in (",", ";"):
                self.pos += 1
            elif self.kinds[self.pos] != "}" and self.pos not in self.newlines:
                self.fail("`,`", "`}`")
        self.pos += 1
        return TypeObject(tuple(fields), wildcard, is_open, (start, self.ends[self.pos - 1]))

    def _type_field(self, seen: dict[str, Span]) -> TypeField:
        """field := key ":" type ["=" expr]"""
        pos = self.pos
        if self.kinds[pos] in NAMES:
            key = self.token_text(pos)
        elif self.kinds[pos] == "string":
            key = str(self.values[pos])
        else:
            self.fail("identifier")
        span = self.span(pos)
        self.pos += 1
        self.expect(":")
        found = self.type_()
        default = None
        if self.peek_same_line("="):
            self.pos += 1
            default = self.expression()
        if key in seen:
            self.reject("Duplicate key", span, hints=(Hint("Key originally used here", seen[key]),))
        seen[key] = span
        return TypeField(key, found, default, span)

    def _check_defaults(self, found: Type) -> None:
        """Report defaults anywhere but on the fields of directly nested object types."""
        if not isinstance(found, TypeObject) or found.open:
            self._forbid_defaults(found, _no_default_hint(found))
            return
        for field in found.fields:
            if field.default is None:
                self._check_defaults(field.type)
            else:
                related_span = field.default.span
                hint = Hint("Parent has a conflicting default value", related_span)
                self._forbid_defaults(field.type, hint)
        if found.wildcard:
            self._forbid_defaults(found.wildcard, None)

    def _forbid_defaults(self, found: Type, reason: Hint | None) -> None:
        pending: list[Type] = [found]
        while pending:
            one = pending.pop()
            if isinstance(one, TypeObject):
                for field in one.fields:
                    if field.default is not None:
                        message = "Default values are not allowed here"
                        self.report(message, field.default.span, hints=(reason,) if reason else ())
            pending.extend(inner_types(one))


def inner_types(found: Type) -> Sequence[Type]:
    """Return the direct children of a type."""
    match found:
        case TypeApplication(arguments=inner) | TypeTuple(elements=inner):
            return inner
        case TypeUnion(members=inner) | TypeIntersection(members=inner):
            return inner
        case TypeNullable(base=base):
            return (base,)
        case TypeObject(fields=fields, wildcard=wildcard):
            return [*(field.type for field in fields), *([wildcard] if wildcard else [])]
        case TypeFunction(parameters=parameters, variadic=variadic, result=result):
            all_parameters = [*parameters, *([variadic] if variadic else [])]
            return [*(parameter.type for parameter in all_parameters), result]
        case _:
            return ()


def _no_default_hint(found: Type) -> Hint:
    match found:
        case TypeNullable(span=(_, end)):
            return Hint("Parent is nullable", (end - 1, end))
        case TypeUnion(span=span):
            return Hint("Parent is a union", span)
        case _:
            return Hint("Parent is not an object", found.span)


def _covering_span(types: Sequence[Type]) -> Span:
    return (types[0].span[0], types[-1].span[1])
