"""The codes with which a user consents to an operation that changes a role or loses data.

A code is a digest of the operation, the object that asks for it, its situation, the loss and the
expiry. It is not a secret, and does not replace RBAC.

Invariant: a code is valid only for the UID that it was issued to. A manifest that is applied again
gets a new UID, so the code in it has no effect.
"""

import msgspec

from fauna_operator.model.api.cluster.status import ClusterStatus
from fauna_operator.model.api.consent import Consent, Loss
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.identity import ClusterIdentity
from fauna_operator.model.limits import bounded
from fauna_operator.model.names import digest

LIFETIME_S = 86_400  # of a code for a FaunaCluster or a FaunaDatabase

History = tuple[str, str, int]  # the cluster ID, the backup subfolder and the incarnation


class Subject(msgspec.Struct, frozen=True):
    """The operation and the situation that a code is bound to. Writes change none of the fields."""

    operation: str  # the start of the code, in lower case, such as "failover"
    uid: str  # of the object whose `spec.confirm` takes the code
    history: History
    role_id: str  # of the last change of the cluster's role; "" if it is unknown
    parameters: object = None  # any other value that can be encoded as JSON

    def offer(self, loss: Loss, message: str, expires_at: float) -> Consent:
        """Return a new consent. `expires_at` is in Unix seconds."""
        expiry = iso(expires_at)
        loss = Loss(loss.after, bounded(loss.items))  # as the status will store it
        return Consent(self._code(loss, expiry), loss, bounded(message), expiry)

    def renew(self, stored: Consent | None, loss: Loss, message: str, now: float) -> Consent:
        """Return `stored` if it is current, and otherwise a new consent for `LIFETIME_S`."""
        if stored is not None and self.is_current(stored, now):
            return stored
        return self.offer(loss, message, now + LIFETIME_S)

    def matches(self, consent: Consent) -> bool:
        """Return whether `consent` was offered for this subject, even if it has expired."""
        return consent.code == self._code(consent.loss, consent.expires_at)

    def is_current(self, consent: Consent, now: float) -> bool:
        """Return whether `consent` was offered for this subject and has not expired."""
        return self.matches(consent) and now < epoch(consent.expires_at)

    def _code(self, loss: Loss, expiry: str) -> str:
        return f"{self.operation}-{digest([self, loss, expiry])[:10]}"


def consent_request(consent: Consent) -> str:
    """Return the message of a request that waits for `spec.confirm`."""
    return f"{consent.message} To proceed, set spec.confirm to {consent.code}."


def history_of(identity: ClusterIdentity) -> History:
    """Return the values that tell one history of a cluster's data from every other."""
    return identity.cluster_id, identity.backup_subpath, identity.incarnation


def reported_history(status: ClusterStatus) -> History:
    """Return `history_of` the identity in a FaunaCluster's status."""
    cluster_id = status.get("clusterID", "")
    incarnation = status.get("incarnation", 1)
    return cluster_id, status.get("backupSubpath", ""), incarnation
