"""An issue tracker, whose users send their own tokens and see only the data of their two teams.

Each unit of scale is a company with its own teams and users. A team keeps only its newest issues,
so the amount of live data is constant.
"""

import asyncio
import secrets
from functools import partial
from random import Random
from typing import Any, ClassVar

from faunadb.cli.workload.application import Application, Between
from faunadb.cli.workload.client import Client, QueryFailed

TEAMS, USERS = 10, 20  # in a company
ISSUES = 50  # in a team, as in checks.fql
PAGE_SIZE = 10
SUBSCRIBERS = (0, 3, 6)  # the users who keep their dashboard open
LIVE_POLLS, LIVE_POLL_S = 150, 0.2  # the wait for the last result of a live query
SUBJECTS = ("printer", "invoice", "login", "export", "search", "calendar", "upload")
SYMPTOMS = ("fails", "is slow", "hangs on Mondays", "shows the wrong date", "needs a manual")
TITLES = [f"The {subject} {symptom}" for subject in SUBJECTS for symptom in SYMPTOMS]


def teams_of(user: int) -> list[int]:
    """Return the numbers of a user's teams, in ascending order."""
    return sorted(user // USERS * TEAMS + (user + offset) % TEAMS for offset in (0, 1))


def email_of(user: int) -> str:
    return f"user{user}@example.com"


class Teams(Application):
    name = "teams"
    weights: ClassVar = {
        "log_in": 1,
        "profile": 20,
        "my_issues": 15,
        "browse": 12,
        "search": 12,
        "report": 8,
        "open_issue": 10,
        "vote": 20,
        "trespass": 2,
    }

    def __init__(self, client: Client, scale: int, random: Random) -> None:
        super().__init__(client, scale, random)
        self.subscribers = [partial(self._watch, user) for user in SUBSCRIBERS]
        self._password = secrets.token_urlsafe()
        self._visitor_key = ""
        self._tokens: list[str] = []  # by user
        self._dashboards: dict[int, Any] = {}  # the latest live result, by user

    async def load(self) -> None:
        self._visitor_key = await self._new_secret("loadVisitorKey", None)
        for user in range(USERS * self.scale):
            account = {"email": email_of(user), "password": self._password, "teams": teams_of(user)}
            self._tokens.append(await self._new_secret("loadUser", None, **account))
        for team in range(TEAMS * self.scale):
            await self.call("loadIssues", t=team, titles=self.random.choices(TITLES, k=ISSUES))

    async def log_in(self) -> None:
        email = email_of(self._session()[0])
        token = await self._new_secret(
            "signIn", self._visitor_key, email=email, password=self._password
        )
        self.expect("identity", "a new token", email, await self.call("whoAmI", token))

    async def profile(self) -> None:
        user, token, _ = self._session()
        found = await self.call("profile", token, email=email_of(user))
        self.expect("visibility", email_of(user), teams_of(user), sorted(found["teams"]))

    async def my_issues(self) -> None:
        user, token, _ = self._session()
        self._expect_visible(user, await self.call("myIssues", token))

    async def browse(self) -> None:
        _, token, team = self._session()
        first = await self.call("browse", token, t=team, size=PAGE_SIZE)
        second = await self.next_page(first, token) or {"data": []}
        numbers = [issue["number"] for issue in first["data"] + second["data"]]
        newest = max(numbers, default=0)
        self.expect("pages", f"team {team}", [newest - n for n in range(2 * PAGE_SIZE)], numbers)

    async def search(self) -> None:
        (user, token, _), word = self._session(), self.random.choice(SUBJECTS)
        issues = await self.call("search", token, text=word)
        self._expect_visible(user, issues)
        self.expect("matches", word, [], [each for each in issues if word not in each["title"]])

    async def report(self) -> None:
        _, token, team = self._session()
        groups = await self.call("report", token, t=team)
        self.expect("reports", f"team {team}", ISSUES, sum(each["count"] for each in groups))

    async def open_issue(self) -> None:
        _, token, team = self._session()
        with self.adding(opened=1):
            await self.call("openIssue", token, t=team, title=self.random.choice(TITLES))

    async def vote(self) -> None:
        _, token, team = self._session()
        with self.adding(votes=1):
            await self.call("vote", token, t=team, age=self.random.randrange(ISSUES))

    async def trespass(self) -> None:
        """Try to add an issue to another team. The transaction succeeds if that is denied."""
        user, token, team = self._session()
        other = await self.call("teamId", t=(team + TEAMS // 2) % TEAMS)
        try:
            outcome = await self.call("trespass", token, id=other)
        except QueryFailed as error:
            if error.code != "permission_denied":
                raise
            outcome = "a denial"
        self.expect("permissions", email_of(user), "a denial", outcome)

    async def check_run(self) -> None:
        await super().check_run()
        for user, token in enumerate(self._tokens):
            expected = [{"key": team, "count": ISSUES} for team in teams_of(user)]
            self.expect("visibility", email_of(user), expected, await self.call("visible", token))
        for user in SUBSCRIBERS:
            for _ in range(LIVE_POLLS):
                current = await self.call("dashboard", self._tokens[user])
                if current == self._dashboards.get(user):
                    break
                await asyncio.sleep(LIVE_POLL_S)
            self.expect("liveResults", email_of(user), current, self._dashboards.get(user))

    async def _watch(self, user: int) -> None:
        def on_result(teams: list[dict[str, Any]]) -> None:
            email = email_of(user)
            self.expect("visibility", email, teams_of(user), [each["team"] for each in teams])
            for old, new in zip(self._dashboards.get(user, teams), teams, strict=False):
                self.expect("liveOrder", email, Between(old["votes"]), new["votes"])
                self.expect("liveSnapshots", email, new["opened"] - 1, new["newest"])
            self._dashboards[user] = teams

        await self.client.subscribe(self.queries["dashboard"], self._tokens[user], on_result)

    async def _new_secret(self, query: str, secret: str | None, **arguments: Any) -> Any:
        """Run a query that returns a secret, and again if a failover has lost the response."""
        while True:
            try:
                return await self.call(query, secret, **arguments)
            except QueryFailed as error:
                if error.code != "response_not_stored":
                    raise

    def _session(self) -> tuple[int, str, int]:
        """Return a random user, that user's token, and one of the user's teams."""
        user = self.random.randrange(len(self._tokens))
        return user, self._tokens[user], self.random.choice(teams_of(user))

    def _expect_visible(self, user: int, issues: list[dict[str, Any]]) -> None:
        teams = teams_of(user)
        foreign = [issue for issue in issues if issue["team"] not in teams]
        self.expect("visibility", email_of(user), [], foreign)
