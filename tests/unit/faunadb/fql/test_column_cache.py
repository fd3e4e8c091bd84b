"""A query has the same response with any column cache as it has from the plain evaluator."""

import json
import random
import struct
from base64 import b64encode
from collections import Counter
from contextlib import contextmanager

import pytest

from faunadb.fql.executor.aggregates import GroupTable
from faunadb.fql.executor.arrays import kernels
from faunadb.store.columns.cache import ColumnCache
from faunadb.store.row_blocks import FIRST_BLOCK_ROWS, EntryBlock
from support.effort import by_effort, seeds
from support.fql import batch_data
from support.fql.batch_modes import assert_same_as_plain, counted_calls
from support.fql.column_cache import MODES, TINY_BYTES, cached
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate
from support.resources import leaves_nothing_behind

DOCUMENTS = 60
LONG_MAX, LONG_MIN, EXACT = "9223372036854775807", "(-9223372036854775807 - 1)", 2**53
TIMES = [
    "1969-12-31T23:59:59.999999999Z", "1970-01-01T00:00:00Z", "2024-02-29T23:30:00Z",
    "2024-03-31T00:59:59Z", "2024-03-31T01:00:00Z", "2024-03-31T22:00:00Z", "2024-12-31T23:00:01Z",
    "2006-10-29T02:30:30Z", "2006-10-29T02:31:00Z", "2006-10-29T03:29:00Z",
]  # fmt: skip
# The usual values of each field, and the unusual ones that some databases have too.
FIELDS = {
    "i": (["0", "1", "-1", "7", "-7", "127", "128", "-129", "40000"], ["null", "2.0"]),
    "l": (["0", "3", "-5000000000", "2147483648"], [LONG_MAX, LONG_MIN, str(EXACT + 1)]),
    "f": (["0.0", "-0.0", "0.1", "0.2", "-2.5", "1e16", "1e-320"], ["Math.NaN", "1e308", "null"]),
    "m": (["0", "1", "1.0", "-0.0", "2.5", "-3", "0.1", "100"], [str(EXACT - 1), str(EXACT + 1)]),
    "n": (["null", "1", "2", "-4"], ["0.5", '"x"']),
    "b": (["true", "false"], ["null", "1"]),
    "k": (["1", "1", "2"], ["1.0"]),
    "tags": (["[1, 2]", "[2]", "[1, 3]"], ["null"]),
    "s": (['"a"', '"B"', '"ab"', '"\U0001f600"', '"\uffee"', '""'], ["null", "1", '"1"']),
    "t": ([f'Time("{text}")' for text in TIMES],
          ["null", 'Time("9999-01-01T00:00:00Z")', "TransactionTime()"]),
    "day": (['Date("2024-02-29")', 'Date("1969-12-31")', 'Date("2025-01-01")'], ["null"]),
    "r": (["U(1)", "U(2)", "U(3)"], ["U(99)", "null", "T(1)", "U.definition"]),
    "o": (["{a: 1, b: 2}", "{b: 2, a: 1}", "{a: 1.0, b: 2}", "{a: U(1)}"], ["null", "[1]"]),
    "big": ([f'"{letter * 300}"' for letter in "xy"], ["null", "U(99)", '"short"']),
}  # fmt: skip
GRAMMAR = {
    "number": [
        "d.i", "d.f", "d.m", "d.l", "d.n", "<constant>", "(<number> <operator> <number>)",
        "(<number> <operator> <constant>)", "(d.n ?? <number>)",
        "(if (<bool>) <number> else <number>)",
        "Math.floor(<number>)", "Math.ceil(<number>)", "-<number>", "d.t.<part>", "d.day.month",
        "d.s.length", "(d.r?.n ?? 0)", "d.t?.hour", "d.total", "(if (<bool>) <number>)", "d.o.b",
    ],
    "constant": ["0", "2", "-3", "0.5", "0.0", "-0.0", "Math.NaN", LONG_MAX, str(EXACT),
                 '"2".parseLong()'],
    "operator": list("+-*/%"),
    "part": ["year", "month", "dayOfMonth", "dayOfWeek", "dayOfYear", "hour", "minute", "second"],
    "zone": ['"UTC"', '"Europe/Berlin"', '"America/St_Johns"', '"+05:37"'],
    "value": [
        "<number>", "d.s", "d.t", "d.b", "d.day", "d.r", "d.o", "d.big", "d.id", "null", "<bool>",
        'd.t.startOf("hour", <zone>)', 'd.t.startOf("quarter", <zone>)',
        "d.t.toDate(<zone>)", 'd.t.startOf("week", <zone>)', "d.t.toDate()", "[<value>, <value>]",
        "({a: <value>, b: 1})", "({a: <value>}).a", '"#{d.s}-#{<number>}"', "d.s?.toUpperCase()",
        "(if (<bool>) <value> else <value>)", "(<value> ?? <value>)", "U(2)", "U(99)", "d.gone",
        f'Time("{TIMES[3]}")', "d.o?.a", "{\nlet x = <number>\n[x, x]\n}", "d.r!.n", "d.renamed",
    ],
    "comparison": ["==", "!=", "<", "<=", ">", ">="],
    "bool": [
        "(<number> <comparison> <number>)", "(<number> <comparison> <constant>)", "(d.i > 0)",
        "(<value> <comparison> <value>)", "(<bool> && <bool>)", "(<bool> || <bool>)", "!<bool>",
        "d.b", "(<value> == null)", "(d.r == U(2))", "(d.r != U(99))", "[1, 7].includes(d.i)",
        f'(d.t <comparison> Time("{TIMES[4]}"))', "(true && <bool> && true)", "(false || <bool>)",
        'd.big.startsWith("x")',
    ],
    "set": ["T.all()", "T.where(d => <bool>)", "T.where(d => <bool>)",
            "T.all({from: 9, to: 47})", "T.byB(true)", "T.where(.b == true)", "T.byK(1)",
            "T.where(d => d.k == 1 && <bool>)", "T.byK(1).reverse()", "T.byTag(1)",
            'T.byS("a", 1)', "T.byR(U(2))", "T.where(.r == U(1))", "T.byM(1)",
            *["T.where(d => <indexed>)", "T.where(d => <indexed> && <bool>)"] * 2,
            "T.where(d => <bool> && <indexed>)"],
    "indexed": ["(d.k == 1 && d.i <comparison> <constant>)", "(d.k == 2 && d.f >= <constant>)",
                "(d.k == 1 && d.m < <constant>)", 'd.s == "a"', "[1, 2].includes(d.k)",
                f'(d.r == U(2) && d.t <comparison> Time("{TIMES[4]}"))',
                '(d.r == U(1) && d.day >= Date("2024-02-29"))', '(d.k == 1 && d.s > "a")'],
    "aggregate": [
        "Set.sum(d => <number>)", "Set.average(d => <number>)", "Set.min(d => <value>)",
        "Set.max(d => <value>)", "Set.count(d => <value>)", "Set.countDistinct(d => <value>)",
        "Set.percentile(0.3, d => <number>)", "Set.max(d => <number>)",
    ],
    "key": ["d => <value>", "desc(d => <value>)", "d => <number>", "desc(d => <number>)"],
    "query": [
        "T.where(d => <indexed>).count()", "T.where(.r == U(2)).count()",
        "T.where(.k == 1).count()",
        "<set>.count()", "<set>.sum(d => <number>)", "<set>.average(d => <number>)",
        "<set>.min(d => <value>)", "<set>.max(d => <number>)",
        "<set>.percentile(0.9, d => <number>)",
        *["<set>.groupBy(d => <value>, {x: <aggregate>, y: <aggregate>}).toArray()"] * 4,
        "<set>.groupBy(d => <value>, {x: <aggregate>}).order(desc(.x), .count).take(4).toArray()",
        "<set>.groupBy(d => [<value>, <value>], {x: <aggregate>}).toArray()",
        "<set>.groupBy(d => <value>).where(.count > 1).map(.key).reverse().pageSize(3)",
        "<set>.groupBy(d => <value>, {x: Set.sum(d => <number>)}).sum(.x)",
        "<set>.map(d => <value>).distinct().toArray()",
        "<set>.order(<key>).take(3).map(.id).toArray()",
        "<set>.order(<key>, <key>).take(7).map(.id).toArray()", "<set>.map(.id).take(20).toArray()",
        "<set>.map(d => {x: <value>, id: d.id}).order(.x).take(5).toArray()", "<set>.pageSize(9)",
        *["<set>.map(d => <value>).where(x => x != 1).toArray()"] * 4,
    ],
}  # fmt: skip
SCHEMA = """
Collection.create({name: "U"})
Collection.create({name: "T", history_days: 1, indexes: {byB: {terms: [{field: "b"}]},
    byS: {terms: [{field: "s"}, {field: "k"}]}, byR: {terms: [{field: "r"}]},
    byT: {terms: [{field: "r"}], values: [{field: "t"}]},
    byF: {terms: [{field: "k"}], values: [{field: "f"}]},
    byM: {terms: [{field: "m"}]},
    byK: {terms: [{field: "k"}], values: [{field: "i", order: "desc"}]},
    byTag: {terms: [{field: "k"}], values: [{field: "tags", mva: true}]}},
  computed_fields: {total: {body: "d => d.i * 2"}}})
Role.create({name: "some", privileges: [
  {resource: "T", actions: {read: "d => d.i > 0 || d.s.length == 2", history_read: true}},
  {resource: "U", actions: {read: "u => u.n != 2"}}]})
Role.create({name: "own", membership: [{resource: "U"}], privileges: [
  {resource: "T", actions: {read: "d => d.r == Query.identity()!", history_read: true}},
  {resource: "U", actions: {read: true}}]})
Role.create({name: "tenant", privileges: [
  {resource: "T", actions: {read: "d => d.k == 1 && d.i != 7", history_read: true}},
  {resource: "U", actions: {read: true}}]})
"""
MIGRATION = """T.definition.update({fields: {renamed: {signature: "Any"},
  rest: {signature: "{*: Any}?"}}, wildcard: "Any", migrations: [{add: {field: ".renamed"}},
  {add: {field: ".rest"}}, {move_conflicts: {into: ".rest"}},
  {backfill: {field: ".renamed", value: "5"}}]})"""


def expand(rng, template, depth=0):
    head, *parts = template.split("<")
    for part in parts:
        symbol, is_closed, rest = part.partition(">")
        if is_closed and symbol in GRAMMAR:
            choices = GRAMMAR[symbol][: None if depth < 3 else 3]
            head += expand(rng, rng.choice(choices), depth + 1) + rest
        else:
            head += f"<{part}"
    return head


class Database:
    """Documents whose fields have mostly one type each, so that the kernels apply to them."""

    def __init__(self, rng):
        self.rng = rng
        self.values = {
            name: usual * 4 + rng.sample(unusual, rng.choice([0, 0, 1]))
            for name, (usual, unusual) in FIELDS.items()
        }
        self.store = EngineStore()
        self.store.data(SCHEMA + "null")
        self.store.data("[1, 2, 3].forEach(n => U.create({id: n, n: n}))")
        self.store.data("\n".join(map(self.create, range(DOCUMENTS))) + "\nnull")

    def fields(self, names):
        return ", ".join(f"{name}: {self.rng.choice(self.values[name])}" for name in names)

    def create(self, number):
        seconds = self.rng.choice([4, 30, 90] + [None] * 20)
        ttl = f'Time.now().add({seconds}, "seconds")' if seconds else "null"
        return f"T.create({{id: {number}, ttl: {ttl}, {self.fields(FIELDS)}}})"

    def write(self):
        number = self.rng.randrange(DOCUMENTS + 10)
        update = f"update({{{self.fields(self.rng.sample(list(FIELDS), 3))}}})"
        change = self.rng.choice(["delete()", update, update, update])
        self.store.data(
            f"if (T({number}).exists()) T({number})!.{change} else {self.create(number)}\n1"
        )


def compare_reports(seed, mode, count):
    rng = random.Random(seed)
    database = Database(rng)
    store = database.store
    times = []
    statuses = Counter()
    for number in range(count):
        text = expand(rng, "<query>")
        if times and rng.random() < 0.15:
            text = f"at ({rng.choice(times[-6:])}) {{ {text} }}"
        with cached(rng, mode), leaves_nothing_behind():
            if number == count // 2:
                store.data(MIGRATION + ".name")
            for _ in range(rng.choice([0, 0, 1, 4])):
                database.write()
                times.append(batch_data.time_of(store))
            who = rng.choice(["server", "server", "@role/some", "@role/tenant", "@doc/U/2"])
            statuses[assert_same_as_plain(store, text, who)[0].http_status] += 1
    assert statuses[200] > count // 2
    return store.world.columns


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", seeds(1, 6, 30))
def test_reports_match_the_plain_evaluator(seed, mode):
    columns = compare_reports(seed, mode, by_effort(50, 300))

    assert columns.served_total > 0
    assert mode != "tiny" or (columns.refused_total and columns.size_bytes <= TINY_BYTES)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", seeds(1, 3, 10))
def test_queries_with_joins_and_roles_match_the_plain_evaluator(seed, mode):
    rng = random.Random(seed)
    store, times = batch_data.random_store(rng)
    for _ in range(by_effort(30, 200)):
        with cached(rng, mode):
            if rng.random() < 0.3:
                store.data(batch_data.random_write(rng) + "\nnull")
                times.append(batch_data.time_of(store))
            text = batch_data.random_query(rng, times[-4:])
            assert_same_as_plain(store, text, rng.choice(batch_data.CALLERS))

    assert store.world.columns.served_total > 0


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_indexes", [True, False])
@pytest.mark.parametrize("mode", ["warm", "cold", "tiny"])
@pytest.mark.parametrize("seed", seeds(1, 2, 10))
def test_report_of_a_tenant_does_not_depend_on_other_tenants(seed, mode, has_indexes):
    rng = random.Random(seed)
    database = Database(rng)
    if not has_indexes:
        database.store.data("T.definition.update({indexes: null}).name")
    secret = database.store.data("Token.create({document: U(2)}).secret")
    others = database.store.data("T.where(d => [d.r] != [U(2)]).map(.id).toArray()")
    stores = EngineStore(), EngineStore()
    for store in stores:
        store.take_data_of(database.store)
    statuses = Counter()
    for _ in range(by_effort(8, 80)):
        text = expand(rng, "<query>")
        responses = []
        with cached(rng, mode):
            for store in stores:
                fields = database.fields([name for name in FIELDS if name != "r"])
                store.data(f"T({rng.choice(others)})?.update({{{fields}}}).id")
                store.data("T.all().map(d => [d.r, d.k, d.s, d.t]).distinct().count()")
                responses.append(store.query(text, secret))
        assert responses[0] == responses[1], text
        statuses[responses[0]["status"]] += 1

    assert statuses[200] > 0


def test_comparison_finds_a_missed_write(monkeypatch):
    monkeypatch.setattr(ColumnCache, "applied", lambda *_: None)

    with pytest.raises(AssertionError):
        compare_reports(0, "warm", 100)


@pytest.mark.slow
def test_comparison_finds_a_wrong_kernel(monkeypatch):
    monkeypatch.setitem(kernels.COMPARISONS, ">", kernels.COMPARISONS[">="])

    with pytest.raises(AssertionError):
        compare_reports(1, "warm", 100)


# ---------------------------------------------------------------- work


@pytest.fixture(scope="module")
def sales_data():
    store = EngineStore()
    store.data('Collection.create({name: "T", indexes: {byShop: {terms: [{field: "shop"}]}}}).name')
    store.data(
        """Set.sequence(0, 3000).forEach(n => T.create({id: n, shop: n % 2, units: n % 7,
             price: n * 0.25, city: "c#{n % 5}", at: Time.epoch(n * 1000, "seconds")}))"""
    )
    return store


@pytest.fixture
def sales(monkeypatch, sales_data):
    """A store with the real sizes of batches and segments, whose cache is warm."""
    monkeypatch.setattr(EngineStore, "cache_mode", "warm")
    store = EngineStore()
    store.take_data_of(sales_data)
    for _ in range(2):
        store.data("T.where(.units > .price || .city == null || .at == null).count()")
    return store


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        'T.where(.units > 3 && .city.endsWith("2")).count()',
        "T.all().groupBy(.city, {sum: Set.sum(d => d.units * d.price), top: Set.max(.at)}).first()",
        'T.all().groupBy(d => [d.at.toDate("Europe/Berlin"), d.units]).count()',
        "T.all().order(desc(.units), .price).take(5).map(.price).toArray()",
        "T.all().map(.city).distinct().count()",
        "T.all().percentile(0.5, .price)",
    ],
)
def test_report_reads_only_the_written_documents_again(sales, text):
    columns = sales.world.columns
    sales.data("[5, 2999].forEach(n => T(n)!.update({units: 100}))")
    sales.data(
        "T(7)!.delete()\nT.create({id: 9000, units: 1, price: 1, city: 'new', at: Time.now()}).id"
    )
    served, decoded = columns.served_total, columns.decoded_total

    with counted_calls() as counts:
        evaluate(sales, text)

    assert (3000, 3) == (columns.served_total - served, columns.decoded_total - decoded)
    assert counts["calls"] < 50
    assert_same_as_plain(sales, text)


def test_report_on_a_part_of_an_index_takes_its_fields_from_the_cache(sales):
    response = sales.query("T.byShop(1).sum(.price)", explain=True)

    assert sum(range(1, 3000, 2)) / 4 == response["data"]
    assert ["index", "column cache"] == [one["operation"] for one in response["stats"]["plans"]]
    assert 1500 == response["stats"]["read_ops"]
    assert response["stats"]["plans"][-1]["documents"] > 1000


@pytest.mark.parametrize(
    ("source", "who"),
    [("T.byShop(1)", "server"), ("T.where(.shop == 1)", "server"), ("T.all()", "@role/shop")],
)
def test_report_through_an_index_uses_the_kernels(sales, source, who):
    sales.data("""Role.create({name: "shop",
        privileges: [{resource: "T", actions: {read: "d => d.shop == 1"}}]}).name""")
    sales.data("T.where(.shop > 0).count()")
    text = f"{source}.groupBy(.city, {{sum: Set.sum(d => d.units * d.price)}}).toArray()"
    served = sales.world.columns.served_total

    sales.query(text, who, hints=False)

    # An ordinary batch would count each document once for each of its three fields.
    assert 1500 - FIRST_BLOCK_ROWS == sales.world.columns.served_total - served
    assert_same_as_plain(sales, text, who)


@pytest.mark.parametrize("text", ["T.byShop(1).sum(.units)", "T.where(.shop == 1).sum(.units)"])
def test_report_that_skips_entries_depends_on_them_and_on_its_own_documents(sales, text):
    sales.data(
        '[2001, 2002].forEach(n => T(n)!.update({ttl: Time.now().add(3000 - n, "seconds")}))'
    )
    sales.data("T.where(.shop + .units > 0).count()")
    found = sales.query(text, hints=False)
    _, effects = evaluate(sales, text)
    EngineStore.cache_mode = ""
    plain = sales.query(text, hints=False)
    _, expected = evaluate(sales, text)

    assert plain["data"] == found["data"]
    assert found["stats"]["storage_bytes_read"] < plain["stats"]["storage_bytes_read"]
    assert expected.valid_before == effects.valid_before is not None
    assert expected.reads.points == effects.reads.points
    assert merged(expected.reads.ranges) == merged(effects.reads.ranges)


@pytest.fixture
def tenants(sales):
    """The shops as tenants, with indexes that have values or further terms. Shop 2 is small."""
    sales.data("""T.definition.update({indexes: {byShop: null,
        newest: {terms: [{field: "shop"}], values: [{field: "at", order: "desc"}]}}}).name""")
    while sales.build_step():
        pass
    sales.data("""[1, 2].forEach(shop => Role.create({name: "shop#{shop}",
        privileges: [{resource: "T", actions: {read: "d => d.shop == #{shop}"}}]}))""")
    sales.data("Set.sequence(0, 20).forEach(n => T(n * 100)!.update({shop: 2}))")
    sales.data('T(2001)!.update({ttl: Time.now().add(1000, "seconds")}).id')
    for _ in range(2):
        sales.data("T.where(.shop + .units > .price || .city == null || .at == null).count()")
    return sales


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("text", "who"),
    [
        ("T.all().sum(.units)", "@role/shop1"),
        ("T.where(.shop == 1).sum(.units)", "server"),
        ("T.all().count()", "@role/shop1"),
        ("T.where(.shop == 1).count()", "server"),
        ("T.where(.units > 2).count()", "@role/shop1"),
        ('T.where(.at >= Time.epoch(303000, "seconds")).sum(.units)', "@role/shop1"),
    ],
)
def test_large_lookup_skips_most_entries_and_still_depends_on_them(tenants, text, who):
    with counted_entries() as counts:
        found, effects = evaluate(tenants, text, who)
    EngineStore.cache_mode = ""
    plain, expected = evaluate(tenants, text, who)

    assert plain.data == found.data
    assert counts["entries"] < 1500 / 2
    assert expected.valid_before == effects.valid_before is not None
    ranges = merged(effects.reads.ranges)
    entries = [one for one in expected.reads.ranges if one[0].startswith(ranges[-1][0][:2])]
    assert ranges == merged([*effects.reads.ranges, *entries])


def test_small_tenant_reads_no_segment(tenants):
    columns = tenants.world.columns
    tenants.data("T(1)!.update({units: 5}).id")
    before = columns.served_total, columns.decoded_total

    assert 20 == tenants.data("T.all().groupBy(.id).count()", "@role/shop2")

    assert before == (columns.served_total, columns.decoded_total)


def test_small_tenant_does_not_read_what_a_large_one_has_written(tenants):
    tenants.data("Set.sequence(1, 301).forEach(n => T(n * 6)!.update({shop: 2}))")
    tenants.data("T.all().sum(.units)")
    tenants.data("Set.sequence(0, 900).forEach(n => T(n * 2 + 1)!.update({units: 9}))")
    decoded = tenants.world.columns.decoded_total

    assert_same_as_plain(tenants, "T.all().sum(.units)", "@role/shop2")

    assert tenants.world.columns.decoded_total - decoded < 320


def test_many_groups_become_objects_only_if_they_are_returned(sales, monkeypatch):
    text = "T.all().groupBy(.at, {sum: Set.sum(.price)}).order(desc(.sum)).take(2).toArray()"
    expected, _ = assert_same_as_plain(sales, text)
    monkeypatch.delattr(GroupTable, "__getitem__")

    assert expected.data == evaluate(sales, text)[0].data


@contextmanager
def counted_entries():
    counts = Counter()
    read = EntryBlock.read

    def counted(block, end):
        counts["entries"] += end - block.read_count
        read(block, end)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(EntryBlock, "read", counted)
        yield counts


def merged(ranges):
    found = []
    for start, end in sorted(ranges):
        if found and start <= found[-1][1]:
            found[-1][1] = max(end, found[-1][1])
        else:
            found.append([start, end])
    return found


def test_small_read_leaves_the_cache_alone(sales):
    served = sales.world.columns.served_total

    sales.data(
        "[T.all().pageSize(500), T.where(.units == 1).take(20), T.byShop(1).take(100) { city }]"
    )

    assert served == sales.world.columns.served_total


def test_cached_report_depends_on_every_document_and_on_the_first_expiry(sales):
    sales.data('T(5)!.update({ttl: Time.now().add(100, "seconds")}).id')
    text = "T.where(.units > 3).count()"
    _, effects = evaluate(sales, text)
    EngineStore.cache_mode = ""
    _, expected = evaluate(sales, text)

    assert expected.valid_before == effects.valid_before is not None
    starts, ends = zip(*sorted(effects.reads.ranges), strict=True)
    assert starts[1:] == ends[:-1]
    assert starts[0] <= expected.reads.ranges[0][0] + bytes(8)
    assert ends[-1] >= expected.reads.ranges[0][0] + b"\x80"


# ---------------------------------------------------------------- vectors


def as_bytes(vector):
    return f'Bytes("{b64encode(struct.pack(f"<{len(vector)}f", *vector)).decode()}")'


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", seeds(1, 3, 10))
def test_vector_search_matches_the_plain_evaluator(seed, mode):
    """Most vectors differ by less than the error of an estimate, and some are equal or zero."""
    rng = random.Random(seed)
    centres = [[rng.gauss(0, 1) for _ in range(32)] for _ in range(2)] + [[0.0] * 32]

    def vector():
        noise = rng.choice([0, 1e-9, 1e-6, 0.003, 0.01, 0.3])
        found = [one * (1 + noise * rng.gauss(0, 1)) for one in rng.choice(centres)]
        return rng.choice([as_bytes, json.dumps])(found)

    store = EngineStore()
    store.data(SCHEMA + "null")
    creates = [
        f"T.create({{id: {n}, i: {n % 3}, k: {n % 4 // 2}, s: 'a', v: {vector()}}})"
        for n in range(40)
    ]
    store.data("\n".join([*creates, "null"]))
    for _ in range(by_effort(12, 60)):
        score = rng.choice(["Math.similarity(d.v, q)", "Math.similarity(q, d.v)"])
        score = rng.choice([
            "{0}", "{0}", "(1 - {0})", "({0} * d.i + 0.5 * d.k)", "(1e15 + {0})", "({0} * {0})",
            "(1e-320 * {0})", "({0} - 1e300 * 1e300 * d.i)", "({0} + d.s)", "(-{0})",
            "({0} / 0.01)", "({0} / d.i)", "(1 / {0})", "Math.round({0}, 2)", "Math.round({0}, 0)",
            "Math.abs({0})",
        ]).format(score)  # fmt: skip
        source = rng.choice([
            "T.all()", "T.where(.v != null)", "T.where(.i == 1 && .v != null)",
            "T.byK(1).where(.v != null)", "T.where(.k == 1 && .v != null)",
        ])  # fmt: skip
        text = rng.choice([
            f"{source}.order(desc(d => {score})).take(4).map(.id).toArray()",
            f"{source}.order(.i, d => {score}).take(4).map(.id).toArray()",
            f"{source}.map(d => {{id: d.id, x: {score}}}).order(desc(.x)).take(3).toArray()",
            f"{source}.where(d => {score} >= 0.9999999999999).count()",
            f"{source}.max(d => {score})",
            f"{source}.groupBy(.i, {{x: Set.min(d => {score})}}).toArray()",
        ])  # fmt: skip
        with cached(rng, mode):
            value = rng.choice([vector()] * 8 + ["null"])
            store.data(f"T({rng.randrange(40)})!.update({{v: {value}}}).id")
            assert_same_as_plain(
                store,
                f"let q = {vector()}\n{text}",
                rng.choice(["server", "@role/some", "@role/tenant"]),
            )


@pytest.mark.slow
def test_vector_search_scores_only_its_candidates(monkeypatch):
    rng = random.Random(0)
    monkeypatch.setattr(EngineStore, "cache_mode", "warm")
    store = EngineStore()
    store.data('Collection.create({name: "T"}).name')
    vectors = [[rng.gauss(0, 1) for _ in range(64)] for _ in range(1500)]
    store.data("all.forEach(v => T.create({v: v}))", all=vectors)
    text = "T.all().order(desc(d => Math.similarity(d.v, q))).take(5).map(.v[0]).toArray()"
    cold = store.query(text, q=vectors[700])
    store.query(text, q=vectors[700])

    warm = store.query(text, q=vectors[700])

    assert cold["data"] == warm["data"]
    assert vectors[700][0] == warm["data"][0]
    assert warm["stats"]["compute_ops"] < cold["stats"]["compute_ops"] / 5
