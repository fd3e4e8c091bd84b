"""The requests that the corpus records together with their answers.

A question is a JSON object with a `query`, or with the body of a `feed` request. It may have a
`secret`. Its answer leaves out whatever a later version may change, such as messages and costs.
"""

import json
from functools import partial
from typing import Any

import httpx

from support.process.cluster import SECRET, TIMEOUT_S, MemberProcess, wait_until

Question = dict[str, Any]
# A root secret file with a generation, which the member records in its directory.
ROOT_SECRETS = json.dumps({"generation": 1, "secrets": [{"secret": SECRET}]})
_IS_BUILT = 'Collection.all().every(c => Object.values(c.indexes).every(.status != "building"))'


def question_of(item: str | Question) -> Question:
    """Convert a statement or a query of `dataset.yaml`."""
    return {"query": item} if isinstance(item, str) else item


class Session:
    """A connection to the client API of a member."""

    def __init__(self, member: MemberProcess) -> None:
        self._client = httpx.Client(
            base_url=member.address.endpoint, timeout=TIMEOUT_S, trust_env=False, verify=False
        )

    def close(self) -> None:
        self._client.close()

    def post(self, path: str, body: Any, secret: str = "ROOT") -> Any:
        """Return the body of the response. ROOT in `secret` stands for the root secret."""
        headers = {
            "authorization": f"Bearer {SECRET + secret[4:] if secret[:4] == 'ROOT' else secret}",
            "x-format": "tagged",
            "x-typecheck": "false",
            "x-explain": "true",
            "x-query-timeout-ms": str(int(TIMEOUT_S * 1000)),
        }
        return self._client.post(path, json=body, headers=headers).json()

    def staged_text(self, secret: str) -> str:
        """Return the contents of the staged schema files."""
        path = "/schema/1/files?details=true&staged=true"
        response = self._client.get(path, headers={"authorization": f"Bearer {secret}"})
        return "".join(response.json()["contents"].values())

    def run(self, item: str | Question) -> Any:
        """Return the result of a query that must succeed."""
        answer = self.answer(question_of(item))
        assert "data" in answer, f"{item}: {answer}"
        return answer["data"]

    def answer(self, question: Question) -> dict[str, Any]:
        """Ask a question. With `totals`, the answer includes whether aggregates supplied it."""
        secret = question.get("secret", "ROOT")
        if "feed" in question:
            body = self.post("/feed/1", question["feed"], secret)
        else:
            body = self.post("/query/1", {"query": question["query"]}, secret)
        if error := body.get("error"):
            return {"error": error["code"], "abort": error.get("abort")}
        if "feed" in question:
            names = ("type", "data", "txn_ts", "cursor")
            return {"events": [{name: each[name] for name in names} for each in body["events"]]}
        if question.get("totals"):
            operations = {each["operation"] for each in body["stats"].get("plans", ())}
            return {"data": body["data"], "is_from_totals": operations == {"aggregates"}}
        return {"data": body["data"]}

    def wait_for_builds(self, questions: list[Question]) -> None:
        """Wait until the indexes and the aggregates that `questions` need are built."""
        wait_until(lambda: self.run(_IS_BUILT), "the indexes are built")
        for each in questions:
            wait_until(partial(self._is_ready, each), f"{each} is ready")

    def _is_ready(self, question: Question) -> bool:
        if question.get("totals"):
            return bool(self.answer(question).get("is_from_totals"))
        return not question.get("is_awaited") or self.run(question) is True
