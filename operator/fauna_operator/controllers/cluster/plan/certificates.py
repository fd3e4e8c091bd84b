"""The rules that create and rotate the CA, and make pods load new certificates promptly.

`../ca_rotation.py` describes the phases. `resources.ensure_secrets` runs first, and reissues every
member certificate that does not follow the CA Secret.

Invariants:
- A CA signs only after every running member trusts it, and stays trusted until no running member
  uses a certificate from it. The exceptions are an expired CA, with which nothing can be verified,
  and a lost one.
- Waiting is not a blocker, because a cluster is fully functional in every phase.
"""

from functools import partial

from fauna_operator.controllers.cluster import ca_rotation
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Annotate, Authorities, CreateCa, RotateCa, names
from fauna_operator.model.certificates import DROPPING, REISSUING, TRUSTING
from fauna_operator.model.enums import Reason
from fauna_operator.model.names import CERTIFICATE_REFRESH


def ensure_ca(view: View) -> Outcome:
    """Create the first CA. Clients rely on it, so only a new request replaces a lost one."""
    desired, inventory = view.desired, view.observed.inventory
    if inventory.ca is not None:
        return NOTHING
    name, rotation = names.ca(desired.name), desired.spec.tls.ca_rotation
    fulfilled = view.observed.status.get("tls", {}).get("observedRequest")
    is_requested = rotation.immediate and rotation.requested_at not in ("", fulfilled)
    if is_requested or not (inventory.certificates or inventory.ca_version):
        return Outcome((CreateCa(name, inventory.ca_version, bool(inventory.certificates)),))
    return Outcome.note(
        Reason.CA_SECRET_MISSING,
        f"Secret {name} is {'damaged' if inventory.ca_version else 'missing'}: members keep "
        "serving, but no member can join and the operator cannot query them. Restore the Secret, "
        f"or replace the CA with `kubectl fauna -n {desired.namespace} cluster rotate-ca "
        f"{desired.name} --immediate`, after which clients must load the new one",
    )


def refresh_certificates(view: View) -> Outcome:
    """Annotate each pod whose certificate has changed, once for each certificate.

    The kubelet updates a pod's Secret volumes when the pod changes, and otherwise only after a
    minute or more.
    """
    observed = view.observed
    ca = view.observed.inventory.ca
    actions = []
    for user in observed.inventory.certificate_users:
        stored = ca_rotation.mounted_certificate(observed, user)
        if ca is None or stored is None or user.refreshed_for == stored.fingerprint:
            continue
        response = observed.responses.get(user.member_id)
        if response is not None and response.certificates is not None:
            is_outdated = not ca_rotation.has_loaded(observed, user.member_id, stored)
        else:
            is_outdated = bool(ca.phase) and stored.follows(ca)
        if is_outdated:
            target = ("Pod", user.name, user.uid, user.resource_version)
            value = f"{stored.fingerprint} {int(view.now)}"
            actions.append(Annotate(*target, {CERTIFICATE_REFRESH: value}, why="new certificate"))
    return Outcome(tuple(actions))


def rotate_ca(view: View) -> Outcome:
    """Start a rotation when it is requested or due, and advance it by one step."""
    ca = view.observed.inventory.ca
    action = ca and (_begin(view, ca) or _advance(view, ca))
    return Outcome((action,)) if action else NOTHING


def _begin(view: View, ca: Authorities) -> RotateCa | None:
    begin = partial(RotateCa, names.ca(view.desired.name), ca.resource_version, "begin")
    request = view.desired.spec.tls.ca_rotation.requested_at
    left_s = ca.not_after - view.now
    # A request replaces a new CA that is not in use yet, because its key may have leaked as well.
    if request and request != ca.request and (ca.phase in ("", TRUSTING) or left_s <= 0):
        return begin("requested in spec.tls.caRotation", requested=True)
    if left_s <= 0 and ca.phase != TRUSTING:
        return begin("the CA has expired")
    if not ca.phase and left_s < ca_rotation.publish_period_s(view.desired) + ca_rotation.MARGIN_S:
        return begin("the CA expires soon")
    return None


def _advance(view: View, ca: Authorities) -> RotateCa | None:
    desired = view.desired
    observed = view.observed
    now = view.now
    step = partial(RotateCa, names.ca(desired.name), ca.resource_version)
    if ca.phase == TRUSTING and now >= ca.not_after:
        return step("switch", "the old CA has expired")
    if ca.phase == TRUSTING and not ca.published_at:
        is_published = not ca_rotation.unpublished(desired, observed, now)
        return step("publish", "clients can obtain the new CA") if is_published else None
    if ca_rotation.waiting_for(desired, observed, now):
        return None
    if ca.phase == TRUSTING and now >= ca_rotation.switch_at(desired, ca):
        return step("switch", "every member trusts the new CA")
    if ca.phase == REISSUING:
        return step("drop", "every member uses a certificate from the new CA")
    return step("finish", "no member trusts the old CA") if ca.phase == DROPPING else None
