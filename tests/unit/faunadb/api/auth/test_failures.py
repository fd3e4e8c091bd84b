"""Tests of the counting and throttling of failed authentication, in virtual time."""

import asyncio
from typing import Any

import pytest

from faunadb.api.auth import failures as failures_module
from faunadb.api.auth.failures import REPORTED_MAX, FailedAuthentications
from faunadb.errors import OutcomeUnknown
from faunadb.model.codec import PasswordCheck, QueryResponse
from support.node.cluster import Cluster, query

PROXY = "10.0.0.1"


class Failures(FailedAuthentications):
    def __init__(self) -> None:
        self.time_s = 0.0
        self.entries: list[tuple[str, dict[str, object]]] = []
        super().__init__(lambda *entry: self.entries.append(entry), lambda: self.time_s)

    def login(self, credential: int = 1, *, matched: bool, database: str = "/") -> float:
        return self.password_delay_s(checked(PasswordCheck(database, credential, matched)), PROXY)


def checked(check: PasswordCheck, data: bytes = b"") -> QueryResponse:
    return QueryResponse(200, data, "", 0, 0, password_checks=(check,))


def test_delay_of_invalid_secrets_grows_for_their_address_and_ends() -> None:
    failures = Failures()

    delays = [failures.secret_delay_s(PROXY) for _ in range(2000)]

    assert delays == sorted(delays)
    assert (0, 0.5) == (delays[19], delays[-1])
    assert 0 == failures.secret_delay_s("10.0.0.2")
    failures.time_s += 600
    assert 0 == failures.secret_delay_s(PROXY)


def test_guessing_is_slowed_but_locks_no_user_out() -> None:
    failures = Failures()

    delays = [failures.login(matched=False) for _ in range(1000)]

    assert ([0] * 5, 8) == (delays[:5], delays[-1])
    assert 1 == failures.login(matched=True)
    assert 0 == failures.login(2, matched=True)
    assert 0 == failures.login(matched=True, database="/other")
    failures.time_s += 20 * 60
    assert 0 == failures.login(matched=True)


def test_delay_does_not_reveal_the_result_early() -> None:
    failures = Failures()
    for _ in range(30):
        correct_s, wrong_s = failures.login(matched=True), failures.login(matched=False)
        assert correct_s == wrong_s
        failures.time_s += wrong_s + 0.01
    assert 1 == wrong_s


def test_reports_are_bounded_and_count_every_failure() -> None:
    failures = Failures()
    failures.login(7, matched=False)
    failures.report_if_due()
    for number in range(1000):
        failures.secret_delay_s(f"2001:db8::{number:x}")
        failures.report_if_due()
    fields = {"source": PROXY, "database": "/", "credential": "7", "count": 1}
    assert [("password.reject", fields)] == failures.entries

    failures.time_s += 10
    failures.report_if_due()

    counts: list[Any] = [fields["count"] for _, fields in failures.entries[1:]]
    assert (REPORTED_MAX + 1, 1000) == (len(counts), sum(counts))
    assert {"secret": 1000, "password": 1} == failures.totals


def test_delayed_responses_are_bounded_in_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failures_module, "PASSWORD_DELAY_S_MAX", 0.001)
    failures, large = Failures(), bytes(10 << 20)
    for _ in range(6):
        failures.login(matched=False)

    async def send(*bodies: bytes) -> int:
        replies: asyncio.Queue[object] = asyncio.Queue()
        for body in bodies:
            failures.throttle(checked(PasswordCheck("/", 1, True), body), "", replies.put_nowait)
        assert replies.empty()
        return sum([isinstance(await replies.get(), OutcomeUnknown) for _ in bodies])

    assert 1 == asyncio.run(send(large, large, b"1"))
    assert 0 == asyncio.run(send(large))


@pytest.mark.parametrize(
    "text", ["C.login('x')", "C.verify('x')", "C.verify('x'); C.verify('x'); abort(0)"]
)
def test_wrong_password_reaches_the_member_of_its_client(text: str) -> None:
    leader = Cluster(3).elect()
    leader.data("Collection.create({ name: 'User' })")
    leader.data("Credential.create({ id: 7, document: User.create({}) })")
    follower = leader.cluster.others(leader)[0]

    outcomes: Any = follower.submit(query(text.replace("C.", "Credential.byId(7)!.")))
    leader.cluster.pump()
    (leader if leader.workers.jobs else follower).workers.evaluate()()
    leader.cluster.pump()
    later: Any = follower.execute("1")

    assert (PasswordCheck("/", 7, False),) == outcomes[0].password_checks
    assert () == later.password_checks
