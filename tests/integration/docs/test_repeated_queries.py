"""Sends each read-only query of the manual and the examples 1,000 times to a real member.

That is more than a member has reader slots, and too few to start its garbage collector reliably
(safety rule 42). Each test prints the number of its queries.
"""

import json
import re
import shlex
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

import faunadb
from faunadb.fql.fsl.parser import parse_schema
from generate_references import fql_examples
from integration.docs.test_first_application import EXAMPLE, read_tutorial
from integration.docs.test_pages import SETUP_BLOCK, run_steps
from support.process import repetition
from support.process.cluster import ROOT, SECRET, TIMEOUT_S
from support.process.dev_server import dev_server
from support.process.markers import needs_root
from unit.faunadb.fql import test_manual as manual
from unit.faunadb.fql.test_built_in_examples import AS_TOKEN, BUILT_INS, SampleDatabase

pytestmark = [pytest.mark.process, pytest.mark.extended]

PATHS = [ROOT / "README.md", *ROOT.glob("docs/*/*.md"), *ROOT.glob("examples/*/README.md")]
PAGES = {str(path.relative_to(ROOT)): path.read_text() for path in sorted(PATHS)}
TUTORIAL, FUNCTIONS = "docs/tutorials/first-application.md", "docs/reference/fql-functions.md"
SAMPLE_DATA = "docs/how-to/sample-data.md"
# This page shows no query. Its command repeats its own, with thousands of different values.
WORKLOAD = "docs/how-to/workload.md"
FQL_PAGES = [
    name
    for name, page in PAGES.items()
    if re.search(r"(?m)^```js\b", page) and name not in (TUTORIAL, FUNCTIONS)
]
SHELL_PAGES = [
    name
    for name, page in PAGES.items()
    if re.search(r"-->\n```sh\nfaunadb (dev|serve)\s", page) and name not in (TUTORIAL, WORKLOAD)
]
PYTHON_PAGES = [
    "docs/how-to/connect.md",
    "docs/how-to/streams.md",
    "docs/reference/python-client.md",
    "docs/tutorials/python.md",
]
CONTINUES = {"docs/how-to/quorum-loss-without-kubernetes.md": "docs/tutorials/local-cluster.md"}


class Member:
    """A client of `faunadb dev` that repeats each query that writes nothing."""

    def __init__(self, client: httpx.Client) -> None:
        self._client, self.repeated_count = client, 0
        self._items: dict[str, str] = {}

    def push(self, code: str) -> None:
        """Add schema items, or replace those of the same name."""
        self._items |= {item.name.text: code[slice(*item.span)] for item in parse_schema(code)}
        files = {"main.fsl": "\n".join(self._items.values())}
        self._client.post("/schema/1/update?force=true", files=files).raise_for_status()

    def query(self, text: str, secret: str = SECRET, *, fails: bool = False) -> Any:
        """Return the data of a query, or None if it `fails`."""
        response = self._post(text, secret)
        assert fails == response.is_error, (text, response.text)
        # The statistics of a user omit the writes of functions with a role.
        called = [code for name, code in self._items.items() if f"{name}(" in text]
        may_hide_writes = secret != SECRET and any("@role" in code for code in called)
        if not may_hide_writes and repetition.is_repeatable(text, response.json()):
            headers = {name: response.request.headers[name] for name in ("host", "authorization")}
            assert response.status_code == repetition.repeat(headers, json.dumps({"query": text}))
            self.repeated_count += 1
        return response.json().get("data")

    def import_batch(self, body: bytes) -> None:
        self._client.post("/import/1", content=body).raise_for_status()

    def run_page(self, page: str) -> None:
        """Run the blocks that `test_manual.py` describes, and queries with a plain comment."""
        for language, code in manual.BLOCK.findall(page):
            if language == "text" and "// =>" in page:
                self.push(code)
            elif language in ("js", 'js title="FQL"'):
                for text, kind, _ in manual.EXAMPLE.findall(code) or [(code, "=>", "")]:
                    scope = re.match(r"\s*// Run as (\S+)\n", text)
                    secret = f"{SECRET}:{scope[1]}" if scope else SECRET
                    self.query(text, secret, fails=kind == "error")

    def _post(self, text: str, secret: str) -> httpx.Response:
        headers = {"authorization": f"Bearer {secret}", "x-format": "simple"}
        return self._client.post("/query/1", json={"query": text}, headers=headers)


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    headers = {"authorization": f"Bearer {SECRET}"}
    with (
        dev_server(tmp_path) as server,
        httpx.Client(
            base_url=server.endpoint, headers=headers, timeout=TIMEOUT_S, trust_env=False
        ) as client,
    ):
        yield (started := Member(client))
    assert 0 < started.repeated_count
    print(f"repeated {started.repeated_count} queries")


@pytest.mark.on_demand
@pytest.mark.parametrize("name", [name for name in FQL_PAGES if name != SAMPLE_DATA])
def test_fql_examples_can_be_repeated(member: Member, name: str) -> None:
    if "sample-data.md" in PAGES[name]:
        member.run_page(PAGES[SAMPLE_DATA])

    member.run_page(PAGES[name])


@pytest.mark.on_demand
def test_examples_of_built_ins_can_be_repeated(member: Member) -> None:
    sample = SampleDatabase()
    member.push(sample.schema)
    token = member.query(sample.data)
    member.import_batch(sample.batch)

    examples = dict(example for built_in in BUILT_INS for example in fql_examples(*built_in))
    for text, shown in examples.items():
        secret = token if text.startswith(AS_TOKEN) else SECRET
        if not sample.writes(text):
            member.query(text, secret, fails=shown.startswith("// error"))


@pytest.mark.on_demand
def test_user_can_list_their_todos_repeatedly(member: Member) -> None:
    member.push((ROOT / "examples/todo/schema/main.fsl").read_text())
    for name in ("ada", "grace"):
        token = member.query(f"signUp('{name}@example.com', 'password')")
        member.query("Todo.create({ owner: Query.identity(), title: 'Tea' })", token)
    source = (ROOT / "examples/todo/src/Todos.tsx").read_text()
    [own] = re.findall(r"const own = fql`(.*?)`", source)

    for rest in re.findall(r"`\$\{own\}(.*?)`", source):
        assert member.query(own + rest, token)
        assert member.query("Todo.all()" + rest, token)


def step(commands: str) -> str:
    return f"<!-- terminal 9 -->\n```sh\n{commands}\n```\n"


def run_with_repetition(page: str, folder: Path) -> int:
    """Run a page, repeat the queries of each command before the next one, and count them."""
    (queue := folder / "queries").mkdir()
    (command := folder / "venv/bin/faunadb").parent.mkdir(parents=True)
    variables = (
        f"{repetition.QUEUE_VARIABLE}={queue} PYTHONPATH={Path(faunadb.__file__).parents[1]}"
    )
    command.write_text(
        f'#!/bin/sh\n{variables} exec {sys.executable} -P {repetition.__file__} "$@"'
    )
    command.chmod(0o700)
    trap = f"""trap 'if compgen -G "{queue}/*.due" > /dev/null; then {command} || exit; fi' DEBUG"""

    run_steps(step(trap) + SETUP_BLOCK.sub("", page) + step("true"), folder)

    assert [] == list(queue.glob("*.due"))
    count = len(list(queue.glob("*.done")))
    print(f"repeated {count} queries")
    return count


@pytest.mark.on_demand
@needs_root
@pytest.mark.parametrize("name", [name for name in SHELL_PAGES if name not in CONTINUES.values()])
def test_queries_of_shell_commands_can_be_repeated(name: str, tmp_path: Path) -> None:
    if (ROOT / name).parent == EXAMPLE:
        shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True)
    page = (PAGES[CONTINUES[name]] if name in CONTINUES else "") + PAGES[name]
    if " --members 3\n" in page:  # Further members of `faunadb dev` would not save their queries.
        page = re.sub(r":844[69]\b", ":8443", page.replace(" --members 3\n", "\n"))
    # A command must not delete the database in which its queries are then repeated.
    page = page.replace("Database.byName(name)!.delete(); ", "")

    run_with_repetition(page, tmp_path)


@needs_root
def test_queries_of_the_first_application_can_be_repeated(tmp_path: Path) -> None:
    assert 0 < run_with_repetition("".join(map(step, read_tutorial(tmp_path).commands)), tmp_path)


@pytest.mark.on_demand
@needs_root
@pytest.mark.parametrize("name", PYTHON_PAGES)
def test_queries_of_python_examples_can_be_repeated(name: str, tmp_path: Path) -> None:
    code = "\n".join(re.findall(r"```python\n(.*?)```", PAGES[name], re.DOTALL))
    variables = "FAUNA_ENDPOINT=http://localhost:8443 FAUNA_SECRET=secret"
    page = step("faunadb dev") + step(f"{variables} python -c {shlex.quote(code)}")

    assert 0 < run_with_repetition(page, tmp_path)
