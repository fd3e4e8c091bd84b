"""The errors of `faunadb dev` and `faunadb dev-ca` for invalid options."""

import pytest
from click.testing import CliRunner

from faunadb.cli.main import commands

DEV_CA = f"dev-ca --cluster-id {'ab' * 16}"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("dev --listen orders..test:8443", "Invalid value for '--listen'"),
        (f"{DEV_CA} ca --member one=bücher.test", "in ASCII"),
        (f"{DEV_CA} file/ca --member one=localhost", "cannot write to file/ca"),
        ("dev --members 3 --data-dir \udcff", "valid UTF-8"),
        ("workload run bank --name \udcff", "valid UTF-8"),
    ],
)
def test_invalid_option_is_reported_without_a_traceback(tmp_path, monkeypatch, line, message):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").touch()

    result = CliRunner().invoke(commands, line)

    assert isinstance(result.exception, SystemExit)
    assert message in result.output
