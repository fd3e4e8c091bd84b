"""A mypy plugin that reports a misspelled field in two places where mypy itself accepts any name.

They are `get` on a TypedDict, with which the optional fields of a status are read, and the keywords
of `msgspec.structs.replace`.

Note: mypy discards a plugin's errors for `key in status`, so test for a field with `get`.
"""

from collections.abc import Callable
from functools import partial

from mypy.errorcodes import CALL_ARG, TYPEDDICT_ITEM
from mypy.options import Options
from mypy.plugin import FunctionContext, MethodContext, Plugin
from mypy.plugins.default import DefaultPlugin
from mypy.typeops import try_getting_str_literals
from mypy.types import Instance, Type, TypedDictType, get_proper_type

MethodHook = Callable[[MethodContext], Type]


class FieldNames(Plugin):
    """The two checks. A hook replaces mypy's own, so the one for `get` calls that afterwards."""

    def __init__(self, options: Options) -> None:
        super().__init__(options)
        self._default = DefaultPlugin(options)

    def get_method_hook(self, fullname: str) -> MethodHook | None:
        """Return the hook for `get`, or None for any other method."""
        if not fullname.endswith(("._TypedDict.get", ".Mapping.get")):
            return None
        return partial(_check_get, self._default.get_method_hook(fullname))

    def get_function_hook(self, fullname: str) -> Callable[[FunctionContext], Type] | None:
        """Return the hook for `replace`, or None for any other function."""
        return _check_replace if fullname == "msgspec.structs.replace" else None


def _check_get(infer: MethodHook | None, call: MethodContext) -> Type:
    if isinstance(call.type, TypedDictType) and call.args and call.args[0]:
        for key in try_getting_str_literals(call.args[0][0], call.arg_types[0][0]) or ():
            if key not in call.type.items:
                message = f'TypedDict "{call.type.fallback.type.name}" has no key "{key}"'
                call.api.fail(message, call.context, code=TYPEDDICT_ITEM)
    return infer(call) if infer is not None else call.default_return_type


def _check_replace(call: FunctionContext) -> Type:
    struct = get_proper_type(call.arg_types[0][0]) if call.arg_types[0] else None
    if isinstance(struct, Instance):
        for name in filter(None, call.arg_names[-1]):
            if struct.type.get(name) is None:
                message = f'"{struct.type.name}" has no field "{name}"'
                call.api.fail(message, call.context, code=CALL_ARG)
    return call.default_return_type


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin's class. mypy calls this function."""
    return FieldNames
