"""`kubectl fauna query`, which passes its options to the implementation of `faunadb query`."""

from contextlib import nullcontext

import pytest
from click.testing import CliRunner

from fauna_plugin.client_commands import forwarded


@pytest.mark.parametrize(
    ("line", "fields"),
    [
        ("top orders --sort wait --interval 5s", {"sort": "wait_s", "interval_s": 5, "limit": 20}),
        ("list orders --limit 3", {"limit": 3}),
        ("cancel orders q0123456789ab", {"id": "q0123456789ab"}),
    ],
)
def test_request_goes_to_the_named_cluster_and_database(line, fields, monkeypatch):
    sent, words = [], line.split()
    monkeypatch.setattr(forwarded, "connect", lambda _, *target: nullcontext(target))
    monkeypatch.setattr("faunadb.cli.query.command.report", lambda *request: sent.append(request))

    CliRunner().invoke(forwarded.query, [*words, "--database=shop"], catch_exceptions=False)

    assert [(("orders", ("shop",)), words[0], fields)] == sent
