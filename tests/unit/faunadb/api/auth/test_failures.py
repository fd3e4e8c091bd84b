"""Tests of the counting of failed authentication, in virtual time."""

from typing import Any

import pytest

from faunadb.api.auth.failures import REPORTED_MAX, FailedAuthentications
from faunadb.model.codec import PasswordCheck, QueryResponse
from support.node.cluster import Cluster, query

PROXY = "10.0.0.1"


class Failures(FailedAuthentications):
    def __init__(self) -> None:
        self.time_s = 0.0
        self.entries: list[tuple[str, dict[str, object]]] = []
        super().__init__(lambda *entry: self.entries.append(entry), lambda: self.time_s)


def test_reports_are_bounded_and_count_every_failure() -> None:
    failures = Failures()
    checks = PasswordCheck("/", 7, False), PasswordCheck("/", 8, True)
    failures.count_passwords(QueryResponse(200, b"", "", 0, 0, password_checks=checks), PROXY)
    failures.report_if_due()
    for number in range(1000):
        failures.count_secret(f"2001:db8::{number:x}")
        failures.report_if_due()
    fields = {"source": PROXY, "database": "/", "credential": "7", "count": 1}
    assert [("password.reject", fields)] == failures.entries

    failures.time_s += 10
    failures.report_if_due()

    counts: list[Any] = [fields["count"] for _, fields in failures.entries[1:]]
    assert (REPORTED_MAX + 1, 1000) == (len(counts), sum(counts))
    assert {"secret": 1000, "password": 1} == failures.totals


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
