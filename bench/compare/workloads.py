"""The documents and operations of the comparison, in the language of each system.

An operation is a template. The load generator replaces the placeholders below in each request, and
checks each response against the operation's expectations.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

# The placeholders, in the order of the variables in `loadgen/workload.go`.
(
    KEY,  # the key of a loaded document, or an unused key
    END,  # KEY + COUNT
    COUNT,  # the length of a scan, uniform from 1 to 100
    CATEGORY,
    FIELD,  # 0 to 9
    NONCE,  # a random number of ten digits
    *PRODUCTS,  # three different keys
    TOTAL,  # the sum of the products' prices
) = range(1_987_654_320, 1_987_654_330)

FIRST_KEY = 1_000_000  # all loaded keys have seven digits, so etcd sorts them numerically
FIRST_NEW_KEY = 200_000_000
CATEGORIES = 100
PRICES = 1000
PAGE = 64
CITIES = 200
BLOG_ROWS = 20
NAME = f"name-{KEY}"  # each document has one name, by which responses are validated
Document = dict[str, Any]


def item(key: int) -> Document:
    """Return a document of five fields and about 256 bytes of JSON."""
    return {
        "key": key,
        "name": f"name-{key}",
        "category": CATEGORY if key == KEY else key % CATEGORIES,
        "price": key % PRICES,
        "description": f"about {key} ".ljust(175, "d"),
    }


def record(key: int, version: int = 0) -> Document:
    """Return a YCSB record, which has ten fields of 100 bytes."""
    fields = {f"field{number}": _field(version) for number in range(10)}
    return {"key": key, "name": f"name-{key}", **fields}


def _field(version: int) -> str:
    return f"{version:010}".ljust(100, "f")


def product(key: int) -> Document:
    return {"key": key, "name": f"name-{key}", "price": key % PRICES, "stock": 1_000_000}


def customer(key: int) -> Document:
    return {"key": key, "name": f"name-{key}", "balance": 1_000_000_000}


def user(key: int) -> Document:
    return {
        "key": key,
        "name": f"name-{key}",
        "city": f"city{key % CITIES}",
        "age": 18 + key * 7 % 61,
        "tags": [f"t{key % 7}", f"t{key % 11}"],
        "bio": f"{key} " * 16,
    }


@dataclass(frozen=True)
class Operation:
    """One request for each system, and what a valid response contains."""

    fql: tuple[Any, ...]  # alternating text and values, as in a driver's template
    sql: tuple[Any, ...] = ()  # the statement and its parameters
    etcd: tuple[Any, ...] = ()  # the method and its arguments; empty if etcd has no equivalent
    mongodb: Mapping[str, Any] = field(default_factory=dict)  # the command
    new_key: bool = False
    expect: tuple[str, ...] = (NAME,)
    documents: int = 1
    number: int | None = None  # the result of a count, or else the number after `label`
    label: str = ""


CREATE = Operation(
    ("Item.create(", item(KEY), ")"),
    ("insert into item (doc) values ($1) returning id, doc", item(KEY)),
    ("Put", f"Item/{KEY}", item(KEY)),
    {"insert": "Item", "documents": [item(KEY)]},
    new_key=True,
)
CREATE_WITH_INDEX = Operation(("IndexedItem.create(", item(KEY), ")"), new_key=True)
CREATE_WITH_AGGREGATE = Operation(("SummedItem.create(", item(KEY), ")"), new_key=True)
READ = Operation(
    ("Item.byId(", str(KEY), ")"),
    ("select id, doc from item where id = $1", KEY),
    ("Range", f"Item/{KEY}"),
    {"find": "Item", "filter": {"_id": KEY}, "limit": 1, "singleBatch": True},
)
YCSB_READ = Operation(
    ("Record.byId(", str(KEY), ")"),
    ("select id, doc from record where id = $1", KEY),
    ("Range", f"Record/{KEY}"),
)
_CHANGE = {f"field{FIELD}": _field(NONCE)}
YCSB_UPDATE = Operation(
    ("Record.byId(", str(KEY), ")!.update(", _CHANGE, ")"),
    ("update record set doc = doc || $2 where id = $1 returning id, doc", KEY, _CHANGE),
    ("Put", f"Record/{KEY}", record(KEY, NONCE)),
    expect=(NAME, str(NONCE)),
)
YCSB_INSERT = Operation(
    ("Record.create(", {"id": str(KEY), **record(KEY)}, ")"),
    ("insert into record values ($1, $2) returning id, doc", KEY, record(KEY)),
    ("Put", f"Record/{KEY}", record(KEY)),
    new_key=True,
)
YCSB_SCAN = Operation(
    ("Record.inOrder({from: ", KEY, "}).take(", COUNT, ").toArray()"),
    (
        "select id, doc from record where id >= $1 and id < $2 order by id",
        KEY,
        END,
    ),
    ("Range", f"Record/{KEY}", f"Record/{END}"),
    documents=COUNT,
)
CHECKOUT = Operation(
    (
        "let customer = Customer.byId(",
        str(KEY),
        ")!\nlet lines = ",
        [str(key) for key in PRODUCTS],
        """.map(id => {
          let product = Product.byId(id)!
          if (product.stock < 1) abort("out of stock")
          product.update({stock: product.stock - 1})
          {product: product, price: product.price}
        })
        let total = lines.fold(0, (sum, line) => sum + line.price)
        if (customer.balance < total) abort("insufficient balance")
        customer.update({balance: customer.balance - total})
        Purchase.create({customer: customer, name: customer.name, lines: lines, total: total})""",
    ),
    ("select * from checkout($1, $2)", KEY, "{" + ",".join(map(str, PRODUCTS)) + "}"),
    number=TOTAL,
    label='"total"',
)
INDEX_PAGE = Operation(
    ("Item.byCategory(", CATEGORY, f").pageSize({PAGE})"),
    (
        f"select id, doc from item where (doc->'category')::int = $1 order by id limit {PAGE}",
        CATEGORY,
    ),
    expect=(),
    documents=PAGE,
)


def _lookup(collection: str, local: str, foreign: str) -> Document:
    """Return a join whose result is the field with the name of `collection`."""
    join = {"from": collection, "localField": local, "foreignField": foreign, "as": collection}
    return {"$lookup": join}


_BLOG_FIELDS = {  # in FQL, in SQL and for MongoDB
    "title": ("p.title", "p.title", "$title"),
    "body": ("p.body", "p.body", "$body"),
    "name": ("author.name", "a.name", {"$first": "$Author.name"}),
    "bio": ("author.bio", "a.bio", {"$first": "$Author.bio"}),
    "likes": (
        "Likes.byPost(p).count()",
        "(select count(*) from likes where post = p.key)",
        {"$size": "$Likes"},
    ),
    "liked": (
        "Likes.where(.post == p && .fan == me).nonEmpty()",
        "exists (select from likes where post = p.key and fan = $2)",
        {"$in": [KEY, "$Likes.fan"]},
    ),
    "following": (
        "Follows.where(.fan == me && .author == author).nonEmpty()",
        "exists (select from follows where fan = $2 and author = p.author)",
        {"$in": ["$author", "$Follows.author"]},
    ),
}
# A `$lookup` with a pipeline for each row takes MongoDB more than twice as long, even if an index
# covers it. The pipeline for `Follows` does not depend on the row, so it runs once.
_BLOG_LOOKUPS = {  # by the first field that needs them
    "name": _lookup("Author", "author", "_id"),
    "likes": _lookup("Likes", "_id", "post"),
    "following": {
        "$lookup": {
            "from": "Follows",
            "as": "Follows",
            "pipeline": [{"$match": {"fan": KEY}}, {"$project": {"_id": 0, "author": 1}}],
        }
    },
}


def _blog_page(*joined: str) -> tuple[tuple[str, ...], Operation]:
    """Return the fields and the query of the newest posts of a topic, for the reader `KEY`."""
    names = ("title", "body", "name", "bio", *joined)
    fql = ", ".join(f"{name}: {_BLOG_FIELDS[name][0]}" for name in names)
    sql = ", ".join(f"{_BLOG_FIELDS[name][1]} as {name}" for name in names)
    pipeline = [
        {"$match": {"topic": CATEGORY}},
        {"$sort": {"created": -1}},
        {"$limit": BLOG_ROWS},
        *(stage for name, stage in _BLOG_LOOKUPS.items() if name in names),
        {"$project": {"_id": 0, **{name: _BLOG_FIELDS[name][2] for name in names}}},
    ]
    return names, Operation(
        (
            "let me = Author(",
            str(KEY),
            ")\nPost.where(.topic == ",
            CATEGORY,
            f""").order(desc(.created)).take({BLOG_ROWS}).map(p => {{
              let author = p.author
              {{ {fql} }}
            }}).toArray()""",
        ),
        (
            f"""select {sql} from post p join author a on a.key = p.author
            where p.topic = $1 order by p.created desc limit {BLOG_ROWS}""",
            *((CATEGORY, KEY) if "$2" in sql else (CATEGORY,)),
        ),
        mongodb={"aggregate": "Post", "pipeline": pipeline, "cursor": {}},
        expect=(),
        documents=BLOG_ROWS,
    )


BLOG_PAGES = {  # `blog.py` loads their data.
    "page-authors": _blog_page(),
    "page-counts": _blog_page("likes"),
    "page-flags": _blog_page("likes", "liked", "following"),
}

FQL_SCHEMA = (
    'Collection.create({name: "Item", indexes: {byCategory: {terms: [{field: ".category"}]}}})',
    'Collection.create({name: "WarmUp", indexes: {byCategory: {terms: [{field: ".category"}]}}})',
    'Collection.create({name: "Record", indexes: {inOrder: {values: [{field: ".key"}]}}})',
    """Collection.create({name: "User", indexes: {
      byCity: {terms: [{field: ".city"}], values: [{field: ".age"}]}}})""",
    'Collection.create({name: "Product"})',
    'Collection.create({name: "Customer"})',
    'Collection.create({name: "Purchase", indexes: {byCustomer: {terms: [{field: ".customer"}]}}})',
)
FQL_ON_DEMAND = {  # created when they are loaded, because a baseline may not support them
    "IndexedItem": """Collection.create({name: "IndexedItem", indexes: {
      byCategory: {terms: [{field: ".category"}]}, byPrice: {terms: [{field: ".price"}]}}})""",
    "SummedItem": """Collection.create({name: "SummedItem", indexes: {byCategory: {
      terms: [{field: ".category"}], aggregates: [{kind: "sum", field: ".price"}]}}})""",
}
FQL_NEW_INDEX = 'Item.definition.update({indexes: {byPrice: {terms: [{field: ".price"}]}}})'
SQL_NEW_INDEX = "create index on item (((doc->'price')::int), id);"
SQL_SCHEMA = """
create table item (
    id bigint generated by default as identity (start 100000000) primary key, doc jsonb not null);
create table warmup (like item including all);
create table record (like item including all);
create table product (like item including all);
create table customer (like item including all);
create table purchase (like item including all);
create index on item (((doc->'category')::int), id);
create index on warmup (((doc->'category')::int), id);
create index on purchase (((doc->'customer')::bigint), id);

create function checkout(customer_id bigint, product_ids bigint[]) returns setof purchase as $$
declare
    product_id bigint;
    found_doc jsonb;
    lines jsonb := '[]';
    total int := 0;
begin
    -- Row locks in the order of the IDs cannot deadlock.
    for product_id in select unnest(product_ids) order by 1 loop
        update product set doc = jsonb_set(doc, '{stock}', to_jsonb((doc->'stock')::int - 1))
            where id = product_id returning doc into strict found_doc;
        if (found_doc->'stock')::int < 0 then raise 'out of stock'; end if;
        lines := lines || jsonb_build_object('product', product_id, 'price', found_doc->'price');
        total := total + (found_doc->'price')::int;
    end loop;
    update customer set doc = jsonb_set(doc, '{balance}', to_jsonb((doc->'balance')::int - total))
        where id = customer_id returning doc into strict found_doc;
    if (found_doc->'balance')::int < 0 then raise 'insufficient balance'; end if;
    return query insert into purchase (doc) values (jsonb_build_object(
        'customer', customer_id, 'name', found_doc->'name', 'lines', lines, 'total', total))
        returning *;
end $$ language plpgsql;
"""
DOCUMENTS = {"Item": item, "Record": record, "Product": product, "Customer": customer, "User": user}
DOCUMENTS |= dict.fromkeys(FQL_ON_DEMAND, item)


@dataclass(frozen=True)
class Workload:
    """Operations with their shares, and the collections that must be loaded for them."""

    operations: tuple[tuple[float, Operation], ...]
    collections: tuple[str, ...] = ("Item",)
    zipfian: bool = False

    @property
    def runs_on_etcd(self) -> bool:
        return all(operation.etcd for _, operation in self.operations)


def workloads(documents: int) -> Mapping[str, Workload]:
    """Return the workloads by name, for collections with this number of documents."""

    def ycsb(*operations: tuple[float, Operation]) -> Workload:
        return Workload(operations, ("Record",), zipfian=True)

    def scan(fql: str, pipeline: list[Any], number: int, **fields: Any) -> Workload:
        command = {"aggregate": "Item", "pipeline": pipeline, "cursor": {"batchSize": 1000}}
        fields = {"documents": 0, "expect": (), **fields}
        return Workload(((1, Operation((fql,), mongodb=command, number=number, **fields)),))

    keys = range(FIRST_KEY, FIRST_KEY + documents)
    grouped_sum = scan(
        "Item.all().groupBy(.category, {total: Set.sum(.price)}).toArray()",
        [{"$group": {"_id": "$category", "total": {"$sum": "$price"}}}, {"$sort": {"_id": 1}}],
        sum(key % PRICES for key in keys if key % CATEGORIES == 0),
        label='"total"',
    )
    return {
        "create": Workload(((1, CREATE),)),
        "create-with-index": Workload(((1, CREATE_WITH_INDEX),), ("IndexedItem",)),
        "create-with-aggregate": Workload(((1, CREATE_WITH_AGGREGATE),), ("SummedItem",)),
        "read": Workload(((1, READ),)),
        "ycsb-a": ycsb((0.5, YCSB_READ), (0.5, YCSB_UPDATE)),
        "ycsb-b": ycsb((0.95, YCSB_READ), (0.05, YCSB_UPDATE)),
        "ycsb-c": ycsb((1, YCSB_READ)),
        "ycsb-e": ycsb((0.95, YCSB_SCAN), (0.05, YCSB_INSERT)),
        "checkout": Workload(((1, CHECKOUT),), ("Product", "Customer")),
        "count": scan(
            "Item.all().count()",
            [{"$count": "count"}],
            documents,
            sql=("select count(*) from item",),
        ),
        "filtered-scan": scan(
            "Item.where(.price >= 100).count()",
            [{"$match": {"price": {"$gte": 100}}}, {"$count": "count"}],
            sum(key % PRICES >= 100 for key in keys),
            sql=("select count(*) from item where (doc->'price')::int >= 100",),
        ),
        "top-10": scan(
            "Item.all().order(desc(.price)).take(10).toArray()",
            [{"$sort": {"price": -1}}, {"$limit": 10}],
            min(documents, PRICES) - 1,
            label='"price"',
            documents=10,
        ),
        "grouped-sum": grouped_sum,
        "index-page": Workload(((1, INDEX_PAGE),)),
        **{name: Workload(((1, page),), ()) for name, (_, page) in BLOG_PAGES.items()},
        **_user_queries([user(key) for key in keys]),
    }


def _user_queries(users: list[Document]) -> Mapping[str, Workload]:
    """Return the queries on `users`, which only this database and MongoDB run."""

    def query(fql: str, pipeline: list[Any], **fields: Any) -> Workload:
        command = {"aggregate": "User", "pipeline": pipeline, "cursor": {"batchSize": 1000}}
        fields = {"documents": 0, "expect": (), **fields}
        return Workload(((1, Operation((fql,), mongodb=command, **fields)),), ("User",))

    residents = [each for each in users if each["city"] == "city7"]
    ages = sorted(each["age"] for each in residents if each["age"] >= 30)
    page = 'User.byCity("city7", {from: 30}).take(20).toArray()'
    in_order = [
        {"$match": {"city": "city7", "age": {"$gte": 30}}}, {"$sort": {"age": 1}}, {"$limit": 20},
    ]  # fmt: skip
    count = {"$count": "count"}
    return {
        "page-20": query(
            page + " {name, age}",
            [*in_order, {"$project": {"_id": 0, "name": 1, "age": 1}}],
            documents=min(len(ages), 20),
        ),
        "covered-page": query(
            page + " {city, age}",
            [*in_order, {"$project": {"_id": 0, "city": 1, "age": 1}}],
            number=min(ages, default=None),
            label='"age"',
        ),
        "index-count": query(
            'User.where(.city == "city7").count()',
            [{"$match": {"city": "city7"}}, count],
            number=len(residents),
        ),
        "distinct-terms": query(
            "User.all().map(.city).distinct().count()",
            [{"$sort": {"city": 1}}, {"$group": {"_id": "$city"}}, count],
            number=min(len(users), CITIES),
        ),
        "array-filter": query(
            'User.where(u => u.tags.includes("t3") && u.bio.includes("77")).count()',
            [{"$match": {"tags": "t3", "bio": {"$regex": "77"}}}, count],
            number=sum("t3" in each["tags"] and "77" in each["bio"] for each in users),
        ),
    }
