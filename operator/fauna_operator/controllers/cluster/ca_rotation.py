"""The progress of a CA rotation, from which both the planner and the status are derived.

A rotation has three phases: trust both CAs, reissue the certificates, and drop the old CA. A phase
ends when every holder of a certificate has loaded it:

- A running member reports the fingerprints that it has loaded. One that does not respond is waited
  for. A member without a running pod needs only a current Secret, which it reads when it starts.
- Backup Jobs, the archiver and the replayer report nothing. They read their files before each
  request, so the operator refreshes their volumes and waits `REFRESH_S`.

Clients load the CA only when they start. The first phase therefore also lasts until the new CA has
been published for `spec.tls.caRotation.publishPeriod`.
"""

from fauna_operator.model import Authorities, Certificate, Desired, Observed, names
from fauna_operator.model.api.cluster.status import ClusterStatus, TlsStatus
from fauna_operator.model.api.units import iso, seconds
from fauna_operator.model.certificates import (
    TRUSTING,
    CertificateUser,
    LoadedCertificates,
    split_certificates,
)
from fauna_operator.model.names import client_secret

DAY_S = 86_400.0
MARGIN_S = 60 * DAY_S  # an automatic rotation is timed to switch this long before the CA expires
LAST_SWITCH_S = DAY_S  # this long before the CA expires, clients are no longer waited for
REFRESH_S = 10.0  # for the kubelet to update the volumes of a pod that was annotated


def publish_period_s(desired: Desired, *, requested: bool = False) -> float:
    """Return how long clients have to load a new CA. It is 0 if they do not use this CA."""
    tls = desired.spec.tls
    skipped = tls.mode != "SelfSigned" or (requested and tls.ca_rotation.immediate)
    return 0.0 if skipped else seconds(tls.ca_rotation.publish_period)


def switch_at(desired: Desired, ca: Authorities) -> float:
    """Return the earliest time at which the published CA may sign certificates."""
    period_s = publish_period_s(desired, requested=ca.requested)
    return min(ca.published_at + period_s, ca.not_after - LAST_SWITCH_S)


def mounted_certificate(observed: Observed, user: CertificateUser) -> Certificate | None:
    """Return the certificate in the Secret that a pod mounts."""
    inventory = observed.inventory
    if user.member_id:
        return inventory.certificates.get(user.member_id)
    return inventory.client_certificates.get(user.role)


def has_loaded(observed: Observed, member_id: int, stored: Certificate) -> bool:
    """Return whether a member reports the certificate and the CAs of its Secret."""
    response = observed.responses.get(member_id)
    expected = LoadedCertificates(stored.fingerprint, stored.trusted)
    return response is not None and response.certificates == expected


def unpublished(desired: Desired, observed: Observed, now: float) -> list[str]:
    """Return the objects in which clients cannot find the new CA yet."""
    inventory = observed.inventory
    ca = observed.inventory.ca
    if (
        ca is None
        or ca.phase != TRUSTING
        or ca.published_at
        or desired.spec.tls.mode != "SelfSigned"
    ):
        return []
    config_map = inventory.objects.get(f"ConfigMap/{names.ca(desired.name)}", {})
    missing = []
    if config_map.get("data", {}).get("ca.crt") != ca.pem:
        missing.append(f"ConfigMap {names.ca(desired.name)}")
    if publish_period_s(desired, requested=ca.requested) and now < ca.not_after - LAST_SWITCH_S:
        missing += [f"Secret {name}" for name in inventory.outdated_key_secrets]
    return missing


def waiting_for(desired: Desired, observed: Observed, now: float) -> list[str]:
    """Return the objects that have not caught up with the current phase of the rotation."""
    inventory = observed.inventory
    ca = observed.inventory.ca
    if ca is None or not ca.phase:
        return []
    waiting = unpublished(desired, observed, now)
    for role, certificate in inventory.client_certificates.items():
        if not certificate.follows(ca):
            waiting.append(f"Secret {client_secret(desired.name, role)}")
    for user in inventory.certificate_users:
        stored = mounted_certificate(observed, user)
        if _is_removed(observed, user.member_id):
            continue  # its pod may never terminate, and the cluster does not depend on it
        if stored is None or not stored.follows(ca):
            is_current = False
        elif user.member_id:
            is_current = has_loaded(observed, user.member_id, stored)
        else:
            refreshed = user.refreshed_for == stored.fingerprint
            is_current = refreshed and now >= user.refreshed_at + REFRESH_S
        if not is_current:
            waiting.append(f"Pod {user.name}")
    return waiting


def _is_removed(observed: Observed, member_id: int) -> bool:
    pod = observed.pod(member_id)
    configuration = observed.configuration
    if pod is None or not pod.deleting or configuration is None:
        return False
    return all(peer.id != member_id for peer in configuration.members)


def missing_name_message(host: str) -> str:
    """Return the warning for a user's certificate that lacks the name of the Service."""
    return (
        f"the certificate in spec.tls.secretName is not valid for {host}, so clients that connect "
        "to that Service reject it; add that DNS name, unless all clients use another one"
    )


def tls_status(desired: Desired, observed: Observed, now: float) -> ClusterStatus:
    """Return {"tls": `status.tls`}, or {} if it has no field."""
    inventory = observed.inventory
    ca = observed.inventory.ca
    if ca is None:  # An old request in the spec must not replace a lost CA.
        request = observed.status.get("tls", {}).get("observedRequest")
        return {"tls": {"observedRequest": request}} if request else {}
    fields: TlsStatus = {"caFingerprint": ca.signer, "caExpiresAt": iso(ca.not_after)}
    if desired.spec.tls.mode == "Secret":  # in mode SelfSigned, a ConfigMap publishes them
        fields["memberCAs"] = split_certificates(ca.pem)
    if inventory.lacks_service_name:
        fields["missingServiceName"] = desired.service_host
    stored = [inventory.certificates.get(pod.member_id) for pod in inventory.pods]
    if expiries := [each.not_after for each in stored if each is not None]:
        fields["certificatesExpireAt"] = iso(min(expiries))
    if ca.request:
        fields["observedRequest"] = ca.request
    if ca.phase:
        fields["rotation"] = {
            "phase": ca.phase,
            "newCAFingerprint": ca.trusted[-1],
            "waitingFor": waiting_for(desired, observed, now),
        }
        if ca.phase == TRUSTING and ca.published_at:
            fields["rotation"]["switchAt"] = iso(switch_at(desired, ca))
    return {"tls": fields}
