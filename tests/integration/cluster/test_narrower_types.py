"""The check of a narrower type on real members, beside a writer, a crash and an earlier version."""

import itertools
import threading
from contextlib import suppress

import httpx
import pytest

from support import upgrade
from support.process.cluster import CONNECTION_ERRORS, SECRET, cluster, wait_until

pytestmark = pytest.mark.process

WIDE = "collection C { n: Int?; a: Int? }"
NARROW = "collection C { n: Int; b: Int?; migrations { move .a -> .b } }"


def schema(member, path, text=None, method="POST"):
    return httpx.request(
        method,
        f"{member.address.endpoint}/schema/1/{path}",
        headers={"authorization": f"Bearer {SECRET}"},
        files=text and {"main.fsl": text},
        timeout=60,
        trust_env=False,
    )


def settled_status(member):
    def status():
        body = schema(member, "staged/status?diff=summary", method="GET").json()
        return body if body.get("status") in ("ready", "failed") else None

    return wait_until(status, "the check ends")


def stage_with_documents(member, count):
    schema(member, "update?force=true", WIDE).raise_for_status()
    for first in range(1, count, 500):
        create = f"Set.sequence({first}, {first + 500}).forEach(n => C.create({{ id: n, n: n }}))"
        assert 200 == member.query(create, 60, {"x-query-timeout-ms": "60000"}).status
    schema(member, "update?force=true&staged=true", NARROW).raise_for_status()


def test_commit_races_with_a_writer_and_survives_a_crash_of_the_leader():
    with cluster(3) as members:
        leader, (survivor, _) = members.leader(), members.followers()
        stage_with_documents(leader, 5000)
        leader.kill()
        is_committed = threading.Event()

        def write():
            """Let one document alternate between fitting and not fitting."""
            for value in itertools.cycle(["null", "1", "1", "1"]):
                if is_committed.is_set():
                    return
                with suppress(*CONNECTION_ERRORS):
                    survivor.query(f"let n: Any = {value}; C(1)!.update({{ n: n }}); null")

        writer = threading.Thread(target=write)
        writer.start()
        try:
            wait_until(
                lambda: schema(survivor, "staged/commit?force=true").is_success, "a commit succeeds"
            )
        finally:
            is_committed.set()
            writer.join()

        counts = "[C.all().count(), C.all().map(.data).where(c => c['n'] == null).count()]"
        assert [5000, 0] == survivor.query(counts, 60, {"x-query-timeout-ms": "60000"}).data


def test_leader_of_the_earlier_version_cannot_commit_and_its_writes_are_checked(tmp_path):
    old = upgrade.released_version("0.6.0", tmp_path).environment
    with cluster(3, environments={3: old}) as members:
        new, earlier = members[1], members[3]
        members.move_leadership(new)
        stage_with_documents(new, 500)
        assert "ready" == settled_status(new)["status"]

        members.move_leadership(earlier)
        assert 400 == schema(earlier, "staged/commit?force=true").status_code
        assert "Finish the upgrade" in settled_status(earlier)["pending_summary"]
        assert 400 == earlier.query("C.definition.update({ history_days: 1 })").status
        assert 200 == earlier.query("C(7)!.update({ n: null }); C(8)!.update({ n: 0 }); 0").status

        members.move_leadership(new)
        assert "IDs 7 (`.n`)." in settled_status(new)["pending_summary"]
        assert 400 == schema(new, "staged/commit?force=true").status_code
        assert 200 == new.query("C(7)!.update({ n: 7 }); 0").status
        assert 200 == schema(new, "staged/commit?force=true").status_code
