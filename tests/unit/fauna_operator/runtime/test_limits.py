"""The size limits of log records, metric labels, statuses and Events."""

import asyncio
import logging

import pytest

from fauna_operator.model.actions import Event
from fauna_operator.model.limits import LIST_ITEMS_MAX, TEXT_BYTES_MAX
from fauna_operator.model.restores import RestoreRequest, updated_restore_status
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.log import JsonFormatter, TextFormatter
from fauna_operator.runtime.metrics import LABEL_BYTES_MAX, Metrics
from fauna_operator.runtime.writer import ResourceWriter
from support.k8s import fake_jobs, fake_restore

LONG = "é\nforged\r\x1b" * 20_000


@pytest.mark.parametrize("formatter", [TextFormatter(), JsonFormatter()])
def test_log_record_is_short_and_cannot_pass_for_two(formatter: logging.Formatter) -> None:
    failure = (ValueError, ValueError(LONG), None)
    text = formatter.format(logging.LogRecord("a", logging.ERROR, "", 1, "%s", (LONG,), failure))

    assert len(text.encode()) < 20_000
    assert [] == [line for line in text.splitlines()[1:] if not line.startswith(" ")]


def test_metric_labels_are_cut() -> None:
    metrics = Metrics()
    metrics.record_plan(("default", "orders"), LONG, [LONG])

    values = [v for f in metrics.collect() for each in f.samples for v in each.labels.values()]

    assert LABEL_BYTES_MAX - 1 <= max(len(each.encode()) for each in values) <= LABEL_BYTES_MAX


def test_status_and_events_are_cut_and_a_cut_status_is_written_once() -> None:
    env = fake_jobs.BackupEnvironment()
    writer = ResourceWriter(env, DEFAULT_POLICY, env.put(fake_jobs.backup()))
    status = {"items": [{"text": LONG}] * 1_000, "podTemplate": {"value": LONG}}

    assert [True, False] == [asyncio.run(writer.set_status(status)) for _ in range(2)]
    asyncio.run(writer.emit(Event("Reason", LONG), {}, env.now))

    (event,) = (item for (kind, _), item in env.objects.items() if kind == "Event")
    stored = env.status("one")
    assert LIST_ITEMS_MAX == len(stored["items"])
    assert stored["items"][0]["text"] == event["note"]
    assert len(event["note"].encode()) <= TEXT_BYTES_MAX
    assert status["podTemplate"] == stored["podTemplate"]


def test_restore_with_a_long_message_sees_that_its_status_is_unchanged() -> None:
    env = fake_restore.new_environment()
    env.request_restore(fake_restore.AUTO, "back")
    writer = ResourceWriter(env, DEFAULT_POLICY, env.objects["FaunaRestore", "back"])
    first = updated_restore_status(RestoreRequest.from_resource(writer.resource), 1, message=LONG)
    asyncio.run(writer.replace_status(first.as_dict))

    request = RestoreRequest.from_resource(writer.resource)

    assert request.status == updated_restore_status(request, 2, message=LONG)
