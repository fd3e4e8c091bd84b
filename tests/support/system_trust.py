"""The fixture that replaces the system's CAs with a single one, which has signed no server.

Each default TLS context otherwise parses the whole bundle of the system, even for plain HTTP. That
takes longer than the rest of most tests.
"""

import datetime as dt
from collections.abc import Iterator

import pytest

from faunadb.cli.dev_ca import write_dev_ca


@pytest.fixture(scope="session")
def unrelated_ca_file(tmp_path_factory: pytest.TempPathFactory) -> str:
    folder = tmp_path_factory.mktemp("unrelated-ca")
    write_dev_ca(folder, "0" * 32, {"unused": ["localhost"]}, now=dt.datetime.now(dt.UTC))
    return str(folder / "unused/ca.crt")


@pytest.fixture(scope="module", autouse=True)
def small_system_trust(unrelated_ca_file: str) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", unrelated_ca_file)
        yield
