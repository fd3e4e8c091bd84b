"""The clients of the order entry, which draw the same transactions for every system."""

from abc import abstractmethod
from collections import defaultdict
from random import Random
from typing import Any, cast

from bench.compare.workloads import Document

from faunadb.cli.workload.client import Client, QueryFailed
from faunadb.cli.workload.orders import (
    CUSTOMERS,
    DISTRICTS,
    INITIAL_ORDERS,
    ITEMS,
    SURNAMES,
    Orders,
)

WAREHOUSES = 8
TOTALS = {  # the table and the column of each sum
    "orders": ("district", "next_order"),
    "units": ("stock", "sold"),
    "payments": ("customer", "payments"),
    "paid": ("warehouse", "received"),
    "deliveries": ("customer", "deliveries"),
}


class Terminal(Orders):
    """A client with a home warehouse. Its shallow copies share the totals and the checks."""

    home = 0

    @classmethod
    def source(cls, file: str) -> str:
        return Orders.source(file)

    def _warehouse(self) -> int:
        return self.home


class Port(Terminal):
    """The workload on another system, in which each row has a computed integer `id`."""

    def __init__(self) -> None:
        super().__init__(cast("Client", None), WAREHOUSES, Random(0))

    @abstractmethod
    async def insert(self, table: str, rows: list[Document]) -> None: ...

    @abstractmethod
    async def rows(self, table: str) -> list[Document]:
        """Return a whole table. An order includes its `lines`."""

    @abstractmethod
    async def transact(self, name: str, *arguments: Any) -> Any:
        """Run the transaction that has this name and these parameters in `postgresql.sql`."""

    async def call(self, query: str, _secret: str | None = None, /, **arguments: Any) -> Any:
        match query, arguments:
            case "newOrder", {"c": number, "lines": lines}:
                district = _district(arguments)
                lines = [
                    line | {"stock": line["supplier"] * ITEMS + line["item"]} for line in lines
                ]
                return await self.transact(
                    "new_order", district, district * CUSTOMERS + number, lines
                )
            case "payment", {"w": warehouse, "payer": payer, "amount": amount}:
                return await self.transact(
                    "pay", warehouse, _district(arguments), amount, *_customer(payer)
                )
            case "orderStatus", {"buyer": buyer}:
                return await self.transact("order_status", *_customer(buyer))
            case "delivery", {"w": warehouse, "carrier": carrier}:
                districts = [warehouse * DISTRICTS + number for number in range(DISTRICTS)]
                return await self.transact("deliver", districts, carrier)
            case "stockLevel", {"threshold": threshold}:
                return await self.transact("stock_level", _district(arguments), threshold)
        assert query == "totals", query
        return {name: _sum(await self.rows(t), column) for name, (t, column) in TOTALS.items()}

    async def load(self) -> None:
        for table, rows in _initial_rows().items():
            await self.insert(table, [{"id": number, **row} for number, row in enumerate(rows)])
        for district in range(WAREHOUSES * DISTRICTS):
            w, d = divmod(district, DISTRICTS)
            for c in range(INITIAL_ORDERS):
                await self.call("newOrder", w=w, d=d, c=c, lines=self._lines(w, w + 1))

    async def check_data(self) -> None:
        """Check the conditions of `checks.fql`."""
        districts, orders = await self.rows("district"), await self.rows("orders")
        payments, customers = await self.rows("payment"), await self.rows("customer")
        for row in await self.rows("warehouse"):
            received = _sum(_by(districts, "warehouse")[row["id"]], "received")
            self.expect("warehouseReceipts", row["id"], row["received"], received)
        paid, placed, residents = (_by(each, "district") for each in (payments, orders, customers))
        for row in districts:
            key, numbers = row["id"], list(range(row["next_order"]))
            self.expect("districtReceipts", key, row["received"], _sum(paid[key], "amount"))
            self.expect("orderNumbers", key, numbers, sorted(o["number"] for o in placed[key]))
            waiting = sorted(o["number"] for o in placed[key] if not o["carrier"])
            self.expect("newOrders", key, numbers[_sum(residents[key], "deliveries") :], waiting)
        for row in orders:
            lines, count = row["lines"], row["line_count"]
            found = len(lines), _sum(lines, "amount"), sum(bool(n.get("delivered")) for n in lines)
            expected = count, row["amount"], count if row["carrier"] else 0
            self.expect("orderLines", (row["district"], row["number"]), expected, found)
        paid = _by(payments, "customer")
        billed = _by([order for order in orders if order["carrier"]], "customer")
        for row in customers:
            key, amount = row["id"], _sum(paid[row["id"]], "amount")
            expected = _sum(billed[key], "amount") - amount, amount, len(paid[key])
            found = row["balance"], row["paid"], row["payments"]
            self.expect("customerBalances", key, expected, found)
        for row in await self.rows("stock"):
            self.expect("stockQuantities", row["id"], 50, (row["quantity"] + row["sold"]) % 91)


def aborted() -> QueryFailed:
    """Return the error of a transaction that the application has rolled back."""
    return QueryFailed(400, {"error": {"code": "abort"}})


def _initial_rows() -> dict[str, list[Document]]:
    districts = range(WAREHOUSES * DISTRICTS)
    account = dict.fromkeys(("balance", "paid", "payments", "deliveries"), 0)
    people = [
        {"first_name": f"Name {c}", "surname": f"Surname {c % SURNAMES}", "discount": c % 50}
        for c in range(CUSTOMERS)
    ]
    return {
        "item": [{"name": f"Item {n}", "price": 100 + n * 7919 % 9900} for n in range(ITEMS)],
        "stock": [{"quantity": 50, "sold": 0}] * (WAREHOUSES * ITEMS),
        "warehouse": [{"tax": w % 20, "received": 0} for w in range(WAREHOUSES)],
        "district": [
            {"warehouse": d // DISTRICTS, "tax": d % DISTRICTS, "received": 0, "next_order": 0}
            for d in districts
        ],
        "customer": [{"district": d, **person, **account} for d in districts for person in people],
    }


def _district(place: Document) -> int:
    return int(place["w"] * DISTRICTS + place["d"])


def _customer(named: Document) -> tuple[int | None, int, str | None]:
    """Return a customer's ID, district and surname. Either the first or the last is None."""
    district, key = _district(named), named["key"]
    if isinstance(key, str):
        return None, district, key
    return district * CUSTOMERS + key, district, None


def _sum(rows: list[Document], column: str) -> int:
    return sum(row[column] for row in rows)


def _by(rows: list[Document], column: str) -> dict[int, list[Document]]:
    groups = defaultdict(list)
    for row in rows:
        groups[row[column]].append(row)
    return groups
