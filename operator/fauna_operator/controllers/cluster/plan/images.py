"""The rule for which image runs where.

An image is *proven* once it has started in this cluster, in a member or in the pod of a check. The
members' image must also support the cluster's feature level. While the spec has any other image,
it is *held*: no working member restarts, and every new pod gets an earlier template.

    pod                                       the spec is held       its rollout has failed
    a member, recreated or new                `previous`             `previous`
    a member that was broken before           the spec, unless a check has refuted it
    the archiver, the replayer and the Jobs   the last proven spec   the spec, with the old image

A window or a pending upgrade delays only the members. The decision is stored in the status before
any action, so a new operator process continues with it, and the other controllers read it there.

Invariants:
- No pod gets an image that is known to be too old for its data, if another has run here.
- A restart request waives only a check that the status has reported as unable to run.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from fauna_operator.controllers.cluster.plan.independence import CAUSE_BYTES_MAX
from fauna_operator.errors import Refused
from fauna_operator.model import Blocked, Create, Delete, Desired, Observed, Pod, Spec, names
from fauna_operator.model.actions import action_key, template_of
from fauna_operator.model.api.cluster.members import Image
from fauna_operator.model.enums import Reason
from fauna_operator.model.images import ImageCheck, ImageRecord, PodFields, Waiver, with_reference
from fauna_operator.model.limits import truncated
from fauna_operator.model.problems import PERSISTENT_REASONS, QUOTA_EXCEEDED
from fauna_operator.render.customize import KINDS
from fauna_operator.render.images import check_pod, images_of

CHECK_S_MAX = 300.0  # a check that takes longer counts as unable to run
LEVELS_MAX = 16
UNCHANGED = "Working pods keep their images"


class Verdict(NamedTuple):
    """Why the spec is held."""

    reason: Reason
    message: str
    can_be_waived: bool = False

    @property
    def is_refuted(self) -> bool:
        """Whether the spec is known not to work."""
        return self.reason in (Reason.IMAGE_TOO_OLD, Reason.IMAGE_UNUSABLE)


@dataclass(frozen=True)
class Images:
    """The images of one cluster in one reconcile. `now` is in Unix seconds."""

    desired: Desired
    observed: Observed
    now: float
    desired_hash: str
    template_errors: Mapping[str, str]  # by kind of pod
    has_failed: bool  # the rollout of the desired template

    # -- The decision --------------------------------------------------------------------------

    @cached_property
    def is_held(self) -> bool:
        """Whether the spec has an image that no working pod may get."""
        return self._is_invalid or self.obstacle is not None

    @cached_property
    def obstacle(self) -> Blocked | None:
        """Why the spec is held. None if it is not, or if its template is reported as invalid."""
        verdict = self._verdict
        if verdict is None:
            return None
        waiver = self._waiver
        if waiver is None or not verdict.can_be_waived:
            return Blocked(verdict.reason, verdict.message)
        if waiver.restart_requested_at != self.desired.spec.restart_requested_at:
            return None
        advice = f"To go on without the check, run: {self._plugin} cluster restart"
        return Blocked(verdict.reason, f"{verdict.message}. {advice} {self.desired.name}")

    @cached_property
    def previous(self) -> Spec | None:
        """The last good template with an image that can read the data, or None if there is none."""
        spec = self.observed.inventory.templates.spec or self._kept
        if spec is None:
            return None
        image = self.desired.spec.image if self._has_gone_back else self._readable(spec.image)
        return spec if image == spec.image else replace(spec, image=image)

    @cached_property
    def workloads(self) -> Desired:
        """The state from which the archiver, the replayer and the Jobs are rendered."""
        kept = self._kept
        if kept is None or not self.is_held:
            return replace(self.desired, spec=self._candidate)
        image = self.desired.spec.image if self._has_gone_back else self._readable(kept.image)
        return replace(self.desired, spec=replace(kept, image=image))

    @cached_property
    def corrections(self) -> tuple[int, ...]:
        """The members that get the spec although it is held, because they are broken anyway."""
        if not self.is_held or self._verdict is None or self._verdict.is_refuted:
            return ()
        pods = self.observed.inventory.pods
        broken = {pod.member_id for pod in pods if _cannot_start(pod)}
        working = {pod.member_id for pod in pods if pod.ready}.union(self.observed.responses)
        return tuple(sorted(broken.union(self._stored.corrections) - working))

    @cached_property
    def checks(self) -> tuple[Create, ...]:
        """The pods of the checks that should exist. They leave a full quota to the members."""
        return self._checks if self.obstacle is not None and not self._quota_refusal else ()

    @cached_property
    def record(self) -> ImageRecord:
        """The next `status.internal.images`."""
        return replace(
            self._knowledge,
            proven=PodFields.of(self.workloads.spec) if self._kept is not None else None,
            corrections=self.corrections,
            waiver=self._waiver if self.is_held else None,
        )

    def is_too_old(self, image: Image) -> bool:
        """Return whether an image is known not to support the cluster's feature level."""
        return self._knowledge.is_too_old(image)

    def pod_of(self, check: Create) -> ImageCheck | None:
        """Return the pod of a check. One that has refuted the spec lasts until the next restart."""
        for pod in self.observed.inventory.image_checks:
            is_refuted = pod.has_failed or 0 < pod.feature_level < self._knowledge.feature_level
            is_retried = pod.restart_requested_at != self.desired.spec.restart_requested_at
            is_over = pod.deleting or (is_refuted and is_retried)
            if pod.template_hash == template_of(check) and not is_over:
                return pod
        return None

    # -- Feature levels ------------------------------------------------------------------------

    @cached_property
    def _stored(self) -> ImageRecord:
        try:
            return ImageRecord.from_status(self.observed.status)
        except Refused:  # Like a lost record, it is rebuilt from the members and their template.
            return ImageRecord()

    @cached_property
    def _knowledge(self) -> ImageRecord:
        """The feature level of the cluster, and those of the images that have run in it."""
        observed, image = self.observed, self.desired.spec.image.reference
        history = observed.inventory.templates
        good = history.spec.image.reference if history.spec is not None else image
        levels = dict(self._stored.levels)
        if good != image:
            levels.setdefault(good, history.feature_level)
        levels |= {
            c.image: c.feature_level for c in observed.inventory.image_checks if c.feature_level
        }
        references = {history.good: good, self.desired_hash: image}
        for response in sorted(observed.responses.values(), key=lambda each: each.feature_level):
            if response.feature_level and (pod := observed.pod(response.member_id)):
                levels[references.get(pod.template_hash, pod.image)] = response.feature_level
        if observed.leader is not None:
            level = observed.leader.cluster_feature_level
        else:
            reported = (each.cluster_feature_level for each in observed.responses.values())
            level = max((self._stored.feature_level or history.feature_level, *reported))
        if self._has_gone_back:
            level = min(level, levels.get(image, level))
        return ImageRecord(feature_level=level, levels=tuple(levels.items())[-LEVELS_MAX:])

    @cached_property
    def _has_gone_back(self) -> bool:
        """Whether the members are to start on data that the spec's older image has restored."""
        identity = self.observed.status_identity
        origin = identity.pending_restore if identity is not None else None
        return origin is not None and any(
            (request.uid, request.status.image) == (origin.uid, self.desired.spec.image.reference)
            for request in self.observed.restore_requests
        )

    def _readable(self, image: Image) -> Image:
        """Return `image`, or else another one if the feature level has left it behind."""
        others = [with_reference(image, each) for each, _ in reversed(self._knowledge.levels)]
        proven = [self._stored.proven.image] if self._stored.proven is not None else []
        return next((e for e in (image, *proven, *others) if not self.is_too_old(e)), image)

    # -- The proof -----------------------------------------------------------------------------

    @cached_property
    def _kept(self) -> Spec | None:
        """The spec with its last proven pod fields, or None if no member has ever run."""
        spec = self.desired.spec
        if self._stored.proven is not None:
            return self._stored.proven.applied_to(spec)
        if (good := self.observed.inventory.templates.spec) is not None:
            return replace(spec, image=good.image)
        running = [
            p for p in self.observed.inventory.pods if p.member_id in self.observed.responses
        ]
        if any(pod.template_hash == self.desired_hash for pod in running):
            return spec
        images = (with_reference(spec.image, pod.image) for pod in running if pod.image)
        return next((replace(spec, image=image) for image in images), None)

    @cached_property
    def _candidate(self) -> Spec:
        spec = self.desired.spec
        previous = self.previous if self.has_failed else None
        return spec if previous is None else replace(spec, image=previous.image)

    @cached_property
    def _unproven(self) -> dict[str, set[str]]:
        """The new images, by the first kind of pod that has them."""
        if self._kept is None or PodFields.of(self._kept) == PodFields.of(self._candidate):
            return {}
        known = images_of(self._kept) | images_of(self.previous or self._kept)
        if any(p.ready and p.template_hash == self.desired_hash for p in self.observed.member_pods):
            known |= images_of(self.desired.spec, "member")
        unproven = {}
        for kind in KINDS:
            if new := images_of(self._candidate, kind) - known:
                unproven[kind] = new
                known |= new
        return unproven

    @cached_property
    def _is_invalid(self) -> bool:
        return any(kind in self.template_errors for kind in self._unproven)

    @cached_property
    def _checks(self) -> tuple[Create, ...]:
        candidate = replace(self.desired, spec=self._candidate)
        unproven = () if self._is_invalid else self._unproven.items()
        return tuple(Create(check_pod(candidate, kind, images)) for kind, images in unproven)

    @cached_property
    def _verdict(self) -> Verdict | None:
        image = self._candidate.image
        if self.is_too_old(image):
            name, knowledge = self.desired.name, self._knowledge
            return Verdict(
                Reason.IMAGE_TOO_OLD,
                f"the data requires feature level {knowledge.feature_level}, but {image.reference} "
                f"supports only {dict(knowledge.levels)[image.reference]}. {UNCHANGED}. Revert the "
                "image, or go back to it with a backup from before the upgrade, which loses the "
                f"later writes: {self._plugin} backup restore BACKUP --in-place {name}",
            )
        verdicts = filter(None, map(self._verdict_of, self._checks, self._unproven.values()))
        return min(verdicts, key=lambda v: (not v.is_refuted, v.can_be_waived), default=None)

    def _verdict_of(self, check: Create, images: set[str]) -> Verdict | None:
        subject, name = ", ".join(sorted(images)), check.manifest["metadata"]["name"]
        checking = f"pod {name} is checking {subject}"
        if (pod := self.pod_of(check)) is None:
            refusal = self.observed.refusals.get(action_key(check))
            if why := refusal.message if refusal else self._quota_refusal:
                return _blocked(subject, why)
            return Verdict(Reason.CHECKING_IMAGE, checking)
        if pod.has_passed:
            return None
        if pod.has_failed:
            return Verdict(
                Reason.IMAGE_UNUSABLE,
                f"{subject} does not start: {pod.problem}. {UNCHANGED}. Correct the spec, or "
                f"check again with: {self._plugin} cluster restart {self.desired.name}",
            )
        if pod.has_ended or self.now - pod.created > CHECK_S_MAX:
            why = str(pod.problem or f"pod {name} has reported no feature level")
            return _blocked(subject, why)
        # A pod that is only Pending may be in a pull that will fail.
        is_held_up = pod.problem is not None and pod.problem.reason != Reason.PENDING
        message = f"{checking}: {pod.problem}" if is_held_up else checking
        return Verdict(Reason.CHECKING_IMAGE, message, can_be_waived=is_held_up)

    @cached_property
    def _waiver(self) -> Waiver | None:
        """The offer for these images. It outlasts the refusals, which a new process has lost."""
        verdict, stored = self._verdict, self._stored.waiver
        if verdict is None or verdict.is_refuted:
            return None
        digest = names.digest(sorted(set().union(*self._unproven.values())))
        if stored is not None and stored.images == digest:
            return stored
        offer = Waiver(digest, self.desired.spec.restart_requested_at)
        return offer if verdict.can_be_waived else None

    @cached_property
    def _quota_refusal(self) -> str:
        """Why a quota keeps a member from having a pod, or ""."""
        pods = (self.desired.member(pvc.member_id) for pvc in self.observed.inventory.pvcs)
        refusals = map(self.observed.creation_refusal, pods)
        return next((each for each in refusals if QUOTA_EXCEEDED in each), "")

    @property
    def _plugin(self) -> str:
        return f"kubectl fauna -n {self.desired.namespace}"


def stop_checks(pods: Iterable[ImageCheck]) -> list[Delete]:
    """Return the deletions of the pods of checks. They hold no data, so none waits for a node."""
    why, pods = "its check is over", (pod for pod in pods if not pod.is_finalizing)
    return [Delete("Pod", p.name, p.uid, p.resource_version, why, grace_s=0) for p in pods]


def _blocked(subject: str, why: str) -> Verdict:
    message = f"{subject} cannot be checked: {truncated(why, CAUSE_BYTES_MAX)}. {UNCHANGED}"
    return Verdict(Reason.IMAGE_CHECK_BLOCKED, message, can_be_waived=True)


def _cannot_start(pod: Pod) -> bool:
    return (pod.problem.reason if pod.problem else pod.waiting) in PERSISTENT_REASONS
