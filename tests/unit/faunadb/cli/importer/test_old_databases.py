"""What the exports of old databases contain, and what queries see after an import."""

import json

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import FeedRequest
from support.importing import BCRYPT_HASH, PASSWORD, TS, ref, tagged, write_export


def pull(store):
    names = [each["filename"] for each in store.schema(SchemaRequest("files"))["data"]["files"]]
    return {n: store.schema(SchemaRequest("file", name=n))["data"]["content"] for n in names}


def push(store, files):
    response = store.schema(SchemaRequest("update", tuple(files.items())))
    assert 200 == response["status"], response
    return response["stats"]["changed"]


def credential(doc_id, owner, hashed=BCRYPT_HASH, **fields):
    return tagged(
        "Credential", doc_id, document=ref("Member", owner), hashed_password=hashed, **fields
    )


def test_schema_is_not_imported_while_another_is_staged(importer, folder):
    """The imported collection would get the ID of the staged one."""
    store = importer.store
    store.schema(SchemaRequest("update", (("main.fsl", "collection Next {}"),), staged=True))

    result = importer.run(write_export(folder, {"Tool": [tagged("Tool", 2)]}), status=1)

    assert "Commit or abandon the staged schema" in " ".join(result.output.split())
    assert "unbound_variable" == store.error("Tool.all()")


def test_duplicates_are_imported_and_reported(importer, folder):
    store = importer.store
    push(store, {"main.fsl": "collection Tool { unique [.label] }"})
    store.data('Tool.create({id: "1", label: "saw"})')

    result = importer.run(
        write_export(folder, {"Tool": [tagged("Tool", 2, label="saw")]}), status=3
    )

    assert ["1", "2"] == store.data('Tool.where(.label == "saw").map(.id).toArray()')
    assert "1 duplicate in the unique constraint [.label]" in result.stdout
    assert "Tool_00_000000.jsonl:1" in result.stdout
    assert "`unique [.label]`: 1 and 2." in result.stdout
    store.data('Tool("1")!.delete()')
    assert "constraint_failure" == store.error('Tool.create({label: "saw"})')


@pytest.mark.sampled(1)
@pytest.mark.parametrize("order", [("Member", "Credential"), ("Credential", "Member")])
def test_users_log_in_with_their_old_password(importer, folder, order):
    store = importer.store
    lines = {"Member": [tagged("Member", 1)], "Credential": [credential(7, 1, data={"a": "b"})]}
    first, second = (write_export(folder / name, {name: lines[name]}) for name in order)
    importer.run(first)
    importer.run(second, status=3)
    importer.run(second, "--allow-access")
    found = "Credential.byDocument(Member('1'))!"

    assert [True, False] == store.data(f"[{found}.verify(p), {found}.verify('x')]", p=PASSWORD)
    assert ["7", TS, {"a": "b"}] == store.data(f"[{found}.id, {found}.ts, {found}.data]")
    assert "$2a$" not in json.dumps(store.data(found))
    own = "privileges: {resource: 'Member', actions: {read: true}}"
    own += ", membership: {resource: 'Member'}"
    store.data(f"Role.create({{name: 'Own', {own}}})")
    secret = store.data(f"{found}.login(p).secret", p=PASSWORD)
    assert "1" == store.data("Query.identity()?.id", secret)
    assert store.data(f"{found}.verify(p)", p=PASSWORD)  # now with an Argon2id hash
    assert store.data(f"{found}.update({{password: 'new'}}).verify('new')")


def test_password_beyond_the_bcrypt_limit_is_checked_without_an_error(importer, folder):
    importer.run(
        write_export(folder, {"Member": [tagged("Member", 1)], "Credential": [credential(7, 1)]})
    )

    assert not importer.store.data("Credential('7')!.verify(p)", p="\0é" * 100)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        (credential(8, 2, BCRYPT_HASH.replace("$05$", "$31$")), "bcrypt cost 31"),
        (
            credential(8, 2, "$argon2id$v=19$m=4000000,t=9,p=1$" + "A" * 22 + "$" + "A" * 43),
            "Argon2",
        ),
        (credential(8, 2, "plain"), "neither a bcrypt hash"),
        (credential(8, 1), "already has a credential"),
        (credential(8, 2, secret_hash="x"), "cannot have the field `secret_hash`"),
        (credential(8, 2) | {"document": ref("Key", 1)}, "user-defined collection"),
    ],
)
def test_unusable_credential_is_rejected(importer, folder, line, reason):
    export = {"Member": [tagged("Member", 1)], "Credential": [credential(7, 1), line]}

    importer.run(write_export(folder, export), status=3)

    (reject,) = importer.rejects()
    assert reason in reject["reason"]
    assert 1 == importer.store.data("Credential.all().count()")


def test_token_of_an_expired_document_does_not_return_with_its_id(importer, folder):
    store = importer.store
    push(store, {"main.fsl": "collection Member {}"})
    member = 'Member.create({id: "1", ttl: Time.now().add(1, "second")})'
    secret = store.data(f"Token.create({{document: {member}}}).secret")

    importer.run(write_export(folder, {"Member": [tagged("Member", 1)]}))

    assert 401 == store.query("1", secret)["status"]


def test_exported_ts_is_what_queries_and_indexes_show_until_the_next_write(importer, folder):
    store = importer.store
    times = {1: TS, 2: "2023-01-01T00:00:00Z", 3: "2019-01-01T00:00:00.000001Z"}
    notes = [tagged("Note", n, ts={"@time": ts}, text="a") for n, ts in times.items()]
    notes[1]["ttl"] = {"@time": "2999-01-01T00:00:00Z"}
    schema = "collection Note { index newest { values [desc(.ts)] } }"

    importer.run(write_export(folder, {"Note": notes}, schema))

    assert [TS, TS, TS] == store.data(
        "let n = Note('1')!; [n.ts, Object.fromEntries(Object.entries(n)).ts, (n { ts }).ts]"
    )
    assert TS == store.data("Note('1')")["ts"]
    assert "2999-01-01T00:00:00Z" == store.data("Note('2')!.ttl")
    assert [*times.values()] == store.data("Note.all().map(.ts).toArray()")
    assert ["a"] * 3 == store.data("Note.all().map(.text).toArray()")
    assert [times[2], times[1], times[3]] == store.data("Note.newest().map(.ts).toArray()")
    store.data("Note.definition.update({indexes: {oldest: {values: [{field: '.ts'}]}}})")
    assert ["3", "1", "2"] == store.data("Note.oldest().map(.id).toArray()")
    assert store.data("Note('3')!.update({}); true")
    assert store.data("Note('3')!.ts > Time('2030-01-01T00:00:00Z')")
    assert ["3", "2", "1"] == store.data("Note.newest().map(.id).toArray()")
    store.data("Note('1')!.delete()")
    assert 2 == store.data("Note.newest().count()")


def test_migration_after_an_import_applies_to_imported_documents_and_keeps_ts(importer, folder):
    store = importer.store
    lines = [tagged("Note", 1, a="x", ts={"@time": "2999-01-01T00:00:00Z"})]
    importer.run(write_export(folder, {"Note": lines}, "collection Note { a: String }"))

    push(store, {"main.fsl": "collection Note { b: String\n migrations { move .a -> .b } }"})

    assert ["x", "2999-01-01T00:00:00Z"] == store.data("[Note('1')!.b, Note('1')!.ts]")


def test_import_commits_now_for_snapshots_and_feeds(importer, folder):
    store = importer.store
    push(store, {"main.fsl": "collection Note { history_days 30 }"})
    token, before = store.data("[Note.all().eventSource(), Time.now()]")

    importer.run(write_export(folder, {"Note": [tagged("Note", 1)]}))

    assert 0 == store.data("at (Time(t)) { Note.all().count() }", t=before)
    (event,) = store.feed(FeedRequest(token, 10))["events"]
    assert ("add", {"@time": TS}) == (event["type"], event["data"]["@doc"]["ts"])
    assert event["txn_ts"] > 2_000_000_000_000_000


def test_fields_with_reserved_names_are_taken_from_data(importer, folder):
    nested = {"id": "P-17", "data": {"x": True}, "ttl": "soon"}
    lines = [tagged("Parcel", 1, town="Ulm", data=nested)]

    importer.run(write_export(folder, {"Parcel": lines}))

    found = importer.store.data("Parcel('1')")
    assert {"id": "1", "coll": "Parcel", "ts": TS, "town": "Ulm", "data": nested} == found
    assert "P-17" == importer.store.data("Parcel('1')!.data.id")


LEGACY_SCHEMA = """
// From the first version of the shop.
collection "gift-cards" {
  history_days 0
}
collection Date {}
role "shop-staff" {
  privileges "gift-cards" { read }
  privileges oldCheckout { call }
  membership "gift-cards"
}
@role("v4-role")
function total() { 1 }
access provider "auth0-eu" {
  issuer "https://example.com/"
  jwks_uri "https://example.com/keys"
  role "v4-role"
}
"""


def test_legacy_names_and_missing_v4_items_are_accepted_and_reported(importer, folder):
    store = importer.store
    export = {"gift-cards": [tagged("gift-cards", 1, day=ref("Date", 5))], "old.v2": []}

    result = importer.run(write_export(folder, export, LEGACY_SCHEMA))

    assert 1 == store.data("Collection('gift-cards').all().count()", "@role/shop-staff")
    assert [0, 0] == store.data("['Date', 'old.v2'].map(n => Collection(n).all().count())")
    assert "2020-01-02" == store.data("Date('2020-01-02')")
    for text in ("collection gift-cards keeps", "`oldCheckout` does not", "total: Role `v4-role`"):
        assert text in result.stdout


def test_legacy_schema_survives_pull_and_push_but_no_new_legacy_name_is_allowed(importer, folder):
    store = importer.store
    importer.run(write_export(folder, {}, LEGACY_SCHEMA))
    files = pull(store)

    assert {"main.fsl": LEGACY_SCHEMA} == files
    assert not push(store, files)
    edited = LEGACY_SCHEMA.replace("history_days 0", "history_days 2")
    edited = edited.replace("  privileges oldCheckout { call }\n", "").replace(
        '  role "v4-role"', ""
    )
    assert push(store, {"main.fsl": edited})
    store.data("Collection.byName('gift-cards')!.update({history_days: 3})")
    files = pull(store)
    for request in (
        SchemaRequest("update", (*files.items(),), staged=True),
        SchemaRequest("commit"),
    ):
        assert 200 == store.schema(request)["status"]
    assert files == pull(store)
    assert "constraint_failure" == store.error("Collection.create({name: 'a-b'})")
    assert "constraint_failure" == store.error("Role.create({name: 'a-b'})")


@pytest.mark.parametrize("item", ["collection Key {}", 'role "server-readonly" {}', "collection {"])
def test_unacceptable_schema_fails_with_an_instruction_and_writes_nothing(importer, folder, item):
    export = write_export(folder, {"A": [tagged("A", 1)]}, f"collection A {{}}\n{item}")

    result = importer.run(export, status=1)

    assert "main.fsl:2" in result.stderr
    assert "--schema" in result.stderr
    assert 0 == importer.store.data("Collection.all().count()")


def test_stale_migrations_are_not_applied_and_do_not_block_later_changes(importer, folder):
    schema = """collection Shelf {}
collection Book {
  shelf: Ref<Shelf>
  migrations {
    add .shelf
  }
}"""
    lines = {"Book": [tagged("Book", 1, shelf=ref("Shelf", 2))]}

    result = importer.run(write_export(folder, lines, schema))

    assert "collection Book has a stale migrations block" in result.stdout
    assert not push(importer.store, {"main.fsl": schema})
    changed = schema.replace("<Shelf>", "<Shelf>\n  n: Int = 3").replace(
        "add .shelf", "add .shelf\n add .n"
    )
    push(importer.store, {"main.fsl": changed})
    assert ["2", 3] == importer.store.data("[Book('1')!.shelf.id, Book('1')!.n]")


def test_schema_import_adds_to_a_database_and_changes_nothing_in_it(importer, folder):
    store = importer.store
    push(store, {"main.fsl": "collection Mine {}\ncollection Both { history_days 1 }\n"})
    store.data("Mine.create({})")

    result = importer.run(write_export(folder, {}, "collection Both {}\ncollection New {}\n"))

    assert [["Both", 1], ["Mine", 0], ["New", 0]] == store.data(
        "Collection.all().order(.name).map(c => [c.name, c.history_days]).toArray()"
    )
    assert 1 == store.data("Mine.all().count()")
    assert "collection Both exists with another definition" in result.stdout
    assert not push(store, pull(store))


def test_checks_types_and_defaults_do_not_apply(importer, folder):
    schema = """collection Offer {
      until: Time
      check open (o => o.until > Time.now())
    }
    collection Ticket {
      ttl_days 3
      seen: Time? = Time.now()
    }"""
    offers = [tagged("Offer", 1, until={"@time": "2024-01-01T00:00:00Z"}), tagged("Offer", 2)]
    export = {"Offer": offers, "Ticket": [tagged("Ticket", 1)]}

    result = importer.run(write_export(folder, export, schema))

    assert 2 == importer.store.data("Offer.all().count()")
    assert {"id": "1", "coll": "Ticket", "ts": TS} == importer.store.data("Ticket('1')")
    assert "1 with a field .until that contradicts the schema" in result.stdout


def test_expired_documents_are_counted_and_not_imported(importer, folder):
    lines = [tagged("A", 1, ttl={"@time": "2024-01-01T00:00:00Z"}), tagged("A", 2)]

    result = importer.run(write_export(folder, {"A": lines}))

    assert ["A", "2", "1", "0", "1", "0", "1"] == result.stdout.splitlines()[1].split()
    assert "1 expired" in result.stdout


def test_document_that_expires_during_the_import_passes_the_verification(importer, folder):
    def pass_time(_):
        importer.store.now_us += 10**15

    importer.after_batch = pass_time

    importer.run(
        write_export(folder, {"A": [tagged("A", 1, ttl={"@time": "2040-01-01T00:00:00Z"})]})
    )

    assert 0 == importer.store.data("A.all().count()")


def test_references_may_dangle_or_lead_into_deleted_and_empty_collections(importer, folder):
    store = importer.store
    book = tagged("Book", 1, shelf=ref("Deleted", 2), next=ref("Book", 9), by=ref("Author", 3))

    result = importer.run(write_export(folder, {"Book": [book]}, "collection Book {}"))

    assert [False] * 3 == store.data("let b = Book('1')!; [b.shelf, b.next, b.by].map(.exists())")
    assert {"id": "2", "coll": "Deleted"} == store.data("Book('1')")["shelf"]
    assert "1 in .shelf referring to a deleted collection" in result.stdout
    assert "The collection Author has no schema" in result.stdout
    store.data("Author.create({id: '3', name: 'Ada'})")
    assert "Ada" == store.data("Book('1')!.update({n: 1}).by.name")


def test_references_to_schema_items_are_imported(importer, folder):
    def item(coll, name):
        return {"@ref": {"name": name, "coll": {"@mod": coll}}}

    audit = tagged("Audit", 1, about=item("Collection", "Shelf"), gone=item("Function", "v4"))

    result = importer.run(write_export(folder, {"Audit": [audit]}, "collection Shelf {}"))

    assert ["Shelf", "v4"] == importer.store.data("[Audit('1')!.about.name, Audit('1')!.gone.name]")
    assert "1 in .gone referring to a schema item other than" in result.stdout


def test_generated_ids_avoid_imported_ones(importer, folder):
    store = importer.store
    generate = store.world.ids.generate
    taken = [500, 501]
    importer.run(write_export(folder, {"A": [tagged("A", n, old=True) for n in taken]}))
    store.world.ids.generate = lambda now_us: taken.pop(0) if taken else generate(now_us)

    store.data("A.create({})")

    assert ([], 2, 3) == (
        taken,
        store.data("A.where(.old == true).count()"),
        store.data("A.all().count()"),
    )


def test_type_errors_are_accepted_and_reported_in_a_typechecked_database(importer, folder):
    importer.store.data("Database.create({name: 'shop', typechecked: true})")
    importer.who = "shop:admin"

    result = importer.run(write_export(folder, {}, "function tally() { Ballot.all().count() }"))

    assert "function tally: Unbound variable `Ballot`" in result.stdout
    importer.store.data("Collection.create({name: 'Unrelated'})", "shop:admin")
