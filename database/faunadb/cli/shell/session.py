"""A shell's connection and state, and the queries and backslash commands that it runs.

Results go to standard output. Errors, logged values, plans and notices go to standard error.
"""

import json
import re
import time
from collections.abc import Callable
from typing import Any, Self

import httpx

from faunadb.cli.connection import Connection, parse_database
from faunadb.cli.output import echo
from faunadb.cli.shell.display import print_message, print_result, terminal_width
from faunadb.cli.shell.script import is_command, split_script
from faunadb.cli.shell.sender import Sender
from faunadb.cli.shell.table import format_table
from faunadb.fql.wire.plans import read_name
from faunadb.model.schema import SystemCollection
lazy from faunadb.cli.shell import describe

RESPONSE_GRACE_S = 5.0  # lets the server report a timeout itself
ENVIRONMENT_TIMEOUT_S = 5.0
WIRE_FORMATS = {"fql": "decorated", "json": "simple", "table": "simple"}
HELP = """\
Enter runs a complete query, and otherwise starts a new line. Alt-Enter always starts a new line.
Tab completes. Up and Ctrl-R search the history. Ctrl-C discards the input or stops the query.

\\d                      list the collections, functions, roles and access providers
\\d NAME                 print a definition, and the fields in a sample of a collection
\\use PATH               switch to a child database; also \\use .. and \\use /
\\next                   print the next page of the last set
\\format fql|json|table  choose the format of results
\\explain on|off         print the plan and the performance hints of each query that runs
\\timing on|off          print the duration of each query
\\stats                  print the statistics of the last query
\\help                   print this help
\\quit                   exit, as Ctrl-D does"""
COMMANDS = list(dict.fromkeys(re.findall(r"^\\\w+", HELP, re.MULTILINE)))
_MAYBE_APPLIED = "If the query writes, check whether it was applied before you run it again."
_DECORATED_PAGE_START = "{\n  data: ["
_DECORATED_PAGE_END = re.compile(r'\],\n  after: "([^"\\]+)"\n\}\Z')


class _Failed(Exception):
    """A query or command failed. The message is shown to the user."""

    def __init__(self, message: str, stats: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.stats = stats or {}


class Session:
    """Runs queries in one database at a time. Its methods print errors and return success."""

    def __init__(
        self,
        connection: Connection,
        output_format: str,
        timeout_s: int,
        *,
        all_pages: bool = False,
        explain: bool = False,
        timing: bool = False,
    ) -> None:
        self.connection = connection
        self.cursor: str | None = None  # of the page after the last result
        self.has_quit = False
        self._format = output_format
        self._timeout_s = timeout_s
        self._all_pages = all_pages
        self._explain = explain
        self._timing = timing
        self._http = connection.client(timeout_s + RESPONSE_GRACE_S)
        self._sender = Sender(self._http)
        self._last_response: dict[str, Any] = {}
        self._environment: dict[str, Any] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._http.close()

    def check_connection(self) -> bool:
        """Check that the server responds and accepts the secret."""
        return self._attempt(lambda: self._post(self.connection, {"query": "null"}))

    def query(self, text: str) -> bool:
        """Run `text` as one transaction and print its result."""
        return self._attempt(lambda: self._print_pages({"query": text}))

    def run(self, text: str) -> bool:
        """Run a query or a backslash command."""
        if is_command(text):
            return self._attempt(lambda: self._command(text.split()))
        return self.query(text)

    def run_script(self, script: str) -> bool:
        """Run the queries and commands of `script`, up to the first that fails."""
        pieces = list(split_script(script))
        for piece in pieces:
            if not self.run(piece.text):
                if len(pieces) > 1:
                    print_message(
                        f"Stopped at line {piece.line} of the input. Earlier queries have run."
                    )
                return False
            if self.has_quit:
                break
        return True

    def environment(self) -> dict[str, Any] | None:
        """Return the database's names and types, or None if the secret may not read them."""
        if self._environment is None:
            try:
                response = self._http.get(
                    "/environment/1",
                    headers=_authorization(self.connection),
                    timeout=ENVIRONMENT_TIMEOUT_S,
                )
                self._environment = response.raise_for_status().json()["environment"]
            except httpx.HTTPError, ValueError, KeyError, TypeError:
                return None
        return self._environment

    @staticmethod
    def _attempt(action: Callable[[], object]) -> bool:
        try:
            action()
        except _Failed as failure:
            print_message(str(failure), "red")
            return False
        return True

    def _command(self, words: list[str]) -> None:  # noqa: C901 - one case for each command
        match words:
            case ["\\d", *names] if len(names) <= 1:
                self._describe(*names)
            case ["\\use", path]:
                self._use(path)
            case ["\\next"]:
                if self.cursor is None:
                    raise _Failed("error: the last result has no further page")
                self._print_pages(_page_request(self.cursor))
            case ["\\format", name] if name in WIRE_FORMATS:
                self._format = name
            case ["\\explain", "on" | "off" as setting]:
                self._explain = setting == "on"
            case ["\\timing", "on" | "off" as setting]:
                self._timing = setting == "on"
            case ["\\stats"]:
                print_result(json.dumps(self._last_response.get("stats", {}), indent=2))
            case ["\\help" | "\\?"]:
                print_message(HELP)
            case ["\\quit" | "\\q"]:
                self.has_quit = True
            case _:
                raise _Failed(f"error: invalid command {' '.join(words)[:80]}\n\n{HELP}")

    def _use(self, path: str) -> None:
        """Switch to `path`, which is read like a path of directories."""
        names = [] if path.startswith("/") else list(self.connection.database)
        try:
            for name in path.split("/"):
                names = names[:-1] if name == ".." else [*names, *parse_database(name)]
        except ValueError as error:
            raise _Failed(f"error: {error}") from None
        connection = self.connection.in_database(tuple(names))
        self._post(connection, {"query": "null"})
        self.connection = connection
        self.cursor = None
        self._environment = None

    def _describe(self, name: str = "") -> None:
        files = self._schema_files()
        if not name:
            _print_table(describe.list_definitions(files))
            return
        sources = describe.find_sources(files, name)
        if not sources:
            raise _Failed(f"error: the schema has no definition named {name}. \\d lists them.")
        print_result("\n".join(sources.values()))
        if SystemCollection.COLLECTION in sources:
            query = f"Collection(name).all().take({describe.SAMPLE_DOCUMENTS}).toArray()"
            request = {"query": query, "arguments": {"name": name}}
            sample = self._post(self.connection, request, "tagged")
            echo(f"\nFields in a sample of {len(sample)} documents:")
            _print_table(describe.list_fields(sample))

    def _schema_files(self) -> dict[str, str]:
        headers = _authorization(self.connection)
        try:
            response = self._sender.get("/schema/1/files?details=true", headers)
            return dict(response.raise_for_status().json()["contents"])
        except httpx.RequestError as error:
            raise _Failed(f"error: {self.connection.describe_failure(error)}") from None
        except httpx.HTTPStatusError, ValueError, KeyError, TypeError:
            raise _Failed(
                f"error: cannot read the schema (status {response.status_code}). The secret needs "
                "the role admin, server or server-readonly."
            ) from None

    def _print_pages(self, request: dict[str, Any]) -> None:
        while True:
            began_s = time.monotonic()
            try:
                data = self._post(self.connection, request)
            except _Failed as failure:
                cost = self._describe_cost(failure.stats, time.monotonic() - began_s)
                raise _Failed("\n".join([str(failure), *cost])) from None
            stats = self._last_response.get("stats", {})
            cost = self._describe_cost(stats, time.monotonic() - began_s)
            is_text = self._format == "fql" and isinstance(data, str)
            if self._format == "table" and isinstance(data, dict | list):
                _print_table(_elements(data))
            else:
                print_result(data if is_text else json.dumps(data, indent=2, ensure_ascii=False))
            for line in cost:
                print_message(line)
            self.cursor = _decorated_cursor(data) if is_text else _simple_cursor(data)
            if self.cursor is None or not self._all_pages:
                return
            request = _page_request(self.cursor)

    def _describe_cost(self, stats: dict[str, Any], elapsed_s: float) -> list[str]:
        """Return the plan and the time, if they are turned on and the server has reported them."""
        lines = [_describe_plans(stats["plans"])] if "plans" in stats else []
        if self._timing and stats:
            lines.append(
                f"time: {elapsed_s * 1000:,.0f} ms (server: {stats['query_time_ms']:,} ms, "
                f"reads: {stats['read_ops']:,}, writes: {stats['write_ops']:,})"
            )
        return lines

    def _post(self, connection: Connection, request: dict[str, Any], wire_format: str = "") -> Any:
        """Send a query, print what it has logged, and return its result. Raises `_Failed`."""
        headers = {
            **_authorization(connection),
            "x-explain": str(self._explain).lower(),
            "x-format": wire_format or WIRE_FORMATS[self._format],
            "x-query-timeout-ms": str(self._timeout_s * 1000),
        }
        try:
            response = self._sender.query(json.dumps(request), headers)
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            raise _Failed(f"error: {connection.describe_failure(error)}") from None
        except httpx.HTTPError as error:
            raise _Failed(
                f"error: {connection.describe_failure(error)}\n{_MAYBE_APPLIED}"
            ) from None
        except KeyboardInterrupt:
            print_message(f"\nInterrupted. {_MAYBE_APPLIED}", "yellow")
            raise
        body = _decode(response, connection)
        if body.get("schema_version") != self._last_response.get("schema_version"):
            self._environment = None
        self._last_response = body
        if "error" in body:
            raise _Failed(_describe_error(body), body.get("stats"))
        if body.get("summary"):
            print_message(str(body["summary"]))
        return body["data"]


def _authorization(connection: Connection) -> dict[str, str]:
    return {"authorization": f"Bearer {connection.scoped_secret}"}


def _decode(response: httpx.Response, connection: Connection) -> dict[str, Any]:
    if response.status_code == httpx.codes.UNAUTHORIZED:
        raise _Failed(f"error: {connection.describe_rejection()}")
    try:
        body = response.json()
    except ValueError, RecursionError:
        body = None
    if not isinstance(body, dict) or not body.keys() & {"data", "error"}:
        raise _Failed(
            f"error: {connection.endpoint} returned status {response.status_code} and no query "
            f"result. Check that it is the client API of a cluster.\n{_MAYBE_APPLIED}"
        )
    return body


def _describe_error(body: dict[str, Any]) -> str:
    error = body["error"] if isinstance(body["error"], dict) else {"message": body["error"]}
    text = str(body.get("summary") or f"error: {error.get('message') or error.get('code')}")
    if "abort" in error:
        value = error["abort"]
        shown = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        text += f"\nabort value: {shown}"
    return text


def _describe_plans(plans: list[dict[str, Any]]) -> str:
    """Format `stats.plans` as lines such as "plan: index Book.byYear (documents: 3)"."""
    lines = []
    for plan in plans:
        name = read_name(plan["operation"], plan.get("collection", ""), plan.get("index", ""))
        counts = [f"documents: {plan['documents']:,}"] if "documents" in plan else []
        counts += [f"times: {plan['times']:,}"] if plan["times"] > 1 else []
        counts += [f"unprepared: {plan['unprepared']}"] if "unprepared" in plan else []
        counts += [plan["reason"]] if "reason" in plan else []
        lines.append(f"plan: {name} ({', '.join(counts)})" if counts else f"plan: {name}")
    return "\n".join(lines) or "plan: no collection or index was searched"


def _print_table(elements: list[Any]) -> None:
    echo(format_table(elements, terminal_width()))


def _elements(data: dict[str, Any] | list[Any]) -> list[Any]:
    """Return the elements of an array or of a page. Any other object is a single element."""
    if isinstance(data, list):
        return data
    is_page = isinstance(data.get("data"), list) and data.keys() <= {"data", "after"}
    return data["data"] if is_page else [data]


def _page_request(cursor: str) -> dict[str, Any]:
    return {"query": "Set.paginate(cursor)", "arguments": {"cursor": cursor}}


def _simple_cursor(data: object) -> str | None:
    match data:
        case {"data": list(), "after": str(cursor), **others} if not others:
            return cursor
    return None


def _decorated_cursor(text: str) -> str | None:
    found = _DECORATED_PAGE_END.search(text) if text.startswith(_DECORATED_PAGE_START) else None
    return found[1] if found else None
