"""Upserts and bulk changes on real members, beside other writers and through failures."""

import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from faunadb.cli.connection import Connection
from faunadb.cli.schema.client import SchemaClient
from support.process.cluster import (
    DIE_WITH_PARENT,
    PROGRAM,
    SECRET,
    TIMEOUT_S,
    Cluster,
    MemberProcess,
    wait_until,
)
from support.process.workers import using_workers

pytestmark = pytest.mark.process
CLIENTS = 12
DOCUMENTS = 6000
INCREMENT = "update", "A", "--all", "--set", "{ n: doc.n + 1 }", "--batch-size", "100"


class Child:
    """A new child database with one collection, `A`, which has the definition `fields`."""

    def __init__(self, members: Cluster, name: str, fields: str = "") -> None:
        self._members, self._name = members, name
        assert members.leader().query(f"Database.create({{ name: '{name}' }}).name").data
        self.query(f"Collection.create({{ name: 'A', {fields} }}).name")

    def query(self, text: str, member: MemberProcess | None = None):
        headers = {"authorization": f"Bearer {SECRET}:{self._name}:admin"}
        return (member or self._members.leader()).query(text, TIMEOUT_S, headers).data

    def fill(self) -> None:
        self.query(f"Set.sequence(0, {DOCUMENTS}).forEach(id => A.create({{ id: id, n: 0 }}))")

    def wait_for_increment(self, doc_id: int) -> None:
        wait_until(lambda: self.query(f"A({doc_id})!.n"), f"document {doc_id} is changed")

    @contextmanager
    def bulk(self, member: MemberProcess) -> Iterator[subprocess.Popen]:
        """Start a command that increments every document, and kill it at the end."""
        target = "--endpoint", member.address.endpoint, "--secret", SECRET, "--database", self._name
        command = [*DIE_WITH_PARENT, *PROGRAM, "bulk", *INCREMENT, *target]
        with subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            try:
                yield process
            finally:
                process.kill()


def output_of(process: subprocess.Popen) -> str:
    return process.communicate(timeout=5 * TIMEOUT_S)[0]


@pytest.mark.parametrize(
    ("slug", "jobs_min"),
    [("toLowerCase()", 0), ("replaceRegex('(K+)+', 'k')", CLIENTS)],
    ids=["short", "long"],
)
def test_concurrent_upserts_create_one_document_and_lose_no_increment(
    shared_cluster: Cluster, slug: str, jobs_min: int
) -> None:
    """A pattern with a slow worst case makes each upsert a long write, which can conflict."""
    fields = f"""computed_fields: {{ slug: {{ body: "a => a.name.{slug}" }} }},
      constraints: [{{ unique: [".slug"] }}]"""
    child, keys = Child(shared_cluster, slug[:7], fields), range(5)

    def upsert_all(client: int) -> list[tuple[int, int]]:
        text = "A.upsert({ slug: 'k%d' }, { name: 'K%d', n: 1 }, a => { n: a.n + 1 }).n"
        member = shared_cluster[1 + client % 3]
        return [(key, child.query(text % (key, key), member)) for key in keys]

    with (
        using_workers(shared_cluster.leader(), jobs_min=jobs_min),
        ThreadPoolExecutor(CLIENTS) as pool,
    ):
        results = sorted(pair for each in pool.map(upsert_all, range(CLIENTS)) for pair in each)

    assert [(key, n + 1) for key in keys for n in range(CLIENTS)] == results
    assert [CLIENTS] * len(keys) == child.query("A.all().map(.n).toArray()")


@pytest.mark.extended
def test_bulk_change_applies_once_although_the_leader_and_the_command_are_killed(
    shared_cluster: Cluster,
) -> None:
    child, leader = Child(shared_cluster, "killed"), shared_cluster.leader()
    child.fill()
    with child.bulk(leader) as process:
        child.wait_for_increment(DOCUMENTS // 10)
        leader.kill()
        child.wait_for_increment(DOCUMENTS // 2)
        assert process.poll() is None
    leader.start()
    with child.bulk(shared_cluster.leader()) as process:
        output = output_of(process)
    shared_cluster.wait_for_catch_up()

    assert "Resuming the run" in output
    assert f"Updated {DOCUMENTS:,} of {DOCUMENTS:,} documents" in output
    assert DOCUMENTS == child.query("A.where(.n == 1).count()")


@pytest.mark.extended
def test_schema_push_survives_a_killed_leader(shared_cluster: Cluster) -> None:
    leader, follower = shared_cluster.leader(), shared_cluster.followers()[0]
    leader.query('Database.create({ name: "pushed" })')
    connection = Connection(follower.address.endpoint, SECRET, ("pushed",))
    files = {"main.fsl": "collection A {}"}

    with closing(SchemaClient(connection, TIMEOUT_S)) as client:
        version = client.files(staged=False).version
        leader.kill()
        client.update(files, version, staged=False)
        assert files == client.files(staged=False).contents
    leader.start()
    shared_cluster.wait_for_catch_up()


@pytest.mark.extended
def test_two_bulk_commands_share_one_run_beside_other_writers(shared_cluster: Cluster) -> None:
    child, stop = Child(shared_cluster, "shared"), threading.Event()
    child.fill()

    def keep_writing() -> int:
        """Increment another field of 60 documents, so that every batch is contended."""
        count = 0
        while not stop.wait(0.01):
            child.query(
                f"""Set.sequence(0, {DOCUMENTS // 100}).map(i => A(i * 100)!)
                  .forEach(a => a.update({{ live: (a.live ?? 0) + 1 }}))""",
                shared_cluster[3],
            )
            count += 1
        return count

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(keep_writing)
        try:
            with child.bulk(shared_cluster[1]) as first, child.bulk(shared_cluster[2]) as second:
                outputs = output_of(first) + output_of(second)
        finally:
            stop.set()

    assert f"Updated {DOCUMENTS:,} of {DOCUMENTS:,} documents" in outputs
    assert "to resume" not in outputs
    assert DOCUMENTS == child.query("A.where(.n == 1).count()")
    assert DOCUMENTS // 100 == child.query(f"A.where(.live == {writer.result()}).count()")
