"""The retries of concurrent queries that members refuse, in virtual time."""

import heapq
from collections.abc import Callable
from random import Random

import pytest

from fauna_client import FaunaError, OutcomeUnknown, QueryError, Result, Unavailable
from fauna_client.endpoints import EndpointDirectory
from fauna_client.retry import Call, execute_query, execute_read
from fauna_client.steps import NoResponse, NotSent, Outcome, Responded, Wait

REFUSED, DONE = Responded(429, b"", 1.0), Responded(200, b'{"data":1,"txn_ts":1}')
WRONG_PASSWORDS = b'{"error":{"code":"too_many_wrong_passwords"}}'


def simulate(count: int, respond: Callable[[float], Outcome]) -> tuple[set[type], list[float]]:
    """Run queries for up to 10 s. Return their kinds of outcome, and the attempts' times."""
    directory, random, now = EndpointDirectory(["http://a", "http://b"]), Random(count), 0.0
    call = Call("/query/1", b"", {}, 10.0, 1.0)
    queries = [execute_query(call, directory, lambda: now, random.random) for _ in range(count)]
    due, ends, attempts = [(0.0, number) for number in range(count)], set[type](), []
    while due:
        now, number = heapq.heappop(due)
        try:
            step = next(queries[number])
            while not isinstance(step, Wait):
                attempts.append(now)
                step = queries[number].send(respond(now))
            heapq.heappush(due, (now + step.seconds, number))
        except StopIteration:
            ends.add(Result)
        except FaunaError as error:
            ends.add(type(error))
    return ends, attempts


def test_retries_stay_within_the_budget() -> None:
    ends, attempts = simulate(100, lambda _: REFUSED)

    assert {Unavailable} == ends
    assert len(attempts) <= 100 + 10 + 2 * 10


@pytest.mark.parametrize("count", [1, 10, 100])
@pytest.mark.parametrize("election_s", [0.5, 3, 8])
def test_budget_fails_no_query_during_an_election(count: int, election_s: float) -> None:
    ends, _ = simulate(count, lambda now: REFUSED if now < election_s else DONE)

    assert {Result} == ends


def test_retry_after_applies_even_if_the_last_member_is_down() -> None:
    outcomes: list[Outcome] = [Responded(429, b"", 3.0), NotSent("down"), DONE]

    _, attempts = simulate(1, lambda _: outcomes.pop(0))

    assert 3 < attempts[-1] <= 4.5


@pytest.mark.parametrize("first", [NoResponse("cut"), Responded(503, b"")])
def test_refusal_does_not_resolve_an_unknown_outcome(first: Outcome) -> None:
    outcomes = iter([first])

    assert {OutcomeUnknown} == simulate(1, lambda _: next(outcomes, REFUSED))[0]


def test_refusals_of_one_secret_do_not_delay_the_retry_of_another() -> None:
    directory = EndpointDirectory(["http://a", "http://b"])

    def retries_at_once(secret: str) -> bool:
        call = Call("/query/1", b"", {"authorization": secret}, 10.0, 1.0)
        steps = execute_query(call, directory, float, float)
        next(steps)
        retry = steps.send(REFUSED)
        steps.send(REFUSED)
        return not isinstance(retry, Wait)

    assert 10 == sum(retries_at_once("visitor") for _ in range(20))
    assert retries_at_once("user")


@pytest.mark.parametrize(
    ("execute", "status", "raised"),
    [
        (execute_query, 429, QueryError),
        (execute_query, 503, OutcomeUnknown),
        (execute_read, 429, QueryError),
        (execute_read, 503, QueryError),
    ],
)
def test_refused_password_costs_neither_health_nor_budget(execute, status, raised) -> None:
    directory = EndpointDirectory(["http://a", "http://b"])
    for _ in range(20):
        steps = execute(Call("/", b"", {}, 10.0, 1.0), directory, lambda: 1.0, float)
        next(steps)
        retry = steps.send(REFUSED)
        assert not isinstance(retry, Wait)

        with pytest.raises(raised):
            steps.send(Responded(status, WRONG_PASSWORDS, 60.0))

        assert retry.endpoint == directory.order()[0]
