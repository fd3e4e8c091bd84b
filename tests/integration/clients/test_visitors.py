"""Visitors of a backend, whose delayed responses must not hold up the other users of its client.

Each client has one connection. The user's request starts after those of the visitors, so it can end
before most of them only if it does not wait for their delays.
"""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from fauna_client import AsyncClient, Client, FaunaError
from support.clients.typescript import NODE, install_package, run
from support.process.cluster import SECRET, TIMEOUT_S, cluster

pytestmark = pytest.mark.process
VISITORS = 6
HEAD_START_S = 0.02
LOGIN = 'Credential.byId(%d)!.login("%s"); "ok"'
SCRIPT = """
import { Client, Query } from "faunadb-client";
const [endpoints, secret, usesFetch, requests] = JSON.parse(process.env.SCENARIO);
const options = { endpoints, secret, connections: 1, queryTimeoutMs: 60000 };
const client = new Client({ ...options, ...(usesFetch && { fetch }) });
const ends = [];
await Promise.all(requests.map(async ([token, text]) => {
  ends.push(await client.withSecret(token).query(new Query([text], [])).catch((e) => e.name));
}));
client.close();
console.log(JSON.stringify(ends));
"""


@pytest.fixture(scope="module")
def member():
    with cluster(1) as members:
        assert members[1].query('Collection.create({ name: "User" })').data
        yield members[1]


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    install_package(folder)
    (folder / "backend.mjs").write_text(SCRIPT)
    return folder


async def python_backend(endpoint, requests, *, is_async):
    ends = []

    async def visit(start):
        try:
            ends.append(await start())
        except FaunaError as error:
            ends.append(type(error).__name__)

    options = {"secret": SECRET, "connections": 1, "query_timeout": TIMEOUT_S}
    with Client(endpoint, **options) as blocking, ThreadPoolExecutor(len(requests)) as threads:
        in_thread = partial(asyncio.get_running_loop().run_in_executor, threads)
        async with AsyncClient(endpoint, **options) as client, asyncio.TaskGroup() as group:
            for secret, text in requests:
                if is_async:
                    start = partial(client.with_secret(secret).query, text)
                else:
                    start = partial(in_thread, blocking.with_secret(secret).query, text)
                group.create_task(visit(start))
                await asyncio.sleep(HEAD_START_S)
    return ends


@pytest.fixture(params=["threads", "asyncio", "node", "fetch"])
def backend(request, member):
    """A function that sends (secret, query) pairs, and returns the outcomes in their order."""
    endpoint, kind = member.address.endpoint, request.param
    project = request.getfixturevalue("project") if kind in ("node", "fetch") else None

    def send(requests):
        if project is None:
            return asyncio.run(python_backend(endpoint, requests, is_async=kind == "asyncio"))
        scenario = json.dumps([endpoint, SECRET, kind == "fetch", requests])
        return json.loads(run(project, NODE, "backend.mjs", environment={"SCENARIO": scenario}))

    return send


def new_credential(member) -> int:
    text = 'Credential.create({ document: User.create({}), password: "right" }).id'
    return int(member.query(text).data)


def test_new_user_does_not_wait_for_guesses_of_the_root_secret(member, backend):
    token = member.query("Token.create({ document: User.create({}) }).secret").data
    with ThreadPoolExecutor(100) as threads:
        for _ in range(500):
            threads.submit(member.query, "1", headers={"authorization": "Bearer x"})

    ends = backend([*((f"x{n}", "1") for n in range(VISITORS)), (token, '"ok"')])

    assert VISITORS == ends.count("Unauthorized")
    assert ends.index("ok") < VISITORS - 1


def test_login_does_not_wait_for_wrong_passwords_with_the_same_key(member, backend):
    attacked, other = new_credential(member), new_credential(member)
    for _ in range(7):
        assert 400 == member.query(LOGIN % (attacked, "wrong")).status
    guesses = [(SECRET, LOGIN % (attacked, "wrong"))] * VISITORS

    ends = backend([*guesses, *((SECRET, LOGIN % (each, "right")) for each in (other, attacked))])

    assert (VISITORS, 2) == (ends.count("QueryError"), ends.count("ok"))
    assert "QueryError" == ends[-1]
