"""The order entry on MongoDB, in snapshot transactions that commit on a majority.

An order embeds its lines. A transaction begins with its most contended write, so that a conflict
wastes little work, and sends its other writes in bulk. The driver retries after a conflict.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Any

from bench.compare.mongodb import MongoDB
from bench.compare.orders.terminals import Port, aborted
from bench.compare.workloads import Document
from pymongo import AsyncMongoClient, InsertOne, UpdateOne
from pymongo.errors import ClientBulkWriteException
from pymongo.read_concern import ReadConcern

DATABASE = "orders"
WAITING = {"carrier": 0}
INDEXES: list[tuple[str, list[str], Document]] = [
    ("customer", ["district", "surname", "first_name"], {}),
    ("payment", ["customer"], {}),
    ("payment", ["district"], {}),
    ("orders", ["district", "number"], {}),
    ("orders", ["customer", "number"], {}),
    ("orders", ["carrier", "district", "number"], {"partialFilterExpression": WAITING}),
]


class MongoOrders(Port):
    def __init__(self, client: Any) -> None:
        super().__init__()
        self._mongo, self._db = client, client[DATABASE]

    async def load(self) -> None:
        for collection, keys, options in INDEXES:
            await self._db[collection].create_index(keys, **options)
        await super().load()

    async def insert(self, table: str, rows: list[Document]) -> None:
        await self._db[table].insert_many([{"_id": row.pop("id"), **row} for row in rows])

    async def rows(self, table: str) -> list[Document]:
        return [{"id": row["_id"], **row} async for row in self._db[table].find()]

    async def transact(self, name: str, *arguments: Any) -> Any:
        async with self._mongo.start_session() as session:
            run = getattr(_Transaction(self._db, session), name)
            return await session.with_transaction(
                lambda _: run(*arguments), ReadConcern("snapshot")
            )


class _Transaction:
    def __init__(self, database: Any, session: Any) -> None:
        self._db, self._session = database, session

    async def new_order(self, district: int, customer: int, lines: list[Document]) -> Document:
        home = await self._db.district.find_one_and_update(
            {"_id": district}, {"$inc": {"next_order": 1}}, session=self._session
        )
        items = await self._find("item", {"_id": {"$in": [line["item"] for line in lines]}})
        prices = {item["_id"]: item["price"] for item in items}
        if any(line["item"] not in prices for line in lines):
            raise aborted()
        priced = [line | {"amount": line["quantity"] * prices[line["item"]]} for line in lines]
        order = {
            "district": district,
            "number": home["next_order"],
            "customer": customer,
            "line_count": len(lines),
            "amount": sum(line["amount"] for line in priced),
            "placed": datetime.now(UTC),
            "lines": priced,
            **WAITING,
        }
        await self._write(*map(_sale, lines), InsertOne(order, f"{DATABASE}.orders"))
        (warehouse,) = await self._find("warehouse", {"_id": home["warehouse"]})
        (buyer,) = await self._find("customer", {"_id": customer})
        factor = (1 - buyer["discount"] / 100) * (1 + (home["tax"] + warehouse["tax"]) / 100)
        return {"number": order["number"], "total": order["amount"] * factor}

    async def pay(self, warehouse: int, district: int, amount: int, *customer: Any) -> list[Any]:
        await self._write(
            _add("warehouse", warehouse, received=amount),
            _add("district", district, received=amount),
        )
        payer = await self._customer(*customer)
        payment = {"customer": payer["_id"], "district": district, "amount": amount}
        await self._write(
            _add("customer", payer["_id"], balance=-amount, paid=amount, payments=1),
            InsertOne(payment, f"{DATABASE}.payment"),
        )
        return [payer["first_name"], payer["surname"], payer["balance"] - amount]

    async def order_status(self, *customer: Any) -> Document:
        buyer = await self._customer(*customer)
        fields = {
            "id": "$number",
            "lineCount": "$line_count",
            "placed": 1,
            "carrier": 1,
            "lines": 1,
        }
        order = await self._db.orders.find_one(
            {"customer": buyer["_id"]}, fields, sort={"number": -1}, session=self._session
        )
        return {"balance": buyer["balance"], "order": order}

    async def deliver(self, districts: list[int], carrier: int) -> int:
        pipeline = [
            {"$match": {**WAITING, "district": {"$in": districts}}},
            {"$sort": {"district": 1, "number": 1}},
            {"$group": {"_id": "$district", "order": {"$first": "$$ROOT"}}},
        ]
        groups = await self._db.orders.aggregate(pipeline, session=self._session)
        if oldest := [group["order"] async for group in groups]:
            change = {"$set": {"carrier": carrier, "lines.$[].delivered": datetime.now(UTC)}}
            await self._write(
                *(_update("orders", order["_id"], change) for order in oldest),
                *(
                    _add("customer", o["customer"], balance=o["amount"], deliveries=1)
                    for o in oldest
                ),
            )
        return len(oldest)

    async def stock_level(self, district: int, threshold: int) -> Any:
        newest = {"projection": ["lines.stock"], "sort": {"number": -1}, "limit": 20}
        orders = await self._find("orders", {"district": district}, **newest)
        stocks = list({line["stock"] for order in orders for line in order["lines"]})
        low = {"_id": {"$in": stocks}, "quantity": {"$lt": threshold}}
        return await self._db.stock.count_documents(low, session=self._session)

    async def _customer(self, key: int | None, district: int, surname: str | None) -> Any:
        if surname is None:
            return (await self._find("customer", {"_id": key}))[0]
        named = {"district": district, "surname": surname}
        found = await self._find("customer", named, sort={"first_name": 1})
        return found[len(found) // 2]

    async def _find(self, collection: str, condition: Document, **options: Any) -> Any:
        cursor = self._db[collection].find(condition, session=self._session, **options)
        return await cursor.to_list()

    async def _write(self, *writes: Any) -> None:
        try:
            await self._db.client.bulk_write(list(writes), session=self._session)
        except ClientBulkWriteException as failure:
            # The driver retries only an error with a label, which this wrapper may lack.
            if isinstance(failure.error, Exception):
                raise failure.error from None
            raise


def _update(collection: str, key: Any, change: Any) -> UpdateOne:
    return UpdateOne({"_id": key}, change, namespace=f"{DATABASE}.{collection}")


def _add(collection: str, key: int, **amounts: int) -> UpdateOne:
    return _update(collection, key, {"$inc": amounts})


def _sale(line: Document) -> UpdateOne:
    count = line["quantity"]
    change = {"$cond": [{"$lt": ["$quantity", count + 10]}, 91 - count, -count]}
    fields = {"quantity": {"$add": ["$quantity", change]}, "sold": {"$add": ["$sold", count]}}
    return _update("stock", line["stock"], [{"$set": fields}])


@asynccontextmanager
async def connect(system: MongoDB) -> AsyncIterator[Port]:
    async with AsyncMongoClient[Document](system.primary, w="majority", journal=True) as client:
        yield MongoOrders(client)
