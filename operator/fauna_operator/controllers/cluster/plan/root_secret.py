"""Rotation of the root secret: store the new set for the members, then send it to each of them.

The set is stored first, so that a member that restarts finds it in its mounted Secret. It is also
sent through the admin API, because the kubelet takes up to a minute to update a mounted Secret.

Invariants: the expiry of a replaced secret can move closer, but never further away.
"""

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import (
    Blocked,
    CreateRootSecret,
    Desired,
    Observed,
    SendRootSecrets,
    StoreRootSecrets,
)
from fauna_operator.model.actions import Event
from fauna_operator.model.api.units import whole_seconds
from fauna_operator.model.enums import EventReason, Reason
from fauna_operator.model.root_secrets import PREVIOUS_MAX, RootSecret, RootSecretSet, defect


def source_problem(desired: Desired, observed: Observed) -> Blocked | None:
    """Return why the Secret that the spec selects is unusable, or None if it is usable."""
    state = observed.inventory.root_secret
    place = f"key {desired.spec.auth.root_secret.key} of Secret {desired.root_secret}"
    kept = "; the previous root secret stays in force" if state.stored else ""
    if state.requested is None:
        message = f"spec.auth.rootSecret refers to {place}, which does not exist{kept}"
        return Blocked(Reason.ROOT_SECRET_MISSING, message)
    if why := defect(state.requested.secret):
        message = f"the root secret in {place} {why}; generate one with `openssl rand -hex 32`"
        return Blocked(Reason.ROOT_SECRET_INVALID, message + kept)
    return None


def ensure_source(view: View) -> Outcome:
    """Generate the root Secret if the spec names none, or report why it is unusable."""
    desired = view.desired
    state = view.observed.inventory.root_secret
    reference = desired.spec.auth.root_secret
    if not reference.name and not state.exists:
        message = (
            f"Secret {desired.root_secret} did not exist, so it was generated with a new root "
            "secret; the previous one stops working after spec.auth.rootSecretOverlap"
        )
        notice = (
            Event(EventReason.ROOT_SECRET_REGENERATED, message, warning=True)
            if state.stored
            else None
        )
        return Outcome((CreateRootSecret(desired.root_secret, reference.key, notice),))
    problem = source_problem(desired, view.observed)
    return Outcome(blocked=(problem,)) if problem else NOTHING


def await_first_secret(view: View) -> Outcome:
    """End planning while no member runs and none could start for lack of a root secret."""
    inventory = view.observed.inventory
    problem = source_problem(view.desired, view.observed)
    if problem is None or inventory.root_secret.stored is not None or inventory.pods:
        return NOTHING
    return Outcome.stop(problem.reason, problem.message)


def rotate_root_secret(view: View) -> Outcome:
    """Bring the stored set up to date, and then the members that respond."""
    state = view.observed.inventory.root_secret
    responses = view.observed.responses
    loaded = {key: each.root_secrets for key, each in responses.items() if each.root_secrets}
    wanted = _wanted_secrets(view)
    if not wanted:
        return NOTHING
    stored = state.stored or RootSecretSet(0, ())
    highest = max([stored.generation, *(each.required for each in loaded.values())])
    if wanted != stored.secrets or highest > stored.generation:
        updated = RootSecretSet(max(highest + 1, int(view.now)), wanted)
        name = view.desired.member_auth_secret
        return Outcome((StoreRootSecrets(name, updated, state.stored_version),))
    behind = tuple(key for key, each in sorted(loaded.items()) if each.generation < highest)
    return Outcome((SendRootSecrets(behind, stored),)) if behind else NOTHING


def _wanted_secrets(view: View) -> tuple[RootSecret, ...]:
    """Return the secrets that members should accept now, or () if none is known."""
    state, now = view.observed.inventory.root_secret, int(view.now)
    known = state.stored.secrets if state.stored else ()
    if state.requested is not None and not defect(state.requested.secret):
        known = (state.requested, *(e for e in known if e.secret != state.requested.secret))
    overlap_s = whole_seconds(view.desired.spec.auth.root_secret_overlap)
    previous = []
    for each in known[1:]:
        replaced_at = each.replaced_at or now
        expires_at = min(replaced_at + overlap_s, each.expires_at or replaced_at + overlap_s)
        if overlap_s and now < expires_at:
            previous.append(RootSecret(each.secret, replaced_at, expires_at))
    return (*known[:1], *previous[:PREVIOUS_MAX])
