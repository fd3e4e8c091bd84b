"""`faunadb dev`: its folder belongs to whoever has it, and its port should, too."""

from pathlib import Path

import pytest

from faunadb.server.bootstrap import Opening
from faunadb.server.dev import danger_of, dev_settings
from faunadb.server.exit_codes import USAGE
from faunadb.server.settings import Address


def test_the_folder_can_be_moved(tmp_path: Path) -> None:
    """A renamed project keeps its data: nothing in them depends on where they are."""
    listen = Address("127.0.0.1", 0)
    begun = Opening(dev_settings(tmp_path / "shop" / ".faunadb", listen, "secret"))
    directory, _ = begun.found()
    directory.close()
    begun.files.close()

    (tmp_path / "shop").rename(tmp_path / "store")
    moved = Opening(dev_settings(tmp_path / "store" / ".faunadb", listen, "secret"))
    found = moved.open()

    assert found is not None
    assert directory.identity == found[0].identity
    found[0].close()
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
def test_an_open_door_is_told(host: str, secret: str, *, is_warned: bool) -> None:
    """The known secret is for this machine alone."""
    settings = dev_settings(Path("data"), Address(host, 8443), secret)
    assert is_warned == ("--secret" in danger_of(settings))


@pytest.mark.parametrize("secret", ["", "a:b", " x", "é", "a\nb"])
def test_a_secret_that_nobody_can_use_is_refused(secret: str) -> None:
    """At the start, and not at every login."""
    with pytest.raises(SystemExit) as ended:
        dev_settings(Path("data"), Address("127.0.0.1", 8443), secret)
    assert USAGE == ended.value.code
