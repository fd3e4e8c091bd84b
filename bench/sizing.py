"""Measurement of the disk space that documents take, for `docs/how-to/size-volumes.md`.

    make bench NAME=sizing

Each kind of document is written to a fresh member. The result is the growth of
`faunadb_db_size_in_use_bytes`, the figure that counts against a volume's data limit, divided by the
number of versions written. The data limits are computed by the code that enforces them. The result
is saved to `bench/results/sizing.json`, and the tables of the guide are rewritten from it.
"""

import json
import re
import time
from pathlib import Path

from faunadb.disk.space import MIB, data_limit_bytes
from support.process.cluster import MemberProcess, cluster
from support.texts import incompressible_text

RESULT = Path(__file__).parent / "results" / "sizing.json"
GUIDE = Path(__file__).parent.parent / "docs" / "how-to" / "size-volumes.md"
VOLUMES_MIB = (128, 256, 1024, 2048, 20 * 1024, 100 * 1024)
FILE_SYSTEM_SHARE = 0.89  # about what ext4 leaves of a 2 GiB volume with default options
INDEXES = '{byN: {terms: [{field: "n"}]}, sorted: {values: [{field: "n"}]}}'
# The description, the length of the text field, the indexes, and the batches and their size.
CASES = (
    ("100 B", 100, "{}", 10, 1000),
    ("100 B, with two indexes", 100, INDEXES, 10, 1000),
    ("1 KB", 1000, "{}", 10, 500),
    ("2.1 KB", 2100, "{}", 10, 200),
    ("10 KB", 10_000, "{}", 10, 50),
    ("100 KB", 100_000, "{}", 10, 10),
)
SINGLE_WRITES = 1000
MEASURED_AFTER_S = 1.5  # a member measures its disk at least once a second


def main() -> None:
    documents = {case[0]: _bytes_per_document(*case[1:]) for case in CASES}
    documents["10 B counter, one update for each query"] = _bytes_per_single_write()
    limits = {
        size: data_limit_bytes(int(size * MIB * FILE_SYSTEM_SHARE)) // MIB for size in VOLUMES_MIB
    }
    result = {"bytes_per_version": documents, "data_limit_mib": limits}
    RESULT.write_text(json.dumps(result, indent=2) + "\n")
    print(json.dumps(result, indent=2))
    _rewrite_table("Document", [(name, f"{size:,}") for name, size in documents.items()])
    _rewrite_table("Volume", [(_quantity(size), f"{mib:,} MiB") for size, mib in limits.items()])


def _bytes_per_document(text_bytes: int, indexes: str, batches: int, batch: int) -> int:
    with cluster(1) as members:
        member = members.leader()
        assert member.query(f'Collection.create({{name: "A", indexes: {indexes}}})').data
        before = _data_bytes(member)
        for first in range(0, batches * batch, batch):
            create = f'A.create({{n: n, text: "{incompressible_text(text_bytes)}"}})'
            numbers = f"Set.sequence({first}, {first + batch})"
            assert member.query(f"{numbers}.forEach(n => {create})").data is None
        return (_data_bytes(member) - before) // (batches * batch)


def _bytes_per_single_write() -> int:
    with cluster(1) as members:
        member = members.leader()
        assert member.query('Collection.create({name: "A"})').data
        assert member.query("A.create({id: 1, n: 0})").data
        before = _data_bytes(member)
        for number in range(SINGLE_WRITES):
            assert member.query(f"A.byId(1)!.update({{n: {number}}})").data
        return (_data_bytes(member) - before) // SINGLE_WRITES


def _data_bytes(member: MemberProcess) -> int:
    time.sleep(MEASURED_AFTER_S)
    metrics = member.admin("/metrics").body
    found = re.search(r"^faunadb_db_size_in_use_bytes (\S+)", metrics, re.MULTILINE)
    assert found is not None
    return int(float(found[1]))


def _quantity(size_mib: int) -> str:
    return f"`{size_mib}Mi`" if size_mib < 1024 else f"`{size_mib // 1024}Gi`"


def _rewrite_table(heading: str, rows: list[tuple[str, str]]) -> None:
    body = "".join(f"| {left} | {right} |\n" for left, right in rows)
    pattern = rf"(^\| {heading} \|.*\n\|---\|---:\|\n)(?:\|.*\n)*"
    GUIDE.write_text(
        re.sub(pattern, lambda found: found[1] + body, GUIDE.read_text(), flags=re.MULTILINE)
    )


if __name__ == "__main__":
    main()
