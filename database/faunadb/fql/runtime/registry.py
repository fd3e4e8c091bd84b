"""The registry of built-in functions and fields: declaration, argument checks and dispatch.

    @method("String#", "slice", "(start: Int) => String", "(start: Int, end: Int) => String")
    def slice_(rt, this, start, end=None): ...

An owner that ends in `#` is a type, and the member belongs to its values. Any other owner is a
module, and "" is the global scope. The name `()` declares a call of the owner itself.

A signature is an FQL function type. It defines both the static type (`DECLARATIONS`) and the
run-time checks, which depend on how a parameter's type is written:

- A key of `COERCE` is checked and converted. Type arguments, as in `Array<A>`, are not checked.
  `Struct` accepts plain objects only, and `Object` also accepts documents and modules.
- A function type requires a function of that arity. In `name/other: (A => B)`, the arity error
  calls the parameter `other`, as Fauna does.
- The type variables `A` and `B`, unions and `{ *: Any }` accept any value. The implementation
  validates it if necessary.
- `name: ...Type` accepts all remaining arguments. The arity of such functions is not checked.

`$doc` and `$coll` stand for the document type and the name of the receiver's collection.

A call checks the number of arguments first, then each argument from left to right. It is charged in
advance for one pass over its receiver and each argument that is declared as a string, bytes or an
array. An implementation charges only for more: nested values, a larger result or slow elements.

A built-in runs only in a worker, whose memory has a hard limit, unless `budget.SMALL_BUILT_INS`
lists it. A new one that forgets to charge therefore fails its query, and cannot harm the member.

A method that Fauna does not have is declared with `extension=True`. It must not change the meaning
of a Fauna query, so only the call `value.name(...)` finds it, and only if the value has no index of
that name. Reading `value.name` still returns null. For the same reason, globals and the members of
documents cannot be extensions.

Note: an implementation receives converted arguments. For example, an ID arrives as an `int`, and so
does an integral Double that is passed as an Int.
"""

import inspect
import math
import re
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from faunadb.fql.runtime.budget import COPIED_ELEMENTS_PER_STEP, SMALL_BUILT_INS, STEP_BYTES
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import arity_text, expected_argument, query_error, wrong_arity
from faunadb.fql.runtime.state import PURE, Runtime
from faunadb.fql.runtime.values import (
    BoundMethod,
    Collection,
    Cursor,
    Doc,
    EventSource,
    Id,
    Lambda,
    Module,
    SetValue,
    UserFunction,
)
from faunadb.model.schema import SystemCollection
from faunadb.model.values import (
    INT_MAX,
    INT_MIN,
    LONG_MAX,
    LONG_MIN,
    Date,
    Long,
    Time,
    TransactionTime,
    Uuid,
)
from faunadb.text import MESSAGE

Implementation = Callable[..., Any]
MISMATCH = sentinel("MISMATCH")  # Returned by a coercer for a value of the wrong type.

# ---------------------------------------------------------------- types of parameters


def coerce_int(value: Any) -> Any:
    """Return an integral number that fits in 32 bits as an `int`, or `MISMATCH`."""
    kind = type(value)
    if kind is int or kind is Long:
        return int(value) if INT_MIN <= value <= INT_MAX else MISMATCH
    if kind is float and value.is_integer() and INT_MIN <= value <= INT_MAX:
        return int(value)
    return MISMATCH


def _coerce_long(value: Any) -> Any:
    kind = type(value)
    if kind is int or kind is Long:
        return value
    if (
        kind is float
        and math.isfinite(value)
        and value.is_integer()
        and (LONG_MIN <= value <= LONG_MAX)
    ):
        return int(value)
    return MISMATCH


def _coerce_number(value: Any) -> Any:
    return value if type(value) in (int, Long, float) else MISMATCH


def coerce_id(value: Any) -> Any:
    """Return an ID, an integer or a decimal string as an `int`, or `MISMATCH`."""
    kind = type(value)
    if kind is Id:
        return value.value
    if kind is int or kind is Long:
        return int(value)
    if kind is str:
        number = parse_decimal(value)
        return MISMATCH if number is None else number
    return MISMATCH


def parse_decimal(text: str) -> int | None:
    """Parse a signed 64-bit decimal integer without whitespace, or return None."""
    if len(text) < 19 and text.isdecimal() and text.isascii():  # Eighteen digits always fit.
        return int(text)
    digits = text[1:] if text[:1] in ("+", "-") else text
    if len(digits) > 30 or not digits.isdecimal() or not digits.isascii():
        return None
    value = int(text)
    return value if LONG_MIN <= value <= LONG_MAX else None


def _exactly(*kinds: type) -> Callable[[Any], Any]:
    if len(kinds) == 1:
        only = kinds[0]
        return lambda value: value if type(value) is only else MISMATCH
    return lambda value: value if type(value) in kinds else MISMATCH


FUNCTION_TYPES = (Lambda, UserFunction, BoundMethod)
_coerce_function = _exactly(*FUNCTION_TYPES)

COERCE: dict[str, Callable[[Any], Any] | None] = {
    "Any": None,
    "Int": coerce_int,
    "Long": _coerce_long,
    "Number": _coerce_number,
    "ID": coerce_id,
    "String": _exactly(str),
    "Boolean": _exactly(bool),
    "Bytes": _exactly(bytes),
    "Time": _exactly(Time),
    "Date": _exactly(Date),
    "UUID": _exactly(Uuid),
    "Array": _exactly(list),
    "Set": lambda value: value if isinstance(value, SetValue) else MISMATCH,
    "SetCursor": _exactly(Cursor),
    "EventSource": _exactly(EventSource),
    "Struct": _exactly(dict),
    "Object": _exactly(dict, Doc, Module, Collection),
    "Doc": _exactly(Doc),
    "Function": _coerce_function,
} | {f"F{n}": _coerce_function for n in range(4)}
DISPLAY_TYPES = {"Array": "Array<Any>", "Set": "Set<Any>", "EventSource": "EventSource<Any>",
         "Struct": "{ *: Any }", "Object": "{ *: Any }"} | {
    f"F{n}": "Function" for n in range(4)
}  # fmt: skip
# The static types that stand for run-time types which the type checker does not distinguish.
_STATIC_TYPES = {
    "Int": "Number",
    "Long": "Number",
    "Struct": "{ *: Any }",
    "Object": "{ *: Any }",
    "Doc": "Any",
}


class Parameter(msgspec.Struct, frozen=True):
    """A parameter of a built-in function. `type` is a key of `COERCE`."""

    name: str
    callback_name: str  # The name to use if a callback has the wrong arity.
    type: str
    variadic: bool = False


class Overload(msgspec.Struct, frozen=True):
    """The run-time argument checks of one signature."""

    parameters: tuple[Parameter, ...]
    coercers: tuple[Callable[[Any], Any] | None, ...]
    arities: tuple[int | None, ...]  # The required arity of each callback parameter.
    variadic: bool
    unchecked: bool  # True if no argument needs a check or a conversion.

    @property
    def min_arguments(self) -> int:
        return len(self.parameters) - self.variadic


def parse_signature(text: str) -> Overload:
    """Return the run-time argument checks of the signature `(name: Type, ...) => Result`."""
    parameters = []
    for part in _split_list(_split(text, " => ")[0]):
        names, _, written = part.partition(": ")
        name, _, callback_name = names.partition("/")
        variadic = written.startswith("...")
        kind = _runtime_type(written.removeprefix("..."), variadic=variadic)
        assert kind in COERCE, f"unknown type {kind}"
        parameters.append(Parameter(name, callback_name or name, kind, variadic))
    coercers = tuple(COERCE[p.type] for p in parameters)
    arities = tuple(
        int(p.type[1]) if p.type[0] == "F" and p.type[1:].isdigit() else None for p in parameters
    )
    variadic = bool(parameters) and parameters[-1].variadic
    unchecked = not variadic and all(c is None for c in coercers)
    return Overload(tuple(parameters), coercers, arities, variadic, unchecked)


def _runtime_type(written: str, *, variadic: bool) -> str:
    """Return the key of `COERCE` that checks an argument of the type `written`."""
    parameters, *result = _split(written, " => ")
    if result:
        arity = len(_split_list(parameters)) if parameters.startswith("(") else 1
        return "Function" if variadic else f"F{arity}"
    if written.startswith("("):
        return _runtime_type(written[1:-1], variadic=variadic)
    if written in ("A", "B") or written.startswith("{") or len(_split(written, " | ")) > 1:
        return "Any"
    return written.partition("<")[0]


def _split(text: str, separator: str) -> list[str]:
    """Split `text` at each `separator` that is not inside brackets."""
    parts: list[str] = []
    depth = 0
    for piece in text.split(separator):
        if depth:
            parts[-1] += separator + piece
        else:
            parts.append(piece)
        depth += sum((char in "([{<") - (char in ")]}>") for char in piece.replace("=>", ""))
    return parts


def _split_list(text: str) -> list[str]:
    """Return the items of the parenthesized list `(a, b)`."""
    return _split(text[1:-1], ", ") if text != "()" else []


def _static_type(signature: str) -> str:
    """Return a signature in FQL's type notation, without the details of run-time checks."""
    text = re.sub(r"/\w+:", ":", signature)
    return re.sub(r"\b[A-Z]\w+", lambda name: _STATIC_TYPES.get(name[0], name[0]), text)


# ---------------------------------------------------------------- functions


_LENGTH_PER_STEP: dict[type, int] = {
    str: STEP_BYTES,
    bytes: STEP_BYTES,
    list: COPIED_ELEMENTS_PER_STEP,
}
_TYPES_WITH_LENGTH = frozenset({"String", "Bytes", "Array"})


class Method:
    """A built-in function, called with its receiver and its evaluated arguments.

    With `scans_receiver`, a call is charged for the length of the receiver.
    """

    __slots__ = (
        "_coerce_single", "_only", "_scans_arguments", "_scans_receiver", "effect",
        "implementation", "is_extension", "name", "overloads",
    )  # fmt: skip

    def __init__(
        self,
        name: str,
        effect: int,
        overloads: tuple[Overload, ...],
        run: Implementation,
        *,
        scans_receiver: bool,
        is_extension: bool,
    ) -> None:
        self.is_extension = is_extension
        self.name = name
        self.effect = effect
        self.overloads = overloads
        self.implementation = run
        self._scans_receiver = scans_receiver
        self._scans_arguments = any(
            parameter.type in _TYPES_WITH_LENGTH for o in overloads for parameter in o.parameters
        )
        self._only = overloads[0] if len(overloads) == 1 and not overloads[0].variadic else None
        # The whole check of a function with one parameter that is not a callback.
        only = self._only
        self._coerce_single = only.coercers[0] if only and only.arities == (None,) else None

    def __call__(self, rt: Runtime, this: Any, args: Sequence[Any]) -> Any:
        steps = 1
        if self._scans_receiver:
            steps += len(this) // _LENGTH_PER_STEP[type(this)]
        if self._scans_arguments:
            for value in args:
                if per_step := _LENGTH_PER_STEP.get(type(value)):
                    steps += len(value) // per_step
        rt.steps_left -= steps
        if rt.steps_left < rt.checkpoint:
            rt.check_budget()
        only = self._only
        if only is not None and len(only.coercers) == len(args):
            if self.effect > rt.effect_limit:
                rt.require_effect(self.effect, f"`{self.name}`")
            if only.unchecked:
                return self.implementation(rt, this, *args)
            coerce = self._coerce_single
            if coerce is not None and (value := coerce(args[0])) is not MISMATCH:
                return self.implementation(rt, this, value)
            return self.implementation(rt, this, *self._convert(rt, only, args))
        return self.implementation(rt, this, *self.checked_arguments(rt, args))

    def checked_arguments(self, rt: Runtime, args: Sequence[Any]) -> list[Any]:
        """Make the checks of a call, and return the arguments for `implementation`."""
        overload = self._select(args)
        if self.effect > rt.effect_limit:
            rt.require_effect(self.effect, f"`{self.name}`")
        return self._convert(rt, overload, args)

    def arity(self) -> tuple[tuple[int, ...], bool]:
        """Return the accepted argument counts and whether the function is variadic."""
        return (
            tuple(sorted({overload.min_arguments for overload in self.overloads})),
            any(overload.variadic for overload in self.overloads),
        )

    def _select(self, args: Sequence[Any]) -> Overload:
        count = len(args)
        candidates = [
            o
            for o in self.overloads
            if o.min_arguments == count or (o.variadic and count >= o.min_arguments)
        ]
        if not candidates:
            counts, variadic = self.arity()
            raise wrong_arity(counts, count, variadic=variadic)
        if len(self.overloads) == 1:
            return candidates[0]
        for overload in candidates:
            if all(
                coerce is None or coerce(value) is not MISMATCH
                for coerce, value in zip(overload.coercers, args, strict=False)
            ):
                return overload
        signatures = " | ".join(
            f"({', '.join(DISPLAY_TYPES.get(p.type, p.type) for p in o.parameters)})"
            for o in candidates
        )
        received = MESSAGE.join(", ", map(type_name, args))
        raise query_error(
            "invalid_argument",
            f"expected arguments to `{self.name}` of type {signatures}, received ({received})",
        )

    def _convert(self, rt: Runtime, overload: Overload, args: Sequence[Any]) -> list[Any]:
        converted = []
        last = len(overload.parameters) - 1
        for position, value in enumerate(args):
            index = position if position < last else last  # noqa: FURB136 - `min` is slower
            coerce = overload.coercers[index]
            if coerce is None:
                converted.append(value)
                continue
            result = coerce(value)
            parameter = overload.parameters[index]
            if result is MISMATCH:
                name = parameter.name
                if parameter.variadic:
                    name += str(position - index)
                expected = DISPLAY_TYPES.get(parameter.type, parameter.type)
                raise expected_argument(name, expected, type_name(value))
            arity = overload.arities[index]
            if arity is not None:
                check_callback_arity(rt, result, parameter.callback_name, arity)
            converted.append(result)
        return converted


def function_arity(rt: Runtime, function: Any) -> tuple[tuple[int, ...], bool]:
    """Return the argument counts that a function value accepts and whether it is variadic."""
    if type(function) is Lambda:
        return (function.code.parameters,), function.code.variadic
    if type(function) is UserFunction:
        code = user_function_code(rt, function)
        return (code.parameters,), code.variadic
    counts, variadic = function.method.arity()
    return counts, variadic


def user_function_code(rt: Runtime, function: UserFunction) -> Any:
    """Return the compiled body of a user-defined function, cached for the query."""
    definition = function.definition
    code = rt.functions.get(definition.id)
    if code is None:
        code = rt.compiler.function(definition.body, f"*udf:{definition.name}*")
        rt.functions[definition.id] = code
    return code


def check_callback_arity(rt: Runtime, function: Any, name: str, arity: int) -> None:
    """Raise `invalid_argument` unless `function` accepts `arity` arguments."""
    if type(function) is Lambda and function.code.parameters == arity:
        return
    counts, variadic = function_arity(rt, function)
    if arity in counts or (variadic and arity >= min(counts)):
        return
    required = arity_text(counts, "parameter", variadic=variadic)
    noun = "parameter" if arity == 1 else "parameters"
    raise query_error(
        "invalid_argument",
        f"`{name}` should accept {arity} {noun}, provided function requires {required}.",
    )


class Declaration(msgspec.Struct, frozen=True):
    """The static description of a built-in member, for the type checker and the manual."""

    # The type of a field, or one function type for each overload, in FQL's type notation.
    types: tuple[str, ...]
    # The docstring of the implementation. Its first sentence describes the member to FQL users.
    doc: str
    # A hidden member works at run time, but the type checker and editors do not know it.
    hidden: bool = False
    extension: bool = False  # True if Fauna does not have the member.


# Every built-in member by owner and name. The tables below hold the implementations.
DECLARATIONS: dict[str, dict[str, Declaration]] = {}

Table = dict[str, Method]
Fields = dict[str, Callable[[Runtime, Any], Any]]

METHODS: dict[type, Table] = {}
FIELDS: dict[type, Fields] = {}
STATICS: dict[str, Table] = {}
STATIC_FIELDS: dict[str, Fields] = {}
CONSTRUCTORS: dict[str, Method] = {}
GLOBALS: dict[str, Any] = {}
SYSTEM_METHODS: dict[int, Table] = {}

INSTANCES: dict[str, tuple[type, ...]] = {
    "String#": (str,),
    "Array#": (list,),
    "Number#": (int, Long, float),
    "Boolean#": (bool,),
    "Null#": (type(None),),
    "ID#": (Id,),
    "UUID#": (Uuid,),
    "Bytes#": (bytes,),
    "Time#": (Time,),
    "TransactionTime#": (TransactionTime,),
    "Date#": (Date,),
    "Document#": (Doc,),
    "Collection#": (Collection,),
    "SetCursor#": (Cursor,),
    "EventSource#": (EventSource,),
    "Function#": FUNCTION_TYPES,
}
# Owners whose methods exist only on the documents of one system collection.
_SYSTEM_DOCUMENTS = {"Credential#": SystemCollection.CREDENTIAL}


def method[Function: Implementation](
    owner: str,
    name: str,
    *signatures: str,
    effect: int = PURE,
    hidden: bool = False,
    partial: bool = False,
    extension: bool = False,
) -> Callable[[Function], Function]:
    """Return a decorator that registers a built-in function with one signature per overload.

    `effect` is the strongest effect of the function itself, not counting its callbacks. `partial`
    marks a method that uses only a part of its receiver, and charges for that part itself.
    """
    assert not (extension and (owner in ("", "Document#", *_SYSTEM_DOCUMENTS) or name == "()"))

    def register(run: Function) -> Function:
        overloads = tuple(parse_signature(text) for text in signatures)
        scans = not partial and owner.endswith("#") and owner[:-1] in _TYPES_WITH_LENGTH
        label = "apply" if name == "()" else name
        confined = _confined(owner, name, run)
        builtin = Method(
            label, effect, overloads, confined, scans_receiver=scans, is_extension=extension
        )
        if name == "()":
            CONSTRUCTORS[owner] = builtin
        elif owner == "":
            GLOBALS[name] = BoundMethod(None, builtin, None)
        elif owner in _SYSTEM_DOCUMENTS:
            SYSTEM_METHODS.setdefault(_SYSTEM_DOCUMENTS[owner], {})[name] = builtin
        elif owner.endswith("#"):
            for kind in INSTANCES[owner]:
                METHODS.setdefault(kind, {})[name] = builtin
        else:
            STATICS.setdefault(owner, {})[name] = builtin
        doc = inspect.getdoc(run) or ""
        _record(owner, name, signatures, doc, hidden=hidden, extension=extension)
        return run

    return register


def getter[Function: Implementation](
    owner: str, name: str, field_type: str, *, hidden: bool = False
) -> Callable[[Function], Function]:
    """Return a decorator that registers a built-in field of the static type `field_type`."""

    def register(run: Function) -> Function:
        confined = _confined(owner, name, run)
        if owner.endswith("#"):
            for kind in INSTANCES[owner]:
                FIELDS.setdefault(kind, {})[name] = confined
        else:
            STATIC_FIELDS.setdefault(owner, {})[name] = confined
        _record(owner, name, (field_type,), inspect.getdoc(run) or "", hidden=hidden)
        return run

    return register


def _confined(owner: str, name: str, run: Implementation) -> Implementation:
    """Return `run` if it may run on the event loop, or else a function that requires a worker."""
    if name in SMALL_BUILT_INS.get(owner, "").split():
        return run

    def run_in_worker(rt: Runtime, *args: Any) -> Any:
        rt.require_worker()
        return run(rt, *args)

    return run_in_worker


def declare(owner: str, name: str, signature: str, doc: str) -> None:
    """Declare a member that the evaluator implements itself, such as `[]` or a document's `ts`."""
    _record(owner, name, (signature,), doc)


def _record(
    owner: str,
    name: str,
    signatures: Sequence[str],
    doc: str,
    *,
    hidden: bool = False,
    extension: bool = False,
) -> None:
    types = tuple(map(_static_type, signatures))
    DECLARATIONS.setdefault(owner, {})[name] = Declaration(types, doc, hidden, extension)


def is_extension(owner: str, name: str) -> bool:
    """Return whether `owner` has a member `name` that Fauna does not have."""
    declaration = DECLARATIONS.get(owner, {}).get(name)
    return declaration is not None and declaration.extension


def register_instance(owner: str, *kinds: type) -> None:
    """Register the Python types that implement the values of `owner`."""
    INSTANCES[owner] = kinds
