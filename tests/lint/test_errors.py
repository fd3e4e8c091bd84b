"""The tables of error codes list exactly the codes that the server's source can return."""

import ast
import importlib
import inspect
import re
from collections import defaultdict
from collections.abc import Iterator
from types import ModuleType
from typing import Any, get_args

import pytest

from faunadb.api import admin
from faunadb.error_codes import ERROR_CODES
from faunadb.errors import FaunaError, QueryError
from faunadb.node.admin.models import AdminError, AdminErrorCode
from stage_runner import ROOT

SOURCE = ROOT / "database"
# These are clients of a member, serve the admin API, or fail before a member serves.
EXCLUDED = tuple(
    f"faunadb.{name}" for name in ("__main__", "cli.", "backup.", "api.admin", "disk.files")
)
CODE_IN_JSON = re.compile(r'"code": ?"([^"]+)"')
Use = tuple[str, int | None]  # a code, and its status if the same place determines it


class CodeFinder(ast.NodeVisitor):
    """Collects the codes that a module gives to errors, and fails on one that it cannot determine.

    A code is the `code` of a `FaunaError`, of a dictionary or of a JSON text, or the argument
    `code` of a function or class that also takes a message.
    """

    def __init__(self, module: ModuleType) -> None:
        self.uses: list[Use] = []
        self._names = vars(module)
        self._owner: Any = None  # the enclosing class
        self._forwards_code = False  # whether the callers of the enclosing function are checked

    def visit_ClassDef(self, node: ast.ClassDef) -> None:
        outer = self._owner
        self._owner = self._names.get(node.name)
        self.generic_visit(node)
        self._owner = outer

    def visit_FunctionDef(self, node: ast.FunctionDef) -> None:
        outer = self._forwards_code
        self._forwards_code = takes_code([each.arg for each in node.args.args])
        self.generic_visit(node)
        self._forwards_code = outer

    def visit_Constant(self, node: ast.Constant) -> None:
        if isinstance(node.value, str | bytes):
            self.uses += [(code, None) for code in CODE_IN_JSON.findall(str(node.value))]

    def visit_Dict(self, node: ast.Dict) -> None:
        fields = dict(
            zip((getattr(key, "value", 0) for key in node.keys), node.values, strict=True)
        )
        if "code" in fields:
            self.uses += [(code, None) for code in self._codes(fields["code"])]
        self.generic_visit(node)

    def visit_Call(self, node: ast.Call) -> None:
        callee = self._callee(node.func)
        if isinstance(callee, type) and issubclass(callee, FaunaError):
            if hasattr(callee, "code"):
                self.uses.append((callee.code, callee.http_status))
        elif callee is not AdminError and takes_code(names := parameters(callee)):
            given = dict(zip(names, self._positional(node), strict=False))
            given |= {each.arg: each.value for each in node.keywords}
            status = getattr(given.get("status"), "value", None)
            if isinstance(callee, type) and issubclass(callee, QueryError):
                status = callee.http_status
            status = status if isinstance(status, int) else None
            self.uses += [(code, status) for code in self._codes(given["code"])]
        self.generic_visit(node)

    def _callee(self, node: ast.expr) -> Any:
        match node:
            case ast.Name("self"):
                return self._owner
            case ast.Name(name):
                return self._names.get(name)
            case ast.Attribute(ast.Call(ast.Name("super")), "__init__"):
                return self._owner and self._owner.__base__
            case ast.Attribute(owner, name):
                return getattr(self._callee(owner), name, None)
        return None

    def _positional(self, node: ast.Call) -> Iterator[ast.expr]:
        for argument in node.args:
            match argument:
                case ast.Starred(ast.Name(name)) if name in self._names:
                    yield from map(ast.Constant, self._names[name])
                case _:
                    yield argument

    def _codes(self, node: ast.expr) -> list[str]:
        match node:
            case ast.Constant(str(code)):
                return [code]
            case ast.IfExp(_, first, second):
                return self._codes(first) + self._codes(second)
            case ast.Name(name) if isinstance(self._names.get(name), str):
                return [self._names[name]]
            case ast.Name("code") if self._forwards_code:
                return []
            case ast.Attribute(_, "code"):  # that of an existing error, or of an error class
                code = self._callee(node)
                return [code] if isinstance(code, str) else []
        pytest.fail(f"{self._names['__name__']}:{node.lineno}: pass the error code as a constant")


def takes_code(names: list[str]) -> bool:
    return "code" in names and not {"message", "description"}.isdisjoint(names)


def parameters(callee: Any) -> list[str]:
    function = callee.__init__ if isinstance(callee, type) else callee
    if not inspect.isfunction(function):
        return []
    code = function.__code__
    names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
    return [name for name in names if name != "self"]


def find_uses(module: ModuleType, text: str) -> list[Use]:
    finder = CodeFinder(module)
    finder.visit(ast.parse(text))
    return finder.uses


@pytest.fixture(scope="module")
def returned() -> dict[str, set[int]]:
    """The codes in the server's source, each with the statuses that could be determined."""
    found: dict[str, set[int]] = defaultdict(set)
    for path in SOURCE.glob("faunadb/**/*.py"):
        name = ".".join(path.relative_to(SOURCE).with_suffix("").parts)
        if not name.startswith(EXCLUDED):
            module = importlib.import_module(name.removesuffix(".__init__"))
            for code, status in find_uses(module, path.read_text()):
                found[code] |= {status} if status else set()
    return found


def test_every_returned_code_has_an_entry(returned: dict[str, set[int]]) -> None:
    assert set() == returned.keys() - ERROR_CODES.keys(), "add it to faunadb/error_codes.py"


def test_every_entry_is_returned(returned: dict[str, set[int]]) -> None:
    assert set() == ERROR_CODES.keys() - returned.keys()


def test_entries_have_the_returned_statuses(returned: dict[str, set[int]]) -> None:
    missing = {
        code: returned.get(code, set()) - set(entry.statuses)
        for code, entry in ERROR_CODES.items()
        if entry.statuses
    }

    assert {} == {code: statuses for code, statuses in missing.items() if statuses}


@pytest.mark.parametrize(
    ("text", "use"),
    [
        ('QueryError("new", "text")', ("new", 400)),
        ('QueryError(message="text", code="new")', ("new", 400)),
        ('protocol_error(418, "new", "text")', ("new", 418)),
        ("protocol_error(500, *INTERNAL_ERROR)", ("internal_error", 500)),
        ('Unauthorized("text")', ("unauthorized", 401)),
        ('{"code": "new"}', ("new", None)),
        ("""b'{"code":"new"}'""", ("new", None)),
    ],
)
def test_each_way_to_give_a_code_is_found(text: str, use: Use) -> None:
    assert [use] == find_uses(importlib.import_module("faunadb.api.responses"), text)


def test_computed_code_is_refused() -> None:
    module = importlib.import_module("faunadb.api.responses")

    with pytest.raises(pytest.fail.Exception, match="as a constant"):
        find_uses(module, 'QueryError(f"invalid_{kind}", "text")')


def test_admin_api_page_lists_every_code_with_its_status() -> None:
    page = (ROOT / "docs/internals/admin-api.md").read_text()
    rows = re.findall(r"^\| (\d{3}) \| `(\w+)` \|", page, re.MULTILINE)

    assert admin._STATUS == {code: int(status) for status, code in rows}
    assert set() == set(get_args(AdminErrorCode)) - admin._STATUS.keys()
