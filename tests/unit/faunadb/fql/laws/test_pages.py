"""The pages of a set add up to its elements at the time of the first page."""

import random

import pytest

from support.effort import seeds
from support.fql.batch_modes import random_sizes
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import EngineStore
from support.fql.set_model import (
    CALLERS,
    filled_store,
    random_set,
    random_writes,
    without_ts,
    write,
)

NEXT_PAGES = (
    "Set.paginate(cursor)",
    "Set.paginate(cursor, 9)",
    "Log.create({})\nSet.paginate(cursor)",
    "let page = Set.paginate(cursor)\nLog.create({})\npage",
)


def remaining(store, page, who, between=lambda: "Set.paginate(cursor)"):
    """Return the elements of `page` and of all later pages. `between` returns each next query."""
    items = page["data"]
    while "after" in page:
        page = store.data(between(), who, cursor=page["after"])
        items += page["data"]
    return without_ts(items)


@pytest.mark.sampled(1)
@seeds_and_caches(seeds(4, 60, 200), small="tiny")
def test_pages_add_up_while_others_write(seed):
    rng = random.Random(seed)
    store, data = filled_store(rng)

    def between():
        store.data(random_writes(rng, data, 4))
        return rng.choice(NEXT_PAGES)

    for _ in range(6):
        source = random_set(rng)
        who = rng.choice(CALLERS)
        first = f"{source.text}.paginate({rng.choice((2, 5, 9))})"
        form = rng.randrange(4)
        if form == 1:
            first = f"{source.text}.pageSize(4)"
        elif form == 2:
            first = f"{write(data, data.all()[0], {'n': 2})}\n{first}"
        snapshot = data.copy()
        if form == 3:  # The first page is returned whole, so the write is to no field of it.
            moved = [write(data, row, {"n": 3, "m": 3, "kind": "b"}) for row in data.all()[::3]]
            first = "\n".join([f"let page = {first}", *moved, "page"])
        with random_sizes(rng):
            page = store.data(first, who)
            skipped = len(page["data"]) if form == 3 else 0  # It shows its own query's writes.
            found = remaining(store, page, who, between)
        expected = snapshot.shown(source.elements(snapshot))
        assert len(expected) == len(found), f"{who}: {first}"
        assert expected[skipped:] == found[skipped:], f"{who}: {first}"


@pytest.mark.sampled(1)
@pytest.mark.parametrize("who", CALLERS)
@pytest.mark.parametrize("size", [2, 12])
def test_sets_and_references_in_a_page_show_its_snapshot(who, size):
    rng = random.Random(size)
    store, data = filled_store(rng)
    snapshot = data.copy()
    text = f"T.all().map(t => {{ doc: t, peers: T.byOwner(t.owner).pageSize(3) }}).paginate({size})"
    cursor = store.data(text, who)["after"]
    store.data(random_writes(rng, data, 60))
    rows = snapshot.all()[size : 2 * size]
    owners = [snapshot.rows[row]["owner"] for row in rows]
    peers = [snapshot.where("owner", owner) for owner in owners]

    def read(text):
        return store.data(f"let data = Set.paginate(cursor).data\n{text}", who, cursor=cursor)

    assert snapshot.shown(peers) == [remaining(store, one["peers"], who) for one in read("data")]
    assert snapshot.shown(owners) == without_ts(read("data.map(.doc.owner)"))
    assert [len(one) for one in peers] == read("data.map(.peers.count())")
    assert snapshot.shown([one[-1] for one in peers]) == without_ts(read("data.map(.peers.last())"))
    # A cursor that the query derives from the page keeps the time of each part.
    derived = read("data.toSet().flatMap(one => Set.single(one.doc).concat(one.peers)).paginate(5)")
    expected = [row for own, others in zip(rows, peers, strict=True) for row in (own, *others)]
    assert snapshot.shown(expected) == remaining(store, derived, who)


@pytest.fixture(name="shop")
def _shop():
    store = EngineStore()
    store.data("""
      Collection.create({ name: "Customer" })
      Collection.create({ name: "Order", computed_fields: {
        buyer: { body: "order => order.customer" },
        visits: { body: "order => Customer(1).visits" } } })
      Function.create({ name: "peek", role: "server", body: "order => order.n" })
      Role.create({ name: "clerk", privileges: [
        { resource: "Order", actions: { read: "order => order.status != 'sealed'" } },
        { resource: "Customer", actions: { read: true } },
        { resource: "peek", actions: { call: true } }] })""")
    store.data("""
      let ann = Customer.create({ id: 1, visits: 0 })
      [1, 2, 3, 4].forEach(id => Order.create({ id: id, n: 0, status: "open", customer: ann }))""")
    return store


def test_computed_fields_show_the_snapshot(shop):
    cursor = shop.data("Order.all().paginate(2).after")
    shop.data("Customer(1).update({ visits: 5 })")
    assert [0, 0] == [one["visits"] for one in shop.data("Set.paginate(c).data", c=cursor)]
    assert [0, 0] == shop.data("Set.paginate(c).data.map(.buyer.visits)", c=cursor)


def test_filter_keeps_the_time_of_the_first_page(shop):
    cursor = shop.data("Order.where(o => o.ts.add(2, 'seconds') > Time.now()).paginate(1).after")
    assert ["2", "3", "4"] == shop.data("Set.paginate(c, 9).data.map(.id)", c=cursor)


def test_captured_id_stays_an_id(shop):
    text = "let last = ID('1')\nOrder.where(.id > last).map(o => [o.id, last isa ID]).paginate(1)"
    assert [[one, True] for one in "234"] == remaining(shop, shop.data(text), "admin")


@pytest.mark.parametrize(
    ("source", "increment"),
    [
        ("Order.all()", "o => o.update({ n: o.n + 1 })"),
        ("Order.all()", "o => { let n = o.n\n if (n >= 0) o.replace({ n: n + 1 }) }"),
        ("Order.all()", "o => Order(o.id).update({ n: o.n + 1 })"),
        ("Order.all().map(o => [o])", "one => one[0].update({ n: one[0].n + 1 })"),
        ("Order.all().map(o => o { id, n })", "o => Order(o.id).update({ n: o.n + 1 })"),
        (
            "Order.all().map(o => [o.id.toString(), o.n])",
            "o => Order(o[0]).update({ n: o[1] + 1 })",
        ),
        (
            "[[1], [2], [3], [4]].toSet().map(ids => Order.where(.id == ID(ids[0])))",
            "set => set.forEach(o => o.update({ n: o.n + 1 }))",
        ),
    ],
)
def test_write_to_a_document_of_a_page_loses_no_update(shop, source, increment):
    cursor = shop.data(f"{source}.paginate(2).after")
    shop.data("Order(3).update({ n: 10 })")
    text = f"Customer.create({{}})\nSet.paginate(cursor).data.forEach({increment})"
    shop.data(text, cursor=cursor)
    assert [0, 0, 11, 1] == shop.data("Order.all().toArray().map(.n)")
    assert 2 == shop.data("Customer.all().count()")


@pytest.mark.parametrize("target", ["o.customer", "Customer(o.customer.id)"])
def test_write_through_a_reference_of_a_page_loses_no_update(shop, target):
    cursor = shop.data("Order.all().paginate(2).after")
    shop.data("Customer(1).update({ visits: 10 })")
    update = f"{target}.update({{ visits: o.customer.visits + 1 }})"
    shop.data(f"Set.paginate(cursor).data.forEach(o => {update})", cursor=cursor)
    assert 12 == shop.data("Customer(1).visits")


def test_page_that_is_written_omits_deleted_documents(shop):
    cursor = shop.data("Order.all().paginate(2).after")
    shop.data("Order(3).delete()")
    shop.data("Set.paginate(cursor).data.forEach(.delete())", cursor=cursor)
    assert ["1", "2"] == shop.data("Order.all().toArray().map(.id)")


def test_write_from_outdated_values_is_refused(shop):
    cursor = shop.data("Order.all().map(o => o { id, n }).order(.n).paginate(2).after")
    text = "Set.paginate(cursor).data.forEach(o => Order(o.id).update({ n: o.n + 1 }))"
    shop.data(text, cursor=cursor)
    assert "outdated_page" == shop.error(text, cursor=cursor)
    assert [0, 0, 1, 1] == shop.data("Order.all().toArray().map(.n)")


BY_CODE = "Part.firstWhere(.code == x.code)!"


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("source", "target", "is_current"),
    [
        ("Part.all() { code, n }", BY_CODE, True),
        ("Line.all().map(l => Part.firstWhere(.code == l.code)! { code, n })", BY_CODE, True),
        ("Set.sequence(1, 7).map(i => { id: i, n: Part(i).n })", "Part(x.id)", True),
        ("Line.all().map(l => { code: l.code, n: l.available })", BY_CODE, True),
        ("(Part.all() { code, n }).where(.n > 0)", BY_CODE, False),
        ("(Part.all() { code, n }).order(.code)", BY_CODE, False),
        ("Part.all().map(p => { id: p.id.toString(), n: p.n }).take(5)", "Part(x.id)", False),
        ("Line.all().flatMap(l => Part.where(.code == l.code) { code, n })", BY_CODE, False),
        (
            "Part.all().groupBy(.code, { n: Set.sum(.n) })",
            "Part.firstWhere(.code == x.key)!",
            False,
        ),
    ],
)
def test_copied_value_loses_no_update_however_the_document_is_found(source, target, is_current):
    store = EngineStore(typechecked=False)
    store.data("""
      Collection.create({ name: 'Part' })
      Collection.create({ name: 'Progress' })
      Collection.create({ name: 'Line', computed_fields: {
        available: { body: 'l => Part.firstWhere(.code == l.code)!.n' } } })""")
    store.data("""
      Progress.create({ id: 1 })
      Set.sequence(1, 7).forEach(i => [Part, Line].forEach(.create({ id: i, code: i, n: 10 })))""")
    cursor = store.data(f"({source}).paginate(2).after")
    store.data("Part(3).update({ n: 100 })\nProgress(1).update({ pages: 1 })")
    store.data("Progress(1).update({ rows: Set.paginate(c).data.length })", c=cursor)

    text = f"Set.paginate(c).data.forEach(x => {target}.update({{ n: x.n + 1 }}))"
    response = store.query(text, c=cursor)

    assert response["status"] == 200 if is_current else response["data"]["code"] == "outdated_page"
    assert store.data("[Part(3).n, Part(4).n]") == ([101, 11] if is_current else [100, 10])


@pytest.mark.parametrize(
    ("copy", "target", "value"),
    [
        ("o { n }", "Order(3)", "x.n"),
        ("[o.id, o.n]", "Order(x[0])", "x[1]"),
        ("[o, o.n]", "x[0]", "x[1]"),
        ("[o.id.toString(), o.n]", "Order(x[0])", "x[1]"),
    ],
)
def test_value_that_a_cursor_carries_loses_no_update(shop, copy, target, value):
    """The cursor of a query that has written contains the elements of a sorted set."""
    first = f"Customer.create({{}})\nOrder.all().map(o => {copy}).order(_ => 1).paginate(1).after"
    cursor = shop.data("Set.paginate(c).after", c=shop.data(first))
    shop.data("Order(3).update({ n: 10 })")
    text = f"Set.paginate(c).data.forEach(x => {target}.update({{ n: {value} + 1 }}))"
    assert "outdated_page" == shop.error(text, c=cursor)


@pytest.mark.parametrize(
    "source",
    [
        "Array.sequence(0, 4).map(i => { i: i }).toSet()",
        "Order.all().groupBy(.id)",
        "Order.all() { n }",
    ],
)
def test_job_can_update_its_progress_on_every_page(shop, source):
    count = "Customer(1).update({ visits: Customer(1).visits + 1 })\n"
    cursor = shop.data(f"{count}({source}).paginate(1).after")
    while cursor:
        cursor = shop.data(f"let page = Set.paginate(c)\n{count}page.after", c=cursor)
    assert 4 == shop.data("Customer(1).visits")


def test_value_in_a_nested_set_loses_no_update(shop):
    cursor = shop.data("Order.all().map(o => [o, [o.n].toSet()]).take(4).paginate(2).after")
    shop.data("Order(3).update({ n: 10 })")
    text = "Set.paginate(c).data.forEach(x => x[0].update({ n: x[1].first()! + 1 }))"
    assert "outdated_page" == shop.error(text, c=cursor)


def test_write_to_another_document_leaves_the_page_at_its_snapshot(shop):
    cursor = shop.data("Order.all().paginate(2).after")
    shop.data("Order.all().forEach(.update({ n: 10 }))")
    text = "let page = Set.paginate(cursor)\nOrder(1).update({ n: 11 })\npage.data.map(.n)"
    assert [0, 0] == shop.data(text, cursor=cursor)


def test_revocation_applies_to_the_documents_and_references_of_a_page(shop):
    cursor = shop.data("Order.all().paginate(2).after", "@role/clerk")
    shop.data("Role.byName('clerk')!.update({ privileges: [{ resource: 'Order', actions: "
              "{ read: 'order => order.id != \"3\"' } }] })")  # fmt: skip
    text = "Set.paginate(cursor).data.map(o => [o.id, o.customer?.visits])"
    assert [["4", None]] == shop.data(text, "@role/clerk", cursor=cursor)


def test_page_does_not_give_a_function_with_a_role_the_past(shop):
    """The function could otherwise decide on an old version, such as one with a former owner."""
    cursor = shop.data("Order.all().paginate(2).after", "@role/clerk")
    shop.data("Order.all().forEach(.update({ n: 10 }))")
    text = "Set.paginate(cursor).data.map(o => [o.n, peek(o)])"
    assert [[0, 10], [0, 10]] == shop.data(text, "@role/clerk", cursor=cursor)


def test_time_that_a_client_appends_reveals_no_history(shop):
    before = shop.data("Time.now()")
    shop.data("Order.all().forEach(.update({ n: 10 }))")
    shop.data("Role.create({ name: 'writer', privileges: [{ resource: 'Order', actions: "
              "{ read: true, create: true } }] })")  # fmt: skip
    text = "Order.create({ n: 10 })\nOrder.all().map(.n).paginate(2).after"
    token, _, _ = shop.data(text, "@role/writer").partition(".")
    assert [10, 10] == shop.data("Set.paginate(c).data", "@role/writer", c=f"{token}.{before}")


def test_loop_that_moves_its_documents_visits_each_once():
    store, data = filled_store(random.Random(1))
    visit = "page.data.forEach(t => t.update({ n: (t.n ?? 0) + 3, m: t.m + 100 }))\npage.after"
    cursor = store.data(f"let page = T.byN().paginate(5)\n{visit}")
    while cursor:
        cursor = store.data(f"let page = Set.paginate(cursor)\n{visit}", cursor=cursor)
    expected = [data.rows[row]["m"] + 100 for row in data.all()]
    assert expected == store.data("T.all().toArray().map(.m)")
