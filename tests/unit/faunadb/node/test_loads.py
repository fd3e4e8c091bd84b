"""Loads of a database into in-memory members (safety rules 48 to 50)."""

import json
from itertools import islice
from typing import Any

import pytest
from msgspec.structs import replace

from faunadb.errors import QuotaExceeded, TooManyPending
from faunadb.fql.auth.access_providers import jwt_secret_claim
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.loads import Abandon, Begin, LoadRefused, Part, Publish, Status
from faunadb.model.schema import SystemCollection
from faunadb.node.requests import Caller, FeedRequest, Query, SchemaCall
from faunadb.store.catalog.usage import used_bytes
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.buffer import TRANSACTION_BYTES_MAX
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import SECONDS, run_workers, value
from support.node.loads import Site

HOUR_S = 3600
JWKS = "https://id/keys"
SCHEMA = f"""
Collection.create({{ name: "Note", history_days: 7,
  indexes: {{ byN: {{ terms: [{{ field: ".n" }}] }} }} }})
Role.create({{ name: "reader" }})
AccessProvider.create({{ name: "id", issuer: "id", jwks_uri: "{JWKS}", roles: "reader" }})
"""
CONTENTS = "[Note.all().toArray(), Note.byN(1).count(), Database.all().map(.name).toArray()]"
AUDIENCE = "AccessProvider.all().first()!.audience"


@pytest.fixture
def site() -> Site:
    return with_shop(Site())


def with_shop(site: Site) -> Site:
    """Add `team/shop` with a child, and a sibling whose number lies between theirs."""
    site.run("Database.create({ name: 'team' })")
    site.run("Database.create({ name: 'shop', data: { a: 1 }, protected: true })", "team")
    site.run("Database.create({ name: 'other' })", "team")
    site.run("Database.create({ name: 'eu', priority: 7 })", "team/shop")
    for path in ("team/shop", "team/other", "team/shop/eu"):
        site.run(SCHEMA, path)
        site.run("Set.sequence(0, 6).forEach(n => Note.create({ id: n, n: n % 2 }))", path)
    return site


def global_id(site: Site, name: str = "shop") -> Any:
    return site.run(f"Database.byName('{name}')!.global_id", "team")


def test_database_is_unreachable_until_it_is_published(site: Site) -> None:
    attempt = site.backup().to(site, "team/shop", "team/copy")

    for _ in attempt.steps():
        assert "unauthorized" == site.run("1", "team/copy")
        assert ["shop", "other"] == site.run("Database.all().map(.name).toArray()", "team")

    for path in ("", "/eu"):
        assert site.run(CONTENTS, f"team/shop{path}") == site.run(CONTENTS, f"team/copy{path}")
    settings = "Database.byName('copy') { data, protected, mode }"
    assert {"data": {"a": 1}, "protected": True, "mode": None} == site.run(settings, "team")
    assert 7 == site.run("Database.byName('eu')!.priority", "team/copy")


def test_restored_names_its_source_and_cannot_be_changed(site: Site) -> None:
    site.backup().to(site, "team/shop", "team/copy", operation="op", moved_at=5).run()
    record = site.send(Status("op"))

    site.run("Database.byName('copy')!.replace({ name: 'copy', restored: null })", "team")
    forged = site.run("Database.byName('copy')!.update({ restored: { source: 'x' } })", "team")

    assert "constraint_failure" == forged
    fields = """let restored = Database.byName('{}')!.restored!
        [restored.source, restored.ts.toMicros(), restored.moved_at?.toMicros()]"""
    assert [global_id(site), record.published_ts, 5] == site.run(fields.format("copy"), "team")
    child = site.run("Database.byName('eu')!.global_id", "team/shop")
    assert [child, record.published_ts, 5] == site.run(fields.format("eu"), "team/copy")


def test_attempt_continues_after_an_interruption_at_any_step(site: Site) -> None:
    backup = site.backup()
    steps_count = len(list(backup.to(site, "team/shop", "whole").steps()))

    for count in range(2, steps_count + 1):
        *_, last = islice(backup.to(site, "team/shop", f"c{count}").steps(), count)
        rest = list(backup.to(site, "team/shop", f"c{count}").steps())
        site.send(last)  # It arrives late.

        assert steps_count - count + 2 == len(rest)
        assert site.run(CONTENTS, "team/shop") == site.run(CONTENTS, f"c{count}")


def test_published_operation_never_publishes_again(site: Site) -> None:
    backup = site.backup()
    first = backup.to(site, "team/shop", "copy").run()
    site.run("Database.byName('copy')!.delete()")
    site.advance(2 * HOUR_S)

    assert first.global_id == site.send(Abandon("copy")).global_id
    assert first.global_id == backup.to(site, "team/shop", "copy").run().global_id
    assert "unauthorized" == site.run("1", "copy")
    assert "operation_conflict" == backup.to(site, "team/shop", "new", operation="copy").refusal()
    assert [] == site.stored_keys(first.numbers)


def test_repeated_part_is_stored_once(site: Site) -> None:
    part = site.backup().to(site, "team/shop", "copy").until(Part)
    outcomes = [site.submit(part), site.submit(part)]
    site.cluster.pump()
    for deliver in [site.leader.workers.evaluate() for _ in outcomes]:
        deliver()
    site.cluster.pump()
    run_workers(site.leader)

    assert part.pairs[-1][0] == site.send(part).cursor
    assert len(part.pairs) == site.leader.state.loaded_pairs_total


def test_part_with_an_invalid_key_is_refused(site: Site) -> None:
    attempt = site.backup().to(site, "team/shop", "copy")
    part = attempt.until(Part)
    first, last_ts = part.first, attempt.plan.origin.txn_ts
    old = keys.suffix(last_ts)
    valid = keys.document_prefix(first, 1024, 1) + old
    hidden = (0, SystemCollection.KEY, SystemCollection.TOKEN, SystemCollection.DATABASE)
    invalid = [
        [keys.document_prefix(first - 1, 1024, 1) + old],
        [keys.document_prefix(first + 2, 1024, 1) + old],
        [keys.schema_prefix(0) + old],
        [keys.document_prefix(first, 1024, 1) + keys.suffix(last_ts + 1)],
        [valid, valid],
        [valid + old],
        [valid[:-1]],
        [b"r" + valid[1:]],
        [keys.usage_key(first) + old],
        [keys.index_prefix(first, 40_000) + bytes(500) + old],
        *([keys.document_prefix(first, coll, 1) + old] for coll in hidden),
        *([keys.index_prefix(first, coll) + bytes(24) + old] for coll in hidden),
    ]

    def is_refused(part_keys: list[bytes]) -> bool:
        try:
            site.send(replace(part, pairs=tuple((key, b"\x00") for key in part_keys)))
        except LoadRefused as refused:
            return refused.reason == "invalid_load"
        return False

    assert [] == [each for each in invalid if not is_refused(each)]
    too_large = mvcc.encode_version({"a": bytes(TRANSACTION_BYTES_MAX)}, None)
    with pytest.raises(LoadRefused, match="the limit is"):
        site.send(replace(part, pairs=((valid, too_large),)))
    assert not is_refused([valid])


def test_incomplete_load_is_not_published(site: Site) -> None:
    backup = site.backup()
    publish = backup.to(site, "team/shop", "copy").until(Publish)
    site.send(Abandon("copy"))
    part = backup.to(site, "team/shop", "copy").until(Part)
    site.send(part)

    with pytest.raises(LoadRefused):
        site.send(publish)
    with pytest.raises(LoadRefused, match="the loaded data differs from the source"):
        site.send(replace(publish, first=part.first))


def test_load_waits_for_the_time_of_its_source(site: Site) -> None:
    target = Site()
    site.advance(60)
    site.run("Note.create({})", "team/shop")
    attempt = site.backup().to(target, "team/shop", "shop")

    assert "clock_behind" == attempt.refusal()
    target.advance(120)
    assert "" == attempt.refusal()


def test_load_is_accepted_at_the_lowest_feature_level(site: Site) -> None:
    cluster = Cluster(3, now_s=60)
    cluster.hosts[2].state.supported_feature_level = 1
    target = Site(cluster)
    attempt = site.backup().to(target, "team/shop", "shop")

    assert "" == attempt.refusal()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("change", "database", "target", "reason"),
    [
        ("", "team/other", {}, "target_exists"),
        ("", "team/other", {"replace": "wrong"}, "target_changed"),
        ("", "team/new", {"replace": "wrong"}, "target_changed"),
        ("", "team/shop", {"replace": "any", "keep_as": "other"}, "target_exists"),
        ("", "team/new", {"expected": {"team": {"data": {"uid": "a"}}}}, "target_changed"),
        ("", "team/new", {"expected": {"none": {}}}, "target_changed"),
        ("", "none/new", {}, "no_parent"),
        ("", "team/not valid", {}, "invalid_load"),
        ("", "new", {"settings": {"global_id": "x"}}, "invalid_load"),
        ("", "new", {"settings": {"limits": {"storage_bytes": 0}}}, "quota_exceeded"),
        ("", "new", {"settings": {"mode": "other"}}, "invalid_load"),
        ("", "new", {"keeps_audiences": True}, "audience_in_use"),
        ("mode: 'read_only'", "team/new", {}, "target_read_only"),
        ("limits: { databases: 4 }", "team/new", {}, "quota_exceeded"),
        ("limits: { storage_bytes: 3000 }", "team/new", {}, "quota_exceeded"),
    ],
)
def test_load_is_refused_before_it_writes(
    site: Site, change: str, database: str, target: dict[str, Any], reason: str
) -> None:
    site.run(f"Database.byName('team')!.update({{ {change} }})")
    plan = site.backup().to(site, "team/shop", database, **target).plan
    last_ts = site.leader.state.last_ts

    for is_dry_run in (True, False):
        with pytest.raises(LoadRefused) as refused:
            site.send(Begin(plan, is_dry_run))
        assert reason == refused.value.reason

    assert last_ts == site.leader.state.last_ts


def test_dry_run_writes_nothing(site: Site) -> None:
    plan = site.backup().to(site, "team/shop", "team/shop", replace=global_id(site)).plan
    last_ts = site.leader.state.last_ts

    outcome = site.send(Begin(plan, is_dry_run=True))

    assert f"shop_replaced_{global_id(site)}" == outcome.kept_as
    assert not outcome.is_published
    assert last_ts == site.leader.state.last_ts


def test_descendant_cannot_be_too_deep(site: Site) -> None:
    for depth in range(9):
        site.run("Database.create({ name: 'a' })", "/".join("a" * depth))
    backup = site.backup()

    assert "quota_exceeded" == backup.to(site, "team/shop", "a/" * 9 + "shop").refusal()
    assert "" == backup.to(site, "team/shop", "a/" * 8 + "shop").refusal()


def test_descendants_count_against_the_limit_of_the_loaded_database(site: Site) -> None:
    site.run("Database.create({ name: 'north' })", "team/shop/eu")
    backup = site.backup()

    refusals = [
        backup.to(site, "team/shop", "copy", settings={"limits": {"databases": limit}}).refusal()
        for limit in (1, 2)
    ]

    assert ["quota_exceeded", ""] == refusals


def test_parts_are_admitted_like_writes(site: Site) -> None:
    attempt = site.backup().to(site, "team/shop", "team/copy")
    site.available_bytes = attempt.plan.volume_bytes - 1
    assert "no_space" == attempt.refusal()
    site.available_bytes += 1
    part = attempt.until(Part)

    site.leader.snapshots.accepts_writes = False
    with pytest.raises(TooManyPending, match="nearly full"):
        site.send(part)
    site.leader.snapshots.accepts_writes = True
    with site.leader.kv.read() as reader:
        quota = used_bytes(reader, 1) + 600
    site.run(f"Database.byName('team')!.update({{ limits: {{ storage_bytes: {quota} }} }})")
    with pytest.raises(QuotaExceeded):
        site.send(part)
    site.leader.snapshots.accepts_writes = False
    assert site.send(Abandon("team/copy"))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ending", ["publication", "expiry", "abandonment", "another load"])
def test_history_removal_skips_a_load_until_it_has_ended(site: Site, ending: str) -> None:
    backup = site.backup()
    site.advance(HOUR_S)  # The loaded versions are now old enough to be removed.
    attempt = backup.to(site, "team/shop", "team/copy")
    publish = attempt.until(Publish)
    stored = site.stored_keys(attempt.load.numbers)

    site.advance(HOUR_S * 3 // 4)

    assert stored == site.stored_keys(attempt.load.numbers)
    if ending == "publication":
        site.send(publish)
        site.advance(2 * HOUR_S)
        assert site.run(CONTENTS, "team/shop/eu") == site.run(CONTENTS, "team/copy/eu")
        return
    if ending == "abandonment":
        site.send(Abandon("team/copy"))
    elif ending == "another load":
        backup.to(site, "team/shop", "team/copy", operation="later").run()
    site.advance(HOUR_S // 2 if ending == "expiry" else 120)
    assert [] == site.stored_keys(attempt.load.numbers)
    with pytest.raises(LoadRefused, match="abandoned or has expired"):
        site.send(publish)


def test_new_leader_evaluates_only_with_all_loaded_pairs() -> None:
    site = with_shop(Site(Cluster(3)))
    old = site.leader
    site.cluster.tick(SECONDS)
    for follower in site.cluster.others(old):
        follower.is_disk_behind = True  # It applies entries, but cannot store them.
    site.backup().to(site, "team/shop", "copy").run()
    site.cluster.isolate(old)
    site.cluster.tick(4 * SECONDS)

    assert [] == [host for host in site.cluster.leaders() if host is not old]
    for follower in site.cluster.others(old):
        follower.is_disk_behind = False
    site.cluster.elect(after=old)
    assert 7 == site.run("Note.create({}); Note.all().count()", "copy")


def test_follower_reads_a_published_database_only_with_all_loaded_pairs() -> None:
    site = with_shop(Site(Cluster(3)))
    follower = site.cluster.others(site.leader)[0]
    site.cluster.tick(SECONDS)
    follower.is_disk_behind = True
    site.backup().to(site, "team/shop", "copy").run()

    outcomes = follower.submit(query("Note.all().count()", caller=Caller(path=("copy",))))
    site.cluster.tick(10)
    assert [] == outcomes
    follower.is_disk_behind = False
    site.cluster.tick(SECONDS)

    assert [6] == list(map(value, outcomes))


@pytest.mark.slow
def test_index_builds_of_the_source_continue(site: Site) -> None:
    site.run("Set.sequence(10, 310).forEach(n => Note.create({ id: n, m: n }))", "team/shop/eu")
    site.leader.member.leadership.is_background_paused = True
    text = f"""role reader {{}}
    access provider id {{ issuer "id"\n jwks_uri "{JWKS}"\n role reader }}
    collection Note {{ history_days 7\n index byN {{ terms [.n] }}
      index byM {{ values [.m]; aggregates [sum(.m)] }}\n unique [.m] }}"""
    push = SchemaCall(SchemaRequest("update", (("main.fsl", text),), staged=True))
    assert 200 == site.outcome(Query(push, Caller(path=("team", "shop", "eu")))).http_status
    status = "[Note.definition.indexes.byM?.status, Note.definition.constraints[0].status]"
    staged = Query(SchemaCall(SchemaRequest("status")), Caller(path=("team", "shop", "eu")))
    assert b'"pending"' in site.outcome(staged).data
    site.backup().to(site, "team/shop", "copy").run()

    site.leader.member.leadership.is_background_paused = False
    site.cluster.tick(5 * SECONDS)
    site.outcome(Query(SchemaCall(SchemaRequest("commit")), Caller(path=("copy", "eu"))))

    assert ["complete", "active"] == site.run(status, "copy/eu")
    assert 306 == site.run("Note.byM().count()", "copy/eu")


def test_event_source_cannot_start_before_the_publication(site: Site) -> None:
    site.backup().to(site, "team/shop", "copy").run()
    published_ts = site.send(Status("copy")).published_ts
    token = site.run("Note.all().eventSource()", "copy/eu")
    site.run("Note.create({})", "copy/eu")

    def feed(ts: int) -> Any:
        return site.outcome(Query(FeedRequest(token, 16, (ts, 0)), Caller(path=("copy", "eu"))))

    assert "was restored at" in str(feed(published_ts - 1))
    assert 1 == len(json.loads(feed(published_ts).data)["events"])


def test_replaced_database_is_kept_and_accepts_no_secret(site: Site) -> None:
    secrets = [
        site.run("Key.create({ role: 'admin', database: 'shop' }).secret", "team"),
        site.run("Key.create({ role: 'admin' }).secret", "team/shop"),
        site.run("Key.create({ role: 'admin' }).secret", "team/shop/eu"),
        site.run("Token.create({ document: Note.byId(1) }).secret", "team/shop"),
    ]
    backup, before = site.backup(), site.run(CONTENTS, "team/shop")
    site.run("Note.create({ id: 9 })", "team/shop")
    site.run("Database.byName('shop')!.update({ data: { a: 2 } })", "team")
    in_flight = site.leader.submit(
        query("'a'.matches('(a*)*'); Note.create({})", caller=Caller(path=("team", "shop")))
    )
    site.cluster.pump()
    deliver = site.leader.workers.evaluate()
    assert [1] * 4 == [site.run("1", each) for each in secrets]

    backup.to(site, "team/shop", "team/shop", replace=global_id(site), keep_as="old").run()

    assert ["unauthorized"] * 4 == [site.run("1", each) for each in secrets]
    assert before == site.run(CONTENTS, "team/shop")
    assert [0, 0] == site.run("[Key.all().count(), Token.all().count()]", "team/shop")
    assert {"a": 2} == site.run("Database.byName('shop')!.data", "team")
    deliver()
    site.cluster.pump()
    run_workers(site.leader)
    assert in_flight
    assert 7 == site.run("Note.all().count()", "team/old")


def test_no_key_of_the_parent_opens_the_kept_database_after_it_returns(site: Site) -> None:
    create_key = "Key.create({ role: 'admin', database: 'shop' }).secret"
    old_key = site.run(create_key, "team")
    site.backup().to(site, "team/shop", "team/shop", replace=global_id(site), keep_as="old").run()
    new_key = site.run(create_key, "team")

    site.run("Database.byName('shop')!.update({ name: 'wrong', mode: 'disabled' })", "team")
    site.run("Database.byName('old')!.update({ name: 'shop', mode: null })", "team")

    assert ["unauthorized"] * 2 == [site.run("1", each) for each in (old_key, new_key)]
    assert 1 == site.run("1", site.run(create_key, "team"))


def test_publication_fails_if_the_target_has_changed(site: Site) -> None:
    attempt = site.backup().to(site, "team/shop", "team/other", replace=global_id(site, "other"))
    publish = attempt.until(Publish)
    outcomes = site.submit(publish)
    site.cluster.pump()
    deliver = site.leader.workers.evaluate()
    site.run("Database.byName('other')!.delete(); Database.create({ name: 'other' })", "team")

    deliver()
    site.cluster.pump()
    run_workers(site.leader)

    assert "target_changed" == json.loads(outcomes[0].data)["reason"]


def test_move_does_not_replace_a_database_that_was_reopened_during_the_load(site: Site) -> None:
    site.run("Database.byName('other')!.update({ mode: 'disabled' })", "team")
    target = {"replace": global_id(site, "other"), "moved_at": 5}
    publish = site.backup().to(site, "team/shop", "team/other", **target).until(Publish)

    site.run("Database.byName('other')!.update({ mode: null })", "team")

    with pytest.raises(LoadRefused, match="accepts writes"):
        site.send(publish)


def accepted_by(site: Site, audience: str) -> list[int]:
    """Return the numbers of the databases in which a JWT with this audience can run a query."""
    payload = json.dumps({"iss": "id", "aud": audience, "exp": 2**40}).encode()
    callers = {n: Caller("", claim=jwt_secret_claim(payload, JWKS, n)) for n in range(1, 16)}
    return [number for number, caller in callers.items() if site.run("1", caller) == 1]


def test_audience_belongs_to_one_database(site: Site) -> None:
    shop, eu = site.run(AUDIENCE, "team/shop"), site.run(AUDIENCE, "team/shop/eu")
    original = accepted_by(site, shop)
    backup = site.backup()

    def load(database: str, operation: str, **target: Any) -> int:
        return backup.to(site, "team/shop", database, operation=operation, **target).run().first

    copy = load("team/staging", "copy")
    staging = site.run(AUDIENCE, "team/staging/eu")
    assert original == accepted_by(site, shop)
    assert [copy + 1] == accepted_by(site, staging)

    refreshed = load("team/staging", "refresh", replace=global_id(site, "staging"))
    assert [refreshed + 1] == accepted_by(site, staging)
    assert staging == site.run(AUDIENCE, "team/staging/eu")

    first = load("team/shop", "undo", replace=global_id(site))
    second = load("team/shop", "undo again", replace=global_id(site), keep_as="first")
    assert ([second], [second + 1]) == (accepted_by(site, shop), accepted_by(site, eu))

    site.run("Database.byName('shop')!.delete()", "team")
    site.run("Database.byName('first')!.update({ name: 'shop', mode: null })", "team")
    assert [first] == accepted_by(site, shop)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("keeps_audiences", [None, False])
@pytest.mark.parametrize("source", ["team/shop", "team/other"])
@pytest.mark.parametrize("has_left", [True, False], ids=["to another cluster", "within it"])
def test_source_of_a_move_does_not_pass_on_its_audience(
    site: Site, source: str, *, has_left: bool, keeps_audiences: bool | None
) -> None:
    audience = site.run(AUDIENCE, "team/shop")
    mode = "disabled" if has_left else "read_only"
    site.run(f"Database.byName('shop')!.update({{ mode: '{mode}' }})", "team")
    backup = site.backup()
    if not has_left:
        backup.to(site, "team/shop", "store", keeps_audiences=True).run()
    before = accepted_by(site, audience)

    target = {"replace": global_id(site), "keeps_audiences": keeps_audiences}
    copy = backup.to(site, source, "team/shop", **target).run()

    assert copy.audience != audience
    assert before == accepted_by(site, audience)


def test_jwts_return_to_the_kept_database_when_its_replacement_is_disabled(site: Site) -> None:
    audience = site.run(AUDIENCE, "team/shop")
    original = accepted_by(site, audience)
    site.backup().to(site, "team/shop", "team/shop", replace=global_id(site), keep_as="old").run()

    site.run("Database.byName('shop')!.update({ name: 'wrong', mode: 'disabled' })", "team")
    site.run("Database.byName('old')!.update({ name: 'shop', mode: null })", "team")
    assert original == accepted_by(site, audience)

    team_id = site.run("Database.byName('team')!.global_id")
    team = site.backup().to(site, "team", "team", replace=team_id, keeps_audiences=True).run()
    assert [team.first + 1] == accepted_by(site, audience)


def test_resumed_attempt_does_not_begin_an_abandoned_load_again(site: Site) -> None:
    attempt = site.backup().to(site, "team/shop", "copy")
    attempt.until(Publish)
    site.send(Abandon("copy"))

    with pytest.raises(LoadRefused, match="abandoned or has expired"):
        site.send(Begin(attempt.plan, is_resumed=True))


def test_moved_database_accepts_the_jwts_of_its_source(site: Site) -> None:
    audience = site.run(AUDIENCE, "team/shop")
    target = with_shop(Site())  # Another database has the number in that audience.
    target.advance(60)
    backup = site.backup()
    target.run("Database.byName('team')!.update({ mode: 'read_only' })")

    moved = backup.to(target, "team/shop", "shop", keeps_audiences=True).run()

    assert audience == moved.audience
    assert [moved.first] == accepted_by(target, audience)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ending", ["commit", "abandon"])
@pytest.mark.parametrize("name", ["id", "other"], ids=["changed", "deleted and created"])
def test_staged_provider_shows_the_audience_of_the_copy(site: Site, name: str, ending: str) -> None:
    text = f'access provider {name} {{\n issuer "new"\n jwks_uri "{JWKS}"\n }}'
    push = SchemaRequest("update", (("main.fsl", text),), staged=True)
    assert 200 == site.outcome(Query(SchemaCall(push), Caller(path=("team", "other")))).http_status

    copy = site.backup().to(site, "team/other", "copy").run()

    assert copy.audience == site.run(AUDIENCE, "copy")
    end = Query(SchemaCall(SchemaRequest(ending)), Caller(path=("copy",)))
    assert 200 == site.outcome(end).http_status
    assert copy.audience == site.run(AUDIENCE, "copy")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ending", [None, "commit", "abandon"])
def test_deepest_definition_that_can_be_staged_is_loaded(site: Site, ending: str | None) -> None:
    """The stored version of a staged definition has one more level than the definition."""
    site.run("Database.create({ name: 'deep', typechecked: false }).name")

    def call(action: str, text: str = "", *, staged: bool = False) -> int:
        request = SchemaRequest(action, (("main.fsl", text),) if text else (), staged=staged)
        return int(site.outcome(Query(SchemaCall(request), Caller(path=("deep",)))).http_status)

    def stages(depth: int) -> bool:
        steps = f"add .b\n backfill .b = Array.sequence(0, {depth}).fold(1, (a, _) => [a])"
        text = f"collection A {{ a: Int?\n b: Any\n migrations {{ {steps} }} }}"
        return call("update", text, staged=True) == 200

    assert 200 == call("update", "collection A { a: Int? }")
    site.run("A.create({}).id", "deep")
    assert 240 < next(filter(stages, range(251, 0, -1))) < 251
    assert ending is None or 200 == call(ending)

    site.backup().to(site, "deep", "copy").run()

    assert 1 == site.run("A.all().count()", "copy")


@pytest.mark.slow
def test_largest_metadata_with_transaction_times_is_loaded(site: Site) -> None:
    times = "Array.sequence(0, 9_990).map(_ => TransactionTime())"
    data = f"{{ times: {times}, padding: ''.padEnd(230_000, 'a') }}"
    site.run("Database.create({ name: 'parent' }).name")
    site.run(f"Database.create({{ name: 'child', data: {data} }}).name", "parent")

    site.backup().to(site, "parent", "copy").run()

    assert 9_990 == site.run("Database.byName('child')!.data!.times.length", "copy")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ending", ["commit", "abandon"])
@pytest.mark.parametrize("admin", ["collection Admin {}", ""], ids=["index", "collection"])
def test_staged_index_does_not_take_the_id_of_an_empty_one_that_it_removes(
    site: Site, admin: str, ending: str
) -> None:
    index = "{ index byEmail { terms [.email] } }"
    site.run("Database.create({ name: 'mail' }).name")

    def call(action: str, text: str = "", *, staged: bool = False) -> None:
        request = SchemaRequest(action, (("main.fsl", text),) if text else (), staged=staged)
        assert 200 == site.outcome(Query(SchemaCall(request), Caller(path=("mail",)))).http_status

    call("update", f"collection Admin {index}\ncollection User {{}}")
    call("update", f"{admin}\ncollection User {index}", staged=True)
    site.run("[User.create({ email: 'eve' }).id, Admin.create({ email: 'boss' }).id]", "mail")
    counts = "['eve', 'boss'].map(email => {}.byEmail(email).count())"

    assert [0, 1] == site.run(counts.format("Admin"), "mail")
    site.backup().to(site, "mail", "copy").run()
    call(ending)
    remaining, expected = ("User", [1, 0]) if ending == "commit" else ("Admin", [0, 1])
    assert expected == site.run(counts.format(remaining), "mail")


@pytest.mark.slow
def test_largest_definition_with_transaction_times_is_loaded(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("faunadb.store.writes.document_writes.VERSION_BYTES_MAX", 40_000)
    data = "{ times: Array.sequence(0, 9_000).map(_ => TransactionTime()) }"
    site.run("Database.create({ name: 'parent' }).name")
    site.run(f"Role.create({{ name: 'large', data: {data} }}).name", "parent")

    site.backup().to(site, "parent", "copy").run()

    assert site.run("Role.byName('large').exists()", "copy")
