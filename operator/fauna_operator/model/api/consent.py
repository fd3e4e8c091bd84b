"""The `status.consent` of a resource that waits for its `spec.confirm`."""

from typing import Annotated

import msgspec

from fauna_operator.model.api.common import Time
from fauna_operator.model.api.markers import Length, Pattern

ConsentCode = Annotated[str, Length(max=48), Pattern("^[a-z][-a-z]*-[0-9a-f]{10}$")]


class Loss(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A bound on the data that an operation may lose. It is empty if nothing is lost."""

    after: Time = ""
    """Writes after this time may be lost."""

    items: tuple[str, ...] = ()
    """Other data that may be lost."""

    @property
    def is_empty(self) -> bool:
        """Whether nothing is lost."""
        return not (self.after or self.items)


class Consent(msgspec.Struct, frozen=True, rename="camel"):
    """The terms on which the operator offers to carry out an operation."""

    code: str
    """The value to set as `spec.confirm`. It is valid only for this object, and only while the
    cluster's identity, role and history stay the same. Writes and replay do not void it."""

    loss: Loss
    """The most that the operation may lose. It is empty if nothing is lost."""

    message: str
    """What the operation does, and what it may lose."""

    expires_at: Time
    """The time after which the code is no longer accepted."""
