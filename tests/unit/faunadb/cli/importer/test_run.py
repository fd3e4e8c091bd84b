"""Rejects, retries, resumption, dry runs and the protection of the import endpoint."""

import gzip
import json
import stat

import httpx
import pytest

from faunadb.cli import retry_policy
from faunadb.cli.importer import run, target
from faunadb.fql.importing import batches
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.importing import ref, tagged, write_export

UNAVAILABLE = {"error": {"code": "time_out", "message": "No leader is reachable."}}


@pytest.fixture
def small_batches(monkeypatch):
    monkeypatch.setattr(run, "RECORDS_MAX", 3)
    monkeypatch.setattr(target, "COUNTED_PER_QUERY", 4)
    monkeypatch.setattr(retry_policy, "BACKOFF_S", 0.001)


def numbers(importer):
    return sorted(importer.store.data("A.all().map(.n).toArray()"))


def write_csv(folder, count):
    (folder / "a.csv").write_text("\n".join(["n", *map(str, range(count))]))
    return folder / "a.csv", "--collection", "A"


def documents(count):
    return [tagged("A", n, n={"@int": str(n)}) for n in range(count)]


@pytest.mark.slow
def test_bad_lines_are_saved_with_file_and_line_and_the_others_are_imported(importer, folder):
    bad = {
        '{"id": "1", "coll"': "invalid JSON",
        "[1]": "not a JSON object",
        json.dumps(tagged("A", -1)): "`id` is missing or",
        json.dumps(tagged("B", 1)): "belongs to 'B'",
        '{"id": "1"}': "`coll` is missing",
        json.dumps(tagged("A", 1, ts="today")): "`ts` is not a time",
        json.dumps(tagged("A", 1, a={"b": {"@int": "x"}})): "`.a.b`: invalid integer",
        json.dumps(tagged("A", 1, a={"@set": "x"})): "@set",
        json.dumps(tagged("A", 1, a=ref("\x1b[2J", 1))): "not the name of a collection",
        json.dumps(tagged("A", 1))[:-1] + ', "a": ' + "[" * 300 + "]" * 300 + "}": "nested",
        json.dumps(tagged("A", 1, key="x" * 70_000)): "Key bytes",
        json.dumps(tagged("A", 0, n="other")): "another document with the ID 0",
        json.dumps(tagged("A", 1, a="x" * 9_000_000)): "larger than 8 MiB",
    }
    good = documents(2)
    schema = "collection A { index byKey { terms [.key] } }"

    result = importer.run(
        write_export(folder, {"A": [good[0], "", *bad, good[1]]}, schema), status=3
    )

    assert [0, 1] == numbers(importer)
    rejects = importer.rejects()
    assert [*enumerate(bad, 3)] == [(each["line"], each["text"]) for each in rejects]
    for reject, reason in zip(rejects, bad.values(), strict=True):
        assert reason in reject["reason"]
    assert "collections/A/A_00_000000.jsonl:3: rejected: invalid JSON" in result.stderr
    assert "\x1b" not in result.output
    assert ["A", "15", "2", "0", "0", "13", "2"] == result.stdout.splitlines()[1].split()
    assert 0o600 == stat.S_IMODE(importer.rejects_path.stat().st_mode)


@pytest.mark.parametrize("extension", ["jsonl.gz", "json.gz"])
def test_truncated_file_is_imported_up_to_the_damage_and_reported(importer, folder, extension):
    lines = [json.dumps(each) for each in documents(200)]
    text = "\n".join(lines) if "jsonl" in extension else "[" + ",\n".join(lines) + "]"
    compressed = gzip.compress(text.encode(), 0)
    (folder / f"A_00_000000.{extension}").write_bytes(compressed[: len(compressed) // 2])

    importer.run(folder, status=3)

    (reject,) = importer.rejects()
    assert "damaged" in reject["reason"]
    assert 90 < reject["line"] < 110
    assert [*range(reject["line"] - 1)] == numbers(importer)


@pytest.mark.usefixtures("small_batches")
def test_batch_whose_response_is_lost_is_applied_once(importer, folder):
    def lose_some(number):
        if number == 2:
            raise httpx.ReadError("connection reset")
        return httpx.Response(503, json=UNAVAILABLE) if number == 4 else None

    importer.after_batch = lose_some

    importer.run(*write_csv(folder, 10))

    assert [*range(10)] == numbers(importer)
    assert 6 == importer.batches_count


@pytest.mark.usefixtures("small_batches")
@pytest.mark.parametrize("has_ids", [True, False])
def test_resumed_import_neither_duplicates_nor_undoes_later_writes(importer, folder, has_ids):
    source = (write_export(folder, {"A": documents(20)}),) if has_ids else write_csv(folder, 20)
    importer.after_batch = lambda n: httpx.Response(503, json=UNAVAILABLE) if n == 2 else None
    stopped = importer.run(*source, "--retry-for", "0", "--concurrency", "1", status=1)
    assert "Run the same command again" in stopped.stderr
    assert 6 <= len(numbers(importer)) < 20
    importer.store.data("A.firstWhere(.n == 0)!.update({n: 100}); A.create({n: 99})")
    importer.store.data("A.firstWhere(.n == 4)!.delete()")

    result = importer.run(*source, status=3 if has_ids else 0)

    assert has_ids == ("1 documents were deleted" in result.stdout)
    assert [1, 2, 3, *range(5, 20), 99, 100] == numbers(importer)
    assert "Imported 20 documents" in result.stdout
    assert "An earlier attempt had written" in result.stdout


def test_verification_notices_missing_documents_and_a_new_id_loads_them_again(importer, folder):
    export = write_export(folder, {"A": documents(3)})
    importer.run(export)
    importer.store.data("A('1')!.delete()")

    result = importer.run(export, status=3)

    assert "3 documents were imported, but the collection has 2" in result.stdout
    again = importer.run(export, "--import-id", "again")
    assert ["A", "3", "1", "2", "0", "0", "3"] == again.stdout.splitlines()[1].split()


def test_new_import_leaves_a_changed_document_as_it_is(importer, folder):
    export = write_export(folder, {"A": documents(3)})
    importer.run(export)
    importer.store.data("A('1')!.update({n: 100})")
    changed = importer.store.data("A('1')")

    importer.run(export, "--import-id", "again", status=3)

    assert changed == importer.store.data("A('1')")
    assert "another document with the ID 1" in importer.rejects_path.read_text()


ROW_FORMATS = {
    "export": ("A.jsonl", "", lambda n: json.dumps(tagged("A", n, n={"@int": str(n)}))),
    "MongoDB": ("A.json", "", lambda n: json.dumps({"_id": f"key {n}", "n": n})),
    "CSV": ("A.csv", "id,n\n", lambda n: f"{n}.0,{n}"),
    "JSON": ("A.jsonl", "", lambda n: json.dumps({"id": n, "n": n})),
}


@pytest.mark.sampled(1)
@pytest.mark.usefixtures("small_batches")
@pytest.mark.parametrize("correction", ["in place", "removed", "sorted"])
@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("form", ROW_FORMATS)
def test_corrected_file_does_not_bring_back_deleted_documents(
    importer, folder, monkeypatch, *, form, is_stopped, correction
):
    monkeypatch.setattr("faunadb.fql.importing.accepted_ids.LISTS_PER_PAGE", 2)
    name, header, line = ROW_FORMATS[form]
    options = ["--collection", "A"] * (form in ("CSV", "JSON"))
    lines = [*map(line, range(20))]
    packed = folder / f"{name}.gz"
    packed.write_bytes(gzip.compress((header + "\n".join([*lines[:2], "x", *lines[3:]])).encode()))
    if is_stopped:
        importer.after_batch = lambda n: httpx.Response(503, json=UNAVAILABLE) if n == 3 else None
    importer.run(packed, *options, "--retry-for=0", "--concurrency=1", status=3 - 2 * is_stopped)
    importer.store.data("A.where(.n == 1 || .n == 4 || .n == 7).forEach(.delete())")
    kept = {"in place": range(20), "removed": [0, 1, *range(3, 20)], "sorted": range(19, -1, -1)}
    (folder / name).write_text(header + "\n".join(map(line, kept[correction])))

    for _ in range(2):
        result = importer.run(folder / name, *options, status=3)

        assert sorted({*kept[correction]} - {1, 4, 7}) == numbers(importer)
        assert "stay deleted" in result.stdout
    importer.run(folder / name, *options, "--import-id=again")
    assert sorted(kept[correction]) == numbers(importer)


def test_newer_file_loads_rows_again_once_they_would_have_expired(importer, folder):
    importer.store.data("Collection.create({ name: 'A', ttl_days: 1 })")
    path = folder / "A.csv"
    path.write_text("id,n\n1,1\n2,2")
    importer.run(path, "--collection=A")
    importer.store.data("A(1)!.delete()")
    path.write_text("id,n\n2,2\n1,1")
    importer.run(path, "--collection=A", status=3)
    assert [2] == numbers(importer)

    importer.store.now_us += 2 * 86_400 * 10**6
    path.write_text("id,n\n1,3\n2,4")
    importer.run(path, "--collection=A")

    assert [3, 4] == numbers(importer)


def test_collection_that_was_deleted_is_imported_again(importer, folder):
    source = write_csv(folder, 3)
    importer.run(*source)
    importer.store.data("A.definition.delete()")

    importer.run(*source)

    assert [0, 1, 2] == numbers(importer)


def test_second_run_tries_only_the_rejected_rows_again(importer, folder):
    schema = "collection A { check small (.n < 2) }"
    importer.store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    source = write_csv(folder, 4)
    for _ in range(2):
        importer.run(*source, status=3)
        assert [4, 5] == [each["line"] for each in importer.rejects()]
    importer.store.data("A.definition.update({constraints: []})")

    result = importer.run(*source)

    assert [0, 1, 2, 3] == numbers(importer)
    assert "import-rejects.jsonl is from an earlier import" in result.stdout


def test_batch_with_many_writes_is_split_at_the_same_places_in_every_run(
    importer, folder, monkeypatch
):
    monkeypatch.setattr(batches, "WRITTEN_BYTES_MAX", 60)
    source = write_csv(folder, 10)

    importer.run(*source)
    first_count = importer.batches_count
    importer.run(*source)

    assert (4, 8) == (first_count, importer.batches_count)
    assert [*range(10)] == numbers(importer)


def test_dry_run_reports_like_an_import_and_writes_nothing(importer, folder):
    lines = [*documents(2), "{", tagged("A", 5, ttl={"@time": "2020-01-01T00:00:00Z"})]
    lines.append(tagged("A", 6, n={"@int": "6"}, other=ref("B", 1)))
    export = write_export(folder, {"A": lines}, "collection A { n: Int?\n *: Any }")
    before = importer.store.world.overlay.last

    dry = importer.run(export, "--dry-run", status=3)

    assert before == importer.store.world.overlay.last
    dry_rejects = importer.rejects()
    real = importer.run(export, status=3)
    assert dry_rejects == importer.rejects()
    assert dry.stdout.splitlines()[1].split()[:-1] == real.stdout.splitlines()[1].split()[:-1]
    assert dry.stdout.splitlines()[2:-1] == real.stdout.splitlines()[2:-1]
    assert "would import 3 documents and 2 schema items" in dry.stdout
    assert "Imported 3 documents and 2 schema items" in real.stdout


@pytest.mark.parametrize("who", ["server", "server-readonly", "client", "@role/All"])
def test_only_an_admin_may_import(importer, folder, who):
    importer.store.data("Collection.create({name: 'A'})")
    actions = "{create: true, create_with_id: true, history_write: true, read: true}"
    importer.store.data(
        f"Role.create({{name: 'All', privileges: {{resource: 'A', actions: {actions}}}}})"
    )
    importer.who = who
    batch = (
        b'{"action": "documents", "collection": "A", "key": ""}\n'
        + json.dumps(tagged("A", 1)).encode()
    )

    result = importer.run(write_export(folder, {"A": documents(1)}), status=1)

    assert "requires an admin secret" in result.stderr
    assert 403 == importer.store.import_request(batch, who)["status"]
    assert [] == numbers(importer)


@pytest.mark.parametrize("name", ["Key", "Token", "Role", "Database", "Function", "ImportReceipt"])
def test_system_collections_other_than_credentials_cannot_be_written(importer, name):
    header = {"action": "documents", "collection": name, "key": ""}
    body = f"{json.dumps(header)}\n{json.dumps(tagged(name, 1, role='admin'))}".encode()

    response = importer.store.import_request(body)

    assert (400, "invalid_request") == (response["status"], response["data"]["code"])


def test_key_of_a_child_database_imports_only_into_that_database(importer, folder):
    store = importer.store
    store.data("Collection.create({name: 'A'}); Database.create({name: 'child'})")
    importer.who = store.data("Key.create({role: 'admin', database: 'child'}).secret")

    importer.run(write_export(folder, {"A": documents(2)}))

    assert [0, 2] == [store.data("A.all().count()", who) for who in ("admin", importer.who)]


@pytest.mark.parametrize(
    "body",
    [b"", b"{}", b"\xff", b'{"action": "documents"}', b'{"action": "schema"}' + b"\n1" * 1001],
)
def test_malformed_request_is_refused(importer, body):
    assert 400 == importer.store.import_request(body)["status"]


@pytest.mark.parametrize("copies", [1, 2])
def test_only_an_import_of_duplicates_has_them_counted(importer, folder, copies):
    records = [tagged("A", doc_id, n="same") for doc_id in range(1, copies + 1)]
    write_export(folder, {"A": records}, "collection A { unique [.n] }")
    importer.run(folder, status=3 if copies > 1 else 0)

    # The search reads the entries, and then the documents because `n` can be a Double.
    assert [copies > 1, copies > 1, False] == [importer.store.build_step() for _ in range(3)]

    (index,) = importer.store.schema(SchemaRequest("indexes"))["data"]["indexes"]
    assert copies - 1 == index["duplicates"]
