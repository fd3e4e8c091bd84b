"""The part of CredentialsReady that concerns the fencing store. No finding here affects Ready."""

from collections.abc import Iterator

from fauna_operator.model import Desired, Observed
from fauna_operator.model.enums import Reason


def fencing_warnings(desired: Desired, observed: Observed) -> Iterator[tuple[Reason, str]]:
    """Yield the findings about the Secrets of the fencing store, the most urgent first."""
    for member_id, response in sorted(observed.responses.items()):
        if response.fencing and response.fencing.warning:
            message = f"{desired.member(member_id)}: {response.fencing.warning}"
            yield Reason.FENCING_CREDENTIALS_UNPROVED, message
            break
