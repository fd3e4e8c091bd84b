"""Backups of real members to a real S3 server, and restores from them.

Rule numbers refer to `docs/internals/safety.md`.
"""

import json
import random
import re
import signal
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from integration.docs.test_pages import run_practice
from support.process.cluster import (
    DIE_WITH_PARENT,
    PROGRAM,
    Cluster,
    MemberProcess,
    Response,
    cluster,
    run_program,
    wait_until,
)
from support.process.load import load
from support.process.markers import needs_root
from support.s3 import S3Server, s3_server

pytestmark = pytest.mark.process
REFUSED, USAGE, IO_ERROR, CORRUPT = 1, 64, 74, 78
RSS_BYTES_MAX = 200 * 1024 * 1024
LARGE_BYTES = 75 * 1000 * 1000  # two parts


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    with s3_server(tmp_path_factory.mktemp("s3") / "server") as server:
        yield server


@pytest.fixture(scope="module")
def seeded_cluster(shared_cluster: Cluster) -> Cluster:
    """The shared cluster with 500 `Person` documents and an index on their names."""
    leader = shared_cluster.leader()
    definition = '{name: "Person", indexes: {byName: {terms: [{field: "name"}]}}}'
    assert leader.query(f"Collection.create({definition})").status == 200
    response = leader.query(
        "Set.sequence(0, 500).forEach(n => Person.create({ name: 'p' + n, n: n }))"
    )
    assert response.status == 200, response.body
    shared_cluster.wait_for_catch_up()
    return shared_cluster


def store(s3: S3Server, path: str = "backups/test") -> list[str]:
    return ["--store", s3.url(path), "--credentials-dir", str(s3.credentials)]


def addresses(members: Cluster) -> str:
    return ",".join(f"{m.address.host}:{m.address.admin_port}" for m in members.members)


def backup_args(members: Cluster, backup_id: str, *extra_args: str) -> list[str]:
    return [
        *("backup", "create"),
        "--members",
        addresses(members),
        "--tls-dir",
        str(members.folder / "tls" / "backup"),
        "--cluster-id",
        members.cluster_id,
        "--backup-id",
        backup_id,
        *extra_args,
    ]


def parse_result(completed: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    """Assert that the command succeeded and parse the last line of its standard output."""
    assert completed.returncode == 0, completed.stderr
    found: dict[str, Any] = json.loads(completed.stdout.rstrip().rpartition("\n")[2])
    return found


def parse_failure(completed: subprocess.CompletedProcess[str]) -> tuple[int, str, str]:
    output: dict[str, str] = json.loads(completed.stderr.rstrip().rpartition("\n")[2])
    return completed.returncode, output["reason"], output["detail"]


def backup_id_args(members: Cluster, backup_id: str) -> list[str]:
    return ["--cluster-id", members.cluster_id, "--backup-id", backup_id]


def restore_args(
    source: Cluster, backup_id: str, member: MemberProcess, *extra_args: str
) -> list[str]:
    """Return the arguments that restore a backup into the empty data directory of `member`."""
    options = dict(zip(member.arguments[1::2], member.arguments[2::2], strict=True))
    same = ("--data-dir", "--cluster-id", "--incarnation", "--member-id", "--name")
    args = [arg for name in same for arg in (name, options[name])]
    from_ = ["--from-cluster-id", source.cluster_id, "--backup-id", backup_id]
    return ["backup", "restore", *from_, *args, *extra_args]


def count(member: MemberProcess, collection: str = "Person") -> Response:
    return member.query(f"{collection}.all().count()")


def test_backup_under_load_restores_to_new_cluster(seeded_cluster: Cluster, s3: S3Server) -> None:
    """A follower's backup is restored under a new cluster ID and scaled to three voters.

    It contains every write acknowledged before the backup started. The new cluster rejects writes
    until it is scaled up, and its timestamps exceed the minimum timestamp.
    """
    with load(seeded_cluster) as running:
        running.wait_for_writes(50)
        written = seeded_cluster.leader().query('Person.create({ name: "the last" }).id')
        completed = run_program(
            *backup_args(
                seeded_cluster, "b1", *store(s3), "--verify", "restore", "--log-format", "json"
            )
        )
        running.wait_for_writes(50)
        running.stop()
    backup = parse_result(completed)
    manifest = s3.data / "backups" / "test" / seeded_cluster.cluster_id / "b1" / "manifest.json"
    assert 501 == json.loads(manifest.read_text())["documents"]["Person"]
    assert "restore" == backup["verified"]
    assert backup["member"] in {m.address.name for m in seeded_cluster.followers()}
    assert {"snapshot_request", "download", "upload", "restore"} <= {
        json.loads(line)["event"] for line in completed.stderr.splitlines()
    }
    with cluster(3, formed=False) as restored:
        first = restored[1]
        first.kill()
        min_timestamp = backup["txn_ts"] + 60_000_000
        args = restore_args(
            seeded_cluster, "b1", first, *store(s3), "--min-timestamp", str(min_timestamp)
        )
        dry_run = parse_result(run_program(*args, "--dry-run"))
        assert not (first.data_dir / "IDENTITY").exists()
        result = parse_result(run_program(*args))
        assert result == parse_result(run_program(*args)), "a retry returns the same result"
        assert [backup[key] for key in ("index", "term", "txn_ts", "state_hash")] == [
            result[key] for key in ("index", "term", "txn_ts", "state_hash")
        ]
        assert (
            backup["state_hash"] == result["expected_state_hash"] == dry_run["expected_state_hash"]
        )
        assert backup["index"] == dry_run["lost_after_index"] == result["lost_after_index"]
        first.start()
        wait_until(first.is_leader, "the restored member is the leader")
        status = first.status()
        assert (False, result["nonce"], 1) == (
            status["open"],
            status["nonce"],
            len(status["configuration"]["voters"]),
        )
        assert 501 == count(first).data
        assert 429 == first.query("Person.create({})").status, "writes are not enabled yet"
        restored.add_voters(restored.members[1:])
        restored.enable_writes(len(restored.members))
        response = restored.leader().query('Person.create({ name: "new" })')
        assert response.status == 200, response.body
        assert max(min_timestamp, result["ts_ceiling"]) < response.body["txn_ts"]
        restored.wait_for_catch_up()
        for member in restored.members:
            assert 502 == count(member).data
            found = member.query('Person.byName("the last").first()!.id')
            assert written.data == found.data


def test_in_place_restore_discards_later_writes_and_fences_old_member(
    s3: S3Server, tmp_path: Path
) -> None:
    """The cluster is restored with a higher incarnation and a new member ID.

    Old cursors become invalid and timestamps keep increasing. The old member's directory cannot
    start in the new incarnation (safety rule 25).
    """
    with cluster(1) as members:
        old_member = members[1]
        old_member.query('Collection.create({ name: "Person" })')
        old_member.query("Set.sequence(0, 40).forEach(n => Person.create({ n: n }))")
        completed = run_program(*backup_args(members, "b1", *store(s3, "backups/in-place")))
        backup = parse_result(completed)
        old_member.query("Set.sequence(0, 40).forEach(n => Person.create({ n: n }))")
        page = old_member.query("Person.all().pageSize(5)")
        cursor, ts_ceiling = page.data["after"], old_member.status()["ts_ceiling"]
        old_member.kill()

        args = [str(w) for w in old_member.arguments]
        for option, value in (
            ("--incarnation", "2"),
            ("--member-id", "2"),
            ("--data-dir", str(members.folder / "data-2")),
        ):
            args[args.index(option) + 1] = value
        new_member = replace(
            old_member, arguments=args, data_dir=members.folder / "data-2", process=None
        )
        members.members.append(new_member)
        restore = restore_args(members, "b1", new_member, *store(s3, "backups/in-place"))
        restored = parse_result(run_program(*restore, "--min-timestamp", str(ts_ceiling)))
        assert (2, 2, backup["state_hash"]) == (
            restored["incarnation"],
            restored["member_id"],
            restored["state_hash"],
        )
        new_member.start()
        wait_until(new_member.is_leader, "the restored member is the leader")
        assert 200 == new_member.admin("/cluster/open", {"voters": 1}).status
        assert 40 == count(new_member).data
        refused = new_member.query(f'Set.paginate("{cursor}")')
        assert (400, "invalid_cursor") == (refused.status, refused.body["error"]["code"])
        response = new_member.query("Person.create({ n: 99 })")
        assert ts_ceiling < response.body["txn_ts"], response.body
        status = new_member.status()
        assert (2, [2]) == (
            status["incarnation"],
            [voter["id"] for voter in status["configuration"]["voters"]],
        )
        new_member.kill()  # frees the ports
        wrong = list(old_member.arguments)
        wrong[wrong.index("--incarnation") + 1] = "2"
        assert CORRUPT == run_program(*wrong, check=False).returncode


def part_number(path: Path) -> int:
    """Return the part number of a backup object, or 0 if it is not a part."""
    found = re.fullmatch(r"data-(\d{5})-[0-9a-f]{8}\.zst", path.name)
    return int(found[1]) if found else 0


def test_corrupt_backup_object_is_detected_and_named(
    seeded_cluster: Cluster, s3: S3Server, tmp_path: Path
) -> None:
    """`verify` and `restore` exit with 78 and name the object that has a flipped bit."""
    store_options = store(s3, "backups/flipped")
    parse_result(run_program(*backup_args(seeded_cluster, "b1", *store_options)))
    folder = s3.data / "backups" / "flipped" / seeded_cluster.cluster_id / "b1"
    objects = sorted(path for path in folder.iterdir() if path.is_file())
    assert [1, "manifest.json"] == [part_number(path) or path.name for path in objects]
    for path in objects:
        block = path.read_bytes()
        at = random.randrange(len(block))
        path.write_bytes(block[:at] + bytes((block[at] ^ 1,)) + block[at + 1 :])
        target = replace_data_dir(seeded_cluster[1], tmp_path / "never")
        for args in (
            ["backup", "verify", *backup_id_args(seeded_cluster, "b1"), *store_options],
            restore_args(seeded_cluster, "b1", target, *store_options),
        ):
            code, _, detail = parse_failure(run_program(*args, check=False))
            assert (CORRUPT, True) == (code, f"b1/{path.name}" in detail), detail
        path.write_bytes(block)
        path.with_name(f"{path.name}.damaged").unlink(missing_ok=path.name == "manifest.json")
    assert not (tmp_path / "never" / "IDENTITY").exists()
    backup = parse_result(
        run_program(
            "backup", "verify", *backup_id_args(seeded_cluster, "b1"), *store_options, "--restore"
        )
    )
    assert "restore" == backup["verified"]


def replace_data_dir(member: MemberProcess, data_dir: Path) -> MemberProcess:
    args = list(member.arguments)
    args[args.index("--data-dir") + 1] = str(data_dir)
    return replace(member, arguments=args)


def test_killed_backup_is_complete_or_absent_and_can_be_retried(
    seeded_cluster: Cluster, s3: S3Server, tmp_path: Path
) -> None:
    store_options = store(s3, "backups/killed")
    args = backup_args(seeded_cluster, "b1", *store_options, "--scratch-dir", str(tmp_path))

    def assert_complete_or_absent() -> None:
        verified = run_program(
            "backup", "verify", *backup_id_args(seeded_cluster, "b1"), *store_options, check=False
        )
        assert 0 == verified.returncode or (REFUSED, "no_backup") == parse_failure(verified)[:2]

    # Depending on the machine, all timed kills can miss the job's work, so kill it mid-job first.
    with subprocess.Popen(
        [*DIE_WITH_PARENT, *PROGRAM, *args], stderr=subprocess.PIPE, text=True
    ) as job:
        assert job.stderr is not None
        downloading = any("download" in line for line in job.stderr)
        job.kill()
    assert downloading
    assert_complete_or_absent()
    for delay_s in (0.8, 1.2, 1.6):
        process = subprocess.Popen([*DIE_WITH_PARENT, *PROGRAM, *args], stderr=subprocess.DEVNULL)
        try:
            process.wait(delay_s)
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGKILL)
            process.wait()
        assert_complete_or_absent()
    backup, retried = (parse_result(run_program(*args, "--allow-existing")) for _ in range(2))
    assert (REFUSED, "backup_exists") == parse_failure(run_program(*args, check=False))[:2]
    del backup["measurements"], retried["measurements"]  # Each run measures its own verification.
    assert backup == retried, "a retry returns the existing backup"


def test_backup_fails_over_when_source_member_dies(s3: S3Server) -> None:
    with cluster(3) as members:
        leader = members.leader()
        leader.query('Collection.create({ name: "Blob" })')
        text = random.Random(1).randbytes(400_000).hex()
        for _ in range(20):
            body = {"query": "Blob.create({ text: text })", "arguments": {"text": text}}
            assert leader.post(json.dumps(body).encode()).status == 200
        store_options = store(s3, "backups/lost")
        args = backup_args(members, "b1", *store_options, "--bandwidth-mib-s", "4")
        process = subprocess.Popen(
            [*DIE_WITH_PARENT, *PROGRAM, *args],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        assert process.stderr is not None
        words = next(line for line in process.stderr if "download" in line).split()
        [lost] = [
            member
            for member in members.members
            if f"member={member.address.host}:{member.address.admin_port}" in words
        ]
        assert lost in members.followers()
        lost.kill()
        output, _ = process.communicate(timeout=120)
        backup = json.loads(output.rstrip().rpartition("\n")[2])
        assert (20, True) == (backup["documents"], backup["member"] != lost.address.name)


def test_failures_have_distinct_exit_codes_and_reasons(
    seeded_cluster: Cluster, s3: S3Server, tmp_path: Path
) -> None:
    store_options = store(s3, "backups/refused")
    wrong = tmp_path / "wrong"
    wrong.mkdir()
    (wrong / "access-key-id").write_text("unknown")
    (wrong / "secret-access-key").write_text("nothing")
    wrong_cluster_args = [*backup_args(seeded_cluster, "b2", *store_options)]
    wrong_cluster_args[wrong_cluster_args.index("--cluster-id") + 1] = "0" * 32
    url = ["--store", "ftp://bucket/x"]
    cases = {
        "no_backup": (
            REFUSED,
            ["backup", "verify", *backup_id_args(seeded_cluster, "b9"), *store_options],
        ),
        "no_member": (IO_ERROR, wrong_cluster_args),
        "store": (
            IO_ERROR,
            [
                *("backup", "verify"),
                *backup_id_args(seeded_cluster, "b1"),
                *store_options[:2],
                "--credentials-dir",
                str(wrong),
            ],
        ),
        "usage": (USAGE, ["backup", "verify", *backup_id_args(seeded_cluster, "b1"), *url]),
        "directory_taken": (
            REFUSED,
            restore_args(
                seeded_cluster, "b1", with_copied_identity(seeded_cluster[2]), *store_options
            ),
        ),
    }
    found = {
        expected_reason: parse_failure(run_program(*args, check=False))
        for expected_reason, (_, args) in cases.items()
    }

    assert {
        expected_reason: (code, expected_reason) for expected_reason, (code, _) in cases.items()
    } == {expected_reason: (code, reason) for expected_reason, (code, reason, _) in found.items()}
    assert (
        USAGE
        == run_program(*backup_args(seeded_cluster, "../b", *store_options), check=False).returncode
    )


def with_copied_identity(member: MemberProcess) -> MemberProcess:
    """Return a member whose data directory contains only a copy of this member's IDENTITY."""
    folder = member.data_dir.with_name(f"{member.data_dir.name}-copied")
    folder.mkdir()
    (folder / "IDENTITY").write_bytes((member.data_dir / "IDENTITY").read_bytes())
    return replace_data_dir(member, folder)


def test_backup_to_local_directory(seeded_cluster: Cluster, tmp_path: Path) -> None:
    """A directory holds the same objects as S3, and deleting a backup is idempotent."""
    store_options = ["--store", f"file://{tmp_path}/backups"]
    backup = parse_result(run_program(*backup_args(seeded_cluster, "b1", *store_options)))
    folder = tmp_path / "backups" / seeded_cluster.cluster_id / "b1"

    objects = sorted(folder.iterdir())
    assert [1, "manifest.json"] == [part_number(path) or path.name for path in objects]
    assert backup["state_hash"] == json.loads((folder / "manifest.json").read_text())["state_hash"]
    for removed in (2, 0):
        completed = run_program(
            "backup", "delete", *backup_id_args(seeded_cluster, "b1"), *store_options
        )
        assert removed == parse_result(completed)["objects_removed"]
    assert [] == list((tmp_path / "backups").iterdir())


@pytest.mark.alone
def test_large_backup_and_restore_use_bounded_memory(s3: S3Server, tmp_path: Path) -> None:
    """With 75 MB of poorly compressible documents, both commands stay below 200 MiB."""
    with cluster(1) as members:
        member = members[1]
        member.query('Collection.create({ name: "Blob" })')
        rng = random.Random(1)
        for _ in range(LARGE_BYTES // 5_000_000):
            body = {
                "query": "texts.forEach(text => Blob.create({ text: text }))",
                "arguments": {
                    "texts": [b64encode(rng.randbytes(37_500)).decode() for _ in range(100)]
                },
            }
            assert member.post(json.dumps(body).encode(), timeout_s=60).status == 200
        store_options = store(s3, "backups/large")
        backup, peak = run_measured(
            backup_args(members, "b1", *store_options, "--verify", "restore"), tmp_path
        )
        assert backup["size_bytes"] > LARGE_BYTES
        assert 3 == backup["parts"]
        assert peak < RSS_BYTES_MAX, f"the backup took {peak >> 20} MiB"
        target = replace_data_dir(member, tmp_path / "restored")
        restored, peak = run_measured(restore_args(members, "b1", target, *store_options), tmp_path)
        assert backup["state_hash"] == restored["state_hash"]
        assert peak < RSS_BYTES_MAX, f"the restore took {peak >> 20} MiB"


MEASURE_PEAK_MEMORY = """
import resource, subprocess, sys
code = subprocess.call(sys.argv[2:])
peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss
open(sys.argv[1], "w").write(str(peak * 1024))
sys.exit(code)
"""


def run_measured(args: list[str], tmp_path: Path) -> tuple[dict[str, Any], int]:
    """Return a command's result and the peak RSS, in bytes, of its largest process."""
    peak = tmp_path / "peak"
    command = [*DIE_WITH_PARENT, PROGRAM[0], "-c", MEASURE_PEAK_MEMORY, str(peak), *PROGRAM, *args]
    completed = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    return parse_result(completed), int(peak.read_text())


@needs_root
def test_backup_guide_commands_work(tmp_path: Path) -> None:
    """Run the commands of `docs/how-to/backup.md`, and delete their backup."""
    delete = 'faunadb backup delete --store "$STORE" --cluster-id $ID --backup-id monday'
    output = run_practice(tmp_path, then=delete)

    assert '"verified": "restore"' in output
    assert "orders   monday" in output.partition("CLUSTER  BACKUP")[2]
    assert '"Ada"' in output
    assert 2 <= output.count('"state_hash"')
    assert [] == list(tmp_path.glob("practice/backups/*/monday/*"))
