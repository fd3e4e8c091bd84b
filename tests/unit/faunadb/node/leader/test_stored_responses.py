"""Tests that the text of a query reaches neither the log nor the state through its response.

Backups and the log archive are copies of those two.
"""

import json
from typing import Any

import pytest

from faunadb.errors import ResponseNotStored
from faunadb.model.codec import QueryResponse, RequestId
from support.node.cluster import Cluster, Host, query
from support.node.helpers import request, statuses

WORD = "tangerine"
TEXT = f'"{WORD}"'
FAILURES = (
    f"Credential.create({{ document: A(1), password: {TEXT} }})",
    f"Credential.byDocument(A(1))!.login({TEXT})",
    f"let x = {TEXT} +",
    f"{WORD}",
    f"A.{WORD}()",
    f"abort({TEXT})",
    f"abort({{ {WORD}: 1 }})",
    f"Time({TEXT})",
    f"A.byId({TEXT})",
    f"{TEXT}.parseInt()! + []",
    f"{TEXT}.matches({TEXT} + '(')",
    f"Collection.byName({TEXT})!",
    f"Collection.create({{ name: 'B', {WORD}: 1 }})",
    f"Function.create({{ name: 'f', body: '{WORD} +' }})",
    f"A.create({{ id: 1, note: {TEXT} }})",
    f"A.create({{ refused: {TEXT} }})",
    f"let x: Int = {TEXT}; 1",
    f"Set.paginate({TEXT})",
    f"log({TEXT}); 1 / 0",
)
WITHOUT_WRITES = (TEXT, f"{{ {WORD}: 1 }}", f"log({TEXT})", f"dbg({TEXT})")
WITH_WRITES = (
    f"log({TEXT})",
    f"dbg({TEXT}); null",
    f"dbg(1) // {WORD}",
    f"A.all().count() // {WORD}",
    f"if (A.all().isEmpty()) {TEXT} else 1",
)


@pytest.fixture
def host() -> Host:
    leader = Cluster(1).elect()
    leader.data("""Collection.create({ name: "A",
        constraints: [{ check: { name: "c", body: "a => a.refused == null || abort(a)" } }] })""")
    leader.data("Credential.create({ document: A.create({ id: 1 }) }); null")
    return leader


def send(host: Host, text: str, request_id: RequestId, **options: Any) -> QueryResponse:
    outcomes = host.submit(query(text, request=request_id, **options))
    host.cluster.pump()
    while host.workers.jobs:
        host.workers.evaluate()()
        host.cluster.pump()
    assert isinstance(outcomes[0], QueryResponse), outcomes
    return outcomes[0]


@pytest.mark.slow
def test_query_text_is_not_stored(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    logged: list[object] = []
    submit = host.log.submit
    monkeypatch.setattr(host.log, "submit", lambda write: (logged.append(write), submit(write)))
    texts = [f"if (false) A.create({{}})\n{text}" for text in (*FAILURES, *WITHOUT_WRITES)]
    texts += [f"A.create({{}})\n{text}" for text in (*FAILURES, *WITH_WRITES)]

    for number, text in enumerate(texts):
        responses = [
            send(host, text, request(host, 2 * number + checked), attempt=2, hints=True,
                 typecheck=bool(checked))
            for checked in (0, 1)
        ]  # fmt: skip
        assert WORD in repr(responses), "the client still gets the complete response"
    host.cluster.tick(5)

    with host.kv.read() as reader:
        assert WORD not in repr(list(reader.scan(b"", None)))
    assert "compute_ops" in repr(logged), "the search sees stored responses"
    assert WORD not in repr(logged)


def test_retry_of_a_request_without_writes_is_evaluated_but_cannot_write(host: Host) -> None:
    text, request_id = "if (A(2).exists()) A.create({ id: 3 }) else abort('absent')", request(host)
    first = send(host, text, request_id, attempt=2)
    repeated = send(host, text, request_id, attempt=3)
    host.data("A.create({ id: 2 }); null")

    delayed = send(host, text, request_id, attempt=1)

    assert (first.data, first.summary) == (repeated.data, repeated.summary)
    assert [409] == statuses([delayed])
    assert "contended_transaction" == json.loads(delayed.data)["code"]
    assert not host.data("A(3).exists()")


@pytest.mark.parametrize(
    "result", ["Token.create({ document: a }).secret", f"'{'x' * 5000}'"], ids=["secret", "large"]
)
def test_only_its_own_leader_repeats_a_response_that_is_not_stored(result: str) -> None:
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data('Collection.create({ name: "A" }).name')
    text, request_id = f"let a = A.create({{}})\n{result}", request(leader)
    first = send(leader, text, request_id)

    repeated = send(cluster.others(leader)[0], text, request_id, attempt=2)
    cluster.isolate(leader)
    successor = cluster.elect(after=leader)

    assert (first.data, first.txn_ts) == (repeated.data, repeated.txn_ts)
    assert isinstance(successor.execute(text, request=request_id, attempt=2), ResponseNotStored)
    assert 1 == successor.data("A.all().count()")
    with leader.kv.read() as reader:
        assert json.loads(first.data) not in repr(list(reader.scan(b"", None)))
