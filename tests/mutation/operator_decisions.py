"""Mutations of the operator's decisions that can destroy data or create a second history."""

from mutation.model import Mutation

CONTROLLERS = "../../operator/fauna_operator/controllers"
PLAN = f"{CONTROLLERS}/cluster/plan"
TESTS = "tests/unit/fauna_operator/controllers"
ROLE_TESTS = f"{TESTS}/role_change/test_role_changes.py"


def cluster_case(name: str) -> str:
    return f"{TESTS}/cluster/plan/test_cases.py::test_plan_matches_case[{name}]"


def backup_case(name: str) -> str:
    return f"{TESTS}/backup/test_cases.py::test_plan_matches_case[{name}]"


MUTATIONS = (
    # -- Deleting a volume
    Mutation(
        name="quarantined volume is deleted early",
        file=f"{PLAN}/resources.py",
        old="elif pvc.delete_after and view.now >= pvc.delete_after:",
        new="elif pvc.delete_after:",
        test=cluster_case("PVC is kept during its quarantine"),
    ),
    Mutation(
        name="volume without an end of its quarantine is deleted",
        file=f"{PLAN}/resources.py",
        old="elif pvc.delete_after and view.now >= pvc.delete_after:",
        new="elif view.now >= pvc.delete_after:",
        test=cluster_case("PVC whose quarantine has no end is kept"),
    ),
    Mutation(
        name="volume is retired during a membership change",
        file=f"{PLAN}/resources.py",
        old="    if configuration.pending:\n        return NOTHING\n",
        new="",
        test=cluster_case("no volume is retired while a membership change is pending"),
    ),
    Mutation(
        name="volume of a removed voter skips its quarantine",
        file=f"{PLAN}/resources.py",
        old="is_surplus = pvc.member_id in surplus_replicas(view.observed)",
        new="is_surplus = True",
        test=cluster_case("volume of the replaced member is quarantined"),
    ),
    Mutation(
        name="last pod of a terminating volume is deleted",
        file=f"{PLAN}/resources.py",
        old="if view.holds_deleted_pvc(pod) and _may_be_member(view, pod.member_id):",
        new="if False:",
        test=cluster_case("failed pod is kept while it holds a deleted PVC"),
    ),
    # -- Deleting a backup
    Mutation(
        name="retention deletes the newest verified backup",
        file=f"{CONTROLLERS}/schedule/retention.py",
        old="*newest.values(), *verified.values(),",
        new="*newest.values(),",
        test=f"{TESTS}/schedule/test_schedule.py::test_retention_keeps_protected_backups",
    ),
    Mutation(
        name="backup is deleted while a restore reads it",
        file=f"{CONTROLLERS}/backup/plan.py",
        old="    if view.observed.restores:\n",
        new="    if False:\n",
        test=backup_case("deletion - waits for a restore that reads the backup"),
    ),
    Mutation(
        name="expired backup is deleted although it is to be kept",
        file=f"{CONTROLLERS}/backup/plan.py",
        old="    if backup.spec.keep:\n        kept =",
        new="    if False:\n        kept =",
        test=backup_case("keep cancels an expiry"),
    ),
    # -- Removing a voter
    Mutation(
        name="voter is removed although the others lack a quorum",
        file=f"{PLAN}/membership.py",
        old="if not view.has_quorum_without(member_id, voters_after=len(voters) - 1):",
        new="if False:",
        test=cluster_case("5 to 3 - no voter is removed if the others would lack a quorum"),
    ),
    Mutation(
        name="healthy voter is removed before an unreachable one",
        file=f"{PLAN}/roster.py",
        old="            each in healthy,\n",
        new="",
        test=cluster_case("5 to 3 - an unreachable voter is removed before a healthy one"),
    ),
    Mutation(
        name="voter that responds counts as lost with its node",
        file=f"{PLAN}/member_loss.py",
        old="if peer.id in observed.responses:",
        new="if False:",
        test=cluster_case("member that responds is not lost although its node is gone"),
    ),
    # -- Initializing a cluster
    Mutation(
        name="cluster with empty volumes is initialized again",
        file=f"{PLAN}/identity.py",
        old="bootstrapped=identity.bootstrapped or any(",
        new="bootstrapped=any(",
        test=cluster_case("empty volumes after bootstrap never cause a second initialization"),
    ),
    Mutation(
        name="any member that responds is initialized",
        file=f"{PLAN}/membership.py",
        old="member_id = identity.bootstrap_member_id",
        new="member_id = min(view.observed.responses, default=identity.bootstrap_member_id)",
        test=cluster_case(
            "no other member is initialized while the bootstrap member is unreachable"
        ),
    ),
    Mutation(
        name="empty cluster starts beside the volumes of its predecessor",
        file=f"{PLAN}/identity.py",
        old="if unclaimed := _unclaimed_volumes(view):",
        new='if unclaimed := "":',
        test=f"{TESTS}/restore/test_adoption.py"
        "::test_cluster_waits_for_the_volumes_that_outlived_its_namespace[bind-empty]",
        fails_with="InvariantViolation",
    ),
    # -- Promoting a standby
    Mutation(
        name="standby is promoted with a wrong code",
        file=f"{PLAN}/role/change.py",
        old='if consent is not None and request.spec.confirm not in ("", consent.code):',
        new="if False:",
        test=f"{ROLE_TESTS}::test_wrong_code_fails_the_request",
    ),
    Mutation(
        name="standby is promoted with the consent for another source",
        file=f"{PLAN}/role/change.py",
        old="if consent is not None and not _was_offered(view, request, consent):",
        new="if False:",
        test=f"{ROLE_TESTS}::test_code_is_void_in_other_circumstances[change_source]",
    ),
    Mutation(
        name="two role changes run at once",
        file=f"{PLAN}/role/change.py",
        old="    if others:\n",
        new="    if False:\n",
        test=f"{ROLE_TESTS}::test_only_one_of_two_confirmed_requests_runs",
    ),
)
