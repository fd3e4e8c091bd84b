"""The tenants, the data and the queries of `bench.reports`, each in FQL and in SQL."""

from random import Random
from typing import NamedTuple

PRODUCTS = 200
START_S = 1_767_225_600  # 2026-01-01
YEAR_S = 365 * 86_400
STATUSES = ("paid", "paid", "paid", "open", "sent", "void")
SMALL_TENANTS = 150
# The tenant of each caller. The server key reads all tenants.
CALLERS = {"server": None, "large": 0, "small": 1}


def random_org(rng: Random) -> int:
    """Return the large tenant for a quarter of the documents, and each other for one in 200."""
    return 0 if rng.random() < 0.25 else rng.randint(1, SMALL_TENANTS)


def sql_rows(table: str, org: int | None) -> str:
    """Return the rows of a table that a user of the tenant `org` may read, or all for None."""
    return table if org is None else f"(select * from {table} where org = {org}) own"


def _users_of(collection: str) -> tuple[str, ...]:
    """Return the statements that let each tenant's user read its documents in `collection`."""
    return (
        '["Org", "User", "Product"].forEach(name => Collection.create({ name: name }))',
        f"""Set.sequence(0, {SMALL_TENANTS + 1})
              .forEach(n => User.create({{ id: n, org: Org.create({{ id: n }}) }}))""",
        f"""Role.create({{ name: "user", membership: [{{ resource: "User" }}], privileges: [
              {{ resource: "Product", actions: {{ read: true }} }},
              {{ resource: "{collection}",
                 actions: {{ read: "doc => doc.org == Query.identity()!.org!" }} }}] }}).name""",
    )


FQL_TOKEN = "Token.create({ document: User(org) }).secret"

# ---------------------------------------------------------------- reports


class Sale(NamedTuple):
    """A document or a row. `sold` is in seconds since 1970, and an unrated sale has no `stars`."""

    id: int
    customer: int
    product: int
    country: str
    status: str
    units: int
    cents: int
    weight: float
    stars: int | None
    org: int
    sold: int


def random_sale(rng: Random, number: int) -> Sale:
    return Sale(
        number,
        customer=rng.randrange(20_000),
        product=rng.randrange(PRODUCTS),
        country=f"country {rng.randrange(60):02}",
        status=rng.choice(STATUSES),
        units=rng.randrange(1, 30),
        cents=rng.randrange(100, 50_000),
        weight=rng.random() * 20,
        stars=rng.choice((None, None, 1, 2, 3, 4, 5)),
        org=random_org(rng),
        sold=START_S + rng.randrange(YEAR_S),
    )


FQL_SCHEMA = (
    """Collection.create({ name: "Sale", indexes: {
         newest: { terms: [{ field: ".org" }], values: [{ field: ".sold", order: "desc" }] },
         byCustomer: { terms: [{ field: ".org" }, { field: ".customer" }] } } }).name""",
    *_users_of("Sale"),
    f'Set.sequence(0, {PRODUCTS}).forEach(n => Product.create({{ id: n, kind: "k#{{n % 9}}" }}))',
)
_FQL_FIELDS = """customer: s[1], product: Product(s[2]), country: s[3], status: s[4], units: s[5],
  cents: s[6], weight: s[7], stars: s[8], org: Org(s[9]), sold: Time.epoch(s[10], "seconds")"""
FQL_CREATE = f"sales.forEach(s => Sale.create({{ id: s[0], {_FQL_FIELDS} }}))"
FQL_UPDATE = f"sales.forEach(s => Sale(s[0])!.update({{ {_FQL_FIELDS} }}))"
SQL_SCHEMA = f"""
create table sale (id bigint primary key, customer int, product int, country text, status text,
                   units int, cents int, weight float8, stars int, org int, sold timestamp);
create table kind as select n as product, 'k' || n % 9 as name
                     from generate_series(0, {PRODUCTS - 1}) numbers(n);
"""
SQL_INDEXES = "create index on sale (org, sold desc); create index on sale (org, customer);"


class Report(NamedTuple):
    """Two queries with equal results. That of `fql` is an array of rows, which are arrays.

    `sql` has placeholders for the result of `sql_rows`, and for the vector of a search.
    """

    fql: str
    sql: str


REPORTS = {
    "Count with two conditions": Report(
        "[[Sale.where(.units >= 10 && .weight < 7.5).count()]]",
        "select count(*) from {rows} where units >= 10 and weight < 7.5",
    ),
    "Revenue of one quarter": Report(
        """[[Sale.where(.status != "void" && .sold >= Time("2026-04-01T00:00:00Z") &&
                        .sold < Time("2026-07-01T00:00:00Z")).sum(s => s.units * s.cents)]]""",
        """select sum(units * cents) from {rows}
           where status <> 'void' and sold >= '2026-04-01' and sold < '2026-07-01'""",
    ),
    "Three aggregates by country": Report(
        """Sale.all().groupBy(.country, { cents: Set.sum(.cents), stars: Set.average(.stars),
                                          weight: Set.max(.weight) })
             .map(g => [g.key, g.cents, g.stars, g.weight]).toArray()""",
        "select country, sum(cents), avg(stars), max(weight) from {rows} group by 1 order by 1",
    ),
    "Revenue by month and status": Report(
        """Sale.all().groupBy(s => [s.sold.month, s.status], { cents: Set.sum(.cents) })
             .map(g => g.key.append(g.cents)).toArray()""",
        """select date_part('month', sold), status, sum(cents) from {rows}
           group by 1, 2 order by 1, 2""",
    ),
    "Top 20 by two fields": Report(
        """Sale.where(.stars != null).order(desc(.stars), desc(.weight)).take(20)
             .map(s => [s.customer, s.weight]).toArray()""",
        """select customer, weight from {rows} where stars is not null
           order by stars desc, weight desc limit 20""",
    ),
    "Top 10 of 20,000 customers": Report(
        """Sale.all().groupBy(.customer, { cents: Set.sum(.cents) })
             .order(desc(.cents)).take(10).map(g => [g.key, g.cents]).toArray()""",
        "select customer, sum(cents) from {rows} group by 1 order by 2 desc, 1 limit 10",
    ),
    "Distinct customers by status": Report(
        """Sale.all().groupBy(.status, { customers: Set.countDistinct(.customer) })
             .map(g => [g.key, g.customers]).toArray()""",
        "select status, count(distinct customer) from {rows} group by 1 order by 1",
    ),
    "95th percentile by rating": Report(
        """Sale.where(.stars != null).groupBy(.stars, { p95: Set.percentile(0.95, .cents) })
             .map(g => [g.key, g.p95]).toArray()""",
        """select stars, percentile_cont(0.95) within group (order by cents) from {rows}
           where stars is not null group by 1 order by 1""",
    ),
    "Histogram of some countries": Report(
        """Sale.where(.country.endsWith("7")).groupBy(s => Math.floor(s.weight / 2))
             .map(g => [g.key, g.count]).toArray()""",
        """select floor(weight / 2), count(*) from {rows} where country like '%7'
           group by 1 order by 1""",
    ),
    "Units by a referenced field": Report(
        """Sale.all().groupBy(.product.kind, { units: Set.sum(.units) })
             .map(g => [g.key, g.units]).toArray()""",
        "select name, sum(units) from {rows} join kind using (product) group by 1 order by 1",
    ),
}

# ---------------------------------------------------------------- vectors

TOPICS = 10
FQL_VECTOR_SCHEMA = (
    """Collection.create({ name: "Passage", indexes: { byOrg: { terms: [{ field: ".org" }] } } })
         .name""",
    *_users_of("Passage"),
)
_FQL_PASSAGE = f"org: Org(p[1]), number: p[0], topic: p[0] % {TOPICS}, vector: Bytes(p[2])"
FQL_CREATE_VECTORS = f"passages.forEach(p => Passage.create({{ id: p[0], {_FQL_PASSAGE} }}))"
FQL_UPDATE_VECTORS = f"passages.forEach(p => Passage(p[0])!.update({{ {_FQL_PASSAGE} }}))"
SQL_VECTOR_SCHEMA = """create extension vector;
create table passage (number int primary key, org int, topic int, vector vector({dimensions}));
create index on passage (org);"""
_NEAREST = ".order(desc(p => Math.similarity(p.vector, q))).take(10).map(p => [p.number]).toArray()"
SEARCHES = {
    "Nearest 10": Report(
        f"let q = Bytes(vector)\nPassage.all(){_NEAREST}",
        "select number from {rows} order by vector <=> '{vector}' limit 10",
    ),
    "Nearest 10 in a tenth": Report(
        f"let q = Bytes(vector)\nPassage.where(.topic == 3){_NEAREST}",
        "select number from {rows} where topic = 3 order by vector <=> '{vector}' limit 10",
    ),
}
