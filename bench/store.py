"""Microbenchmark of the store on LMDB: preparing a write, applying it, and an index lookup.

    make bench NAME=store ARGS="[TRANSACTIONS]"

Each transaction creates a document of about 256 bytes in a collection with one index that has a
term and a value. The targets on the reference machine are 40 µs to buffer and seal a transaction,
and 15 µs per entry to apply batches of 64. Results are CPU time, as the best of five rounds. A
simple loop is timed for calibration.
"""

import argparse
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.model.codec import Transaction, encode_payload
from faunadb.model.schema import CollectionDefinition, Document, Schema, SystemCollection
from faunadb.model.values import Fields, Value
from faunadb.state_machine import DATA, StateMachine
from faunadb.store.indexes.entries import Compute
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import seal

BATCH = 64
ROUNDS = 5
DEFINITION: Fields = {
    "name": "Thing",
    "indexes": {"by_name": {"terms": [{"field": ".name"}], "values": [{"field": ".age"}]}},
}


@dataclass(frozen=True)
class Entry:
    term: int
    index: int
    kind: int
    payload: memoryview


class Bench:
    """The LMDB state of a member and the leader's overlay of unapplied writes."""

    def __init__(self, root: Path, name: str) -> None:
        (root / name).mkdir()
        self.engine = LmdbEngine(root, name)
        self.machine = StateMachine(self.engine)
        self.overlay = Overlay(self.machine.record)
        self.ids, self.schemas = IdSource(1), SchemaCache()
        self.ts = 1_800_000_000_000_000
        self.log: list[Entry] = []
        self.write(
            lambda view: view.catalog.put_definition(SystemCollection.COLLECTION, 1024, DEFINITION)
        )
        self.apply()

    def write(self, program: Callable[[QueryView], object]) -> None:
        """Evaluate `program` at the tip, seal its writes and append them, as a leader does."""
        self.ts += 10
        with self.engine.read() as reader:
            tip = self.overlay.over(reader)
            schema = self.schemas.at(tip, 0, self.ts)
            view = QueryView(
                tip,
                schema,
                snapshot_ts=self.ts,
                generate_id=self.ids.generate,
                computer=_no_computed_fields,
            )
            program(view)
            effects = view.effects(self.overlay.last, 1)
        self.ts += 1
        index = self.overlay.last[1] + 1
        payload = Transaction(self.ts, self.ts, seal(effects, self.ts))
        self.overlay.append((1, index), payload)
        self.log.append(Entry(1, index, DATA, memoryview(encode_payload(payload))))

    def apply(self) -> float:
        """Apply the appended entries in batches and return the CPU time in seconds."""
        start_s = time.process_time()
        done = self.machine.record.applied[1]
        for start in range(done, len(self.log), BATCH):
            self.machine.apply(self.log[start : start + BATCH])
        elapsed_s = time.process_time() - start_s
        self.overlay.prune(self.machine.record.applied[1])
        return elapsed_s

    def create(self, number: int) -> Callable[[QueryView], None]:
        fields: Fields = {"name": f"name{number}", "age": number, "text": "t" * 190, "on": True}

        def program(view: QueryView) -> None:
            view.put(view.schema.collections[1024], view.new_id(), fields, None)

        return program


def _no_computed_fields(_: Schema) -> Compute:
    return _fail_to_compute


def _fail_to_compute(
    coll: CollectionDefinition, name: str, document: Document, now_us: int
) -> Value:
    raise AssertionError(f"{coll.name} has no computed field {name}: {document.id} at {now_us}")


def calibration_us() -> float:
    """Return the CPU time of 1,000 additions on this machine."""
    start_s, total = time.process_time(), 0
    for number in range(1_000_000):
        total += number
    return (time.process_time() - start_s) * 1e3


def run_round(bench: Bench, count: int) -> tuple[float, float, float, float]:
    """Return the µs per transaction to buffer and seal, to propose, to apply and to read."""
    start_s = time.process_time()
    for number in range(count):
        bench.write(bench.create(number))
    write_path = time.process_time() - start_s
    apply = bench.apply()

    with bench.engine.read() as reader:
        schema = bench.schemas.at(reader, 0, bench.ts)
        coll = schema.collections[1024]
        spent = 0.0
        for number in range(count):
            view = QueryView(
                reader,
                schema,
                snapshot_ts=bench.ts,
                generate_id=bench.ids.generate,
                computer=_no_computed_fields,
            )
            program = bench.create(number)
            start_s = time.process_time()
            program(view)
            seal(view.effects((1, 1), 1), bench.ts)
            spent += time.process_time() - start_s
        view = QueryView(
            reader,
            schema,
            snapshot_ts=bench.ts,
            generate_id=bench.ids.generate,
            computer=_no_computed_fields,
        )
        start_s = time.process_time()
        for number in range(count):
            for entry in view.scan_index(coll.indexes[0], 1024, [f"name{number}"]):
                view.get(1024, entry.id)
                break
        read = time.process_time() - start_s
    return spent / count * 1e6, write_path / count * 1e6, apply / count * 1e6, read / count * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("transactions", type=int, nargs="?", default=3000, help="per round")
    count = parser.parse_args().transactions
    with tempfile.TemporaryDirectory() as root:
        bench = Bench(Path(root), "state")
        rounds = [run_round(bench, count) for _ in range(ROUNDS)]
    names = (
        "buffer and seal",
        "leader's write path",
        "apply, per entry",
        "index lookup and get",
    )
    print(f"{'calibration: 1,000 additions':32}{calibration_us():8.1f} µs")
    for column, name in enumerate(names):
        print(f"{name:32}{min(timings[column] for timings in rounds):8.1f} µs")


if __name__ == "__main__":
    main()
