"""A member's behaviour as its data volume fills up."""

import contextlib
import os
import shutil
import signal
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.disk.space import MIB
from faunadb.server.process.exit_codes import IO_ERROR
from support.e2e.workload import Workload
from support.process.cluster import (
    CONNECTION_ERRORS,
    SECRET,
    MemberProcess,
    Response,
    cluster,
    free_addresses,
    wait_until,
)
from support.process.markers import needs_root
from support.texts import incompressible_text

pytestmark = [pytest.mark.process, needs_root]
VOLUME_BYTES = 640 * MIB
DOCUMENTS = 1000
LARGE = incompressible_text(100_000)


@pytest.fixture
def volume(tmp_path: Path) -> Iterator[Path]:
    """A small ext4 file system on a loop device."""
    image, volume = tmp_path / "image", tmp_path / "volume"
    volume.mkdir()
    with image.open("wb") as file:
        file.truncate(VOLUME_BYTES)
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", str(image)], check=True, timeout=60)
    subprocess.run(["mount", "-o", "loop", str(image), str(volume)], check=True, timeout=60)
    try:
        yield volume
    finally:
        subprocess.run(["umount", "--lazy", str(volume)], check=True, timeout=60)


@pytest.fixture
def member(volume: Path, tmp_path: Path) -> Iterator[MemberProcess]:
    """A single member with its data on `volume`."""
    (address,) = free_addresses(1)
    listen = f"{address.host}:{address.client_port}"
    args = ["dev", "--data-dir", str(volume / "data"), "--listen", listen, "--secret", SECRET]
    member = MemberProcess(
        address=address,
        data_dir=volume / "data",
        arguments=args,
        operator_tls=tmp_path,
        log=tmp_path / "log",
    )
    member.start()
    try:
        wait_until(lambda: _try_query(member, "1").status == 200, "the member responds")
        yield member
    finally:
        member.kill()


def test_full_volume_rejects_writes_then_deletes_but_serves_reads(
    member: MemberProcess, volume: Path
) -> None:
    """Writes are accepted again once space is freed."""
    _try_query(member, 'Collection.create({name: "A"})')
    _try_query(member, f"Set.sequence(0, {DOCUMENTS}).forEach(n => A.create({{id: n + 1}}))")
    _fill_volume(volume, 5 * MIB // 2)  # a little more than the last reserve
    write_message = wait_until(
        lambda: _rejection_message(member, "A.byId(2)!.update({n: 1})"), "writes are refused"
    )
    deleted = _try_query(member, "A.byId(1)!.delete()")
    read = _try_query(member, "A.all().count()")
    _fill_volume(volume, 3 * MIB // 2)
    delete_attempts = 0

    def delete_is_refused() -> str:
        nonlocal delete_attempts
        delete_attempts += 1
        return _rejection_message(member, "A.all().first()!.delete()")

    delete_message = wait_until(delete_is_refused, "deletes are refused")
    still_read = _try_query(member, f"A.byId({DOCUMENTS})!.id == ID('{DOCUMENTS}')")
    (volume / "ballast").unlink()
    wait_until(lambda: _try_query(member, "A.create({})").status == 200, "writes succeed")
    member.kill()
    member.start()
    wait_until(lambda: _try_query(member, "1").status == 200, "the member has restarted")

    assert "only deletes are accepted" in write_message
    assert "even deletes are not accepted" in delete_message
    assert (200, DOCUMENTS - 1, True) == (deleted.status, read.data, still_read.data)
    # The member accepts any number of deletes, including none, before it detects the full volume.
    # One earlier delete and one later create cancel out.
    accepted_deletes = delete_attempts - 1
    assert 1 < _try_query(member, "A.all().count()").data == DOCUMENTS - accepted_deletes


def test_member_serves_reads_across_a_restart_while_its_volume_is_filled(
    member: MemberProcess, volume: Path
) -> None:
    """The restart includes an election and a checkpoint."""
    _try_query(member, 'Collection.create({name: "A"})')
    wait_until((member.data_dir / "wal/spare.wal").exists, "the log holds its reserve")
    acknowledged, status = 0, 200
    with _kept_full(volume) as is_full:
        while status == 200 or not is_full.is_set():
            status = member.query(f'A.create({{text: "{"x" * 500}"}}).id').status
            assert status in {200, 429}
            acknowledged += status == 200
        assert acknowledged == member.query("A.all().count()").data
        member.signal(signal.SIGTERM)
        assert 0 == member.exit_code()
    member.start()  # A program that is still writing could take the space of LMDB's lock file.
    wait_until(lambda: _try_query(member, "1").status == 200, "the member has restarted")
    with _kept_full(volume) as is_full:
        wait_until(is_full.is_set, "the volume is full")
        assert acknowledged == member.query("A.all().count()").data
        assert _rejection_message(member, "A.create({})")
    (volume / "ballast").unlink()

    wait_until(lambda: _try_query(member, "A.create({})").status == 200, "writes succeed")


@contextlib.contextmanager
def _kept_full(volume: Path) -> Iterator[threading.Event]:
    """Take all free space again and again. The event is set once none is left."""
    is_full, is_done = threading.Event(), threading.Event()

    def fill() -> None:
        with (volume / "ballast").open("ab") as file:
            while not is_done.wait(0.002):
                size, free = os.fstat(file.fileno()).st_size, shutil.disk_usage(volume).free
                try:
                    os.posix_fallocate(file.fileno(), size, max(4096, free // 2))
                except OSError:
                    is_full.set()

    thread = threading.Thread(target=fill)
    thread.start()
    try:
        yield is_full
    finally:
        is_done.set()
        thread.join()


@pytest.mark.extended
def test_member_exits_when_another_process_fills_its_volume(volume: Path) -> None:
    """The others' writes use up its reserve. It logs the reason, and later rejoins."""
    with cluster(3) as members:
        victim, other = members.followers()
        victim.kill()
        victim.data_dir.symlink_to(shutil.move(victim.data_dir, volume))
        victim.start()
        assert members.leader().query('Collection.create({name: "A"})').status == 200
        members.wait_for_catch_up()
        with Workload([member.address.endpoint for member in members.members], seed=1) as workload:
            workload.run_until(writes=100)
            with workload.fault("a volume is full"):
                with pytest.raises(OSError, match="No space left"):
                    _fill_volume(volume, -MIB)
                for _ in range(4):  # more than the state's reserve
                    large = f'Set.sequence(0, 20).forEach(n => A.create({{text: "{LARGE}"}}))'
                    assert members.leader().query(large).status == 200
                assert IO_ERROR == victim.exit_code()
            assert "The data volume is full. Expand it" in victim.last_line()["detail"]
            workload.run_until(writes=500)
            (volume / "ballast").unlink()
            victim.start()
            members.wait_for_catch_up()
            other.kill()
            workload.run_until(writes=500)

    workload.assert_linearizable()


def _try_query(member: MemberProcess, text: str) -> Response:
    try:
        return member.query(text)
    except CONNECTION_ERRORS as error:
        return Response(0, str(error))


def _rejection_message(member: MemberProcess, text: str) -> str:
    response = _try_query(member, text)
    return response.body["error"]["message"] if response.status == 429 else ""


def _fill_volume(volume: Path, free_bytes: int) -> None:
    """Grow the ballast file until only `free_bytes` remain free."""
    stats = os.statvfs(volume)
    ballast = volume / "ballast"
    current_bytes = ballast.stat().st_size if ballast.exists() else 0
    with ballast.open("ab") as file:
        os.posix_fallocate(
            file.fileno(), 0, current_bytes + stats.f_bavail * stats.f_frsize - free_bytes
        )
