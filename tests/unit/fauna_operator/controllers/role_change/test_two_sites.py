"""Generated sequences of commands and faults in two sites, which share their object stores.

Users apply any earlier manifest in either site, delete any object, and run, abandon or withdraw
commands. They edit, delete and re-create FaunaObjectStores, and change the references to them.
Volumes are lost or reverted, and a store, the fencing record, an operator or a whole site stops.
Each site runs the shipped reconcilers, and the members' shipped logic for roles and fencing.
`site_ledger` judges every tick. At the end, at most one request per site must give exactly one
writable cluster.

To show that the sequences reach the states that matter, each of `FAULTS` is planted in the shipped
code, and a generated sequence must find it. To repeat a sequence, pass its seed to `generated`.

These are not modelled, and are tested elsewhere:

- Several members, quorum recovery and copied volumes (`cluster/test_rebuilt_role.py`).
- Deletion protection and incomplete backups (`backup/test_random_deletions.py`).
- Clocks that differ, and slow responses of the fencing record (`test_one_primary.py`).
- The code of the archiver, the replayer, the restore and the plugin, which are only imitated.

Nor are the CRDs' validation rules, a delayed standby, or gaps in an archive.
"""

import functools
import itertools
import math
import random
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from fauna_operator.controllers.cluster import plan as cluster_plan
from fauna_operator.controllers.cluster.plan import identity, stores
from fauna_operator.controllers.cluster.plan.role import change, rebuild
from fauna_operator.controllers.cluster.plan.role.rebuild import NEW_STANDBY
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.database import plan as database_plan
from fauna_operator.controllers.database.model import SetFinalizer
from fauna_operator.model import CallLeader, desired, names
from fauna_operator.model.api.cluster.status import RoleStatus
from fauna_operator.model.backups import Backup
from fauna_operator.model.role_changes import KIND, RoleChange
from faunadb.node.admin import standby
from faunadb.node.fencing.watcher import RecordWatcher
from support.effort import sample, seeds
from support.k8s.fake_restore import POD, RESTORE
from support.k8s.fake_site import BACKUP, DATABASE, SCHEDULE
from support.k8s.site_members import Members
from support.k8s.site_world import DAY_S, EAST, WEST, Start, new_start, new_world

SEQUENCES = 60  # of each kind, in the search for a planted fault
STEPS_PER_SEQUENCE = 7
WITH_STORES = 1_000_000  # the first seed of the sequences that also change stores

Step = tuple[Any, ...]  # the name of a method of `World`, and its arguments
Choices = tuple[Any, ...]  # the same, with a list in place of each argument that is chosen

ANY = ROLES = ["primary", "standby"]
OWNERS, VARIANTS = ["own", "own", "other"], ["", "", "", "Ignore", "fencing"]
MODES, SOON = ["wait", "wait", "force", "withdraw", "leave"], [1, 2, 3]
OPERATIONS = [
    "Demote",
    "Promote",
    "Failover",
    "UndoDemotion",
    "Reseed",
    "SetFencing",
    "OverrideLease",
]
KINDS = [names.KIND, KIND, RESTORE, BACKUP, SCHEDULE, DATABASE, POD, "Job", "ConfigMap", "Secret"]
PARTS = ["store", "operator", "site", "record"]

# Every step with every argument.
ANYTHING: list[Choices] = [
    ("apply", ANY, OWNERS, ROLES, VARIANTS, [-1, 2]),
    ("apply_again", ANY, [0, 1, 2]),
    ("apply_companions", ANY),
    ("create_again", ANY, ["cluster", "volumes", "namespace"], OWNERS, ROLES, VARIANTS),
    ("change_role", ANY, OPERATIONS, MODES, [0, *SOON]),
    ("switch_over", [-1, 0, 2]),
    ("restore", ANY, ["oldest", "newest", "superseded"]),
    ("confirm_start", ANY),
    ("keep", ANY, [-1, 0, 2]),
    ("delete", ANY, [*KINDS, "all", "status"], [-1, 0]),
    ("lose_volumes", ANY, [-1, 0, 12]),
    ("revert_volume", ANY),
    ("lose_record",),
    ("stop", ANY, PARTS),
    ("disturb", ANY, [0, 1, 3, 6]),
    ("resume", [0, 40, DAY_S]),
]
# A fault needs several steps on one subject, which uniform choices rarely give. Each sequence
# therefore takes most of its steps from one of these themes, and often the next one in the list.
THEMES: dict[str, list[Choices]] = {
    "switchovers": [
        ("switch_over", [0, 2, 2]),
        ("change_role", "standby", "Failover", ["wait", "wait", "wait", *MODES], SOON),
        ("change_role", "primary", "Demote", MODES, SOON),
        ("change_role", "standby", ["UndoDemotion", "Promote"], MODES, SOON),
    ],
    "outages": [
        ("stop", "primary", ["store", "store", "site", "record"]),
        ("change_role", "standby", "Failover", ["leave", "leave", "withdraw", "wait"], SOON),
        ("stop", "standby", ["operator", "site"]),
        ("resume", [40, DAY_S, DAY_S]),
    ],
    "rebuilds": [
        ("switch_over", [-1, 0]),
        ("revert_volume", "standby"),
        ("create_again", "standby", ["volumes", "namespace"], "own", "primary"),
        ("create_again", ANY, "cluster", OWNERS, ROLES),
    ],
    "manifests of the other site": [
        ("apply", "primary", "other", ROLES),
        ("change_role", "primary", "Demote"),
        ("create_again", ANY, "namespace", "own", "primary"),
        ("create_again", "primary", "cluster", "other", "standby"),
    ],
    "clean-ups": [
        ("delete", ANY, ["all", DATABASE, BACKUP], [-1, 0]),
        ("switch_over", -1),
        ("keep", ANY, [0, 2]),
        ("resume", DAY_S),
    ],
}

HOW, WAITS = ["edit", "edit", "edit", "refer"], [-1, -1, 0, 4, "marking"]
STORE_STEPS: list[Choices] = [
    ("move_store", ANY, [0, 1, 2], [*HOW, "missing"], WAITS),
    ("move_source", ANY, [0, 1, 2], [-1, 0]),
    ("delete_store", ANY, [*OWNERS, "other", "records"], [-1, 0]),
    ("apply_stores", ANY, [-1, 0, 4]),
    ("change_role", ANY, OPERATIONS, "forget"),
    ("confirm_late", ANY),
]
STORE_THEMES: dict[str, list[Choices]] = {
    "moves and a new namespace": [
        ("move_store", "primary", 1, HOW, ["marking", "marking", "marking", -1, 4]),
        ("move_store", "primary", 0, HOW),
        ("move_store", "primary", [1, 2], HOW),
        ("create_again", "primary", ["namespace", "namespace", "volumes"], "own", "primary"),
    ],
    "moves and lost volumes": [
        ("move_store", "primary", [1, 2], HOW),
        ("move_store", "primary", 0, HOW, [0, 4, "marking", "marking"]),
        ("lose_volumes", "primary", [-1, -1, 0]),
        ("move_store", "primary", [0, 1, 2], HOW, WAITS),
    ],
    "missing stores": [
        ("switch_over", 0),
        ("delete_store", "standby", ["other", "other", "own"], [-1, 0]),
        ("apply", "standby", "own", "standby"),
        ("change_role", "standby", ["UndoDemotion", "UndoDemotion", "Failover"]),
    ],
    "forgotten requests": [
        ("change_role", "standby", ["Failover", "Reseed", "UndoDemotion"], "forget"),
        ("change_role", "primary", "Demote", ["forget", "wait"]),
        ("switch_over", [-1, 0]),
        ("confirm_late", ANY),
    ],
}


@functools.cache
def start(*, is_fenced: bool) -> Start:
    return new_start(is_fenced=is_fenced)


def generated(seed: int) -> tuple[bool, list[Step]]:
    """Return whether the sites begin with a lease, and the steps."""
    generator, anything, themes = random.Random(seed), ANYTHING, [*THEMES.values(), ANYTHING]
    if seed >= WITH_STORES:
        anything = [*ANYTHING, *STORE_STEPS * 2]
        themes = [*STORE_THEMES.values(), anything]
    theme, choose = themes[seed % len(themes)], generator.choice
    in_order = itertools.cycle(theme)
    sources = [lambda: next(in_order)] * 3 + [lambda: choose(theme), lambda: choose(anything)]
    if theme is anything:
        sources = sources[-1:]
    kinds = [choose(sources)() for _ in range(STEPS_PER_SEQUENCE)]
    steps = [tuple(choose(a) if isinstance(a, list) else a for a in kind) for kind in kinds]
    return bool(seed // len(themes) % 2), steps


def play(is_fenced: bool, steps: list[Step], *, finishes: bool = True) -> set[str]:
    """Take the steps, end the faults, and return the events that the steps have caused."""
    with new_world(start(is_fenced=is_fenced)) as world:
        for name, *arguments in steps:
            print(name, *arguments)  # shown if the test fails
            getattr(world, name)(*arguments)
        events = set(world.ledger.seen)
        if finishes:
            world.finish()
    return events


DEMOTE_EAST, FAIL_OVER_TO_WEST = ("change_role", EAST, "Demote"), ("change_role", WEST, "Failover")
# For each scenario: whether it has a lease, its steps, and the events that the ledger must judge.
SCENARIOS: dict[str, tuple[bool, list[Step], set[str]]] = {
    "demoted cluster returns from Git": (
        False,
        [("switch_over", 0), ("create_again", EAST, "namespace", "own", "primary")],
        {"Demote", "Promote", "re-creation"},
    ),
    "promoted cluster loses its volumes": (
        True,
        [("switch_over",), ("lose_volumes", WEST)],
        {"Demote", "Promote", "restore", "expired backup"},
    ),
    "abandoned failover": (
        False,
        [
            ("stop", EAST, "store"),
            ("change_role", WEST, "Failover", "leave", 3),
            ("stop", WEST, "operator"),
            ("resume", 3_600),
            ("apply_again", WEST, 0),
        ],
        set(),
    ),
    "forced failover back to a cluster that has diverged": (
        False,
        [FAIL_OVER_TO_WEST, DEMOTE_EAST, ("change_role", EAST, "Failover", "force")],
        {"Failover", "Demote"},
    ),
    "restore of a backup from before a reseed": (
        False,
        [
            FAIL_OVER_TO_WEST,
            DEMOTE_EAST,
            ("apply", EAST, "own", "standby"),
            ("change_role", EAST, "Reseed"),
            ("restore", EAST, "superseded"),
        ],
        {"Failover", "Demote", "restore", "expired backup"},
    ),
    "failover while the primary cannot read the record": (
        True,
        [("stop", EAST, "record"), FAIL_OVER_TO_WEST, ("resume", 0)],
        {"Failover", "Fence"},
    ),
    "demoted cluster returns from a store that it had left": (
        False,
        [
            ("apply", EAST, "other", "primary"),
            DEMOTE_EAST,
            ("create_again", EAST, "namespace", "own", "primary"),
        ],
        {"Demote"},
    ),
    "volumes are adopted with the manifest of the other site's standby": (
        True,
        [("create_again", EAST, "cluster", "other", "standby", "fencing")],
        set(),
    ),
    "store is changed and changed back after the volumes were lost": (
        False,
        [("lose_volumes", EAST, 0), ("move_store", EAST, 1), ("move_store", EAST, 0)],
        {"restore"},
    ),
    "volumes are lost before an earlier store has caught up again": (
        False,
        [
            ("move_store", EAST, 1),
            ("move_store", EAST, 0, "edit", "marking"),
            ("lose_volumes", EAST),
        ],
        set(),
    ),
    "volumes are lost after a new store has caught up": (
        False,
        [("move_store", EAST, 1, "refer"), ("lose_volumes", EAST)],
        {"restore"},
    ),
    "backups expire after a clean-up": (
        False,
        [("delete", EAST, "all"), ("apply_companions", EAST), *[("resume", DAY_S)] * 3],
        {"drop", "deleted backup", "expired backup"},
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("scenario", sample(SCENARIOS, 1))
def test_invariants_hold_in_a_scenario(scenario: str) -> None:
    is_fenced, steps, events = SCENARIOS[scenario]

    assert events == play(is_fenced, steps)


@pytest.mark.parametrize(
    "seed",
    sample((first + n % WITH_STORES for first in (0, WITH_STORES) for n in seeds(1, 2, 15)), 1),
)
def test_invariants_hold_in_a_generated_sequence(seed: int) -> None:
    play(*generated(seed))


# ---------------------------------------------------------------- planted faults

Patch = pytest.MonkeyPatch


def delete_data_by_default(patch: Patch) -> None:
    reason = property(lambda backup: "spec.keep is true" if backup.spec.keep else "")
    patch.setattr(Backup, "reason_to_retain", reason)


def drop_databases_after_a_promotion(patch: Patch) -> None:
    def finalizer(database: Any, _observed: object) -> SetFinalizer | None:
        return None if database.has_finalizer else SetFinalizer("any")

    patch.setattr(database_plan, "_finalizer", finalizer)
    patch.setattr(database_plan, "_reason_to_retain", lambda *_: "")
    patch.setattr(database_plan, "DELETION_S_MAX", 365 * DAY_S)


def skip_the_store_after_a_demotion(patch: Patch) -> None:
    shipped = standby.promotion_obstacle

    def obstacle(promotion: Any, record: Any, *others: Any) -> str:
        is_skipped = not record.standby.source and not promotion.request.token
        return "" if is_skipped else shipped(promotion, record, *others)

    patch.setattr(standby, "promotion_obstacle", obstacle)


def take_the_role_from_the_manifest(patch: Patch) -> None:
    def role(view: View, *_: object, **__: object) -> object:
        return None if view.desired.spec.standby is None else NEW_STANDBY

    patch.setattr(identity, "initial_role", role)


def let_requests_wait_for_ever(patch: Patch) -> None:
    shipped = RoleChange.lapse
    patch.setattr(RoleChange, "lapse", lambda request, _now: shipped(request, 0))


def demote_by_the_manifest(patch: Patch) -> None:
    def demote(view: View) -> Outcome:
        leader = view.observed.leader
        if leader is None or leader.standby or not view.desired.role_conflict:
            return NOTHING
        return Outcome((CallLeader(leader.member_id, "demote", "/cluster/demote", {}),))

    patch.setattr(cluster_plan, "RULES", (*cluster_plan.RULES, cluster_plan.Rule("demote", demote)))


def report_every_role_as_ready(patch: Patch) -> None:
    rules = tuple(rule for rule in cluster_plan.RULES if rule.name != "report_role")
    patch.setattr(cluster_plan, "RULES", rules)


def claim_without_waiting_for_the_lease(patch: Patch) -> None:
    patch.setattr(RecordWatcher, "wait_us", 0)


def ignore_the_role_file(patch: Patch) -> None:
    shipped = Members.start
    patch.setattr(Members, "start", lambda *arguments: shipped(*arguments[:-1], since_us=0))


def leave_stores_unmarked(patch: Patch) -> None:
    patch.setattr(desired, "_after_move", lambda accepted, _storage: accepted)


def forget_the_accepted_store(patch: Patch) -> None:
    patch.setattr(desired, "_role_of_identity", lambda *_: RoleStatus())


def replace_rule(patch: Patch, name: str, evaluate: Callable[[View], Outcome]) -> None:
    rules = (replace(r, evaluate=evaluate) if r.name == name else r for r in cluster_plan.RULES)
    patch.setattr(cluster_plan, "RULES", tuple(rules))


def trust_an_earlier_marker(patch: Patch) -> None:
    def mark(view: View) -> Outcome:
        accepted = view.desired.accepted
        left = tuple(replace(each, attempts=each.attempts or 1) for each in accepted.left)
        wanted = replace(view.desired, accepted=replace(accepted, left=left))
        return rebuild.mark_left_store(View(wanted, view.observed, view.now, view.policy))

    replace_rule(patch, "mark_left_store", mark)


def take_a_missing_store_for_no_source(patch: Patch) -> None:
    shipped = change.refusal

    def refusal(spec: Any, wanted: Any, role: RoleStatus) -> str:
        return shipped(spec, replace(wanted, unresolved_source=None), role)

    patch.setattr(change, "refusal", refusal)


def restore_from_a_store_that_is_behind(patch: Patch) -> None:
    patch.setattr(stores, "_recoverable_until", lambda _view: math.inf)


# For each fault: the invariant that it breaks, and a seed that is known to find it.
FAULTS: dict[Callable[[Patch], None], tuple[str, int]] = {
    delete_data_by_default: ("lost backup", 22),
    drop_databases_after_a_promotion: ("lost database", 16),
    skip_the_store_after_a_demotion: ("lost write", 12),
    take_the_role_from_the_manifest: ("role", 2),
    let_requests_wait_for_ever: ("request", 1),
    demote_by_the_manifest: ("request", 27),
    report_every_role_as_ready: ("readiness", 36),
    claim_without_waiting_for_the_lease: ("lease", 18),
    ignore_the_role_file: ("role", 2),
    leave_stores_unmarked: ("role", 15),
    forget_the_accepted_store: ("store", 39),
    trust_an_earlier_marker: ("lost write", WITH_STORES),
    take_a_missing_store_for_no_source: ("two primaries", WITH_STORES + 42),
    restore_from_a_store_that_is_behind: ("lost write", WITH_STORES + 31),
}


@pytest.mark.extended
@pytest.mark.parametrize("plant", FAULTS, ids=lambda plant: plant.__name__)
def test_generated_sequences_find_a_planted_fault(
    plant: Callable[[Patch], None], monkeypatch: Patch
) -> None:
    """The search begins at the known seed only to save time."""
    invariant, known = FAULTS[plant]
    start(is_fenced=False), start(is_fenced=True)
    plant(monkeypatch)

    def search() -> None:
        first = WITH_STORES if known >= WITH_STORES else 0
        for count in range(SEQUENCES):
            seed = first + (known - first + count) % SEQUENCES
            print("seed", seed)
            play(*generated(seed), finishes=False)

    with pytest.raises(AssertionError, match=f"^{invariant}: "):
        search()
