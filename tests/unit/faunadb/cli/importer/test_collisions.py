"""Records whose IDs belong to other documents in the target, and the records that refer to them."""

import pytest

from support.exporting import export
from support.fql.pushes import push
from support.importing import ref, tagged, write_export

ALICE = tagged("User", 1, name="Alice")
MEMOS = [tagged("Memo", 1, to={"all": [ref("User", 1)]}), tagged("Memo", 2, to=ref("User", 2))]
MEMO_IDS = "Memo.all().map(.id).toArray()"


def add_bob(importer):
    push(importer.store, "collection User {}\ncollection Memo {}")
    importer.store.data("User.create({ id: '1', name: 'Bob' })")


@pytest.mark.parametrize("options", [(), ("--allow-access",)])
@pytest.mark.parametrize("alice", [ALICE, ALICE | {"ts": "today"}])
def test_record_that_would_refer_to_another_document_is_rejected(importer, folder, alice, options):
    add_bob(importer)
    write_export(folder, {"Memo": MEMOS, "User": [alice, tagged("User", 2)]})

    for _ in range(2):
        importer.run(folder, *options, status=3)
        assert ["2"] == importer.store.data(MEMO_IDS)
        assert "refers to the ID 1 in User" in importer.rejects()[0]["reason"]


def test_rejected_reference_is_imported_once_its_id_is_free(importer, folder):
    add_bob(importer)
    importer.run(write_export(folder, {"Memo": MEMOS, "User": [ALICE]}), status=3)
    importer.store.data("User('1')!.delete()")

    importer.run(folder)

    assert "Alice" == importer.store.data("Memo('1')!.to.all[0].name")


def test_reference_to_a_changed_document_is_imported_on_request(importer, folder):
    add_bob(importer)
    write_export(folder, {"Memo": MEMOS, "User": [ALICE]})

    importer.run(folder, "--trust-ids", status=3)

    assert ["1", "2"] == importer.store.data(MEMO_IDS)


def test_trust_in_ids_restores_no_deleted_password(importer, folder):
    store = importer.store
    push(store, "collection User {}")
    store.data("Credential.create({ document: User.create({ id: '1' }), password: 'old' }).id")
    export(store, folder)
    store.data("Credential.all().forEach(.delete())")

    importer.run(folder, "--trust-ids", status=3)

    assert 0 == store.data("Credential.all().count()")


def test_reference_to_an_identical_document_is_imported(importer, folder):
    add_bob(importer)

    importer.run(write_export(folder, {"Memo": MEMOS, "User": [ALICE | {"name": "Bob"}]}))


def test_resumed_import_refers_to_a_document_that_its_owner_has_changed(importer, folder):
    importer.run(write_export(folder, {"User": [ALICE]}))
    importer.store.data("User('1')!.update({ name: 'Alice B.' })")

    importer.run(write_export(folder, {"Memo": MEMOS}))

    assert ["1", "2"] == importer.store.data(MEMO_IDS)


def test_document_from_another_export_with_the_same_file_names_collides(importer, folder):
    importer.run(write_export(folder, {"User": [ALICE | {"name": "Bob"}]}))

    importer.run(write_export(folder, {"Memo": MEMOS, "User": [ALICE]}), status=3)

    assert ["2"] == importer.store.data(MEMO_IDS)


def test_converted_reference_to_another_document_is_rejected(importer, folder):
    add_bob(importer)
    (folder / "users.csv").write_text("id,name,boss\n2,Carol,1\n1,Alice,\n3,Dan,\n")

    importer.run(folder, "--collection=User", "--type=boss=Ref<User>", status=3)

    assert ["Bob", "Dan"] == importer.store.data("User.all().map(.name).toArray()")


def test_unchanged_reference_into_a_deleted_collection_is_no_difference(importer, folder):
    store = importer.store
    push(store, "collection Gone {}\ncollection Memo {}")
    store.data("Memo.create({ to: [{ old: Gone.byId('1') }] }).id")
    store.data("Gone.definition.delete()")
    export(store, folder)

    importer.run(folder)
