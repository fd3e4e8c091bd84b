"""Scenario tests of `spec.fencing`, with members that report what the test sets."""

import copy
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import pytest
from msgspec.structs import replace

from fauna_operator.clients.admin_api import Address
from fauna_operator.errors import Refused
from fauna_operator.model import Desired, MemberResponse
from fauna_operator.model.api.cluster.role import ClusterRole, RoleFencing
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import (
    FencingRecord,
    FencingReport,
    RecordHolder,
    StandbyRecord,
    UnreplicatedRange,
)
from fauna_operator.render.restrictions import Restrictions
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import new_environment
from support.k8s.fake_standby import StandbyEnvironment
from support.k8s.role_changes import (
    confirmed,
    new_standby,
    outcome,
    resource,
    settle,
    status,
    tick,
    tick_until,
)
from support.k8s.stores import store_ref

SITE = f"{NAMESPACE}/{NAME}"
HELD = FencingRecord("Held", RecordHolder(SITE))
HELD_ELSEWHERE = FencingRecord("Held", RecordHolder("west/orders"))


def fencing(bucket: str = "record", lease: str = "60s", keys: str = "keys") -> Manifest:
    storage = {"s3": {"bucket": bucket}, "encryption": {"secretName": keys}}
    return {"storeRef": store_ref(storage), **({"leaseDuration": lease} if lease else {})}


@dataclass
class FencingEnvironment(StandbyEnvironment):
    """Members that have a store if their pod names one. Only the bucket `record` is readable."""

    report: dict[str, Any] = field(default_factory=dict)  # replaces fields of every report
    is_record_lost: bool = False
    fencing_requests: list[Mapping[str, Any]] = field(default_factory=list)

    def arguments(self, member_id: int) -> list[str]:
        found: list[str] = self.objects["Pod", f"{NAME}-{member_id}"]["spec"]["containers"][0][
            "args"
        ]
        return [each for each in found if each.startswith("--fencing")]

    async def get_status(self, address: Address) -> MemberResponse:
        response, arguments = await super().get_status(address), self.arguments(address.member_id)
        is_required = bool(response.cluster_role and response.cluster_role.fencing)
        if not (arguments or is_required):
            return response
        is_usable = arguments[:1] == ["--fencing-store=s3://record"] and not self._has_bad_keys(
            address
        )
        access = "ok" if is_usable else "unreachable" if arguments else "not_configured"
        report = FencingReport(access, "cause", HELD, is_holder=True, is_required=is_required)
        return replace(response, fencing=replace(report, **self.report))

    def _has_bad_keys(self, address: Address) -> bool:
        return "wrong" in str(self.objects["Pod", f"{NAME}-{address.member_id}"]["spec"]["volumes"])

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        incarnation = self.current_incarnation()
        is_claim = path == "/cluster/promote" and not (body["prepare"] or body["force"])
        if is_claim and self.is_record_lost and incarnation in self.standbys:
            raise Refused("the record is unusable", code="promotion_pending")
        await super().post(address, path, body)
        body = {"prepare": False, "remove": False, "override_lease": False, **body}
        if path == "/cluster/fencing" and self._is_due(incarnation, body) and not body["prepare"]:
            self.fencing_requests.append(body)
            settings = RoleFencing("id", body["lease_s"], site=SITE)
            if body["override_lease"]:
                settings = replace(self._role(incarnation).fencing or settings, is_overridden=True)
            self._record(
                incarnation, "OverrideLease" if body["override_lease"] else "SetFencing", body
            )
            self.roles[incarnation] = replace(
                self.roles[incarnation], group="group", fencing=None if body["remove"] else settings
            )


def set_fencing(env: FencingEnvironment, value: Manifest | None) -> None:
    cluster = resource(env)
    cluster["spec"].pop("fencing", None)
    cluster["spec"] |= {} if value is None else {"fencing": value}
    cluster["metadata"]["generation"] += 1
    env._bump_version(cluster)


def ready(env: FencingEnvironment) -> tuple[str, str]:
    condition = find_condition(status(env), ConditionType.READY)
    return condition["reason"], condition["message"]


@pytest.fixture(scope="module")
def enabled() -> FencingEnvironment:
    """A running cluster to which `spec.fencing` was added. Tests must copy it."""
    env = FencingEnvironment(**vars(new_environment(replicas=1)))
    settle(env)
    assert "fencing" not in status(env)
    set_fencing(env, fencing())
    settle(env)
    return env


@pytest.fixture
def env(enabled: FencingEnvironment) -> FencingEnvironment:
    return copy.deepcopy(enabled)


def test_fencing_is_turned_on_once_when_every_member_has_the_store(env: FencingEnvironment) -> None:
    assert [60] == [each["lease_s"] for each in env.fencing_requests]
    assert {"required": True, "holder": SITE, "lease": "1m"} == status(env)["fencing"]
    assert "AllMembersReady" == ready(env)[0]
    assert [
        "--fencing-store=s3://record",
        "--fencing-key-dir=/etc/faunadb/backup-keys",
        f"--fencing-site={SITE}",
    ] == env.arguments(1)


def test_unusable_store_is_reported_and_not_turned_on() -> None:
    env = FencingEnvironment(**vars(new_environment(replicas=1, fencing=fencing("typo"))))
    settle(env)

    assert "FencingRecordUnusable" == ready(env)[0]
    assert ready(env)[1].startswith(f"{NAME}-1 cannot use the fencing record: cause. To check")
    assert [] == env.fencing_requests


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changed", "lease_s", "is_removed"),
    [
        (None, 0, True),
        (fencing("other"), 0, True),
        (fencing(lease=""), 0, False),
        (fencing(lease="2m"), 120, False),
    ],
)
def test_changed_spec_takes_effect_only_through_a_request(
    env: FencingEnvironment, changed: Manifest | None, lease_s: int, *, is_removed: bool
) -> None:
    arguments = env.arguments(1)
    set_fencing(env, changed)
    settle(env)
    assert ("SpecContradictsFencing", 1) == (ready(env)[0], len(env.fencing_requests))
    assert arguments == env.arguments(1)

    confirmed(env, "change", "SetFencing")
    settle(env)

    assert "Applied" == outcome(env, "change")
    assert [(lease_s, is_removed)] == [
        (r["lease_s"], r["remove"]) for r in env.fencing_requests[1:]
    ]
    assert (arguments != env.arguments(1)) == is_removed


def test_consent_does_not_cover_a_later_change_of_the_spec(env: FencingEnvironment) -> None:
    set_fencing(env, fencing(lease="2m"))
    confirmed(env, "change", "SetFencing")
    set_fencing(env, None)
    settle(env)

    assert ("ConsentInvalid", 1) == (outcome(env, "change"), len(env.fencing_requests))


@pytest.mark.slow
def test_rollout_stops_at_a_member_that_cannot_renew_the_lease() -> None:
    env = FencingEnvironment(**vars(new_environment(replicas=3, fencing=fencing())))
    settle(env)

    set_fencing(env, fencing(keys="wrong"))
    tick(env, 30)

    assert (1, "FencingRecordUnusable") == (status(env)["updatedReplicas"], ready(env)[0])


@pytest.mark.slow
def test_expired_lease_is_not_ready_and_is_overridden_with_consent(env: FencingEnvironment) -> None:
    env.report = {"access": "unreachable", "obstacle": "lease_expired", "record": None}
    settle(env)
    assert ("LeaseExpired", "ReadOnly") == (ready(env)[0], status(env)["phase"])
    assert "LeaseExpired" == find_condition(status(env), ConditionType.AVAILABLE, "False")["reason"]

    confirmed(env, "override", "OverrideLease")
    assert env.change_status("override")["consent"]["loss"]["items"]
    del env.report["obstacle"]
    settle(env)

    assert ("Applied", "FencingOverridden") == (outcome(env, "override"), ready(env)[0])
    assert status(env)["fencing"]["overridden"]


def test_fenced_cluster_reports_its_unreplicated_writes_as_the_loss_of_a_failover(
    env: FencingEnvironment,
) -> None:
    env.standbys[1] = StandbyRecord("", read_ts=9_000_000)
    env.roles[1] = replace(env.roles[1], is_primary=False, changed_us=env.roles[1].changed_us + 1)
    env.report = {"record": HELD_ELSEWHERE, "unreplicated": UnreplicatedRange(1_000_000, 2_000_000)}
    settle(env)
    writes = status(env)["fencing"]["unreplicatedWrites"]
    assert ("Fenced", ["after", "until"]) == (ready(env)[0], sorted(writes))

    confirmed(env, "back", "Failover", force=True)

    consent = env.change_status("back")["consent"]
    assert writes["after"] == consent["loss"]["after"]
    assert "stops west/orders" in consent["message"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_namesake", [True, False])
@pytest.mark.parametrize("lacks_writes", [True, False])
def test_fenced_cluster_is_advised_by_the_holder_and_by_its_unreplicated_writes(
    env: FencingEnvironment, *, is_namesake: bool, lacks_writes: bool
) -> None:
    """A primary that is rebuilt under its own name may have the only copy of the newest data."""
    record = HELD if is_namesake else HELD_ELSEWHERE
    env.standbys[1] = StandbyRecord("", read_ts=9_000_000)
    env.roles[1] = replace(env.roles[1], is_primary=False, changed_us=env.roles[1].changed_us + 1)
    env.report = {"record": record, "unreplicated": UnreplicatedRange(1, 2 if lacks_writes else 1)}
    settle(env)

    assert lacks_writes == ready(env)[1].partition(". To see")[0].endswith("and reseed")
    assert lacks_writes != ("reseed if the replay then reports Diverged" in ready(env)[1])
    assert is_namesake == ("--force" in ready(env)[1])


@pytest.mark.slow
@pytest.mark.parametrize("is_enrolled", [True, False])
def test_failover_promises_to_stop_only_a_source_that_obeys_the_record(
    *, is_enrolled: bool
) -> None:
    env = FencingEnvironment(**vars(new_standby(fencing=fencing())))
    env.report = {"is_required": is_enrolled}
    settle(env)

    confirmed(env, "r", "Failover")

    assert is_enrolled != ("Nothing stops" in env.change_status("r")["consent"]["message"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("record", "expected"),
    [(HELD, "has no lease"), (replace(HELD, lease_s=20), "its lease of 20 s"), (None, "unknown")],
)
def test_consent_to_a_failover_states_whether_the_source_has_a_lease(
    record: FencingRecord | None, expected: str
) -> None:
    env = FencingEnvironment(**vars(new_standby(fencing=fencing())))
    env.report = {"is_required": True, "record": record}
    settle(env)

    confirmed(env, "r", "Failover")

    assert expected in env.change_status("r")["consent"]["message"]


@pytest.mark.slow
def test_forced_failover_supersedes_one_that_a_lost_record_blocks() -> None:
    env = FencingEnvironment(**vars(new_standby(fencing=fencing())))
    settle(env)
    env.is_record_lost = True
    confirmed(env, "first", "Failover")
    tick_until(env, "first", "Committing")
    tick(env, 3)

    confirmed(env, "forced", "Failover", force=True)
    settle(env)

    assert ("Superseded", "Applied") == (outcome(env, "first"), outcome(env, "forced"))


def test_restore_keeps_the_fencing_settings(env: FencingEnvironment) -> None:
    role = env.roles[1]
    env.roles[1] = ClusterRole()
    settle(env)

    assert (role, 1) == (env.roles[1], len(env.fencing_requests))


@pytest.mark.slow
@pytest.mark.parametrize(("site", "is_kept"), [(SITE, True), (f"{SITE}2", False), (None, False)])
def test_copy_stays_in_the_group_only_under_the_name_in_the_record(
    site: str | None, *, is_kept: bool
) -> None:
    env = FencingEnvironment(**vars(new_environment(replicas=1)))
    while not resource(env).get("status", {}).get("clusterID"):
        tick(env, 1)
    status(env)["backupSubpath"] = "copy-0123abcd"
    settings = RoleFencing("id", site=site) if site else None
    env.roles[1] = ClusterRole("copied", changed_us=5, group="group", fencing=settings)
    settle(env)

    assert is_kept == bool(env.roles[1].group) == bool(env.roles[1].fencing)


def test_policy_restricts_the_store_of_the_record(env: FencingEnvironment) -> None:
    restrictions = Restrictions(endpoints=("s3://backups",))
    spec = Desired.from_resource(resource(env)).spec

    assert "s3://record" in restrictions.spec_error(spec, bootstrapped=True)
    assert "s3://record" in restrictions.pod_error(env.objects["Pod", f"{NAME}-1"]["spec"])


def test_status_shows_the_keys_and_warns_of_an_unproved_one(env: FencingEnvironment) -> None:
    env.report = {"key_ids": ("a", "b"), "warning": "the key is wrong"}
    settle(env)

    condition = find_condition(status(env), ConditionType.CREDENTIALS_READY, "False")
    assert "FencingCredentialsUnproved" == condition["reason"]
    assert ["a", "b"] == list(status(env)["fencing"]["keys"])
    assert "AllMembersReady" == ready(env)[0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("credentials", "keys", "reason"),
    [
        ("s3", "own", "BackupSecretShared"),
        ("own", "keys", "BackupSecretShared"),
        ("", "own", "Current"),
    ],
)
def test_secret_that_is_shared_with_the_backups_is_reported_and_stops_nothing(
    env: FencingEnvironment, credentials: str, keys: str, reason: str
) -> None:
    def store(bucket: str, credentials: str, keys: str) -> Manifest:
        s3 = {"bucket": bucket, "credentials": {"secretName": credentials}}
        return {"storeRef": store_ref({"s3": s3, "encryption": {"secretName": keys}})}

    resource(env)["spec"]["backup"] = store("backups", "s3", "keys")
    set_fencing(env, fencing() | store("record", credentials, keys))
    settle(env)

    assert reason == find_condition(status(env), ConditionType.CREDENTIALS_READY)["reason"]
    assert "AllMembersReady" == ready(env)[0]
