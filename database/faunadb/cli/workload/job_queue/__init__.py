"""Jobs, expiring sessions, counters and a ranking, which rewrite a constant amount of live data."""

from collections import Counter
from random import Random
from typing import ClassVar

from faunadb.cli.workload.application import Application, Between
from faunadb.cli.workload.client import Client

QUEUES, COUNTERS, PLAYERS, SESSIONS = 4, 8, 1200, 500  # for each unit of scale
JOBS = 100  # in a queue
SESSION_S = 20


class Queue(Application):
    name = "queue"
    weights: ClassVar = {
        "work": 25,
        "renew_session": 15,
        "read_session": 20,
        "increment": 15,
        "score": 15,
        "ranking": 10,
    }

    def __init__(self, client: Client, scale: int, random: Random) -> None:
        super().__init__(client, scale, random)
        # The highest acknowledged value of each counter and score, and expiry time of each session.
        self._counts, self._scores = Counter[int](), Counter[int]()
        self._expiries_ms = Counter[int]()

    async def load(self) -> None:
        for queue in range(QUEUES * self.scale):
            await self.call("loadQueue", q=queue, jobs=JOBS, players=PLAYERS // QUEUES)

    async def work(self) -> None:
        job = await self.call("claimJob", q=self._pick(QUEUES))
        with self.adding(finished=1):
            await self.call("finishJob", **job)

    async def renew_session(self) -> None:
        key = self._pick(SESSIONS)
        expiry_ms = await self.call("renewSession", key=key, seconds=SESSION_S)
        self._expiries_ms[key] = max(self._expiries_ms[key], expiry_ms)

    async def read_session(self) -> None:
        key = self._pick(SESSIONS)
        promised_ms = self._expiries_ms[key]
        now_ms, expiry_ms = await self.call("readSession", key=key)
        if expiry_ms is not None or now_ms < promised_ms:
            self.expect("sessionExpiry", key, Between(max(now_ms, promised_ms)), expiry_ms)

    async def increment(self) -> None:
        key = self._pick(COUNTERS)
        before = self._counts[key]
        with self.adding(increments=1):
            value = await self.call("increment", key=key)
        self.expect("countersRise", key, Between(before + 1), value)
        self._counts[key] = max(self._counts[key], value)

    async def score(self) -> None:
        player = self._pick(PLAYERS)
        points = self.random.randint(1, 100)
        with self.adding(points=points):
            score = await self.call("score", number=player, points=points)
        self._scores[player] = max(self._scores[player], score)

    async def ranking(self) -> None:
        scores = [player["score"] for player in await self.call("ranking")]
        self.expect("rankingOrder", "the top ten", sorted(scores, reverse=True), scores)

    async def check_run(self) -> None:
        """Also read a sample of the scores from every member.

        Note: this long series of one small query exposes a resource that only a member's garbage
        collector releases. Under the mixed load, the collector runs often enough to hide that.
        """
        await super().check_run()
        for player in self.random.sample(range(PLAYERS * self.scale), PLAYERS):
            for _ in range(len(self.client.endpoints)):  # The client takes them in turn.
                found = await self.call("readScore", number=player)
                self.expect("scoresOnMembers", player, Between(self._scores[player]), found)

    def _pick(self, count: int) -> int:
        return self.random.randrange(count * self.scale)
