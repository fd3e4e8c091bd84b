"""`faunadb import` as a process, against a cluster of three members."""

import gzip
import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from faunadb.backup.stores.cloud_store import open_store
from support.importing import BCRYPT_HASH, PASSWORD, TS, ref, tagged, write_export
from support.process.cluster import (
    DIE_WITH_PARENT,
    PROGRAM,
    SECRET,
    TIMEOUT_S,
    Cluster,
    MemberProcess,
    run_program,
    wait_until,
)
from support.process.workers import using_workers
from support.s3 import s3_server

pytestmark = pytest.mark.process
ROWS = 8_000
POSTS = 20


@contextmanager
def importing(member: MemberProcess, folder: Path, *arguments: str) -> Iterator[subprocess.Popen]:
    """Start an import whose output goes to the file `output`, and kill it at the end."""
    connection = "--endpoint", member.address.endpoint, "--secret", SECRET
    command = [*DIE_WITH_PARENT, *PROGRAM, "import", *connection, *arguments]
    with (
        (folder / "output").open("w") as output,
        subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def finish(process: subprocess.Popen, folder: Path, status: int = 0) -> str:
    found = process.wait(5 * TIMEOUT_S)
    output = (folder / "output").read_text()
    assert status == found, output
    return output


def run_import(member: MemberProcess, folder: Path, *arguments: str, status: int = 0) -> str:
    with importing(member, folder, *arguments) as process:
        return finish(process, folder, status)


def wait_for_first_batch(folder: Path) -> None:
    wait_until(lambda: "Importing" in (folder / "output").read_text(), "the first batch")


def query(member: MemberProcess, database: str, text: str):
    headers = {"authorization": f"Bearer {SECRET}:{database}:admin"}
    return member.query(text, TIMEOUT_S, headers).data


def test_modes_return_with_a_key_that_they_lock_out(
    shared_cluster: Cluster, tmp_path: Path
) -> None:
    member = shared_cluster.leader()
    assert member.query("['closed', 'copy'].map(name => Database.create({name: name}).name)").data
    for parent, name in (("closed", "a"), ("closed/a", "b")):
        query(member, parent, f"Database.create({{name: '{name}'}}).name")
        query(member, f"{parent}/{name}", "Collection.create({name: 'Note'}).name")
        query(member, f"{parent}/{name}", "Note.create({}).id")
    query(member, "closed/a", "Database.byName('b')!.update({mode: 'read_only'}).name")
    query(member, "closed", "Database.byName('a')!.update({mode: 'disabled'}).name")
    client = "--endpoint", member.address.endpoint, "--secret", SECRET, "--database", "closed"
    run_program("export", str(tmp_path / "export"), *client)
    key = query(member, "copy", "Key.create({role: 'admin'}).secret")

    assert "now has the mode disabled" in run_import(member, tmp_path, "export", "--secret", key)
    assert "not checked again" in run_import(member, tmp_path, "export", "--secret", key)

    assert "disabled" == query(member, "copy", "Database.byName('a')!.mode")
    assert "read_only" == query(member, "copy/a", "Database.byName('b')!.mode")
    assert 1 == query(member, "copy/a/b", "Note.all().count()")


def test_export_is_replicated_and_audited_and_its_users_log_in(
    shared_cluster: Cluster, tmp_path: Path
) -> None:
    follower, other = shared_cluster.followers()
    assert follower.query("Database.create({name: 'shop', typechecked: true}).name").data
    export = {
        "Member": [tagged("Member", n, email=f"{n // 2}@example.com") for n in range(3)],
        "Credential": [
            tagged("Credential", 7, document=ref("Member", 1), hashed_password=BCRYPT_HASH)
        ],
    }
    schema = "collection Member { unique [.email] }\nfunction old() { Missing.all() }"
    write_export(tmp_path, export, schema)

    output = run_import(follower, tmp_path, ".", "--database", "shop", status=3)

    assert "Imported 4 documents and 2 schema items" in output
    assert "1 duplicate" in output
    assert "`unique [.email]`: 0 and 1." in output
    login = f"Credential.byDocument(Member('1'))!.login('{PASSWORD}').document.ts"
    assert TS == query(other, "shop", login)

    def audit_lines() -> list[str]:
        lines = "".join(member.log.read_text() for member in shared_cluster.members).splitlines()
        return [line for line in lines if "import_batch.create" in line and "Credential" in line]

    wait_until(lambda: any('"/shop"' in line for line in audit_lines()), "the audit entry")


@pytest.mark.extended
def test_indexes_on_text_survive_an_import_an_export_and_another_import(
    shared_cluster: Cluster, tmp_path: Path
) -> None:
    """The computed fields need a worker, and the entries make a batch end early."""
    member = shared_cluster.followers()[0]
    schema = """collection Post {
      compute slug = (p => p.title.toLowerCase().replaceAllRegex("[^a-z0-9]+", "-"))
      compute words = (p => p.body.split(" ").map(.toLowerCase()).where(.length > 2).distinct())
      index bySlug { terms [.slug] }
      index byWord { terms [mva(.words)] }
      index search { text [.title, .body] }
    }"""
    body = " ".join(f"Word{number}" for number in range(1500))
    posts = [tagged("Post", n, title=f"Hello, World {n}", body=body) for n in range(POSTS)]
    write_export(tmp_path / "first", {"Post": posts}, schema)
    counts = """[Post.bySlug("hello-world-7"), Post.byWord("word1499"), Post.search("7 word0")]
      .map(.count())"""
    connection = "--endpoint", member.address.endpoint, "--secret", SECRET

    for name in ("first", "second"):
        assert member.query(f"Database.create({{name: '{name}'}})").data
        with using_workers(shared_cluster.leader()):
            assert f"Imported {POSTS} documents" in run_import(
                member, tmp_path, name, "--database", name
            )
        assert [1, POSTS, 1] == query(member, name, counts)
        if name == "first":
            run_program("export", str(tmp_path / "second"), "--database", name, *connection)
        query(member, name, "Post(7)!.delete(); null")
        assert [0, POSTS - 1, 0] == query(member, name, counts)


def test_export_is_read_from_an_object_store(shared_cluster: Cluster, tmp_path: Path) -> None:
    """The uncompressed file takes several range requests."""
    member = shared_cluster[1]
    assert member.query("Database.create({name: 'stored'})").data
    lines = [json.dumps(tagged("A", n, text="x" * 50_000)).encode() for n in range(101)]
    with s3_server(tmp_path / "s3") as s3:
        store = open_store(s3.url("exports/shop"), s3.credentials)
        store.put("7/collections/A/A_00_000000.json", b"[%b]" % b",".join(lines[1:]))
        store.put("7/collections/A/A_01_000000.jsonl.gz", gzip.compress(lines[0]))
        options = "--database", "stored", "--credentials-dir", str(s3.credentials)
        one_file = s3.url("exports/shop/7/collections/A/A_01_000000.jsonl.gz")

        assert "Imported 1 document and" in run_import(member, tmp_path, one_file, *options)
        run_import(member, tmp_path, s3.url("exports/shop"), *options)

    assert 101 == query(member, "stored", "A.all().count()")


def test_storage_quota_stops_an_import(shared_cluster: Cluster, tmp_path: Path) -> None:
    member = shared_cluster[1]
    assert member.query("Database.create({name: 'small', limits: {storage_bytes: 50000}})").data
    write_export(tmp_path, {"A": [tagged("A", n, text="x" * 1000) for n in range(100)]})

    output = run_import(member, tmp_path, ".", "--database", "small", status=1)

    assert "storage quota" in output
    assert 0 == query(member, "small", "A.all().count()")


def test_rows_without_ids_survive_a_killed_importer_and_a_killed_leader(
    shared_cluster: Cluster, tmp_path: Path
) -> None:
    """The importer's own endpoint is the leader, so it must also find another member."""
    assert shared_cluster[1].query("Database.create({name: 'rows'})").data
    query(shared_cluster[1], "rows", "Collection.create({name: 'Row'}).name")
    (tmp_path / "rows.jsonl").write_text("\n".join(json.dumps({"n": n}) for n in range(ROWS)))
    arguments = "rows.jsonl", "--collection", "Row", "--database", "rows", "--concurrency", "2"
    leader = shared_cluster.leader()

    with importing(leader, tmp_path, *arguments):
        wait_for_first_batch(tmp_path)
    with importing(leader, tmp_path, *arguments) as second:
        wait_for_first_batch(tmp_path)
        leader.kill()
        output = finish(second, tmp_path)
    leader.start()
    shared_cluster.wait_for_catch_up()

    assert re.search(rf"Imported {ROWS:,} documents.* An earlier attempt had written", output)
    totals = query(leader, "rows", "[Row.all().count(), Row.all().fold(0, (a, r) => a + r.n)]")
    assert [ROWS, sum(range(ROWS))] == totals
