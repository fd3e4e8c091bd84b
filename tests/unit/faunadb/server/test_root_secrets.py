"""Tests of how a member loads, replaces and expires its root secrets."""

import asyncio
import json
from pathlib import Path

import msgspec
import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.disk.files import DirectoryFiles
from faunadb.errors import Unauthorized
from faunadb.node.admin.models import AdminError, RootSecret, RootSecretSet, RootSecretsReport
from faunadb.server.process.log import Logger
from faunadb.server.root_secrets import InvalidRootSecrets, RootSecrets

OLD, NEW = "old-4kP9zQ7m-root-secret", "new-7Hq2xLm9-root-secret"
FIRST = RootSecretSet(1, (RootSecret(OLD),))
OVERLAP = RootSecretSet(2, (RootSecret(NEW), RootSecret(OLD, expires_at=100)))
REVOKED = RootSecretSet(3, (RootSecret(NEW),))


class Member:
    """The root secrets of a member, with its file, its data directory and a virtual clock."""

    def __init__(self, folder: Path, content: RootSecretSet | str) -> None:
        self.path, self.data, self.now = folder / "secret", folder / "data", 0.0
        self.data.mkdir()
        self.files = DirectoryFiles(self.data)
        self.write(content)
        self.restart()

    def write(self, content: RootSecretSet | str) -> None:
        is_text = isinstance(content, str)
        self.path.write_bytes(str(content).encode() if is_text else msgspec.json.encode(content))

    def restart(self) -> None:
        self.authenticator = Authenticator()
        logger = Logger("json", "m1")
        self.secrets = RootSecrets(
            self.path, self.files, self.authenticator, logger, lambda: self.now
        )
        asyncio.run(self.secrets.start_recording())

    def reload(self, content: RootSecretSet | str | None = None) -> list[str]:
        if content is not None:
            self.write(content)
        asyncio.run(self.secrets.reload())
        return self.accepted()

    def send(self, content: RootSecretSet) -> list[str]:
        asyncio.run(self.secrets.replace(content))
        return self.accepted()

    def accepted(self) -> list[str]:
        return [secret for secret in (OLD, NEW) if self._accepts(secret)]

    def _accepts(self, secret: str) -> bool:
        try:
            return self.authenticator.caller(f"Bearer {secret}").claim is None
        except Unauthorized:
            return False


def test_every_line_of_a_plain_file_is_accepted(tmp_path: Path) -> None:
    member = Member(tmp_path, f"{OLD}\n")

    assert [OLD] == member.accepted()
    assert [OLD, NEW] == member.reload(f"{NEW}\r\n\n{OLD}\n")
    assert [NEW] == member.reload(NEW)
    assert member.secrets.report() is None


@pytest.mark.parametrize(
    "content",
    ["", "weak", f"{NEW}\nweak", f"{NEW}:admin", '{"generation": 2', "é" * 20, f"{NEW}\n" * 9],
)
def test_unusable_file_changes_nothing_and_is_logged_once(
    tmp_path: Path, content: str, capfd: pytest.CaptureFixture[str]
) -> None:
    member = Member(tmp_path, OLD)

    assert ([OLD], [OLD]) == (member.reload(content), member.reload())

    (line,) = "".join(capfd.readouterr()).splitlines()
    assert "root_secret_reload_failed" == json.loads(line)["event"]
    assert NEW not in line
    assert member.secrets.file_error
    with pytest.raises(InvalidRootSecrets):
        Member.restart(member)


def test_missing_file_changes_nothing_until_it_returns(tmp_path: Path) -> None:
    member = Member(tmp_path, OLD)
    member.path.unlink()

    assert [OLD] == member.reload()
    assert ([NEW], "") == (member.reload(NEW), member.secrets.file_error)


def test_previous_secret_expires_for_good_without_any_message(tmp_path: Path) -> None:
    member = Member(tmp_path, FIRST)
    assert [OLD, NEW] == member.reload(OVERLAP)
    member.restart()
    assert [OLD, NEW] == member.accepted()

    member.now = 100
    assert [NEW] == member.reload()
    member.restart()
    assert [NEW] == member.accepted()
    member.now = 50  # the clock is set back
    assert ([NEW], [NEW]) == (member.reload(), member.send(OVERLAP))


def test_older_file_or_request_does_not_revive_a_secret(tmp_path: Path) -> None:
    member = Member(tmp_path, FIRST)

    assert [NEW] == member.send(REVOKED)
    assert [[NEW]] * 3 == [member.reload(), member.reload(OVERLAP), member.send(OVERLAP)]


@pytest.mark.parametrize("update", [Member.reload, Member.send])
def test_restart_with_an_older_file_accepts_nothing_until_it_is_updated(
    tmp_path: Path, update: object
) -> None:
    assert callable(update)
    member = Member(tmp_path, FIRST)
    member.send(REVOKED)

    member.restart()

    assert ([], True) == (member.accepted(), member.secrets.is_outdated)
    assert RootSecretsReport(generation=1, required=3) == member.secrets.report()
    assert [] == update(member, OVERLAP)
    assert ([NEW], False) == (update(member, REVOKED), member.secrets.is_outdated)
    assert not any(NEW.encode() in file.read_bytes() for file in member.data.iterdir())


def test_plain_file_overrides_a_recorded_generation(tmp_path: Path) -> None:
    """This is how a volume from Kubernetes is opened by hand."""
    member = Member(tmp_path, REVOKED)
    member.write(OLD)

    member.restart()

    assert [OLD] == member.accepted()
    with pytest.raises(AdminError, match="edit the file"):
        member.send(REVOKED)


def test_weak_secret_from_the_admin_api_is_refused(tmp_path: Path) -> None:
    member = Member(tmp_path, FIRST)

    with pytest.raises(AdminError, match="too weak"):
        member.send(RootSecretSet(2, (RootSecret("weak"),)))

    assert [OLD] == member.accepted()


def test_full_disk_does_not_delay_a_revocation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError("no space left on device")

    member = Member(tmp_path, FIRST)
    with monkeypatch.context() as patch:
        patch.setattr("faunadb.server.root_secrets.replace_atomically", fail)
        assert [NEW] == member.send(REVOKED)

    member.reload()
    member.restart()

    assert [] == member.accepted()
