"""Refused writes, as the planners see them. `runtime/refusals.py` records them."""

from collections.abc import Mapping

import msgspec

from fauna_operator.model.enums import Reason


class Refusal(msgspec.Struct, frozen=True):
    """The outcome of the latest attempt of an action. The message names the object."""

    reason: Reason
    message: str
    created: str = ""  # the name of the object, if the action creates one
    template: str = ""  # the template hash of that object, if it has one


Refusals = Mapping[str, Refusal]  # by `action_key`
