"""Each kind of edit in the console, while a second client works and while the leader is killed.

A model applies the same steps to plain values, and must equal what the database has stored.
"""

import itertools
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest
from playwright.sync_api import Browser, Route, expect

from support.browser import Tab, console_tab
from support.console_pages import (
    Database,
    edit,
    new_database,
    open_document,
    screenshot,
    select,
)
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

FIELDS = "Document fields"
FILE = "Schema file"
TTL = "2999-01-01T00:00:00Z"
ADA = {"name": "Ada", "visits": "one", "address": {"city": "Lyon"}, "note": "old"}


@dataclass
class Model:
    """The documents of Thing by ID, and the actions of each role."""

    documents: dict[str, dict[str, Any]] = field(default_factory=lambda: {"1": dict(ADA)})
    roles: dict[str, list[str]] = field(
        default_factory=lambda: {"accountant": ["read"], "clerk": ["read"]}
    )
    migrations: str = ""

    @property
    def schema(self) -> str:
        roles = "".join(
            f"role {name} {{\n  privileges Thing {{\n"
            + "".join(f"    {action}\n" for action in actions)
            + "  }\n}\n"
            for name, actions in self.roles.items()
        )
        note = self.migrations or "note: String?"
        return f"collection Thing {{\n  {note}\n  *: Any\n}}\n{roles}"


@dataclass
class Scene:
    tab: Tab
    database: Database
    model: Model = field(default_factory=Model)

    def open(self) -> None:
        self.database.push(self.model.schema)
        self.database.query(
            "Thing.create(Object.assign(ada, { id: '1', ttl: Time(ttl) }))", ada=ADA, ttl=TTL
        )
        self.tab.sign_in(self.database.secret)

    def expect_saved(self) -> None:
        expect(self.tab.button("1 draft")).to_be_hidden()

    def check(self) -> None:
        stored = self.database.query("Thing.all().toArray().map(t => [t.id.toString(), t.data])")
        assert self.model.documents == dict(stored)
        assert {"main.fsl": self.model.schema} == self.database.files()
        if "1" in self.model.documents:
            assert {"@time": TTL} == self.database.query("Thing.byId('1')!.ttl")


# ---------------------------------------------------------------- the second client


def write(scene: Scene) -> None:
    scene.database.query("Thing.byId('1')!.update({ visits: 'two' }).id")
    scene.model.documents["1"]["visits"] = "two"


def delete(scene: Scene) -> None:
    scene.database.query("Thing.byId('1')!.delete(); null")
    del scene.model.documents["1"]


def change_schema(scene: Scene) -> None:
    """Drop a field, and insert a role that resembles the others."""
    model = scene.model
    model.roles = {"intern": ["read"], **model.roles}
    model.migrations = "migrations { drop .note }"
    scene.database.push(model.schema)
    del model.documents["1"]["note"]


# ---------------------------------------------------------------- the user
# Each edit yields when it is half done, and again just before its last click.


def wait_for_panel(scene: Scene) -> None:
    """Wait until the open document's panel has noticed the second client."""
    panel, stored = scene.tab.page.get_by_label("Document", exact=True), scene.model.documents
    if "1" not in stored:
        expect(panel).to_contain_text("It was deleted")
    elif stored["1"] != ADA:
        expect(panel).to_contain_text("has changed since you opened it")


def change_a_field(scene: Scene) -> Iterator[None]:
    tab, documents = scene.tab, scene.model.documents
    open_document(tab, "1")
    edit(tab, FIELDS, "Lyon", "Paris")
    yield
    wait_for_panel(scene)
    yield
    tab.click("Save" if "1" in documents else "Create it again")
    scene.expect_saved()
    documents["1"] = documents.get("1", ADA) | {"address": {"city": "Paris"}}


def paste_over_a_selection(scene: Scene) -> Iterator[None]:
    tab, documents = scene.tab, scene.model.documents
    open_document(tab, "1")
    select(tab, FIELDS, '{ city: "Lyon" }')
    yield
    if "1" not in documents:
        expect(tab.page.get_by_text("Document not found")).to_be_visible()
        return
    expect(tab.editor(FIELDS)).to_contain_text(documents["1"]["visits"])
    expect(tab.editor(FIELDS).get_by_text("old")).to_have_count(int("note" in documents["1"]))
    tab.page.keyboard.insert_text('{ city: "Paris" }')
    yield
    tab.click("Save")
    scene.expect_saved()
    documents["1"]["address"] = {"city": "Paris"}


def create_a_document(scene: Scene) -> Iterator[None]:
    tab = scene.tab
    tab.go_to("Collections")
    tab.click("New document")
    tab.write(FIELDS, '{ id: "2", name: "Bob" }')
    yield
    yield
    tab.click("Create")
    scene.expect_saved()
    scene.model.documents["2"] = {"name": "Bob"}


def delete_the_document(scene: Scene) -> Iterator[None]:
    tab, documents = scene.tab, scene.model.documents
    open_document(tab, "1")
    tab.click("Delete")
    yield
    button = tab.dialog.get_by_role("button", name="Delete")
    if documents.get("1", {}).get("visits") == "two":
        button.click()
        expect(tab.dialog).to_contain_text("Nothing was deleted")
        expect(tab.dialog).to_contain_text('+visits: "two"')
        screenshot(tab, "delete-changed")
        scene.check()
    yield
    tab.confirm("Delete")
    documents.pop("1", None)


def grant_a_privilege(scene: Scene) -> Iterator[None]:
    tab, model = scene.tab, scene.model
    tab.go_to("Schema")
    edit(tab, FILE, "read", "read\n    delete")
    yield
    if model.migrations:
        expect(tab.page.get_by_role("region", name="role intern")).to_be_visible()
        screenshot(tab, "other-change")
        tab.click("Keep both changes")
    tab.click("Review and push")
    expect(tab.dialog.get_by_role("region")).to_contain_text(["role accountant"])
    expect(tab.dialog.get_by_role("region")).to_have_count(1)
    screenshot(tab, "review-definitions")
    yield
    tab.confirm("Push")
    scene.expect_saved()
    model.roles["accountant"].append("delete")


type Edit = Callable[[Scene], Iterator[None]]
EDITS = [
    change_a_field,
    paste_over_a_selection,
    create_a_document,
    delete_the_document,
    grant_a_privilege,
]


def play(
    scene: Scene,
    user: Edit,
    other: Callable[[Scene], None],
    before_the_end: Callable[[], None] = lambda: None,
) -> None:
    scene.open()
    steps = user(scene)
    next(steps)
    other(scene)
    for _ in steps:
        before_the_end()
    scene.check()


@pytest.mark.parametrize(
    ("user", "other"), [*itertools.product(EDITS, [write, delete, change_schema])]
)
def test_edit_and_change_of_a_second_client_are_both_stored(
    anonymous: Tab, database: Database, user: Edit, other
) -> None:
    play(Scene(anonymous, database), user, other)


@pytest.mark.parametrize("user", [change_a_field, grant_a_privilege])
def test_console_works_with_a_member_of_the_last_release(
    browser: Browser, old_member: MemberProcess, user: Edit
) -> None:
    with console_tab(browser, old_member.address.endpoint) as tab:
        play(Scene(tab, new_database(old_member)), user, change_schema)


@pytest.fixture(scope="module")
def three() -> Iterator[Cluster]:
    with cluster(3) as members:
        yield members


@pytest.mark.parametrize("user", EDITS)
def test_edit_is_stored_once_although_the_leader_is_killed(
    browser: Browser, three: Cluster, user: Edit
) -> None:
    """The leader dies when the browser sends the write, before the serving member can know."""
    leader, serving = three.leader(), three.followers()[0]

    def kill_leader(route: Route) -> None:
        request = route.request
        query = json.loads(request.post_data or "")["query"] if "query/1" in request.url else ""
        is_write = "/update" in request.url or any(
            call in query for call in (".updateData(", ".create(", ".delete(")
        )
        if is_write and leader in three.alive:
            leader.kill()
        route.continue_()

    with console_tab(browser, serving.address.endpoint) as tab:
        scene = Scene(tab, new_database(serving))
        play(scene, user, write, lambda: tab.page.route("**/1**", kill_leader))
        tab.page.unroute_all(behavior="ignoreErrors")

    assert leader not in three.alive
    leader.start()
    wait_until(leader.status, "the member has started")
    three.wait_for_catch_up()


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_dropped_field_stays_in_its_collection(tab: Tab, database: Database, newline: str) -> None:
    fields = "".join(f"  f{number}: Int?\n" for number in range(7))
    body = f"{{\n  total: Int?\n{fields[:22]}  note: String?\n{fields[22:]}}}\n"
    text = f"collection Order {body}collection ArchivedOrder {body}".replace("\n", newline)
    database.push(text)
    database.query("Order.create({ note: 'a' }); ArchivedOrder.create({ note: 'b' }).id")
    tab.go_to("Schema")
    edit(tab, FILE, "note: String?", "migrations { drop .note }")
    database.push(text.replace("total: Int?", "total: Number?", 1))

    tab.click("Keep both changes")
    tab.click("Review and push")
    tab.dialog.get_by_label("to confirm").fill("confirm")
    tab.confirm("Push")

    notes = "[Order, ArchivedOrder].map(each => each.all().first()!.data['note'])"
    assert [None, "b"] == database.query(notes)
    text = text.replace("Int?", "Number?", 1)
    assert (
        text.replace("note: String?", "migrations { drop .note }", 1)
        == database.files()["main.fsl"]
    )


def test_conflicting_schema_edits_are_not_merged(tab: Tab, database: Database) -> None:
    database.push(Model().schema)
    tab.go_to("Schema")
    edit(tab, FILE, "read", "write")

    database.push(Model(roles={"clerk": ["read"]}).schema)

    expect(tab.page.get_by_text("The changes conflict.")).to_be_visible()
    expect(tab.button("Keep both changes")).to_be_hidden()
    expect(tab.button("Review and push")).to_be_disabled()


def test_stored_fields_with_reserved_names_are_saved_and_recreated(
    tab: Tab, database: Database
) -> None:
    event = {"id": "evt-a1", "ts": "noon", "ttl": "long", "kind": "click"}
    doc_id = database.query("Thing.createData(event).id", event=event)
    open_document(tab, doc_id)
    edit(tab, FIELDS, "click", "view")
    tab.click("Save")
    expect(tab.button("1 draft")).to_be_hidden()
    assert [event | {"kind": "view"}] == database.query("Thing.all().toArray().map(.data)")

    edit(tab, FIELDS, "view", "tap")
    database.query("Thing.all().forEach(.delete())")
    tab.click("Create it again")

    expect(tab.button("1 draft")).to_be_hidden()
    stored = database.query("Thing.byId(id) { ttl, data }", id=doc_id)
    assert {"ttl": None, "data": event | {"kind": "tap"}} == stored


def test_expired_document_is_not_created_only_to_vanish(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', n: 'a' })")
    open_document(tab, "1")
    tab.write(FIELDS, '{ n: "b", ttl: Time("2020-01-01T00:00:00Z") }')
    database.query("Thing.byId('1')!.delete()")

    tab.click("Create it again")

    expect(tab.alert).to_contain_text("ttl has passed")
    expect(tab.button("1 draft")).to_be_visible()
