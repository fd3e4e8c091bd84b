"""Measurement of the disk space that documents take, and of the disk writes of an update.

    make bench NAME=sizing ARGS="[--documents 200000] [STEP ...]"

    documents   the space of one version of several kinds of document
    volume      the documents of 100 KB that a member accepts on a 2 GiB ext4 volume; needs root
    writes      the bytes at the block device for each small update, at several rates; needs root
    verify      the CPU time and the reads of the verification of a state

In the step `documents`, each kind is written to a fresh member. Its size is the growth of
`faunadb_db_size_in_use_bytes`, the figure that counts against a volume's data limit, divided by the
number of versions written. The results are saved in `bench/results/sizing.json`, from which
`bench.tables` writes the tables of the manual.
"""

import argparse
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from typing import Any

from bench.compare import results

from faunadb.disk.checkpoint import INTERVAL_S
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.scrub.batches import verify_state
from faunadb.disk.space import MIB
from support.process.cluster import SECRET, MemberProcess, Response, cluster
from support.texts import english_text, incompressible_text

RESULT = Path(__file__).parent / "results" / "sizing.json"
INDEXES = '{byN: {terms: [{field: "n"}]}, sorted: {values: [{field: "n"}]}}'
ENGLISH, ENGLISH_BYTES = "2.1 KB of English text", 2100
# The description, the text field of each document, the indexes, and the size of a batch.
CASES: Sequence[tuple[str, Callable[[int], str], str, int]] = (
    ("100 B", lambda _: incompressible_text(100), "{}", 1000),
    ("100 B, with two indexes", lambda _: incompressible_text(100), INDEXES, 1000),
    ("1 KB", lambda _: incompressible_text(1000), "{}", 500),
    ("2.1 KB", lambda _: incompressible_text(2100), "{}", 200),
    (ENGLISH, partial(english_text, ENGLISH_BYTES), "{}", 200),
    ("10 KB", lambda _: incompressible_text(10_000), "{}", 50),
    ("100 KB", lambda _: incompressible_text(100_000), "{}", 10),
)
BATCHES = 10
UPDATED_DOCUMENTS, TITLE = 200_000, "an ordinary short title"
UPDATE_RATES, UPDATE_RUN_S = (10, 50, 200), 20
SINGLE_WRITES = 1000
MEASURED_AFTER_S = 1.5  # a member measures its disk at least once a second
TIMEOUT_S = 120.0
LONG_QUERY = {"x-query-timeout-ms": "60000"}
Figures = dict[str, Any]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("steps", nargs="*", metavar="STEP", help="steps to run (default: all)")
    add("--documents", type=int, default=UPDATED_DOCUMENTS, help="size of the data for `writes`")
    add("--output", type=Path, default=RESULT, help="the result file")
    options = parser.parse_args()
    steps: dict[str, Callable[[], Figures]] = {
        "documents": _measure_documents,
        "verify": _measure_verification,
        "volume": _fill_volume,
        "writes": partial(_measure_writes, options.documents),
    }
    for step in options.steps or steps:
        save(step, steps[step](), options.output)


def save(step: str, figures: Figures, output: Path) -> None:
    """Print the figures of a step, and add them to the result file."""
    print(step, json.dumps(figures), flush=True)
    saved = json.loads(output.read_text()) if output.exists() else {}
    output.write_text(json.dumps(saved | figures | results.origin(), indent=2) + "\n")


def _measure_documents() -> Figures:
    sizes = {case[0]: _bytes_per_document(*case[1:]) for case in CASES}
    sizes["10 B counter, one update for each query"] = _bytes_per_single_write()
    json_bytes = len(json.dumps({"n": 1000, "text": "x" * ENGLISH_BYTES}, separators=(",", ":")))
    return {"bytes_per_version": sizes, "english_to_json": round(sizes[ENGLISH] / json_bytes, 2)}


def _bytes_per_document(text: Callable[[int], str], indexes: str, batch: int) -> int:
    with cluster(1) as members:
        member = members.leader()
        assert member.query(f'Collection.create({{name: "A", indexes: {indexes}}})').data
        before = _data_bytes(member)
        for first in range(0, BATCHES * batch, batch):
            documents = [{"n": n, "text": text(n)} for n in range(first, first + batch)]
            assert _create(member, documents).data is None
        return (_data_bytes(member) - before) // (BATCHES * batch)


def _bytes_per_single_write() -> int:
    with cluster(1) as members:
        member = members.leader()
        assert member.query('Collection.create({name: "A"})').data
        assert member.query("A.create({id: 1, n: 0})").data
        before = _data_bytes(member)
        for number in range(SINGLE_WRITES):
            assert member.query(f"A.byId(1)!.update({{n: {number}}})").data
        return (_data_bytes(member) - before) // SINGLE_WRITES


def _measure_verification() -> Figures:
    cases = (CASES[1], CASES[2], CASES[5])
    return {"verification": {case[0]: _verification_cost(*case[1:]) for case in cases}}


def _verification_cost(text: Callable[[int], str], indexes: str, batch: int) -> Figures:
    """Fill a member in random key order, which scatters its pages, and verify its state."""
    rng = Random(1)
    with cluster(1) as members:
        member = members.leader()
        assert member.query(f'Collection.create({{name: "A", indexes: {indexes}}})').data
        for _ in range(5 * BATCHES):
            ids = rng.sample(range(1, 2**60), batch)
            documents = [{"id": str(n), "n": n % 5000, "text": text(n)} for n in ids]
            assert _create(member, documents).data is None
        member.kill()
        (state,) = member.data_dir.glob("state-*")
        with closing(LmdbEngine(member.data_dir, state.name)) as engine:
            cpu_s, reads = time.process_time(), _read_calls()
            verify_state(engine)
            return {
                "mib": round(engine.usage().used_bytes / MIB, 1),
                "cpu_s": round(time.process_time() - cpu_s, 2),
                "reads": _read_calls() - reads,
            }


def _read_calls() -> int:
    return int(Path("/proc/self/io").read_text().partition("syscr:")[2].split()[0])


def _fill_volume() -> Figures:
    """Write until the first refusal, and count the documents that were accepted."""
    documents, count = [{"text": incompressible_text(100_000)}] * 10, 0
    with _ext4_volume(2048 * MIB) as volume:
        folder = Path(tempfile.mkdtemp(dir=volume))
        with cluster(1, folder=folder) as members:
            member = members.leader()
            assert member.query('Collection.create({name: "A"})').data
            while (response := _create(member, documents)).status == 200:
                count += len(documents)
            assert response.body["error"]["code"] == "limit_exceeded", response.body
            print(response.body["error"]["message"])
    return {"mib_on_2_gib_volume": count * 100_000 // MIB}


def _measure_writes(count: int) -> Figures:
    """Measure the KiB that reach the block device for each update of one integer."""
    with (
        _ext4_volume(10 * 1024 * MIB) as volume,
        cluster(1, folder=Path(tempfile.mkdtemp(dir=volume))) as members,
    ):
        member = members.leader()
        indexes = '{byOwner: {terms: [{field: ".owner"}]}}'
        assert member.query(f'Collection.create({{name: "A", indexes: {indexes}}})').data
        for first in range(1, count, 2000):
            ids = range(first, first + 2000)
            documents = [{"id": str(n), "owner": n % 5000, "n": 0, "title": TITLE} for n in ids]
            assert _create(member, documents).data is None
        runs = [_run_updates(member, volume, rate, count) for rate in UPDATE_RATES]
        with _open_stream(member):
            runs.append(_run_updates(member, volume, 50, count) | {"has_stream": True})
    return {"updates": runs}


def _run_updates(member: MemberProcess, volume: Path, rate: int, documents: int) -> Figures:
    """Update random documents at `rate` a second, and read each one back."""
    rng, count = Random(rate), rate * UPDATE_RUN_S
    before, began_s = _device_bytes(volume), time.monotonic()
    for number in range(count):
        time.sleep(max(0.0, began_s + number / rate - time.monotonic()))
        document = f"A.byId({rng.randrange(1, documents)})!"
        assert member.query(f"{document}.update({{n: {number}}}).id").data
        assert number == member.query(f"{document}.n").data
    per_second = round(count / (time.monotonic() - began_s))
    return {"per_second": per_second, "kib": round((_device_bytes(volume) - before) / count / 1024)}


def _device_bytes(volume: Path) -> int:
    """Wait for a checkpoint, and return the bytes that have been written to the volume's device."""
    time.sleep(INTERVAL_S + 1)
    subprocess.run(["sync", "--file-system", volume], check=True)
    device = volume.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * 512  # sectors written


@contextmanager
def _open_stream(member: MemberProcess) -> Iterator[None]:
    token = member.query("A.byOwner(-1).eventSource()").data
    with closing(HTTPConnection(member.address.host, member.address.client_port)) as connection:
        headers = {"authorization": f"Bearer {SECRET}"}
        connection.request("POST", "/stream/1", json.dumps({"token": token}), headers)
        response = connection.getresponse()
        assert response.status == 200
        yield


@contextmanager
def _ext4_volume(size_bytes: int) -> Iterator[Path]:
    with tempfile.NamedTemporaryFile() as image, tempfile.TemporaryDirectory() as volume:
        image.truncate(size_bytes)
        subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", image.name], check=True)
        subprocess.run(["mount", "-o", "loop", image.name, volume], check=True)
        try:
            yield Path(volume)
        finally:
            subprocess.run(["umount", "--lazy", volume], check=True)


def _create(member: MemberProcess, documents: Sequence[Figures]) -> Response:
    body = {"query": "all.forEach(each => A.create(each))", "arguments": {"all": documents}}
    return member.post(json.dumps(body).encode(), TIMEOUT_S, LONG_QUERY)


def _data_bytes(member: MemberProcess) -> int:
    time.sleep(MEASURED_AFTER_S)
    return int(member.metric("faunadb_db_size_in_use_bytes"))


if __name__ == "__main__":
    main()
