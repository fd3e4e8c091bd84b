"""The part of CredentialsReady that concerns the fencing store. No finding here affects Ready."""

from collections.abc import Iterator

from fauna_operator.model import Desired, Observed, Spec
from fauna_operator.model.enums import Reason


def fencing_warnings(desired: Desired, observed: Observed) -> Iterator[tuple[Reason, str]]:
    """Yield the findings about the Secrets of the fencing store, the most urgent first."""
    for member_id, response in sorted(observed.responses.items()):
        if response.fencing and response.fencing.warning:
            message = f"{desired.member(member_id)}: {response.fencing.warning}"
            yield Reason.FENCING_CREDENTIALS_UNPROVED, message
            break
    if shared := _shared_with_backups(desired.spec):
        message = (
            f"the members mount Secret {' and '.join(shared)} of a backup store, so a compromised "
            "member could delete or forge backups; give the store in spec.fencing its own Secrets"
        )
        yield Reason.BACKUP_SECRET_SHARED, message


def _shared_with_backups(spec: Spec) -> list[str]:
    if spec.fencing is None:
        return []
    stores = [each.storage for each in (spec.backup, spec.standby_source) if each and each.storage]
    names = {name for store in stores for name in store.confidential_secret_names}
    return sorted(names & spec.fencing.storage.confidential_secret_names)
