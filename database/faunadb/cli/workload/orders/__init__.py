"""A wholesale supplier, with the five transactions and the consistency conditions of TPC-C.

The data is much smaller than TPC-C requires and the clients do not pause, so a result is not a
TPC-C result. Each unit of scale is one warehouse.
"""

from typing import Any, ClassVar

from faunadb.cli.workload.application import Application

ITEMS = 500
ITEMS_PER_BATCH = 100
DISTRICTS = 10  # in a warehouse
CUSTOMERS, SURNAMES, INITIAL_ORDERS = 30, 10, 3  # in a district


class Orders(Application):
    name = "orders"
    weights: ClassVar = {
        "new_order": 45,
        "payment": 43,
        "order_status": 4,
        "delivery": 4,
        "stock_level": 4,
    }

    async def load(self) -> None:
        for warehouse in range(self.scale):
            for first in range(0, ITEMS, ITEMS_PER_BATCH):
                await self.call("loadStock", w=warehouse, first=first, count=ITEMS_PER_BATCH)
            for district in range(DISTRICTS):
                home = {"w": warehouse, "d": district}
                orders = [self._lines(warehouse, warehouse + 1) for _ in range(INITIAL_ORDERS)]
                placed = await self.call(
                    "loadDistrict", **home, customers=CUSTOMERS, surnames=SURNAMES
                )
                for customer, lines in enumerate(orders[placed:]):
                    await self.call("newOrder", **home, c=customer, lines=lines)

    async def new_order(self) -> None:
        home = self._district()
        lines = self._lines(home["w"], self.scale)
        if self._chance(1):  # An unknown item rolls back the earlier lines.
            lines[-1]["item"] = ITEMS
        with self.adding(orders=1, units=sum(line["quantity"] for line in lines)):
            await self.call("newOrder", **home, c=self._skewed(CUSTOMERS), lines=lines)

    async def payment(self) -> None:
        home = self._district()
        amount = self.random.randint(100, 500_000)
        payer = self._customer(self._district() if self._chance(15) else home)
        with self.adding(payments=1, paid=amount):
            await self.call("payment", **home, payer=payer, amount=amount)

    async def order_status(self) -> None:
        status = await self.call("orderStatus", buyer=self._customer(self._district()))
        if order := status["order"]:
            self.expect("wholeOrders", order["id"], order["lineCount"], len(order["lines"]))

    async def delivery(self) -> None:
        warehouse = self._warehouse()
        carrier = self.random.randint(1, 10)
        with self.adding(deliveries=DISTRICTS) as amounts:
            amounts["deliveries"] = await self.call("delivery", w=warehouse, carrier=carrier)

    async def stock_level(self) -> None:
        await self.call("stockLevel", **self._district(), threshold=self.random.randint(10, 20))

    def _warehouse(self) -> int:
        return self.random.randrange(self.scale)

    def _district(self) -> dict[str, int]:
        return {"w": self._warehouse(), "d": self.random.randrange(DISTRICTS)}

    def _customer(self, district: dict[str, int]) -> dict[str, Any]:
        if self._chance(60):
            return {**district, "key": f"Surname {self._skewed(SURNAMES)}"}
        return {**district, "key": self._skewed(CUSTOMERS)}

    def _lines(self, home: int, warehouses: int) -> list[dict[str, int]]:
        return [
            {
                "item": self._skewed(ITEMS),
                "supplier": self.random.randrange(warehouses) if self._chance(1) else home,
                "quantity": self.random.randint(1, 10),
            }
            for _ in range(self.random.randint(5, 15))
        ]

    def _chance(self, percent: int) -> bool:
        return self.random.randrange(100) < percent

    def _skewed(self, count: int) -> int:
        """Return a number below `count`. Some are much more likely, as with TPC-C's NURand."""
        return (self.random.randrange(count // 3) | self.random.randrange(count)) % count
