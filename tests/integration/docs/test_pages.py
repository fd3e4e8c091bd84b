"""Runs the shell commands of the tutorials and how-to guides, taken from the pages themselves.

The pages use fixed addresses, so each runs in its own network namespace. A PID namespace ensures
that every process it started is killed at the end.

An HTML comment before each `sh` block controls how the block runs:
- `<!-- terminal N -->` runs it in terminal N. A block that starts with `faunadb serve`, `dev`,
  `backup archive` or `standby replay` keeps running in the background.
- `<!-- first -->` runs it beforehand, outside the namespaces, because it needs the network.

`<!-- stop N -->` and `<!-- start N -->` interrupt and restart the server in terminal N.
A line that ends with `# fails: TEXT` must fail with that text in its error. Others must succeed.
"""

import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from support.manual import read_page
from support.process.cluster import DIE_WITH_PARENT, ROOT
from support.process.failure_logs import watch_log
from support.process.markers import needs_root
from support.yaml_text import load_yaml

pytestmark = [pytest.mark.process, needs_root]
PAGE_S_MAX = 400.0  # a fresh installation may take a minute
STEP = re.compile(  # the action, the terminal number and the commands
    r"<!-- (?P<what>terminal|stop|start) (?P<number>\d) -->"
    r"(?:\n```sh\n(?P<block>.*?)```)?",
    re.DOTALL,
)
SETUP_BLOCK = re.compile(r"<!-- first -->\n```sh\n(.*?)```", re.DOTALL)
SERVER = re.compile(r"^faunadb (serve|dev|backup archive|standby replay)\b|^make demo")
FAILING_LINE = re.compile(r"^(.+)  # fails: ([\w ]+)$", re.MULTILINE)
NAMESPACES = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
LOOPBACK_UP = """
import fcntl, os, socket, struct, sys
with socket.socket() as any_socket:
    fcntl.ioctl(any_socket, 0x8914, struct.pack("16sh", b"lo", 1))  # SIOCSIFFLAGS, IFF_UP
os.execvp("bash", ["bash", *sys.argv[1:]])
"""
AWAIT_LOG_LINE = (
    'for n in $(seq 600); do grep -q "$1" "$2" && return; sleep 0.1; done; echo "no $1"; return 1'
)
EXPECT_FAILURE = (
    'if "${@:2}" 2> failure.txt; then echo "succeeded: $*" >&2; return 1; fi; '
    'cat failure.txt >&2; grep -qF "$1" failure.txt'
)


def build_script(page: str, folder: Path) -> str:
    """Return a shell script that runs the page's commands in order."""
    lines = [
        "set -eu -o pipefail",
        f"await() {{ {AWAIT_LOG_LINE}; }}",
        f"fails() {{ {EXPECT_FAILURE}; }}",
    ]
    servers: dict[str, str] = {}
    for step in STEP.finditer(page):
        number, block = step["number"], step["block"]
        if step["what"] == "stop":
            lines += [f'kill -INT "$pid{number}"', f'wait "$pid{number}"']
        elif step["what"] == "start":
            lines.append(servers[number])
        elif server := SERVER.match(block):
            file = folder / f"terminal-{number}-{len(lines)}.sh"
            file.write_text(f"exec {block}")
            log = file.with_suffix(".log")
            watch_log(log)
            servers[number] = f"bash {file} > {log} 2>&1 & pid{number}=$!"
            lines.append(servers[number])
            if server[0] in ("faunadb dev", "make demo"):
                lines.append(f"await ready {log}")
        else:
            lines.append(FAILING_LINE.sub(r"fails '\2' \1", block))
    return "\n".join(lines) + "\n"


def run_page(name: str, folder: Path, *continuations: str) -> str:
    """Run a page, then the pages that continue it, and return their combined output."""
    return run_steps("\n".join(map(read_page, (name, *continuations))), folder)


def page_section(name: str, heading: str = "Without Kubernetes") -> str:
    """Return the text of a page from a heading up to the next one."""
    text = read_page(name).split(f"## {heading}\n")[1]
    return text.partition("\n##")[0]


def run_practice(folder: Path, *sections: str, then: str = "") -> str:
    """Start the backup guide's practice cluster, and run `sections` and the commands `then`."""
    ending = f"<!-- terminal 1 -->\n```sh\n{then}\n```"
    return run_steps("\n".join([page_section("how-to/backup.md"), *sections, ending]), folder)


def run_steps(page: str, folder: Path) -> str:
    """Run the marked blocks in the text of a page, and return their output."""
    script = folder / "page.sh"
    script.write_text(build_script(page, folder))
    outside = [
        [*DIE_WITH_PARENT, "bash", "-eu", "-c", block] for block in SETUP_BLOCK.findall(page)
    ]
    inside = [*DIE_WITH_PARENT, *NAMESPACES, sys.executable, "-c", LOOPBACK_UP, str(script)]
    output = "".join(run_command(command, folder) for command in [*outside, inside])
    assert len(STEP.findall(page)) + len(outside) >= page.count("```sh"), (
        "an sh block has no marker"
    )
    return output


def run_command(command: list[str], folder: Path) -> str:
    """Run a command with the page's virtual environment first on PATH, and return its output."""
    path = f"{folder}/venv/bin:{Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin"
    environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    completed = subprocess.run(
        command,
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=PAGE_S_MAX,
        check=False,
        env={**environment, "PATH": path},
    )
    output = completed.stdout + completed.stderr
    logs = "".join(log.read_text()[-2000:] for log in folder.glob("terminal-*.log"))
    assert 0 == completed.returncode, output[-4000:] + logs
    return output


def printed_values(output: str) -> list[Any]:
    """Return the JSON values at the start of `output`, which the page's queries printed."""
    values = []
    with contextlib.suppress(json.JSONDecodeError):  # The page's standard error follows.
        while True:
            value, end = json.JSONDecoder().raw_decode(output)
            values.append(value)
            output = output[end:].lstrip()
    return values


@pytest.mark.parametrize("line", ["true", "ls missing"])
def test_line_that_does_not_fail_as_documented_is_detected(line: str, tmp_path: Path) -> None:
    script = build_script(f"<!-- terminal 1 -->\n```sh\n{line}  # fails: abort\n```", tmp_path)

    with pytest.raises(AssertionError):
        run_command(["bash", "-c", script], tmp_path)


@pytest.mark.extended  # `test_quorum_loss_guide` also runs this page
def test_local_cluster_tutorial(tmp_path: Path) -> None:
    """Three members form a cluster. One is stopped and then rejoins."""
    output = run_page("how-to/run-locally.md#run-a-cluster-without-kubernetes", tmp_path)

    assert '"open": true' in output
    assert '"Ada"' in output
    assert '"state": "member"' in output
    assert 2 <= output.count("Ada Lovelace")


def test_quorum_loss_guide(tmp_path: Path) -> None:
    """The guide's cluster loses two members and recovers from the third."""
    cluster = read_page("how-to/run-locally.md#run-a-cluster-without-kubernetes")
    output = run_steps(cluster + page_section("how-to/quorum-loss.md"), tmp_path)

    assert 2 <= output.count('"open": true')
    assert '"Grace"' in output
    assert "Ada Lovelace" in output.rpartition("Grace")[2]


def test_point_in_time_guide(tmp_path: Path) -> None:
    """A deleted document is recovered by restoring to a time before its deletion."""
    output = run_practice(tmp_path, page_section("how-to/restore.md", "Restore a cluster by hand"))

    assert '"archived_index":' in output
    assert '"beyond_archive"' in output or '"lost_after_index"' in output
    assert "Ada" in output.rpartition('"state_hash"')[2]


def test_guide_to_restoring_one_database(tmp_path: Path) -> None:
    """A deleted collection returns in a copy and in place, and a moved database accepts writes."""
    restore = page_section("how-to/restore.md", "Restore one database by hand")
    abandon = (
        "faunadb backup abandon-restore $EAST --tls-dir east-tls/load --operation-id move-shop"
    )
    output = run_practice(tmp_path, restore, page_section("how-to/move-database.md"), then=abandon)

    assert "Ada" in output.partition('"kept_as": "shop_broken"')[2]
    assert "Grace" in output.partition('"operation_id": "move-shop", "database"')[2]
    assert '"state": "published"' in output


def test_guide_to_undoing_a_migration(tmp_path: Path) -> None:
    """The dropped values return, and a later update, deletion and creation are kept."""
    section = page_section("how-to/restore.md", "Undo a migration by hand")
    check = "echo $(shop shell 'Product.all().flatMap(p => [p.name, p.note].toSet()).toArray()')"
    output = run_practice(tmp_path, section, then=check)

    [shown] = re.findall(r"```text\n(.*?)```", section, re.DOTALL)
    assert shown in output
    assert shown.replace("Filled", "Would fill") in output
    assert '[ "Green tea", "No. 1", "Tea", "No. 3", "Coffee", null ]' in output


def test_staging_copy_gets_its_settings_and_is_refreshed(tmp_path: Path) -> None:
    steps = """copy() {
        faunadb backup restore-database $EAST --tls-dir east-tls/load --store "$STORE" \\
            --from-database shop --database staging "$@"
    }
    copy --backup-id monday --settings '{"limits": {"requests_per_second": 123}}' > first.json
    copy --replace "$(jq -r .global_id first.json)" > second.json
    faunadb shell "Database.byName('$(jq -r .kept_as second.json)')!.delete()"
    echo limit $(faunadb shell 'Database.byName("staging")!.limits!.requests_per_second')"""

    assert "limit 123" in run_practice(tmp_path, then=steps)


def test_expired_documents_guide(tmp_path: Path) -> None:
    """The dry run counts a document from the log, and the document comes back."""
    standby = page_section("how-to/restore.md", "Recover expired documents by hand")
    export = page_section("how-to/restore.md", "Import documents without their ttl")
    checks = """faunadb backup restore-database $EAST --tls-dir east-tls/load --store "$STORE" \\
        --from-database shop --database shop_before --target-time "$before" --dry-run
    echo recovered $(faunadb shell --database shop 'User.all().map(.name).toArray()')"""
    output = run_practice(tmp_path, standby, export, then=checks)

    assert "the ttl of 1 document has passed" in output
    assert 'recovered [ "Ada" ]' in output


def test_standby_guide(tmp_path: Path) -> None:
    """Every acknowledged write survives a switchover and a failover in the other direction."""

    def create(host: str, name: str) -> str:
        body = json.dumps({"query": f'User.create({{ name: "{name}" }}).id'})
        login = '-H "authorization: Bearer $FAUNA_SECRET:shop:admin"'
        return f"<!-- terminal 1 -->\n```sh\ncurl -sS {host}:8443/query/1 {login} -d '{body}'\n```"

    seed, rest = page_section("how-to/disaster-recovery.md").split("Switch over,")
    writes = [create("127.0.0.4", "Eve"), create("127.0.0.1", "Grace")]
    users = "echo $(faunadb shell --database shop 'User.all().map(.name).toArray().order()')"
    output = run_practice(tmp_path, seed, *writes, rest, create("127.0.0.1", "Joan"), then=users)

    assert 1 == output.count('"code":"read_only_standby"')
    assert 2 == output.count('"last_transaction_time"')
    assert '[ "Ada", "Grace", "Hedy", "Joan" ]' in output


def test_reports_guide(tmp_path: Path) -> None:
    """Each query returns the result that the page shows."""
    output = "".join(run_page("how-to/reports.md", tmp_path).split())
    page = (ROOT / "docs/how-to/reports.md").read_text()
    results = re.findall(r"```json\n(.*?)```", page, re.DOTALL)

    assert 4 == len(results)
    for result in results:
        assert "".join(result.split()) in output


def test_access_control_guide(tmp_path: Path) -> None:
    """Keys, roles and scopes behave as documented."""
    values = printed_values(run_page("how-to/access-control.md", tmp_path))

    assert [None, 3, 0, "clerk", "customer", 7, [3, 7], 12, 3, 1] == values


def test_logins_guide(tmp_path: Path) -> None:
    """The page's own failing lines show that old tokens, wrong codes and used codes are refused.

    `test_erasure.py` checks what the guide says about the history, backups and volumes.
    """
    output = run_page("how-to/logins.md", tmp_path)

    assert '"ada@example.com has 1 order"' in output
    assert re.search(r"\n(400 )+(429 )+", output)  # the statuses of the guesses
    assert "\ntrue\n" in output
    assert '"my-project": "https://db.fauna.com/db/' in output
    assert '"0 credentials"' in output


def test_leaked_secret_guide(tmp_path: Path) -> None:
    output = run_page("how-to/secrets.md", tmp_path)

    assert "the secret was rejected" in output
    assert '"role": "server"' not in output


def test_databases_guide(tmp_path: Path) -> None:
    """Each tenant sees only its own data, and is subject to its deletion, mode and quota."""
    output = run_page("how-to/databases.md", tmp_path)

    expected = ["north", "south", "Order", 3, 1, 0, "tests", "Order", "west", ["north", "west"]]
    expected += ["read_only", "disabled", "west"]
    expected += ["east", "Order", {"requests_per_second": 200, "query_timeout_ms": 5000}, 9000]
    assert expected == [value for value in printed_values(output) if value is not None]
    assert "2 passed" in output
    assert "test databases left: 0" in output


def test_command_of_the_cron_job_does_the_work_once(tmp_path: Path) -> None:
    page = read_page("how-to/connect.md#run-scheduled-work")
    schema, manifest = re.findall(r"(?s)```\w+\n(.*?)```", page)
    (tmp_path / "main.fsl").write_text(schema)
    pod = load_yaml(manifest)["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    command = shlex.join(["faunadb", *pod["containers"][0]["args"]])
    steps = f"""faunadb schema push .
    FAUNA_SECRET=$(faunadb shell '
      [-1, 1].forEach(n => Invoice.create({{ status: "open", due: Time.now().add(n, "days") }}))
      Key.create({{ role: "scheduler" }}).secret' | tr -d '"')
    export FAUNA_SECRET
    echo marked $({command}) $({command})"""
    blocks = [f"<!-- terminal 1 -->\n```sh\n{block}\n```" for block in ("faunadb dev", steps)]

    assert "marked 1 0" in run_steps("\n".join(blocks), tmp_path)


def test_schema_guide(tmp_path: Path) -> None:
    """A schema is pushed, changed by a query and pulled with the change."""
    output = run_page("how-to/schema.md", tmp_path)

    assert "* Adding collection `Customer` to main.fsl:1:1" in output
    assert '"hello Ada"' in output
    assert "// Registered customers.\ncollection Customer {\n  name: String" in output
    assert "-   history_days 2" in output
    assert "  - delete function `hello`\nError: nothing was changed." in output
    assert "will be committed when its builds have finished" in output
    assert '"fullName": "No. ' in output
    assert "Staged schema: ready" in output
    assert "The staged schema was committed." in output
    assert "  - unique [.fullName] of Customer: 1 (documents " in output
    assert '"key": "No. 7"' in output
    # `test_two_versions.py` runs the two versions of the release at the same time.
    assert 3 == "".join(output.split()).count('"Draft"["Hello"]')
    assert "warning: This change removes field `hidden` of collection `Post`." in output


def test_guide_to_generated_types(tmp_path: Path) -> None:
    """`test_generated_types.py` runs the type checkers on the page's programs."""
    output = run_page("reference/generated-types.md", tmp_path)

    assert "NOTES\nAda\n" in output
    assert 2 == output.count("Wrote bookshop.py")


def test_single_node_tutorial(tmp_path: Path) -> None:
    """`pip install` is enough to get a working `faunadb dev`."""
    for name in ("clients", "console", "database", "operator"):
        ignore = shutil.ignore_patterns("__pycache__", "console_files", "node_modules")
        shutil.copytree(ROOT / name, tmp_path / name, ignore=ignore)
    for name in ("pyproject.toml", "constraints.txt", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, tmp_path / name)
    output = run_page(
        "how-to/run-locally.md#install",
        tmp_path,
        "how-to/run-locally.md#start-a-development-server",
    )

    assert '"Note"\n"hello"\n' in output
    assert '"state": "member"' in output
    assert any(tmp_path.glob("venv/lib/*/site-packages/faunadb/api/console_files/main.js.gz"))


def test_live_queries_guide(tmp_path: Path) -> None:
    """Two results change together. A feed and a stream return the same two events."""
    output = run_page("how-to/live-queries.md", tmp_path)

    assert '"results":[{"id":"open","data":0},{"id":"top","data":[]}]' in output
    assert '"results":[{"id":"open","data":3},{"id":"top","data":[40,25]}]' in output
    assert 2 == output.count('"type":"add"')
    assert 2 == output.count('"type":"remove"')
    assert '{"type":"status"' in output


@pytest.mark.extended
def test_readme_transaction_prints_the_result_that_it_shows(tmp_path: Path) -> None:
    """`make demo` uses this checkout's installation as it is, because a page has no network."""
    for name in ("Makefile", ".venv"):
        (tmp_path / name).symlink_to(ROOT / name)
    section = (ROOT / "README.md").read_text().split("## Try the database\n")[1]
    page = section.partition("\n## ")[0].replace("make demo", "make demo --assume-old=dev")
    [shown] = re.findall(r"```json\n(.*?)```", page, re.DOTALL)

    assert [json.loads(shown)] == printed_values(run_steps(page, tmp_path))


def test_demo_tutorial(tmp_path: Path) -> None:
    output = run_page("how-to/run-locally.md#watch-a-failover", tmp_path)

    order, count = printed_values(output)
    assert 15.9 == order["total"]
    assert 61 == count


def test_import_guide(tmp_path: Path) -> None:
    output = run_page("how-to/import.md", tmp_path)

    assert "would import 3 documents and 3 schema items" in output
    assert "Imported 3 documents and 3 schema items" in output
    assert "Order 7: Teapot, placed on 2025-01-05" in output
    assert '{"price":19.5,"zip":"01234"}' in "".join(output.split())
    assert "pass --type 'comments.movie=Ref<movies>'" in output
    assert "Imported 2 documents and 0 schema items" in output
    assert '"year": 1927' in output
    assert "Metropolis: Grand" in output
    assert "Collections: 2, documents: 2, credentials: 1." in output
    assert '"item":"Teapot"' in output


def test_import_of_an_earlier_export_undoes_a_deletion(tmp_path: Path) -> None:
    """The steps of "Keep the later writes" in `docs/how-to/restore.md`, from the export on."""
    steps = """faunadb shell 'Collection.create({ name: "Note" }).name'
    faunadb shell '["mistake", "purged", "edited"].forEach(text => Note.create({ text: text }))'
    faunadb shell 'Note.create({ text: "link", to: Note.firstWhere(.text == "mistake") }).text'
    faunadb export copy
    faunadb shell 'Note.where(.text == "mistake" || .text == "purged").forEach(.delete())'
    faunadb shell 'Note.firstWhere(.text == "edited")!.update({ text: "later" }).text'
    sed -i /purged/d copy/collections/Note/*.jsonl
    faunadb import copy || echo "status $?"
    echo notes $(faunadb shell 'Note.all().order(.text).map(n => n.to?.text ?? n.text).toArray()')
    """
    blocks = [f"<!-- terminal 1 -->\n```sh\n{block}\n```" for block in ("faunadb dev", steps)]

    output = run_steps("\n".join(blocks), tmp_path)

    assert "status 3" in output
    assert 'notes [ "later", "mistake", "mistake" ]' in output
    assert "edited" in (tmp_path / "import-rejects.jsonl").read_text()


def test_import_of_an_earlier_export_recreates_a_deleted_collection(tmp_path: Path) -> None:
    """References in the other collections still name the deleted collection."""
    steps = """faunadb shell '["Note", "Link"].forEach(name => Collection.create({ name: name }))'
    faunadb shell 'Link.create({ to: Note.create({ text: "mistake" }) }).id'
    faunadb export copy
    faunadb shell 'Note.definition.delete()'
    faunadb import copy || echo "status $?"
    echo notes $(faunadb shell 'Note.all().map(.text).toArray()')
    echo linked $(faunadb shell 'Link.all().first()!.to == Note.all().first()')
    echo repaired $(faunadb shell 'Note.byId(Link.all().first()!.to.id)!.text')
    """
    blocks = [f"<!-- terminal 1 -->\n```sh\n{block}\n```" for block in ("faunadb dev", steps)]

    output = run_steps("\n".join(blocks), tmp_path)

    assert 'notes [ "mistake" ]' in output
    assert "linked false" in output
    assert 'repaired "mistake"' in output


def test_bulk_changes_guide(tmp_path: Path) -> None:
    """Five batches update every document, and five more delete all but ten."""
    output = run_page("how-to/queries.md", tmp_path)

    assert f'"{" ".join(["archived"] * 10)}"' in output
    for outcome in ("Would delete 4,990", "Updated 5,000", "Deleted 4,990"):
        assert f"{outcome} of 5,000 documents in Order.\n" in output
    assert output.endswith("\n10\n")


def test_workload_guide(tmp_path: Path) -> None:
    output = run_page("how-to/size.md", tmp_path)

    assert 2 == output.count("invariants hold.")
    assert '"passed": true' in output
    assert "The database workload was deleted." in output


@pytest.mark.extended
def test_backup_encryption_guide(tmp_path: Path) -> None:
    checks = """faunadb shell --database shop 'User.create({ id: "2", name: "Grace" })'
    ts=$(faunadb shell --database shop 'User.byId("2")!.ts.toMicros()')
    until curl -sf 127.0.0.1:8081/status | grep "\\"archived_ts\\":$ts"; do sleep 1; done
    restore() {
        faunadb backup restore $SEALED --from-cluster orders --name 127.0.0.1 \\
            --cluster-id 0a1b2c3d4e5f60718293a4b5c6d7e8f9 --incarnation 1 --member-id 1 "$@"
    }
    restore --data-dir restored
    printf tampered | dd of="$(ls sealed/*/tuesday/data-00001-*)" bs=1 seek=100 conv=notrunc
    restore --data-dir restored-again || echo "exit code $?"
    """
    output = run_practice(tmp_path, page_section("how-to/encryption.md"), then=checks)

    [key_id] = re.findall(r"^[0-9a-f]{16}$", output, re.MULTILINE)
    assert re.search(f"orders +tuesday .* restore +{key_id}\n", output)
    assert re.search(r"tuesday/data-00001-\w+\.zst failed authentication", output)
    assert "exit code 78" in output
    stored = [path.read_bytes() for path in tmp_path.glob("*/sealed/**/*.*")]
    assert {b"FaunaEN1"} == {block[:8] for block in stored}
    assert 2 == len({block[8:16] for block in stored})  # the archiver followed the rotation
    assert any(b"Grace" in path.read_bytes() for path in tmp_path.glob("*/restored/state-*/*"))


def test_query_plans_guide(tmp_path: Path) -> None:
    """The suggested index replaces the scan and the sort, and then serves a role's predicate."""
    output = run_page("how-to/query-plans.md", tmp_path)

    plans = re.findall(r"^plan: ([\w .]*\w)", output, re.MULTILINE)
    assert ["sort", "scan Book", "index Book.byYear", "index Book.byYear"] == plans
    assert 1 == output.count("`index byYear { values [.year] }`")
    assert '"plans":[{"operation":"index","collection":"Book","index":"byYear"' in output


def test_shell_guide(tmp_path: Path) -> None:
    output = run_page("how-to/console.md", tmp_path)

    assert '"Dune by Herbert"' in output
    assert "title   | author\n--------+--------\nDune    | Herbert\n" in output
    assert "Book | collection |" in output
    assert 3 == len(re.findall(r"^  data: \[$", output, re.MULTILINE))


def test_expensive_queries_guide(tmp_path: Path) -> None:
    output = run_page("how-to/monitor.md", tmp_path)

    assert "query: Order.where(.customer == ?).count()" in output
    assert "terms [.customer]" in output
    assert "An administrator cancelled the query" in output
