"""The connection options that the client commands share."""

import click
import pytest
from click.testing import CliRunner

from faunadb.cli.connection import Connection, connection_options


@click.command()
@click.option("--other", default="kept")
@connection_options
def show(connection, other):
    click.echo(f"{connection.endpoint} {connection.scoped_secret} {other}")


def run(*arguments, **environment):
    unset = dict.fromkeys(("FAUNA_ENDPOINT", "FAUNA_SECRET", "FAUNA_CA_FILE"))
    return CliRunner().invoke(show, arguments, env=unset | environment)


def test_defaults_are_those_of_the_development_server():
    assert run().output == "http://127.0.0.1:8443 secret kept\n"


def test_secret_file_overrides_the_environment_but_conflicts_with_the_option(tmp_path):
    path = tmp_path / "secret"
    path.write_text("new\nold\n")
    result = run("--secret-file", path, FAUNA_SECRET="other", FAUNA_ENDPOINT="https://a/,https://b")
    assert result.output == "https://a new kept\n"
    assert "mutually exclusive" in run("--secret-file", path, "--secret", "x").output


@pytest.mark.parametrize(
    ("secret", "scoped"),
    [("k", "k:a/b:admin"), ("k:server", "k:a/b:server"), ("k:p:@role/R", "k:p/a/b:@role/R")],
)
def test_database_extends_the_scope_of_the_secret(secret, scoped):
    assert run("--secret", secret, "--database", "/a/b/").output.split()[1] == scoped


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--endpoint", "localhost:8443"), "expected a URL"),
        (("--endpoint", "http://host:port"), "expected a URL"),
        (("--endpoint", "http://orders..svc:8443"), "expected a URL"),
        (("--endpoint", "http://127.0.0.999"), "expected a URL"),
        (("--endpoint", "http://☃_.test"), "expected a URL"),
        (("--endpoint", "http://host/\udcff"), "expected a URL"),
        (("--database", "a:admin"), "not a path of database names"),
        (("--database", "a//b"), "not a path of database names"),
        (("--secret", "é"), "printable ASCII"),
        (("--ca-file", __file__), "contains no PEM certificate"),
    ],
)
def test_invalid_option_is_a_usage_error(arguments, message):
    result = run(*arguments)
    assert result.exit_code == 2
    assert message in result.output


def test_representation_hides_the_secret():
    assert "hunter2" not in repr(Connection("http://a", "hunter2"))
