"""The rotations of keys and credentials, on real processes under load, each with a mistake first.

The operator's own rotations are in `e2e/test_root_secret.py`, `e2e/test_ca_rotation.py` and
`integration/operator/test_operator_databases.py`.
"""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from faunadb_sim.history import Outcome
from support.process.archive import create_backup, running_archiver
from support.process.cluster import SECRET, Cluster, cluster, make_certificates, wait_until
from support.process.load import load
from support.process.standby import administer, running_replayer, seeded_standby, wait_for_replay
from support.s3 import S3Server, s3_server

pytestmark = pytest.mark.process
OLD, NEW, MISTYPED, MALFORMED = "a1" * 32, "b2" * 32, "b2" * 31 + "b3", "b2" * 31


@contextmanager
def no_failed_request(members: Cluster) -> Iterator[None]:
    with load(members, 1, is_paced=True) as running:
        yield
        running.wait_for_writes(5)
    assert {Outcome.OK} == {each.outcome for each in running.history}


def mount(path: Path, **files: str) -> str:
    """Replace the contents of a folder at once, as the kubelet does for a Secret."""
    version = Path(tempfile.mkdtemp(dir=path.parent))
    for name, text in files.items():
        (version / name).write_text(text)
    (link := version.with_suffix(".link")).symlink_to(version)
    link.replace(path)
    return str(path)


def fencing_options(server: S3Server, folder: Path, site: str) -> list[str]:
    credentials = shutil.copytree(server.credentials, folder / f"{site}-credentials")
    return [
        *("--fencing-store", server.url("fencing"), "--fencing-site", site),
        *("--fencing-key-dir", mount(folder / site, current=OLD)),
        *("--fencing-credentials-dir", str(credentials)),
    ]


def wait_for_report(site: Cluster, key_count: int, warning: str = "") -> None:
    """Wait until the member reads the record with so many keys, and with this warning or none."""

    def is_reported() -> bool:
        report = site[1].status()["fencing"]
        found = report.get("warning", "")
        has_keys = (report["access"], len(report.get("key_ids", ()))) == ("ok", key_count)
        return has_keys and (warning in found if warning else not found)

    wait_until(is_reported, f"{key_count} keys and the warning {warning!r}")


def wait_for_event(members: Cluster, event: str, count: int = 1) -> None:
    wait_until(lambda: members[1].log.read_text().count(event) >= count, event)


@pytest.mark.extended
def test_fencing_key_is_rotated_in_two_sites(tmp_path: Path) -> None:
    with ExitStack() as stack:
        enter, store = stack.enter_context, tmp_path / "backups"
        server = enter(s3_server(tmp_path / "s3"))
        east = enter(cluster(1, arguments=fencing_options(server, tmp_path, "east")))
        assert 0 == administer(east, "fencing", "set", "--lease", "20").returncode
        create_backup(east, store)
        enter(running_archiver(east, store, east.members))
        west = enter(seeded_standby(store, 1, arguments=fencing_options(server, tmp_path, "west")))
        enter(running_replayer(west, store))

        with no_failed_request(east):
            for site, keys, key_count, warning in (
                (east, {"current": MALFORMED, "old": OLD}, 1, "not 64 hex digits"),
                (east, {"current": NEW}, 0, "needs the removed key"),
                (east, {"current": NEW, "old": OLD}, 2, ""),
                (west, {"current": MISTYPED, "old": OLD}, 1, "does not list the current key"),
                (west, {"current": NEW, "old": OLD}, 2, ""),
                (west, {"current": NEW}, 1, ""),
                (east, {"current": NEW}, 1, ""),
            ):
                mount(tmp_path / ("east" if site is east else "west"), **keys)
                wait_for_report(site, key_count, warning)

        for site in (east, west):
            site[1].kill()
            site[1].start()
            site.leader()
            wait_for_report(site, 1)
        assert 0 == administer(west, "standby", "promote", "--accept-data-loss").returncode
        assert east[1].status()["fencing"]["unreplicated"]


def test_credentials_of_the_fencing_store_and_the_archive_are_rotated(tmp_path: Path) -> None:
    with ExitStack() as stack:
        enter, folder = stack.enter_context, tmp_path / "east-credentials"
        server = enter(s3_server(tmp_path / "s3"))
        east = enter(cluster(1, arguments=fencing_options(server, tmp_path, "east")))
        assert 0 == administer(east, "fencing", "set", "--lease", "20").returncode
        store = "--store", server.url("backups"), "--credentials-dir", str(folder)
        archiver = enter(running_archiver(east, store, east.members))
        archiver.wait_for(east[1].status()["applied"])
        enter(no_failed_request(east))

        (folder / "secret-access-key").write_text(MISTYPED)
        wait_for_report(east, 1, "previous credentials")
        archiver.wait_for(east[1].status()["applied"] + 1)

        for each in (folder, server.credentials):
            (each / "secret-access-key").write_text(NEW)
        server.kill()
        server.start()
        wait_for_report(east, 1)
        archiver.wait_for(east[1].status()["applied"] + 1)


def test_backup_key_is_rotated_without_a_gap_in_the_archive(tmp_path: Path) -> None:
    keys = tmp_path / "keys"
    store = "--store", f"file://{tmp_path}/store", "--encryption-key-dir", mount(keys, current=OLD)
    with cluster(1) as east, running_archiver(east, store, east.members) as archiver:
        create_backup(east, store)
        with no_failed_request(east):
            archiver.wait_for(east[1].status()["applied"])
            mount(keys, current=MALFORMED, old=OLD)
            archiver.wait_for(east[1].status()["applied"] + 1)
            wait_until(lambda: "keys_rejected" in archiver.log.read_text(), "the warning")
            mount(keys, current=NEW, old=OLD)
            archiver.wait_for(east[1].status()["applied"] + 1)
        last_ts = east[1].query('Collection.create({name: "Last"})').body["txn_ts"]

        with seeded_standby(store, 1) as west, running_replayer(west, store):
            wait_for_replay(west, last_ts)


def test_root_secret_is_rotated() -> None:
    """The clients keep their secret, so it is the other secret that is added and removed."""
    with cluster(1) as members, no_failed_request(members):
        changes = members[1].log.read_text().count("root_secrets_changed")
        for text, event, count in (
            ("typo", "root_secret_reload_failed", 1),
            (f"{SECRET}\nrotated-root-secret-7Hq2xLm9", "root_secrets_changed", changes + 1),
            (SECRET, "root_secrets_changed", changes + 2),
        ):
            (members.folder / "next").write_text(text)
            (members.folder / "next").replace(members.folder / "root-secret")
            wait_for_event(members, event, count)


def test_certificates_and_their_ca_are_replaced(tmp_path: Path) -> None:
    with cluster(1) as members, no_failed_request(members):
        make_certificates(tmp_path / "new", members.cluster_id, [members[1].address])
        shutil.copy(tmp_path / "new/m1/tls.crt", members.folder / "tls/m1")  # without its key
        wait_for_event(members, "certificate_reload_failed")
        assert members[1].status()

        shutil.copytree(tmp_path / "new", members.folder / "tls", dirs_exist_ok=True)
        wait_for_event(members, "certificates_reloaded")
        assert members[1].status()
