"""Roles and access providers that an import creates in a database that is in use."""

import json

import pytest

from support.exporting import export
from support.fql.engine_store import EngineStore
from support.fql.pushes import push
from support.importing import tagged, write_export

COLLECTIONS = "collection User {}\ncollection Note {}\n"
MEMBER = "role member { membership User\n privileges Note { read } }\n"
PROVIDER = """access provider login {
  issuer "https://issuer.example"
  jwks_uri "https://issuer.example/keys"
  role member
}"""
RULES = "Role.all().count() + AccessProvider.all().count()"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("setup", "deleted", "name"),
    [
        ("User.create({})", "Role.byName('member')", "role member"),
        ("Note.create({})", "Role.byName('member')", "role member"),
        ("null", "AccessProvider.byName('login')", "access provider login"),
    ],
)
def test_deleted_access_returns_only_on_request(importer, folder, setup, deleted, name):
    store = importer.store
    push(store, COLLECTIONS + MEMBER + PROVIDER * ("provider" in name))
    store.data(setup)
    export(store, folder)
    store.data(f"{deleted}!.delete()")
    count = store.data(RULES)

    for options in (["--dry-run"], []):
        error = importer.run(folder, *options, status=1).stderr
        assert name in error
        assert "--allow-access" in error
    importer.run(folder, "--no-schema")
    assert name in importer.run(folder, "--allow-access", "--dry-run").stdout
    assert count == store.data(RULES)

    assert name in importer.run(folder, "--allow-access").stdout
    assert count + 1 == store.data(RULES)


def test_new_database_gets_its_roles_and_the_summary_names_them(importer, folder):
    write_export(folder, {"User": [tagged("User", 1)]}, COLLECTIONS + MEMBER + PROVIDER)

    assert "would create the role member" in importer.run(folder, "--dry-run").stdout
    output = importer.run(folder).stdout

    assert "created the role member" in output
    assert "created the access provider login" in output
    assert "created the" not in importer.run(folder).stdout


def test_role_for_only_the_imported_collections_needs_no_request(importer, folder):
    push(importer.store, "collection Other {}\ncollection User {}")
    importer.store.data("Other.create({}); Key.create({ role: 'server' })")

    importer.run(write_export(folder, {"User": [tagged("User", 1)]}, COLLECTIONS + MEMBER))

    assert 1 == importer.store.data(RULES)


def test_dry_run_names_the_roles_of_a_missing_child(importer, folder):
    source = EngineStore()
    source.data("Database.create({ name: 'eu' })")
    source.data("Role.create({ name: 'member' })", "eu:admin")
    export(source, folder)

    assert "would create the role member" in importer.run(folder, "--dry-run").stdout


def test_role_that_an_existing_function_names_needs_a_request(importer, folder):
    importer.run(write_export(folder, {}, "@role(member) function run() { 1 }"))

    result = importer.run(write_export(folder, {}, "role member {}"), status=1)

    assert "role member" in result.stderr


@pytest.mark.parametrize(
    ("function", "privileges"),
    [("@role(server) function notes() { Note.all() }\n", "notes { call }"), ("", "Key { create }")],
)
def test_role_that_reaches_existing_data_indirectly_needs_a_request(
    importer, folder, function, privileges
):
    push(importer.store, "collection Note {}")
    importer.store.data("Note.create({})")
    role = f"role member {{ membership User\n privileges {privileges} }}"
    write_export(folder, {"User": [tagged("User", 1)]}, COLLECTIONS + function + role)

    assert "role member" in importer.run(folder, status=1).stderr


def test_deleted_password_or_user_returns_only_on_request(importer, folder):
    store = importer.store
    push(store, COLLECTIONS)
    store.data("""["1", "2", "3"].forEach(id =>
      Credential.create({ document: User.create({ id: id }), password: "open sesame" }))""")
    export(store, folder)
    store.data("Credential.byDocument(User('1')!)!.delete(); User('2')!.delete()")
    owners = "Credential.all().map(.document.id).order().toArray()"

    for _ in range(2):
        importer.run(folder, status=3)
        assert ["3"] == store.data(owners)
        assert [True, True] == ["--allow-access" in one["reason"] for one in importer.rejects()]

    importer.run(folder, "--allow-access")
    assert ["1", "2", "3"] == store.data(owners)


ADMIN_JOB = "function helper() { 0 }\n@role(admin) function job() { helper() }\n"
CREATE_KEY = """let body = "() => { Key.create({ role: 'admin' }); 0 }"
Function.byName("helper")!.update({ body: body }).name"""


def export_helper(folder, who, schema=ADMIN_JOB):
    source = EngineStore()
    push(source, schema)
    source.data(CREATE_KEY, who)
    export(source, folder)


def forget_writers(folder):
    manifest = json.loads((folder / "manifest.json").read_text())
    del manifest["function_writers"]
    (folder / "manifest.json").write_text(json.dumps(manifest))


def writers(importer):
    copy = importer.folder / "copy"
    export(importer.store, copy)
    return json.loads((copy / "manifest.json").read_text())["function_writers"]


@pytest.mark.parametrize("options", [(), ("--allow-access",)])
def test_function_that_a_server_key_wrote_stays_restricted(importer, folder, options):
    export_helper(folder, "server")

    importer.run(folder, *options)

    assert "permission_denied" == importer.store.error("job()", "server")
    assert {"helper": "server"} == writers(importer)


def test_function_that_an_admin_wrote_stays_approved(importer, folder):
    export_helper(folder, "admin")

    importer.run(folder)

    assert 0 == importer.store.data("job()", "server")


def test_existing_function_keeps_its_writer(importer, folder):
    export_helper(folder, "server")
    push(importer.store, ADMIN_JOB)

    importer.run(folder)

    assert {} == writers(importer)


@pytest.mark.parametrize(
    ("role", "writer"), [("", "server"), ("role coder { privileges Function { write } }", "user")]
)
def test_functions_of_an_export_without_writers_are_restricted(importer, folder, role, writer):
    export_helper(folder, "server", ADMIN_JOB + role)
    forget_writers(folder)

    assert "does not record who wrote" in importer.run(folder).stdout

    assert {"helper": writer, "job": writer} == writers(importer)


def test_functions_of_an_export_without_writers_are_approved_on_request(importer, folder):
    export_helper(folder, "admin")
    forget_writers(folder)

    importer.run(folder, "--allow-access")

    assert 0 == importer.store.data("job()", "server")
