"""The record of a cluster's proven images, and the result of an image check.

The cluster controller decides which image runs where (`controllers/cluster/plan/images.py`), and
stores the decision in `status.internal.images`. The other controllers only apply it.
"""

from typing import Annotated

import msgspec
from msgspec.structs import asdict, replace

from fauna_operator.errors import Refused
from fauna_operator.model.api.cluster.members import Image, PodTemplate, Resources, Scheduling
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.cluster.status import ClusterStatus, internal
from fauna_operator.model.problems import Problem

COMPONENT = "image-check"


class PodFields(msgspec.Struct, frozen=True, rename="camel"):
    """The fields of a spec that shape the pods of the archiver, the replayer and the Jobs."""

    image: Image
    resources: Resources
    scheduling: Scheduling
    pod_templates: dict[str, PodTemplate]

    @classmethod
    def of(cls, spec: Spec) -> PodFields:
        """Return these fields of a spec."""
        return cls(spec.image, spec.resources, spec.scheduling, spec.pod_templates)

    def applied_to(self, spec: Spec) -> Spec:
        """Return `spec` with these fields in place of its own."""
        return replace(spec, **asdict(self))


class Waiver(msgspec.Struct, frozen=True, rename="camel"):
    """The offer to go on without a check that cannot run. Another restart request accepts it."""

    images: str  # a digest of the unproven images
    restart_requested_at: str  # when the offer was made


class ImageRecord(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The `status.internal.images` of a FaunaCluster."""

    proven: PodFields | None = None  # None until a member has run
    feature_level: int = 0  # of the cluster; 0 if unknown
    levels: tuple[tuple[str, int], ...] = ()  # the highest that each recent image supports
    corrections: tuple[int, ...] = ()  # the broken members that get the unproven template
    waiver: Waiver | None = None

    @classmethod
    def from_status(cls, status: ClusterStatus) -> ImageRecord:
        """Parse the record. It is empty if the status has none. Raises `Refused` if malformed."""
        try:
            return msgspec.convert(internal(status).get("images", {}), cls)
        except msgspec.ValidationError as error:
            why = f"status.internal.images of the FaunaCluster is malformed: {error}"
            raise Refused(f"{why}; retry when the operator has rebuilt it") from error

    def is_too_old(self, image: Image) -> bool:
        """Return whether an image is known not to support the cluster's feature level."""
        return dict(self.levels).get(image.reference, self.feature_level) < self.feature_level


class CheckResult(msgspec.Struct, frozen=True):
    """What the members' image reports in a check. The defaults mean that it is not available."""

    feature_level: Annotated[int, msgspec.Meta(ge=0, le=2**31)] = 0


class ImageCheck(msgspec.Struct, frozen=True):
    """A pod that starts new images once."""

    name: str
    uid: str
    resource_version: str
    template_hash: str
    image: str  # of the members, before any webhook has changed it
    restart_requested_at: str = ""  # when it was created
    created: float = 0.0
    deleting: bool = False
    is_finalizing: bool = False  # It was deleted by force, and only finalizers keep it.
    has_ended: bool = False
    feature_level: int = 0  # the highest that `image` supports; 0 until it has reported that
    has_passed: bool = False  # It has reported the level, and every container has started.
    has_failed: bool = False  # An image cannot be pulled, or does not start.
    problem: Problem | None = None


def with_reference(image: Image, reference: str) -> Image:
    """Return `image` with another reference and the same way to pull it.

    >>> [with_reference(Image(), each).reference for each in ("r:5000/db:1", "db:1@sha256:ab")]
    ['r:5000/db:1', 'db:1@sha256:ab']
    """
    if "@" in reference:
        repository, _, digest = reference.partition("@")
        return replace(image, repository=repository, digest=digest)
    repository, _, tag = reference.rpartition(":")
    return replace(image, repository=repository, tag=tag, digest="")
