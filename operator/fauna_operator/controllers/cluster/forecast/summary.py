"""The result of a prediction, and its collection from the actions of the planner."""

from typing import Literal

import msgspec

from fauna_operator.controllers.cluster.forecast.world import PVC, World
from fauna_operator.controllers.cluster.plan.scheduling import is_new
from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model import (
    Action,
    Annotate,
    ChangeMembership,
    Create,
    Delete,
    ModifyPvc,
    Plan,
    ResizePvc,
    TransferLeadership,
    names,
)
from fauna_operator.model.actions import IMAGE_RULE
from fauna_operator.model.api.cluster.status import internal
from fauna_operator.model.api.units import iso
from fauna_operator.model.enums import OperationType
from fauna_operator.render.ownership import member_id

MemberAction = Literal["Restart", "Add", "Move", "Remove", "Stop", "Start"]
VolumeAction = Literal["Create", "Resize", "Modify", "Quarantine", "Delete"]


class MemberChange(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """What happens to one member."""

    name: str
    action: MemberAction
    successor: str = ""  # the new member that takes over from one that is moved


class VolumeChange(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """What happens to one PVC."""

    name: str
    action: VolumeAction
    to: str = ""  # the new size or VolumeAttributesClass
    delete_after: str = ""  # the end of a quarantine; "" if it has none


class FaultTolerance(msgspec.Struct, frozen=True):
    """How many voters can fail. None means that the cluster has no quorum."""

    before: int | None
    during: int | None  # the least at any step
    after: int | None


class Finding(msgspec.Struct, frozen=True):
    """A reason, as in a condition, with its message."""

    reason: str
    message: str


class Forecast(msgspec.Struct, rename="camel"):
    """What the operator will do with one FaunaCluster. It is also the JSON output."""

    namespace: str
    name: str
    members: list[MemberChange]
    volumes: list[VolumeChange]
    copies: int  # the number of new members that receive all the data
    copy_bytes: int  # an upper bound for each copy; 0 if it is unknown
    fault_tolerance: FaultTolerance
    writes_pause: bool
    leader_transfers: int  # Each delays writes for a moment, and fails none.
    problems: list[Finding]  # why the cluster would not reach its spec
    notes: list[Finding]  # waits, risks, and what the prediction does not cover


class Recorder:
    """Follows the actions of a prediction, and their effect on its world."""

    def __init__(self, view: View, world: World) -> None:
        self._desired = view.desired
        self._world = world
        self._initial = set(world.members)
        self._had_data = {each for each in world.members if not is_new(view, each)}
        self._was_running = world.running
        self._state_bytes = internal(world.status).get("stateBytes", 0)
        self._before = self._during = world.fault_tolerance if world.is_open else None
        self._has_served = self._before is not None
        self._pauses = False
        self._transfers = 0
        self._stopped: set[int] = set()
        self._started: set[int] = set()
        self._successors: dict[int, int] = {}
        self._volumes: list[VolumeChange] = []

    def record(self, action: Action, plan: Plan) -> None:
        """Record an action that the world has just applied."""
        if plan.rule == IMAGE_RULE:
            return
        match action:
            case Create() if action.manifest["kind"] == "Pod":
                self._started.add(member_id(action.manifest) or 0)
            case Delete(kind="Pod"):
                self._stopped.add(int(action.name.rpartition("-")[2]))
            case TransferLeadership():
                self._transfers += 1
            case ChangeMembership(op="swap"):
                self._successors[action.outgoing] = action.member_id
            case ChangeMembership(op="remove") if (
                plan.operation_type == OperationType.REPLACE_MEMBER
            ):
                unpaired = self._world.members - self._had_data - set(self._successors.values())
                if unpaired and action.member_id in self._had_data:
                    self._successors[action.member_id] = max(unpaired)
            case _:
                self._volumes += filter(None, [_volume_change(action)])
        tolerance = self._world.fault_tolerance
        if self._has_served and not self._pauses:
            self._pauses = tolerance is None
            self._during = tolerance if tolerance is None else min(tolerance, self._during or 0)

    def forecast(self, problems: list[Finding], notes: list[Finding]) -> Forecast:
        """Return the summary of the actions so far."""
        world = self._world
        joined = (world.members - self._had_data) & world.running
        after = world.fault_tolerance if world.is_open else None
        return Forecast(
            self._desired.namespace,
            self._desired.name,
            members=self._member_changes(),
            volumes=self._volumes,
            copies=len(joined) if self._initial else 0,
            copy_bytes=self._state_bytes,
            fault_tolerance=FaultTolerance(self._before, self._during, after),
            writes_pause=self._pauses,
            leader_transfers=self._transfers,
            problems=problems,
            notes=notes,
        )

    def _member_changes(self) -> list[MemberChange]:
        name = self._desired.member
        final = self._world.members
        added = (final - self._had_data) | (self._started - self._initial)
        changes = []
        for each in sorted((self._initial | added) - set(self._successors.values())):
            if each in self._successors:
                changes.append(MemberChange(name(each), "Move", name(self._successors[each])))
            elif each in added or each not in final:
                changes.append(MemberChange(name(each), "Add" if each in added else "Remove"))
            elif each in self._stopped & self._was_running:
                changes.append(
                    MemberChange(name(each), "Restart" if each in self._started else "Stop")
                )
            elif each in self._started & self._world.running:
                changes.append(MemberChange(name(each), "Start"))
        return changes


def _volume_change(action: Action) -> VolumeChange | None:
    change = None
    match action:
        case Create() if action.manifest["kind"] == PVC:
            change = VolumeChange(action.manifest["metadata"]["name"], "Create")
        case ResizePvc():
            change = VolumeChange(action.name, "Resize", action.size)
        case ModifyPvc():
            change = VolumeChange(action.name, "Modify", action.attributes_class)
        case Annotate() if action.labels.get(names.QUARANTINED):
            until = action.annotations.get(names.DELETE_AFTER)
            change = VolumeChange(
                action.name, "Quarantine", delete_after=iso(int(until)) if until else ""
            )
        case Delete() if action.kind == PVC:
            change = VolumeChange(action.name, "Delete")
    return change
