"""The implementation of `faunadb workload`. Its options are described in `command.py`."""

import asyncio
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random
from typing import Any

import click
import msgspec
import uvloop

from faunadb.cli.connection import Connection
from faunadb.cli.output import echo, show_result
from faunadb.cli.workload import CLIENTS_DEFAULT, IN_FLIGHT_DEFAULT
from faunadb.cli.workload.application import Application
from faunadb.cli.workload.client import Client, QueryFailed, RetryPolicy, open_client
from faunadb.cli.workload.database import delete_database, find_database, prepare_database
from faunadb.cli.workload.generator import Generator, Transaction
from faunadb.cli.workload.job_queue import Queue
from faunadb.cli.workload.orders import Orders
from faunadb.cli.workload.tallies import Summary, table_heading, table_row
from faunadb.cli.workload.teams import Teams
from faunadb.syscalls import raise_open_files_limit

MIX: tuple[type[Application], ...] = (Orders, Teams, Queue)


@dataclass(frozen=True)
class Options:
    """The values of `run_options`."""

    clients: int | None
    rate: int | None
    duration_s: int
    interval_s: int
    scale: int
    seed: int
    selection: Sequence[str]
    tries: int
    timeout_s: int
    discover: bool = False


def run(connection: Connection, workload: str, child: str, **values: Any) -> None:
    options = Options(**values)
    kinds = _select(workload, options.selection)
    raise_open_files_limit()  # Each client may have a connection to every member.
    schema = {f"{kind.name}.fsl": kind.source("schema.fsl") for kind in MIX}
    secret = prepare_database(connection, child, schema)

    async def load_and_run() -> Summary:
        async with open_client(connection, secret, discover=options.discover) as client:
            random = Random(options.seed)
            applications = [kind(client, options.scale, random) for kind in kinds]
            for application in applications:
                echo(f"Preparing {application.name} in the database {child}.")
                await application.start()
            return await _measure_and_check(client, applications, options)

    try:
        _show_verdict(uvloop.run(load_and_run()))
    except QueryFailed as error:
        message = f"cannot load the data: {error}\nRun the same command again to resume."
        raise click.ClickException(message) from None


def check(connection: Connection, workload: str, child: str) -> None:
    async def check_data(secret: str) -> Summary:
        async with open_client(connection, secret) as client:
            applications = [kind(client, 1, Random()) for kind in _select(workload, ())]
            return await _check(applications, has_run=False)

    _show_verdict(uvloop.run(check_data(find_database(connection, child))))


def delete(connection: Connection, child: str) -> None:
    existed = delete_database(connection, child)
    outcome = "was deleted" if existed else "does not exist"
    show_result({"deleted": existed}, f"The database {child} {outcome}.")


VERBS: dict[str, Callable[..., None]] = {"run": run, "check": check, "delete": delete}


def _select(workload: str, selection: Sequence[str]) -> list[type[Application]]:
    """Return the applications of `workload` that have a selected transaction."""
    kinds = [kind for kind in MIX if workload in (kind.name, "mix")]
    owners = {f"{kind.name}.{method}": kind for kind in kinds for method in kind.weights}
    if unknown := set(selection) - owners.keys():
        raise click.UsageError(
            f"{workload} has no transaction {min(unknown)}. Choose from {', '.join(owners)}."
        )
    return list(dict.fromkeys(owners[name] for name in selection or owners))


async def _measure_and_check(
    client: Client, applications: Sequence[Application], options: Options
) -> Summary:
    transactions = [
        Transaction(name, weight, getattr(each, method))
        for each in applications
        for method, weight in each.weights.items()
        if (name := f"{each.name}.{method}") in options.selection or not options.selection
    ]
    clients = options.clients or (IN_FLIGHT_DEFAULT if options.rate else CLIENTS_DEFAULT)
    endpoints = sorted(client.endpoints)
    echo(f"Sending requests to {', '.join(endpoints)}.\n")
    generator = Generator(transactions, options.seed)
    client.on_retry = generator.count_retry
    async with asyncio.TaskGroup() as group:
        subscribers = [
            group.create_task(generator.keep_subscribed(f"{each.name}.live", subscriber))
            for each in applications
            for subscriber in each.subscribers
        ]
        client.policy = RetryPolicy(options.tries, options.timeout_s)
        with _on_interrupt(generator.stopped.set):
            report = await generator.run(
                clients, options.rate, options.duration_s, options.interval_s
            )
        client.policy = RetryPolicy()
        report |= {"endpoints": endpoints, "retries": dict(client.retries)}
        _show_totals(report)
        report |= await _check(applications, has_run=True)
        for subscriber in subscribers:
            subscriber.cancel()
    return report


@contextmanager
def _on_interrupt(stop: Callable[[], None]) -> Iterator[None]:
    """Call `stop` for the first SIGINT or SIGTERM. A second one has its usual effect."""
    loop = asyncio.get_running_loop()

    def finish(*_: object) -> None:
        for number, handler in previous.items():
            signal.signal(number, handler)
        loop.call_soon_threadsafe(stop)

    previous = {each: signal.signal(each, finish) for each in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        finish()


async def _check(applications: Sequence[Application], *, has_run: bool) -> Summary:
    check_error = None
    try:
        for application in applications:
            echo(f"Checking the invariants of {application.name}.")
            if has_run:
                await application.check_run()
            elif not await application.has_data():
                check_error = f"{application.name} has no data. Name only a workload that has run."
                continue
            await application.check_data()
    except QueryFailed as error:
        check_error = str(error)
    checks = {
        f"{each.name}.{invariant}": result
        for each in applications
        for invariant, result in sorted(each.checks.items())
    }
    passed = check_error is None and not any(each.violations for each in checks.values())
    return {"checks": msgspec.to_builtins(checks), "check_error": check_error, "passed": passed}


def _show_totals(report: Summary) -> None:
    echo(f"\n{table_heading('TRANSACTION')}")
    for name, summary in {**report["transactions"], "total": report["total"]}.items():
        echo(table_row(name, summary))
    echo("")
    for code, count in report["retries"].items():
        echo(f"Retries after {code}: {count:,}")
    for code, count in report["total"]["errors"].items():
        echo(f"Failures with {code}: {count:,}, first in {report['error_examples'][code]}")


def _show_verdict(report: Summary) -> None:
    if report["passed"]:
        show_result(report, f"All {len(report['checks'])} invariants hold.")
        return
    show_result(report)
    problems = [
        "{} is broken in {violations:,} of {examined:,} cases, first for {example}".format(
            name, **result
        )
        for name, result in report["checks"].items()
        if result["violations"]
    ]
    if problems:
        advice = "the checks did not pass. Keep the database and the members' logs for diagnosis."
        problems.insert(0, advice)
    if report["check_error"]:
        problems.append(f"the checks could not be completed: {report['check_error']}")
    raise click.ClickException("\n  ".join(problems))
