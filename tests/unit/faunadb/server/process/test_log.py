"""Tests of the size limit of log lines."""

import json
from itertools import product

import pytest

from faunadb.server.process.log import LINE_BYTES_MAX, Logger

TEXTS = [character * 20_000 for character in 'x\n"\x1b\u2028\ud800\U0001f600']
VALUES = [*TEXTS, TEXTS, {"a": {"b": TEXTS[-1]}}, ValueError(TEXTS[1]), list(range(10_000))]


@pytest.mark.slow
@pytest.mark.parametrize("log_format", ["text", "json"])
def test_every_kind_of_event_is_one_bounded_line(
    log_format: str, capsys: pytest.CaptureFixture[str]
) -> None:
    logger = Logger(log_format, "m")

    for value, count in product(VALUES, (1, 12)):
        fields = {**{f"field{n}": value for n in range(count)}, "last": 7}
        logger.event("event", level="info", **fields)
        if not isinstance(value, Exception):
            logger.audit("key.create", fields)
            logger.slow_query(fields)

        for line in capsys.readouterr().err.splitlines():
            assert len(line.encode()) < LINE_BYTES_MAX
            assert line.endswith("last=7") if log_format == "text" else json.loads(line)["last"]
