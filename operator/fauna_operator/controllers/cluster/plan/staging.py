"""The decision of when a cluster may begin its planned restarts.

Two things can defer a rolling update:

- The maintenance window defers every planned restart, also between two members.
- An *upgrade*, which is a new pod template that the operator and not the owner has caused, needs a
  turn. By default there are no turns, and the upgrade waits for the owner's next change to the
  pods. The administrator can allow a few at a time. None begins while an upgrade has failed.

A turn is stored in `status.upgrade` before the first restart, so a new operator process knows it.

Invariants:
- Without a turn, a new version of the operator restarts no working member.
- Only a healthy cluster gets a turn, so a fault that existed before never counts as a failure.
- An upgrade gets no turn before its image is proven; see `images.py`.
- A cluster that is paused, hibernated, being deleted or outside its window holds no turn.
- A message contains nothing about another cluster, which may belong to another tenant.
"""

import msgspec

from fauna_operator.controllers.cron import CronSchedule, InvalidSchedule
from fauna_operator.model.actions import Blocked, Staging
from fauna_operator.model.api.cluster.members import MaintenanceWindow
from fauna_operator.model.api.cluster.status import Upgrade
from fauna_operator.model.api.units import iso, seconds
from fauna_operator.model.enums import Reason
from fauna_operator.model.observed import OtherUpgrades


class Window(msgspec.Struct, frozen=True):
    """The state of a maintenance window. The default is that of a cluster without one."""

    is_open: bool = True
    opens_at: str = ""  # the start of the next window
    error: str = ""  # why the window is invalid, in which case it never opens


class Situation(msgspec.Struct, frozen=True):
    """The facts about one cluster that `decide` depends on."""

    template: str  # hash of the desired pod template
    others: OtherUpgrades
    window: Window = Window()
    previous: Upgrade | None = None  # from the status
    is_upgrade: bool = False
    image_obstacle: Blocked | None = None  # why the desired template is held
    has_turns: bool = True  # the administrator lets the operator begin upgrades
    is_urgent: bool = False  # the change is a repair, or the owner has requested a restart
    has_old_pods: bool = True
    has_new_pods: bool = False
    is_healthy: bool = True
    is_stopped: bool = False  # paused, hibernated or being deleted
    has_failed: bool = False  # a member did not become Ready with the desired template


def decide(facts: Situation, now: float) -> Staging:
    """Return what the planned restarts of a cluster wait for, and the state of its upgrade."""
    turn = facts.previous
    if turn is not None and not (facts.is_upgrade and turn.template == facts.template):
        turn = None
    reason, message = _obstacle(facts, turn)
    needs_turn = facts.is_upgrade and facts.has_old_pods and not facts.has_failed
    if needs_turn and not (reason or facts.is_stopped or (turn and turn.state == "Rolling")):
        turn = Upgrade(facts.template, "Rolling", iso(now))
    elif turn is not None:
        state = "Failed" if facts.has_failed else "Suspended" if reason else "Rolling"
        turn = msgspec.structs.replace(turn, state="Suspended" if facts.is_stopped else state)
    return Staging(
        reason,
        message,
        turn,
        keeps_template=facts.is_upgrade and turn is None and not facts.has_new_pods,
        next_window=facts.window.opens_at,
        window_error=facts.window.error,
    )


def _obstacle(facts: Situation, turn: Upgrade | None) -> tuple[Reason | None, str]:
    """Return the reason and the message for which the next restart waits, or None and ""."""
    window = facts.window
    if facts.has_failed or facts.is_stopped or not facts.has_old_pods:
        return None, ""
    if facts.is_upgrade and facts.image_obstacle is not None:
        return Reason(facts.image_obstacle.reason), facts.image_obstacle.message
    needs_turn = facts.is_upgrade and (turn is None or turn.state != "Rolling")
    if needs_turn and not facts.has_turns:
        return Reason.UPGRADE_NOT_REQUESTED, (
            "the operator has a new image or pod template for the members; to apply it, run "
            "kubectl fauna cluster restart, or set spec.restartRequestedAt"
        )
    if not window.is_open and not facts.is_urgent:
        if window.error:
            return Reason.INVALID_MAINTENANCE_WINDOW, window.error
        return (
            Reason.OUTSIDE_MAINTENANCE_WINDOW,
            f"the next maintenance window opens at {window.opens_at}",
        )
    return _obstacle_to_turn(facts) if needs_turn else (None, "")


def _obstacle_to_turn(facts: Situation) -> tuple[Reason | None, str]:
    others = facts.others
    if not facts.is_healthy:
        return Reason.MEMBERS_NOT_HEALTHY, "the upgrade begins when all members are healthy"
    if others.halted:
        return Reason.UPGRADE_HALTED, (
            "the upgrade has failed in another cluster; it continues when the operator's "
            "administrator has resolved that"
        )
    if not others.has_room:
        return (
            Reason.WAITING_FOR_OTHER_CLUSTERS,
            "the operator upgrades a few clusters at a time, and this one is waiting",
        )
    return None, ""


def window_state(window: MaintenanceWindow, now: float) -> Window:
    """Return the state of a maintenance window at `now`, in Unix seconds."""
    if not window.schedule:
        return Window()
    try:
        schedule = CronSchedule(window.schedule, window.time_zone)
    except InvalidSchedule as error:
        return _invalid_window(str(error))
    last = schedule.last(now)
    following = schedule.next(now)
    if following is None:
        return _invalid_window(f"{window.schedule!r} matches no date")
    return Window(last is not None and now < last + seconds(window.duration), iso(following))


def _invalid_window(why: str) -> Window:
    error = f"spec.maintenanceWindow is invalid: {why}; planned restarts wait until it is corrected"
    return Window(is_open=False, error=error)
