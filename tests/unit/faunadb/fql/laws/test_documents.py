"""The writes of documents agree with the same operations on plain dictionaries."""

import json
import random
from datetime import UTC, datetime, timedelta

import pytest

from support.effort import seeds
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.pushes import push


def random_object(rng, depth=2):
    def value():
        if depth and rng.random() < 0.4:
            return random_object(rng, depth - 1)
        return rng.choice((None, 1, "text", [1, None, {"a": None, "b": 2}], {}, False))

    return {name: value() for name in rng.sample("abcd", rng.randrange(4))}


def cleaned(value):
    if isinstance(value, dict):
        return {name: cleaned(item) for name, item in value.items() if item is not None}
    return [cleaned(item) for item in value] if isinstance(value, list) else value


def merged(old, patch):
    """Return the result of a JSON merge patch (RFC 7386)."""
    if not isinstance(patch, dict):
        return patch
    old = old if isinstance(old, dict) else {}
    return cleaned(old | {name: merged(old.get(name), item) for name, item in patch.items()})


@pytest.mark.sampled(1)
@seeds_and_caches(seeds(3, 30, 100), small="warm")
def test_writes_agree_with_a_dictionary(seed):
    rng = random.Random(seed)
    store = EngineStore()
    store.data("Collection.create({ name: 'T', constraints: [{ unique: ['key'] }] })")
    model = {}
    for _ in range(30):
        key = rng.randrange(4)
        fields = random_object(rng) | {"key": key}
        doc = f"T.firstWhere(.key == {key})"
        methods = ("update", "updateData", "replace", "replaceData", "delete")
        method = rng.choice(("upsert", *(methods if key in model else ("create", "createData"))))
        if method == "delete":
            assert not store.data(f"let t = {doc}!\nt.delete()\nT.byId(t.id).exists()")
            del model[key]
        else:
            is_merged = method.startswith("up")
            model[key] = merged(model.get(key), fields) if is_merged else cleaned(fields)
            receiver = f"{doc}!" if method in methods else "T"
            arguments = f"{{ key: {key} }}, " * (method == "upsert") + json.dumps(fields)
            assert model[key] == store.data(f"{receiver}.{method}({arguments}).data")
        assert [model[key] for key in sorted(model)] == store.data(
            "T.all().order(.key).toArray().map(.data)"
        )


FOREVER = datetime.max.replace(tzinfo=UTC)


@pytest.mark.parametrize("seed", seeds(3, 30, 100))
def test_update_never_shortens_a_lifetime_that_it_does_not_mention(seed):
    rng = random.Random(seed)
    store = EngineStore()
    store.data("Collection.create({ name: 'T', constraints: [{ unique: ['key'] }] })")
    store.data("T.create({ id: 1, key: 1 })")
    days = None
    end = FOREVER
    for _ in range(25):
        now = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=store.now_us + SECOND_US)
        step = rng.choice(("days", "ttl", "replace", "update", "update"))
        if step == "days":
            days = rng.choice((None, 2, 30))
            store.data("T.definition.update({ ttl_days: days })", days=days)
        elif step == "ttl":
            end = rng.choice((FOREVER, now + timedelta(1), now + timedelta(3650)))
            ttl = "null" if end == FOREVER else f"Time('{end.isoformat()}')"
            store.data(f"T(1).update({{ ttl: {ttl} }})")
        elif step == "replace":
            store.data("T(1).replace({ key: 1 })")
            end = now + timedelta(days) if days else FOREVER
        else:
            writes = (
                "T(1).update({ a: 1 })",
                "T(1).updateData({})",
                "T.upsert({ key: 1 }, { a: 2 })",
            )
            store.data(rng.choice(writes))
            end = max(end, now + timedelta(days)) if days else end
        found = store.data("T(1).ttl")
        assert end == (FOREVER if found is None else datetime.fromisoformat(found))


@pytest.fixture(name="book")
def _book():
    store = EngineStore()
    store.data("Collection.create({ name: 'T' })")
    store.data(
        "T.create({ id: 1, details: { pages: 1, size: { cm: 2 } }, 'details.old': 1, n: 1 })"
    )
    return store


@pytest.mark.parametrize(
    "patch",
    [
        {"details.pages": 2},
        {"details.new.x": 2},
        {"details.pages": None},
    ],
)
@pytest.mark.parametrize("method", ["update", "updateData"])
def test_update_refuses_a_dotted_name_that_points_into_an_object(book, method, patch):
    response = book.query(f"T(1).{method}(patch)", patch=patch)
    assert "constraint_failure" == response["data"]["code"]
    assert "{ " in response["data"]["constraint_failures"][0]["message"]


@pytest.mark.parametrize("patch", [{"details.old": 2}, {"n.x": 2}, {"example.com": 2}])
def test_update_accepts_other_dotted_names(book, patch):
    assert patch.items() <= book.data("T(1).update(patch).data", patch=patch).items()


def test_key_of_a_nested_object_can_have_any_name(book):
    found = book.data("T(1).update({ details: { 'size.cm': 3 } }).details")

    assert (found["size"], found["size.cm"]) == ({"cm": 2}, 3)


@pytest.mark.parametrize("may_delete", [False, True])
@pytest.mark.parametrize("stored_days", [None, 1, 3])
def test_only_a_caller_that_may_delete_shortens_a_lifetime(stored_days, may_delete):
    store = EngineStore(typechecked=False)
    actions = "read; write" + "; delete" * may_delete
    push(store, f"collection T {{ ttl_days 2 }}\nrole user {{ privileges T {{ {actions} }} }}")
    in_days = "if (n == null) null else Time.now().add(n, 'days')"
    # Each write, and the days that it gives the document.
    renewed = stored_days and max(stored_days, 2)
    writes = {"replace({})": 2, "replaceData({})": 2, "update({})": renewed}
    writes |= {"updateData({})": renewed, "replace({ ttl: null })": None}
    for write, days in writes.items():
        doc_id = store.data(f"T.create({{ ttl: {in_days} }}).id", n=stored_days)

        status = store.query(f"T(id).{write}", "@role/user", id=doc_id)["status"]

        is_denied = not may_delete and (days or 9) < (stored_days or 9)
        left = store.data("T(id).ttl?.add(1, 'hour')?.difference(Time.now(), 'days')", id=doc_id)
        assert (status != 200, left) == (is_denied, stored_days if is_denied else days), write
