"""The sample data and queries that `make run` shows.

It loads 3,376 airports through the official driver and runs three queries. Running it again on the
same cluster is harmless.
"""

import csv
import importlib.util
import itertools
import ssl
from datetime import timedelta
from pathlib import Path
from typing import Any

import httpx
from fauna import fql
from fauna.client import Client
from fauna.http.httpx_client import HTTPXClient

from devcluster.progress import stage

BATCH = 100
AIRPORTS = 3376
SECONDS_MAX = 60.0
COLLECTION = """
if (Collection.byName("Airport") == null) {
  Collection.create({
    name: "Airport",
    constraints: [{ unique: ["iata"] }],
    indexes: {
      byState: { terms: [{ field: "state" }], values: [{ field: "city" }] },
      byIata: { terms: [{ field: "iata" }] }
    }
  })
}
"""
LOAD = """${airports}.forEach(airport =>
  if (Airport.byIata(airport.iata).isEmpty()) { Airport.create(airport) })"""
QUERIES = (
    "Airport.all().count()",
    'Airport.byIata("JFK").first() { name, city, state }',
    'Airport.byState("HI").where(.latitude > 21).map(.city).distinct().toArray()',
)


def airports() -> list[dict[str, Any]]:
    """Return the rows of airports.csv as documents."""
    found = importlib.util.find_spec("vega_datasets")
    assert found is not None
    assert found.origin is not None, "vega_datasets is not installed: make dev"
    path = Path(found.origin).parent / "_data" / "airports.csv"  # the package imports pandas
    with path.open(newline="", encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    assert len(rows) == AIRPORTS, f"{len(rows)} airports in {path}"
    numbers = ("latitude", "longitude")
    return [{**row, **{name: float(row[name]) for name in numbers}} for row in rows]


def show(endpoint: str, secret: str, ca_file: str | None) -> None:
    """Load the airports and print three queries with their results."""
    with httpx.Client(
        timeout=SECONDS_MAX, trust_env=False, verify=ssl.create_default_context(cafile=ca_file)
    ) as http:
        client = Client(
            endpoint=endpoint,
            secret=secret,
            http_client=HTTPXClient(http),
            query_timeout=timedelta(seconds=SECONDS_MAX),  # the machine may be busy
        )
        with stage("loading sample data with the official driver") as step:
            client.query(fql(COLLECTION))
            rows = iter(airports())
            loaded = 0
            while batch := list(itertools.islice(rows, BATCH)):
                client.query(fql(LOAD, airports=batch))
                loaded += len(batch)
                step.detail = f"{loaded} of {AIRPORTS} airports"
        for query in QUERIES:
            print(f"\n> {query}\n{client.query(fql(query)).data}")
