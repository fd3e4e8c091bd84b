"""Tests of the data directory and the secret of `faunadb dev`."""

from pathlib import Path

import pytest

from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.dev import dev_settings, exposure_warning
from faunadb.server.process.exit_codes import USAGE
from faunadb.server.settings import Address


def test_data_directory_can_be_moved(tmp_path: Path) -> None:
    """Nothing in the directory depends on its path, so a renamed project keeps its data."""
    listen = Address("127.0.0.1", 0)
    original = DirectoryOpener(dev_settings(tmp_path / "shop" / ".faunadb", listen, "secret"))
    directory, _ = original.bootstrap()
    directory.close()
    original.files.close()

    (tmp_path / "shop").rename(tmp_path / "store")
    moved = DirectoryOpener(dev_settings(tmp_path / "store" / ".faunadb", listen, "secret"))
    opened = moved.open()

    assert opened is not None
    assert directory.identity == opened[0].identity
    opened[0].close()
    moved.files.close()


@pytest.mark.parametrize(
    ("host", "secret", "is_warned"),
    [
        ("127.0.0.1", "secret", False),
        ("localhost", "secret", False),
        ("0.0.0.0", "secret", True),
        ("10.0.0.7", "secret", True),
        ("0.0.0.0", "of my own", False),
    ],
)
def test_default_secret_on_public_address_causes_a_warning(
    host: str, secret: str, *, is_warned: bool
) -> None:
    settings = dev_settings(Path("data"), Address(host, 8443), secret)
    assert is_warned == ("--secret" in exposure_warning(settings, secret))


@pytest.mark.parametrize("secret", ["", "a:b", " x", "é", "a\nb"])
def test_unusable_secret_is_rejected_at_startup(secret: str) -> None:
    with pytest.raises(SystemExit) as caught:
        dev_settings(Path("data"), Address("127.0.0.1", 8443), secret)
    assert USAGE == caught.value.code
