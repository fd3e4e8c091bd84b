"""A shop with a back office. Staff read everything, and customers read their own orders."""

from collections.abc import Iterator
from datetime import timedelta
from random import Random

from bench.screens.model import (
    COUNTRIES,
    NOW,
    Application,
    Row,
    Screen,
    ids,
    person,
    recent,
    ref,
    skewed,
    words,
)

SCHEMA = """
collection Staff { name: String; active: Boolean }

collection Customer {
  name: String
  email: String
  compute orders: Set<Order> = (customer => Order.byCustomer(customer))
  unique [.email]
}

collection Category { name: String }

collection Product {
  sku: String
  name: String
  description: String
  category: Ref<Category>
  price: Int
  stock: Int
  reorderAt: Int
  discontinued: Boolean
  compute stockValue: Number = (.price * .stock)
  unique [.sku]
  index byCategory { terms [.category]; values [.name] }
}

collection Order {
  number: String
  customer: Ref<Customer>
  status: "paid" | "shipped" | "delivered" | "cancelled"
  placed: Time
  address: { street: String, city: String, country: String }
  lines: Array<{ product: Ref<Product>, quantity: Int, price: Int }>
  total: Int
  compute items: Number = (order => order.lines.fold(0, (sum, line) => sum + line.quantity))
  unique [.number]
  index byPlaced { values [desc(.placed)] }
  index byStatus { terms [.status]; values [desc(.placed)]; aggregates [count] }
  index byCustomer { terms [.customer]; values [desc(.placed)] }
}

collection Shipment {
  order: Ref<Order>
  customer: Ref<Customer>
  carrier: String
  tracking: String
  shipped: Time
  index byOrder { terms [.order] }
  index byCustomer { terms [.customer, .order] }
}

function money(cents: Number): String {
  "#{cents / 100}.#{(cents % 100).toString().padStart(2, "0")} EUR"
}

role staff {
  membership Staff { predicate (staff => staff.active) }
  privileges Customer { read }
  privileges Category { read }
  privileges Product { read }
  privileges Order { read }
  privileges Shipment { read }
  privileges money { call }
}

role customer {
  membership Customer
  privileges Category { read }
  privileges Product { read }
  privileges Customer { read { predicate (customer => customer == Query.identity()) } }
  privileges Order { read { predicate (order => order.customer == Query.identity()!) } }
  privileges Shipment { read { predicate (shipment => shipment.customer == Query.identity()!) } }
  privileges money { call }
}
"""
CATEGORIES = ids(12)
STATUSES = ("paid", "shipped", "delivered", "cancelled")


def rows(random: Random, scale: float) -> Iterator[Row]:
    yield "Staff", 1, {"name": person(random), "active": True}
    for n in CATEGORIES:
        yield "Category", n, {"name": words(random, 2)}
    customers = ids(800 * scale)
    for n in customers:
        yield "Customer", n, {"name": person(random), "email": f"customer{n}@example.com"}
    products = ids(600 * scale)
    prices = {n: random.randrange(199, 15_000) for n in products}
    for n in products:
        yield (
            "Product",
            n,
            {
                "sku": f"SKU-{n:05}",
                "name": words(random, 3),
                "description": words(random, 35),
                "category": ref("Category", random.choice(CATEGORIES)),
                "price": prices[n],
                "stock": random.randrange(120),
                "reorderAt": random.choice((10, 20, 30)),
                "discontinued": n % 15 == 0,
            },
        )
    for n in ids(4000 * scale):
        customer = ref("Customer", skewed(random, customers))
        status = random.choices(STATUSES, (2, 2, 15, 1))[0]
        placed = recent(random, 180)
        quantities = {skewed(random, products): random.randint(1, 3) for _ in ids(1 + n % 4)}
        lines = [
            {"product": ref("Product", product), "quantity": quantity, "price": prices[product]}
            for product, quantity in quantities.items()
        ]
        total = sum(prices[product] * quantity for product, quantity in quantities.items())
        address = {
            "street": f"{words(random, 1)} Street {n % 90 + 1}",
            "city": words(random, 1),
            "country": random.choice(COUNTRIES),
        }
        yield (
            "Order",
            n,
            {
                "number": f"A-{n:06}",
                "customer": customer,
                "status": status,
                "placed": placed,
                "address": address,
                "lines": lines,
                "total": total,
            },
        )
        if status in {"shipped", "delivered"}:
            yield (
                "Shipment",
                n,
                {
                    "order": ref("Order", n),
                    "customer": customer,
                    "carrier": random.choice(("DHL", "UPS")),
                    "tracking": f"{random.randrange(10**12):012}",
                    "shipped": placed + timedelta(hours=20),
                },
            )


STAFF = ref("Staff", 1)
ORDER_TABLE = """
Order.where(.status == status && .placed >= since)
  .where(order => country == null || order.address.country == country)
  .order(desc(.placed))
  .pageSize(50) {
    id, number, placed, status, items, total, city: .address.city, customer { name, email }
  }
"""
ORDER = """
let order = Order.firstWhere(.number == number)!
let history = order.customer.orders.where(.status != "cancelled")
{
  order: order { id, number, status, placed, address },
  total: money(order.total),
  lines: order.lines.map(line => {
    product: line.product { sku, name, stock, category: .category.name },
    quantity: line.quantity,
    amount: money(line.quantity * line.price)
  }),
  shipments: Shipment.byOrder(order).toArray() { carrier, tracking, shipped },
  customer: order.customer { id, name, email },
  customerOrders: history.count(),
  customerSpent: money(history.sum(.total))
}
"""
LOW_STOCK = """
let low = Product.where(!.discontinued && .stock <= .reorderAt)
{
  total: low.count(),
  page: low.order(.stock, .name).pageSize(size) {
    id, sku, name, stock, reorderAt, stockValue, category: .category.name
  }
}
"""
REVENUE = """
let since = Time.now().subtract(days, "days")
let orders = Order.where(.placed >= since && .status != "cancelled")
{
  orders: orders.count(),
  revenue: orders.sum(.total),
  toShip: Order.byStatus("paid").count(),
  byDay: orders.groupBy(.placed.toDate(zone), { revenue: Set.sum(.total) }).toArray(),
  byCountry: orders.groupBy(.address.country, { average: Set.average(.total) }).toArray(),
  bestSellers: orders.flatMap(.lines.toSet())
    .groupBy(.product, { units: Set.sum(.quantity), revenue: Set.sum(.quantity * .price) })
    .order(desc(.revenue))
    .take(10)
    .toArray() { name: .key.name, units, revenue }
}
"""
MY_ORDERS = """
Order.all().order(desc(.placed)).map(order => {
  number: order.number,
  placed: order.placed.format("%d.%m.%Y", zone),
  status: order.status,
  total: money(order.total),
  lines: order.lines.map(line => { name: line.product.name, quantity: line.quantity }),
  tracking: Shipment.firstWhere(.order == order)?.tracking
}).pageSize(10)
"""
SCREENS = (
    Screen(
        "orders",
        STAFF,
        ORDER_TABLE,
        {"status": "delivered", "since": NOW - timedelta(days=90), "country": "DE"},
    ),
    Screen("order", STAFF, ORDER, {"number": "A-000123"}),
    Screen("low-stock", STAFF, LOW_STOCK, {"size": 25}),
    Screen("revenue", STAFF, REVENUE, {"days": 30, "zone": "Europe/Berlin"}),
    Screen("my-orders", ref("Customer", 2), MY_ORDERS, {"zone": "Europe/Berlin"}),
)
APPLICATION = Application("shop", SCHEMA, rows, SCREENS)
