"""The loop of a prediction: observe the world, plan, and apply the actions, in virtual time."""

from fauna_operator.controllers.cluster.forecast.summary import Finding, Forecast, Recorder
from fauna_operator.controllers.cluster.forecast.world import Snapshot, World
from fauna_operator.controllers.cluster.observe.timers import GAP_S_MAX, Timers
from fauna_operator.controllers.cluster.plan import RULES, Rule, plan
from fauna_operator.controllers.cluster.plan.resources import report_server_secret
from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.controllers.cluster.plan.zones import AUTOSCALER_S_MAX
from fauna_operator.controllers.cluster.status.status import status
from fauna_operator.controllers.cluster.status.topology import leader_finding, topology_findings
from fauna_operator.model import Action, ClusterIdentity, Desired, Observed, Plan
from fauna_operator.model.api.units import epoch, seconds
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.policy import OperatorPolicy

STEP_S = GAP_S_MAX - 5  # the virtual time that passes when a plan has no actions
PLANS_MAX = 20_000
NOT_PREDICTED = "NotPredicted"
UNPROVEN = (
    " is unproven. The operator starts it once, and changes no working pod if it fails or is too "
    "old for the data"
)
# The rules for credentials, Services, roles, restores and backups. They depend on Secrets, Jobs and
# other sites, which the world lacks. A change of the spec makes none of them stop or move a member.
UNMODELLED = frozenset(
    {
        *("rotate_root_secret", "await_first_secret", "ensure_secrets", "ensure_objects"),
        *("refresh_certificates", "rotate_ca", "delete_unused_certificates"),
        *("advance_role_changes", "settle_role", "report_role", "reseed_after_gap"),
        *("report_fencing", "enable_fencing", "track_store_move", "mark_left_store"),
        *("recover", "restore_bootstrap_volume", "restore_after_total_loss", "complete_restore"),
        *("take_base_backup", "await_base_backup", "back_up_after_promotion"),
    }
)
MODELLED = (
    Rule("report_server_secret", report_server_secret),  # a part of `ensure_secrets`
    *(rule for rule in RULES if rule.name not in UNMODELLED),
)


def predict(
    snapshot: Snapshot, desired: Desired, now: float, policy: OperatorPolicy
) -> tuple[Forecast, list[Action]]:
    """Return a summary of what the operator will do until it is idle, and its actions in order."""
    world = World(snapshot, desired)
    recorder = Recorder(View(desired, world.observe(), now, policy), world)
    timers = Timers()
    problems, notes = _begin(world, desired)
    actions: list[Action] = []
    idle_s_max = seconds(desired.spec.update_strategy.min_ready_duration) + AUTOSCALER_S_MAX
    elapsed_s = idle_s = 0.0
    available = find_condition(world.status, ConditionType.AVAILABLE).get("reason")
    if "recovery" in world.status or available in (Reason.NO_LEADER, Reason.UNOBSERVED):
        why = "the cluster is being restored, or its state is unknown; run this again later"
        return recorder.forecast([Finding(NOT_PREDICTED, why)], []), []
    for _ in range(PLANS_MAX):
        world.run_kubelets()
        observed = timers.update(world.observe(), elapsed_s)
        step = plan(desired, observed, now, policy, MODELLED)
        world.status = status(desired, observed, step, now=now)
        for action in step.actions:
            if not world.apply(action, now):
                why = f"what follows depends on the result of this step: {action}"
                return recorder.forecast([Finding(NOT_PREDICTED, why)], notes), actions
            recorder.record(action, step)
            actions.append(action)
        if step.actions:
            idle_s = 0.0
        elif step.staging.reason == Reason.OUTSIDE_MAINTENANCE_WINDOW:
            notes.append(Finding(step.staging.reason, f"restarts wait: {step.staging.message}"))
            now = epoch(step.staging.next_window)
        elif idle_s > idle_s_max:
            _end(desired, observed, step, problems, notes)
            notes += (
                Finding(Reason.IMAGE_UNPROVEN, each + UNPROVEN) for each in sorted(world.unproven)
            )
            return recorder.forecast(problems, notes), actions
        else:
            elapsed_s, idle_s = elapsed_s + STEP_S, idle_s + STEP_S
    why = f"the operator has not finished after {PLANS_MAX} steps"
    return recorder.forecast([Finding(NOT_PREDICTED, why)], notes), actions


def _begin(world: World, desired: Desired) -> tuple[list[Finding], list[Finding]]:
    """Return the problems and the notes that stand in for `UNMODELLED`. Start a new cluster."""
    spec = desired.spec
    problems, notes = [], []
    if desired.role_conflict:
        problems.append(Finding(Reason.SPEC_CONTRADICTS_ROLE, desired.role_conflict))
    if desired.keeps_fencing:
        why = "only the FaunaRoleChange SetFencing removes or moves a fencing record in use"
        problems.append(Finding(Reason.SPEC_CONTRADICTS_FENCING, why))
    if world.identity is None and not world.observe().inventory.pvcs:
        world.identity = ClusterIdentity("0" * 32, 1, 1, 1 + spec.replicas, bootstrapped=False)
        if spec.backup.storage or spec.bootstrap.source or spec.standby:
            why = "the backups that a new cluster checks or starts from were not read"
            notes.append(Finding(NOT_PREDICTED, why))
    return problems, notes


def _end(
    desired: Desired, observed: Observed, step: Plan, problems: list[Finding], notes: list[Finding]
) -> None:
    """Add what the last plan waits for, and the risks that remain."""
    problems += (
        Finding(b.reason, b.message) for b in step.blocked if b.reason != Reason.HIBERNATED
    )
    if not problems:
        pods = observed.inventory.pods
        problems += (Finding(pod.problem.reason, str(pod.problem)) for pod in pods if pod.problem)
    if step.staging.reason:
        notes.append(Finding(step.staging.reason, step.staging.message))
    if (config := observed.configuration) is not None and observed.inventory.nodes is not None:
        risks = (
            *topology_findings(desired, observed, config),
            leader_finding(desired, observed, config),
        )
        notes += (Finding(*each) for each in risks if each)
