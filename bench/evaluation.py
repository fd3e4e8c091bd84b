"""CPU time that the query engine needs for one small query, by query shape and kind of caller.

    make bench NAME=evaluation ARGS="[--tree TREE] [--shape SHAPE] [--caller CALLER] [--calls]"

A query is measured from its request body and the claim of its secret to its response and its write
set, on LMDB and with the limits of the event loop. HTTP, routing and replication are not included,
and the writes are discarded. The result is the minimum of several slices, because other load on the
machine can only increase it.
"""

import argparse
import gc
import json
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

ROOT = Path(__file__).parent.parent
TREE = Path(sys.argv[sys.argv.index("--tree") + 1]).resolve() if "--tree" in sys.argv else ROOT
sys.path[:0] = [str(TREE / "tests"), str(TREE / "database")]

from faunadb.disk.lmdb_engine import LmdbEngine  # noqa: E402 - --tree sets the path
from faunadb.fql.auth.credentials import decode_secret  # noqa: E402
from faunadb.node.query.metered_reader import MeteredReader  # noqa: E402
from faunadb.node.requests import Caller, Fql, Query  # noqa: E402
from support.fql.engine_store import EngineStore  # noqa: E402
from support.store import StoreHarness  # noqa: E402

DOCUMENTS_COUNT = 200
QUERIES_PER_SLICE = 10
SCHEMA = (
    'Collection.create({name: "User"})',
    'Collection.create({name: "Post", indexes: {byTopic: {terms: [{field: ".topic"}]}}})',
    """Collection.create({name: "Item", indexes: {
         bySku: {terms: [{field: ".sku"}]}, byShelf: {terms: [{field: ".shelf"}]}}})""",
    """Collection.create({name: "Typed", fields: {
         sku: {signature: "String"}, shelf: {signature: "Int"}, price: {signature: "Double"},
         name: {signature: "String"}, tags: {signature: "Array<String>"}}})""",
    """Role.create({name: "clerk",
         membership: [{resource: "User", predicate: "user => user.active"}],
         privileges: ["Item", "Typed", "Post"].map(name =>
           {resource: name, actions: {read: true, create: true, write: true}})})""",
    f"""Set.sequence(0, {DOCUMENTS_COUNT}).toArray().forEach(n => Item.create({{id: n,
         sku: "sku#{{n}}", shelf: n % 20, price: 9.5, name: "An item", tags: ["a", "b"]}}))""",
    f"""Set.sequence(0, {DOCUMENTS_COUNT}).toArray().forEach(n => Post.create({{
         key: n, title: "title #{{n}}", topic: n % 2, votes: n * 7, text: "{"t" * 175}"}}))""",
)
SECRETS = {
    "server-key": 'Key.create({role: "server"}).secret',
    "role-key": 'Key.create({role: "clerk"}).secret',
    "token": "Token.create({document: User.create({active: true})}).secret",
}


def number(n: int) -> dict[str, Any]:
    return {"value": {"@int": str(n)}}


def text(value: object) -> dict[str, Any]:
    return {"value": str(value)}


def item(n: int) -> dict[str, Any]:
    """Return a document as the Python driver encodes an interpolated dictionary."""
    fields = {"sku": text(f"new{n}"), "shelf": number(n), "price": {"value": {"@double": "9.5"}}}
    return {"object": fields | {"name": text("An item"), "tags": {"array": [text("a"), text("b")]}}}


SHAPES: dict[str, Callable[[int], list[Any]]] = {
    "read": lambda n: ["Item.byId(", text(n), ")"],
    "project": lambda n: ["let item = Item.byId(", text(n), ")!\nitem { id, name, price }"],
    "create": lambda n: ["Item.create(", item(n), ")"],
    "create-typed": lambda n: ["Typed.create(", item(n), ")"],
    "update": lambda n: ["Item.byId(", text(n), ")!.update({ shelf: ", number(n + 1), " })"],
    "lookup": lambda n: ["Item.bySku(", text(f"sku{n}"), ").first()"],
    "page": lambda n: [{"fql": ["Item.byShelf(", number(n % 20), ")"]}, " { name, price }"],
    "page-64": lambda n: ["Post.byTopic(", number(n % 2), ").pageSize(64)"],
}


def evaluate(store: EngineStore, queries: list[Query]) -> None:
    """Evaluate the queries as a leader does in one batch."""
    world, engine, ts = store.world, store.engine, store.now_us + 1
    with world.kv.read() as stored:
        tip = world.overlay.over(stored)
        for query in queries:
            reader = MeteredReader(tip, float)  # a clock that stands still
            schema_of = partial(world.schemas.latest, reader, ts=ts)
            root = engine.view(reader, schema_of, ts, world.ids.generate)
            response, _ = engine.execute_with_effects(query, root, reader.budget, (1, 1), 1)
            assert response.http_status == 200, response


def cpu_us(run: Callable[[], None], slices: int) -> float:
    """Return the lowest CPU time per query of any slice."""
    times_s = []
    for _ in range(slices):
        start_s = time.thread_time()
        run()
        times_s.append(time.thread_time() - start_s)
    return min(times_s) * 1e6 / QUERIES_PER_SLICE


def count_calls(run: Callable[[], None]) -> Counter[str]:
    """Return how often each Python function is called or resumed."""
    calls = Counter[str]()

    def record(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            calls[f"{Path(frame.f_code.co_filename).name} {frame.f_code.co_qualname}"] += 1

    sys.setprofile(record)
    run()
    sys.setprofile(None)
    return calls


def report(store: EngineStore, options: argparse.Namespace) -> None:
    store.now_us += 123_456  # Real timestamps have microseconds, which take longer to format.
    for query in SCHEMA:
        store.data(query)
    callers = {"root": Caller()} | {
        name: Caller("", claim=decode_secret(store.data(query))) for name, query in SECRETS.items()
    }
    names = options.caller or [*callers]
    gc.freeze()
    print(f"{'µs (calls)':14}" + "".join(f"{name:>14}" for name in names))
    for shape in options.shape or SHAPES:
        templates = map(SHAPES[shape], range(QUERIES_PER_SLICE))
        bodies = [json.dumps({"query": {"fql": t}, "arguments": {}}).encode() for t in templates]
        line = f"{shape:14}"
        for name in names:

            def run(bodies: list[bytes] = bodies, caller: Caller = callers[name]) -> None:
                # Each request has a body of its own, which the program cache recognizes.
                fql = partial(Fql, typecheck=not options.no_typecheck)
                evaluate(store, [Query(fql(body + b" "), caller) for body in bodies])

            time_us, calls = cpu_us(run, options.slices), count_calls(run)
            line += f"{time_us:8.1f} ({calls.total() // QUERIES_PER_SLICE:3})"
            for function, count in calls.items() if options.calls else ():
                print(f"{count / QUERIES_PER_SLICE:6.1f}  {function}")
        print(line)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--tree", type=Path, help="measure this checkout instead")
    parser.add_argument("--shape", choices=SHAPES, action="append")
    parser.add_argument("--caller", choices=("root", *SECRETS), action="append")
    parser.add_argument("--slices", type=int, default=60, help="number of slices to measure")
    parser.add_argument("--no-typecheck", action="store_true", help="do not type check the queries")
    parser.add_argument("--calls", action="store_true", help="print the calls for each query")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        (Path(folder) / "state").mkdir()
        kv: Any = LmdbEngine(Path(folder), "state")
        store = EngineStore()
        store.world = StoreHarness(kv)
        report(store, options)


if __name__ == "__main__":
    main()
