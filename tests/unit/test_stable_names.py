"""The names that `docs/reference/versioning.md` declares stable, compared with their record.

`REWRITE=1` adds the new names to `tests/contracts/stable_names.txt`. It never removes one.
"""

import ast
import json
import os
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, get_args
from unittest.mock import MagicMock

import msgspec
import pytest
from prometheus_client.core import Metric

from fauna_operator.model import enums
from fauna_operator.runtime.metrics import Metrics
from fauna_plugin.commands.status import FAILED, SHORT_OF_SPACE
from faunadb import errors
from faunadb.api.admin import _STATUS as ADMIN_ERRORS
from faunadb.backup.monitor.metrics import _Collector as ArchiverCollector
from faunadb.cli.groups import walk
from faunadb.cli.importer.run import INCOMPLETE
from faunadb.cli.schema.actions import DIFFERENT
from faunadb.model import loads
from faunadb.node.activity.models import Activity
from faunadb.node.admin import models
from faunadb.server.metrics import COPY_GAUGES
from faunadb.server.process import exit_codes
from generate_crds import RESOURCES, root_schema
from generate_references import UNSTABLE
from support.command_lines import PROGRAMS

ROOT = Path(__file__).parents[2]
RECORD = ROOT / "tests/contracts/stable_names.txt"
METRICS_PAGE = ROOT / "docs/reference/metrics.md"
DATABASE, PLUGIN = ROOT / "database/faunadb", ROOT / "operator/fauna_plugin"
# Of the admin API, only these routes and its error codes are stable. The upgrade tests and
# `tests/contracts/admin_requests.json` cover what the next minor version needs.
STABLE_ADMIN_ROUTES = ("/livez", "/metrics", "/readyz")
CLIENT_BODIES = {
    "GET /cluster/1": models.ClientCluster,
    "GET /cluster/1/status": models.ClusterStatus,
    "POST /activity/1 response": Activity,
}
# The modules in which every dictionary is JSON output, and the functions that return a part of it.
OUTPUT_MODULES = ("catalog_output.py", "inspect_data.py", "tallies.py")
OUTPUT_FUNCTIONS = ("result", "_changes", "_compact_member", "_measure_and_check", "_check")
ERROR_CODE = re.compile(
    r"""(?: \b(?:QueryError|query_error|_error)\(\s* | \b_?\w+(?:Error|_error)\(\s*\d{3},\s*
          | __init__\(\s* | "code":\s*
          | \b(?:FILE_CHANGED|RUN_ENDED)\ =\  | \bOVERFLOW\ =\ \(\s* )"([a-z_]+)" """,
    re.VERBOSE,
)
EXIT_REASON = re.compile(
    r"\b(?:(?:fail|halt)\(\s*\w+,|(?:Corrupt|UnsupportedFormat|Refused|TargetUnreachable)\()"
    r'\s*"([a-z_-]+)"'
)
Labels = dict[str, tuple[str, ...]]


@cache
def sources(folder: Path) -> dict[Path, str]:
    return {path: path.read_text() for path in folder.rglob("*.py")}


def documented_metrics() -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the type and the labels of each metric."""
    rows = re.findall(r"^\| `(\w+)` \| (\w+) \|(.*?)\|", METRICS_PAGE.read_text(), re.MULTILINE)
    return {name: (kind, tuple(re.findall(r"\w+", labels))) for name, kind, labels in rows}


def unstable_metrics() -> set[str]:
    return {row.split("`")[1] for row in METRICS_PAGE.read_text().splitlines() if UNSTABLE in row}


def type_paths(kind: msgspec.inspect.Type, path: str = "") -> Iterator[str]:
    if isinstance(kind, msgspec.inspect.StructType):
        for field in kind.fields:
            yield f"{path}.{field.encode_name}"
            yield from type_paths(field.type, f"{path}.{field.encode_name}")
    for part in (*getattr(kind, "types", ()), *getattr(kind, "item_types", ())):
        yield from type_paths(part, path)
    if hasattr(kind, "item_type"):
        yield from type_paths(kind.item_type, path)


def schema_paths(schema: dict[str, Any], path: str = "") -> Iterator[str]:
    for name, field in schema.get("items", schema).get("properties", {}).items():
        if name not in ("tuning", "internal"):  # which the manual declares unstable
            yield f"{path}.{name}"
            yield from schema_paths(field, f"{path}.{name}")


def output_fields(path: Path, source: str) -> Iterator[str]:
    """Yield the keys of the dictionaries that a module prints for `-o json`."""
    tree = ast.parse(source)
    values: list[ast.AST] = [tree] if path.name in OUTPUT_MODULES else []
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Name(id="show_result"), args=[value, *_]):
                values.append(value)
            case ast.Assign(targets=[ast.Name(id="result" | "counts")], value=value):
                values.append(value)
            case ast.AnnAssign(target=ast.Name(id="result"), value=ast.expr() as value):
                values.append(value)
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) if (
                name in OUTPUT_FUNCTIONS
            ):
                values.append(node)
    dictionaries = (n for value in values for n in ast.walk(value) if isinstance(n, ast.Dict))
    for key in (key for each in dictionaries for key in each.keys):
        for choice in (key.body, key.orelse) if isinstance(key, ast.IfExp) else (key,):
            if isinstance(choice, ast.Constant):
                yield str(choice.value)


def api_names() -> Iterator[str]:
    database = sources(DATABASE)
    for route in re.findall(r'add_get\("(.*?)"', database[DATABASE / "api/admin.py"]):
        if route in STABLE_ADMIN_ROUTES:
            yield f"admin route: GET {route}"
    yield from (f"admin error: {code} {status}" for code, status in ADMIN_ERRORS.items())
    for route, body in CLIENT_BODIES.items():
        paths = type_paths(msgspec.inspect.type_info(body))
        yield from (f"client field: {route} {path}" for path in paths)
    endpoints = (
        database[DATABASE / "api/routes.py"] + database[DATABASE / "api/endpoints/exports.py"]
    )
    for route in re.findall(r'"(/[a-z]+(?:/[\w/]+)?)"', endpoints):
        yield f"client route: {route}"
    for kind in vars(errors).values():
        if isinstance(kind, type) and issubclass(kind, errors.FaunaError) and hasattr(kind, "code"):
            yield f"error: {kind.code} {kind.http_status}"
    for source in database.values():
        yield from (f"error: {code}" for code in ERROR_CODE.findall(source))


def command_names() -> Iterator[str]:
    for program, group in PROGRAMS.items():
        for words, command in walk(group):
            options = [name for each in command.params for name in each.opts if name[0] == "-"]
            yield from (" ".join(["command:", program, *words, each]) for each in options)
            yield " ".join(["command:", program, *words])
    for name in ("USAGE", "IO_ERROR", "IDENTITY_OR_CORRUPTION"):
        yield f"exit code: faunadb, {name.lower()} {getattr(exit_codes, name)}"
    yield f"exit code: import, incomplete {INCOMPLETE}"
    yield f"exit code: schema, different {DIFFERENT}"
    yield f"exit code: status, failed {FAILED}"
    yield f"exit code: status, short of space {SHORT_OF_SPACE}"
    for source in sources(DATABASE).values():
        yield from (f"exit reason: {reason}" for reason in EXIT_REASON.findall(source))
    yield from (f"exit reason: {reason}" for reason in get_args(loads.Reason))
    for folder in (DATABASE / "cli", PLUGIN):
        for path, source in sources(folder).items():
            if "show_result(" in source or "def result(" in source or path.name in OUTPUT_MODULES:
                module = path.relative_to(folder.parent).with_suffix("")
                yield from (f"output: {module} .{key}" for key in output_fields(path, source))


def kubernetes_names() -> Iterator[str]:
    for resource in RESOURCES:
        yield from (
            f"field: {resource.kind} {path}" for path in schema_paths(root_schema(resource))
        )
    yield from (f"condition: {each}" for each in enums.ConditionType)
    values = json.loads((ROOT / "charts/fauna-operator/values.schema.json").read_text())
    yield from (f"helm value: {path}" for path in schema_paths(values))


@cache
def current_names() -> frozenset[str]:
    unstable = unstable_metrics()
    metrics = (
        f"metric: {name} {kind} {label}".rstrip()
        for name, (kind, labels) in documented_metrics().items()
        if name not in unstable
        for label in ("", *labels)
    )
    return frozenset([*metrics, *api_names(), *command_names(), *kubernetes_names()])


def recorded_names() -> set[str]:
    names = set(RECORD.read_text().splitlines())
    if "REWRITE" in os.environ:
        names |= current_names()
        RECORD.write_text("".join(f"{name}\n" for name in sorted(names)))
    return names


def test_no_stable_name_is_removed() -> None:
    """Restore the name, or delete its line and give the upgrade step in the changelog."""
    assert [] == sorted(recorded_names() - current_names())


@pytest.mark.extended
def test_every_name_is_recorded() -> None:
    """A name becomes stable with its first release, which must pass `make qualify`."""
    assert [] == sorted(current_names() - recorded_names())


def test_metrics_of_alerts_and_dashboards_are_stable() -> None:
    chart = ROOT / "charts/fauna-operator"
    files = [chart / "files/alerts.yaml", *chart.glob("dashboards/*.json")]
    text = "".join(path.read_text() for path in files)
    unstable = unstable_metrics()

    assert unstable
    assert set() == {name for name in unstable if re.search(rf"{name}(_bucket)?\b", text)}


# The record takes the metrics from their reference page, so that page must match the code.
# `tests/integration/docs/test_metrics_page.py` compares the names of a member's metrics.


def exported_name(family: Metric) -> str:
    return f"{family.name}_total" if family.type == "counter" else family.name


def test_reference_has_the_metrics_of_the_operator_and_the_archiver() -> None:
    archiver = ArchiverCollector(MagicMock(), MagicMock(), 0)
    operator = Metrics()
    families = [*archiver.collect(), *operator.collect(), *operator._durations.collect()]

    assert {
        exported_name(each): (each.type, tuple(getattr(each, "_labelnames", ())))
        for each in families
    } == {
        name: row
        for name, row in documented_metrics().items()
        if name.startswith(("fauna_", "faunadb_archiver_"))
    }


def test_reference_has_the_labels_of_a_member() -> None:
    declared: Labels = {}
    for node in ast.walk(ast.parse(sources(DATABASE)[DATABASE / "server/metrics.py"])):
        match node:
            case ast.Call(args=[name, *_], keywords=[ast.keyword(arg="labels", value=labels)]):
                template = ast.unparse(name).removeprefix("f").strip("'")
                for suffix, _, _ in COPY_GAUGES:  # the only names with a variable part
                    declared[template.format(name=suffix)] = tuple(ast.literal_eval(labels))
            case ast.Call(ast.Name("counter_by" | "gauge_by"), [name, _, label, _]):
                declared[f"faunadb_{ast.literal_eval(name)}"] = (ast.literal_eval(label),)
    documented = {
        name: labels
        for name, (_, labels) in documented_metrics().items()
        if name.startswith("faunadb_") and not name.startswith("faunadb_archiver_")
    }

    assert documented == {
        name: declared.get(name.removesuffix("_total"), ()) for name in documented
    }
