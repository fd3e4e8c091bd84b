"""`kubectl fauna cluster lock-out` against a real member, and a tenant that resists it."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext
from typing import Any

import pytest
from click.testing import CliRunner

from fauna_plugin.client_commands import lock_out
from fauna_plugin.kubectl import Kubectl, Refused
from faunadb.cli import output
from faunadb.cli.connection import Connection
from faunadb.cli.schema.client import SchemaClient
from support.process.cluster import SECRET, MemberProcess, cluster

pytestmark = pytest.mark.process

PARENT = "namespace_web"
SHOP = f"{PARENT}/shop"
PATHS = (SHOP, f"{SHOP}/eu")
COLLECTION = "collection Note {}\n"
PROVIDER = 'access provider id { issuer "https://a.example"\njwks_uri "https://a.example/keys" }'
ACCESS = "Key.all().count() + Token.all().count() + AccessProvider.all().count()"
TENANTS = [
    {"database": PARENT, "state": "NotAllowed"},
    {"database": "namespace_blog", "state": "Active"},
]


class Site:
    """Two tenants. Each of their databases has a key, a token and an access provider."""

    def __init__(self, member: MemberProcess) -> None:
        self.member = member
        self.query("", "Database.all().forEach(.delete())")
        for path in (PARENT, *PATHS, "namespace_blog"):
            above, _, name = path.rpartition("/")
            self.query(above, f'Database.create({{ name: "{name}" }})')
            self.push(path, COLLECTION + PROVIDER, staged=False)
            self.query(path, 'Key.create({ role: "admin" })')
            self.query(path, "Token.create({ document: Note.create({}) })")

    def query(self, path: str, fql: str) -> Any:
        secret = f"{SECRET}:{path}:@unlimited" if path else SECRET
        return self.member.query(fql, headers={"authorization": f"Bearer {secret}"}).data

    def schema(self, path: str) -> SchemaClient:
        return SchemaClient(
            Connection(self.member.address.endpoint, f"{SECRET}:{path}:@unlimited"), patience_s=0
        )

    def push(self, path: str, text: str, *, staged: bool) -> None:
        with closing(self.schema(path)) as schema:
            schema.update({"main.fsl": text}, schema.staged().version, staged=staged)

    def limit(self, name: str) -> None:
        for path in PATHS:
            above, _, child = path.rpartition("/")
            self.query(above, f'Database.byName("{child}")!.update({{ limits: {{ {name}: 1 }} }})')

    def access(self, path: str) -> int:
        """Count the keys, the tokens and the access providers, which must not be staged."""
        with closing(self.schema(path)) as schema:
            assert "none" == schema.staged().status
        return int(self.query(path, ACCESS))


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1) as members:
        yield members.leader()


@pytest.fixture
def site(member: MemberProcess, monkeypatch: pytest.MonkeyPatch) -> Site:
    root = Connection(member.address.endpoint, SECRET)
    monkeypatch.setattr(Kubectl, "get", lambda *_: {"status": {"tenants": TENANTS}})
    monkeypatch.setattr(lock_out, "connect", lambda *given: nullcontext(root.in_database(given[2])))
    return Site(member)


def run(database: str = PARENT) -> Any:
    kubectl = Kubectl("kubectl", "", "")
    arguments = ["orders", database, "--output=json"]
    result = CliRunner().invoke(lock_out.lock_out, arguments, obj=kubectl, catch_exceptions=False)
    assert 0 == result.exit_code, result.output
    return json.loads(result.stdout)


MANY_KEYS = f'Set.sequence(0, {lock_out.BATCH_SIZE}).forEach(n => Key.create({{ role: "admin" }}))'
RESISTANCE: dict[str, Callable[[Site], object]] = {
    "timeout": lambda site: site.limit("query_timeout_ms"),
    "rate": lambda site: site.limit("requests_per_second"),
    "quota": lambda site: site.limit("storage_bytes"),
    "staged schema": lambda site: site.push(
        SHOP, f"{COLLECTION}role r {{}}\n{PROVIDER}", staged=True
    ),
    "staged deletion of the provider": lambda site: site.push(SHOP, COLLECTION, staged=True),
    "many keys": lambda site: site.query(SHOP, MANY_KEYS),
}


@pytest.mark.parametrize("case", RESISTANCE)
def test_all_access_of_the_tenant_is_removed_and_nothing_else(site: Site, case: str) -> None:
    RESISTANCE[case](site)

    deleted = run()["deleted"]

    assert [PARENT, *PATHS] == list(deleted)
    assert 3 == deleted[PARENT]
    assert [0, 0] == [site.access(path) for path in PATHS]
    assert [1, 1] == [site.query(path, "Note.all().count()") for path in PATHS]
    assert 3 == site.access("namespace_blog")


def test_command_fails_while_the_tenant_hides_its_provider_before_each_query(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first query finds nothing to delete, and follows a report that nothing is staged."""
    query = lock_out._query
    site.query(PARENT, "Key.all().concat(Token.all()).forEach(.delete())")

    def hide_and_query(*arguments: Any, **values: Any) -> Any:
        site.push(PARENT, COLLECTION, staged=True)
        return query(*arguments, **values)

    monkeypatch.setattr(lock_out, "_query", hide_and_query)
    monkeypatch.setattr(lock_out, "ATTEMPTS_MAX", 3)

    with pytest.raises(Refused, match=f"still has access to {PARENT}"):
        run()


def test_command_shows_progress_until_a_rate_limit_stops_a_tenant_that_creates_keys(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The tenant adds a full batch before each query, and the administrator follows the advice."""
    query = lock_out._query
    tenant = {"authorization": f"Bearer {SECRET}:{SHOP}:admin"}
    progress: list[str] = []
    patience_batches = 10

    def create_keys_and_query(*arguments: Any, **values: Any) -> Any:
        site.member.query(MANY_KEYS, headers=tenant)
        return query(*arguments, **values)

    def follow_advice(line: str, *, err: bool = False, nl: bool = True) -> None:
        if err:
            progress.append(line)
            if len(progress) == patience_batches:
                site.limit("requests_per_second")

    monkeypatch.setattr(lock_out, "_query", create_keys_and_query)
    monkeypatch.setattr(lock_out.click, "echo", follow_advice)
    monkeypatch.setattr(output, "LOG_INTERVAL_S", 0)
    connection = Connection(site.member.address.endpoint, f"{SECRET}:@unlimited")

    deleted = lock_out._lock_out(connection.in_database((PARENT, "shop")))

    assert deleted[SHOP] >= patience_batches * lock_out.BATCH_SIZE
    assert progress[0].startswith(f"{SHOP}: deleted {lock_out.BATCH_SIZE} so far; see --help")
    assert "limits.requests_per_second" in str(lock_out.lock_out.help)


def refuse_batches(monkeypatch: pytest.MonkeyPatch, size_max: int) -> None:
    """Make the member refuse larger batches, as it does if they exceed the memory of a worker."""
    guard = f'if (size > {size_max}) abort("too large")'
    monkeypatch.setattr(lock_out, "DELETE_ACCESS", guard + lock_out.DELETE_ACCESS)


@pytest.mark.parametrize("size_max", [1, 10])
def test_command_deletes_smaller_batches_if_the_member_refuses_large_ones(
    site: Site, monkeypatch: pytest.MonkeyPatch, size_max: int
) -> None:
    site.query(SHOP, MANY_KEYS)
    refuse_batches(monkeypatch, size_max)

    assert 3 + lock_out.BATCH_SIZE == run()["deleted"][SHOP]
    assert [0, 0] == [site.access(path) for path in PATHS]


def test_command_names_the_database_in_which_every_batch_is_refused(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    refuse_batches(monkeypatch, size_max=0)

    with pytest.raises(Refused, match=f"still has access to {PARENT} .*aborted"):
        run()


def test_command_reaches_the_children_after_the_first_page(site: Site) -> None:
    count = lock_out.BATCH_SIZE + 1
    site.query(
        SHOP, f'Set.sequence(0, {count}).forEach(n => Database.create({{ name: "d#{{n}}" }}))'
    )

    assert 1 + len(PATHS) + count == len(run()["deleted"])


def test_command_refuses_every_database_but_that_of_a_former_tenant(site: Site) -> None:
    for database in ("", "/", SHOP, "namespace_blog"):
        with pytest.raises(Refused, match=r"status\.tenants"):
            run(database)
    assert 3 == site.access("namespace_blog")
