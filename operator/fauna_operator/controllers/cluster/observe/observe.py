"""Observation of one cluster: its Kubernetes objects and the status of each member.

Objects are fetched concurrently, and then the members are queried concurrently through the admin
API. `parse.py` converts the objects into model values.

Note: this module makes no decisions. Anything that cannot be read is omitted or raises an error.
It is never replaced by a guess or by an earlier observation.
"""

import asyncio
import re
import secrets
import time
from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from fauna_operator import pki
from fauna_operator.clients.admin_api import Address, AdminApi
from fauna_operator.clients.diagnosis import diagnose_pod
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.cluster.observe import parse
from fauna_operator.controllers.cluster.observe.images import (
    image_check,
    log_reader_images,
)
from fauna_operator.controllers.cluster.observe.nodes import NodeReader
from fauna_operator.controllers.cluster.observe.recovery import with_recovery_objects
from fauna_operator.controllers.job.observe import parse_job, read_job
from fauna_operator.errors import OperatorError, Refused, Stale
from fauna_operator.model import (
    Desired,
    Inventory,
    Job,
    MemberResponse,
    Observed,
    Pod,
    RestoreRequest,
    names,
)
from fauna_operator.model.api.cluster.status import ClusterStatus, cluster_status
from fauna_operator.model.certificates import TRUSTING
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.images import ImageCheck
from fauna_operator.model.nodes import NodeList
from fauna_operator.model.objects import Object, secret_data
from fauna_operator.model.problems import finalizer_problem
from fauna_operator.model.restores import CLUSTER_OWNED_PHASES
from fauna_operator.render import parse_template_history, template_hash
from fauna_operator.render.ownership import if_own, is_image_check, is_owned_by, is_part_of
from fauna_operator.runtime.client_certificates import client_certificates
from fauna_operator.runtime.node_cache import NodeCache
from fauna_operator.runtime.role_changes import read_role_changes

SLOW_QUERY_S = 1.0  # if querying the members takes longer, the leader is queried again
# A terminating pod loses its network before Kubernetes reports that, and then drops the request.
TERMINATING_TIMEOUT_S = 0.5


async def observe(
    kube: KubernetesReader,
    members: AdminApi,
    resource: Object,
    desired: Desired,
    *,
    now: float,
    nodes: NodeCache | None = None,
) -> Observed:
    """Read the current state of a cluster. Raises `OperatorError` if Kubernetes cannot be read.

    The durations in the result are empty until `Timers.update` fills them in. Without `nodes`, all
    Nodes are listed.
    """
    node_list = await (nodes or NodeCache(kube)).recent()
    inventory, ca_secret, config_map = await _read_inventory(kube, desired, node_list)
    status = cluster_status(resource)
    status_identity = parse.status_identity(status)
    has_volume = any(pvc.is_own(desired.uid) and not pvc.quarantined for pvc in inventory.pvcs)
    if status_identity is None or not has_volume:
        inventory = await _with_unlabelled_pvcs(kube, desired, inventory)
    stored_identity = parse.config_map_identity(config_map)
    # Any copy can supply the cluster ID for the operator's client certificate; members verify it.
    in_use = (pvc.identity for pvc in inventory.pvcs if not pvc.quarantined)
    copies = (status_identity, *in_use, stored_identity)
    identity = next((copy for copy in copies if copy is not None), None)
    if inventory.ca is not None and identity is not None:
        members.trust(pki.signer(ca_secret), identity.cluster_id, now, pki.bundle(ca_secret))
    inventory = await _with_outdated_key_secrets(kube, desired, inventory)
    requests = await _read_restore_requests(kube, desired, inventory)
    role_changes = await read_role_changes(kube, desired)
    jobs = await _read_restore_jobs(kube, desired, status, requests)
    jobs += await _read_inspection_jobs(kube, desired, inventory)
    jobs += await _read_jobs_of_deleted_pvcs(kube, desired, inventory, jobs)
    archiver_pods = await _read_archiver_pods(kube, desired)
    # The members are queried last, because destructive actions require a recent leader status.
    responses, query_errors, queried_at_s = await _query_members(members, desired, inventory)
    owned = (
        config_map is not None and parse.annotation(config_map, names.CLUSTER_UID) == desired.uid
    )
    observed = Observed(
        resource_version=resource["metadata"]["resourceVersion"],
        inventory=inventory,
        status=status,
        status_identity=status_identity,
        config_map_identity=stored_identity if owned else None,
        predecessor_role=None if owned else parse.last_role(stored_identity),
        config_map_next_member_id=stored_identity.next_member_id if stored_identity else 1,
        config_map_version=config_map["metadata"]["resourceVersion"] if config_map else "",
        responses=responses,
        query_errors=query_errors,
        leader_queried_at_s=queried_at_s,
        watermarks=parse.watermarks(status, responses, now),
        restore_requests=requests,
        role_changes=role_changes,
        jobs=jobs,
        archiver_pods=archiver_pods,
        new_cluster_id=secrets.token_hex(16),
    )
    return await with_recovery_objects(kube, desired, observed.without_stale_incarnations())


async def requery_members(
    members: AdminApi, desired: Desired, cached: Observed, now: float
) -> Observed:
    """Return `cached` with fresh member responses, without reading from Kubernetes."""
    responses, query_errors, queried_at_s = await _query_members(members, desired, cached.inventory)
    observed = msgspec.structs.replace(
        cached,
        responses=responses,
        query_errors=query_errors,
        leader_queried_at_s=queried_at_s,
        watermarks=parse.watermarks(cached.status, responses, now),
    )
    return observed.without_stale_incarnations()


async def is_leader_unchanged(members: AdminApi, desired: Desired, observed: Observed) -> bool:
    """Query only the leader. Return whether it still leads and reaches the same members."""
    before = observed.leader
    pod = observed.pod(before.member_id) if before is not None else None
    if before is None or pod is None:
        return False
    try:
        after = await members.get_status(
            Address(pod.member_id, pod.ip, desired.host(pod.member_id))
        )
    except OperatorError:
        return False
    return after.configuration is not None and after.missing_member_ids == before.missing_member_ids


async def _read_restore_requests(
    kube: KubernetesReader, desired: Desired, inventory: Inventory
) -> tuple[RestoreRequest, ...]:
    """Return the accepted in-place FaunaRestores of this cluster, the running one first."""
    try:
        items = await kube.find("FaunaRestore", desired.namespace)
    except Refused, Stale:  # the CRD is not installed, or RBAC denies access
        # An API server that is starting up also denies requests briefly. If a restore is in
        # progress, an empty result would cancel it.
        if any(pvc.restore for pvc in inventory.pvcs):
            raise
        return ()
    requests = []
    for item in items:
        try:
            request = RestoreRequest.from_resource(item)
        except KeyError, msgspec.ValidationError:
            continue
        in_place = request.spec.target.in_place
        targets_cluster = in_place is not None and in_place.cluster_ref.name == desired.name
        if targets_cluster and request.status.phase in CLUSTER_OWNED_PHASES:
            requests.append(request)
    return tuple(
        sorted(requests, key=lambda r: (r.status.phase == RestorePhase.ACCEPTED, r.created, r.name))
    )


async def _read_restore_jobs(
    kube: KubernetesReader,
    desired: Desired,
    status: ClusterStatus,
    requests: tuple[RestoreRequest, ...],
) -> tuple[Job, ...]:
    """Return the Jobs that use a backup store for this cluster, as far as they may be in use."""
    job_names = [f"{request.name}-restore" for request in requests if not request.from_survivor]
    # `restored` is written before `bootstrapped`, and the Job is needed until both are set.
    finished = status.get("restored") and status.get("bootstrapped")
    is_seeding = desired.spec.standby_source is not None and not status.get("bootstrapped")
    if is_seeding or (desired.spec.bootstrap.source is not None and not finished):
        job_names.append(f"{desired.name}-init-restore")
    if not status.get("clusterID"):
        job_names += names.backup_check_jobs(desired)
    job_names += (names.move_job(desired, each.storage.address) for each in desired.accepted.left)
    jobs = [await read_job(kube, desired.namespace, name, desired.name) for name in job_names]
    return tuple(job for job in jobs if job is not None)


async def _read_archiver_pods(kube: KubernetesReader, desired: Desired) -> tuple[Object, ...]:
    if not desired.accepted.left:
        return ()
    labels = {names.CLUSTER: desired.name, names.COMPONENT: "archive"}
    pods = await kube.find("Pod", desired.namespace, labels)
    return tuple(
        pod for pod in pods if pod.get("status", {}).get("phase") not in ("Succeeded", "Failed")
    )


async def _read_inspection_jobs(
    kube: KubernetesReader, desired: Desired, inventory: Inventory
) -> tuple[Job, ...]:
    """Return the Jobs that inspect the volumes, which are needed only if one is a copy."""
    in_use = [pvc for pvc in inventory.pvcs if not pvc.quarantined]
    if not any(pvc.copied for pvc in in_use):
        return ()
    job_names = [names.inspection_job(desired, pvc.uid) for pvc in in_use]
    jobs = [await read_job(kube, desired.namespace, name, desired.name) for name in job_names]
    return tuple(job for job in jobs if job is not None and job.pvc_uid)


async def _read_jobs_of_deleted_pvcs(
    kube: KubernetesReader, desired: Desired, inventory: Inventory, known: tuple[Job, ...]
) -> tuple[Job, ...]:
    """Return the Jobs that have used a terminating PVC and are not in `known`."""
    deleted = {pvc.uid for pvc in inventory.pvcs if pvc.deleting}
    if not deleted:
        return ()
    items = await kube.find("Job", desired.namespace, names.labels(desired, component="restore"))
    jobs = (parse_job(item, ()) for item in items if "deletionTimestamp" not in item["metadata"])
    known_uids = {job.uid for job in known}
    return tuple(job for job in jobs if job.pvc_uid in deleted and job.uid not in known_uids)


async def _with_unlabelled_pvcs(
    kube: KubernetesReader, desired: Desired, inventory: Inventory
) -> Inventory:
    """Add the PVCs that only have a member's name, such as those made from volume snapshots.

    Any labels that they have describe the original, which may be a cluster with another name.
    """
    known, pattern = {pvc.name for pvc in inventory.pvcs}, rf"data-{desired.name}-[1-9][0-9]*"
    unlabelled = tuple(
        msgspec.structs.replace(parse.pvc(item), labelled=False)
        for item in await kube.find("PersistentVolumeClaim", desired.namespace)
        if re.fullmatch(pattern, item["metadata"]["name"]) and item["metadata"]["name"] not in known
    )
    return msgspec.structs.replace(inventory, pvcs=inventory.pvcs + unlabelled)


async def _with_outdated_key_secrets(
    kube: KubernetesReader, desired: Desired, inventory: Inventory
) -> Inventory:
    """While a new CA is being published, add the FaunaDatabase Secrets that lack it."""
    ca = inventory.ca
    if ca is None or ca.phase != TRUSTING or ca.published_at:
        return inventory
    outdated: list[str] = []
    for database in await kube.find("FaunaDatabase", desired.namespace):
        metadata = database["metadata"]
        if (
            database["spec"]["clusterRef"]["name"] != desired.name
            or "deletionTimestamp" in metadata
        ):
            continue
        selector = {names.DATABASE: metadata["name"], names.MANAGED_BY: names.OPERATOR}
        outdated += (
            item["metadata"]["name"]
            for item in await kube.find("Secret", desired.namespace, selector)
            if pki.fingerprints(secret_data(item).get("ca.crt", b"")) != ca.trusted
        )
    return msgspec.structs.replace(inventory, outdated_key_secrets=tuple(sorted(outdated)))


async def _read_inventory(
    kube: KubernetesReader, desired: Desired, node_list: NodeList | None
) -> tuple[Inventory, dict[str, bytes], Object | None]:
    """Return the cluster's objects, the data of its CA Secret and its identity ConfigMap."""
    namespace = desired.namespace
    selector = {names.CLUSTER: desired.name}
    applied_kinds = ("Service", "PodDisruptionBudget", "NetworkPolicy")
    kinds = ("Pod", "PersistentVolumeClaim", "Secret", "ConfigMap", *applied_kinds)
    try:
        async with asyncio.TaskGroup() as group:
            start = group.create_task
            listed = {kind: start(kube.find(kind, namespace, selector)) for kind in kinds}
            client_tls = start(_read_client_tls(kube, desired))
    except ExceptionGroup as errors:  # the first error is enough to report
        raise errors.exceptions[0] from None
    root_secret = await _read_root_secret(kube, desired, listed["Secret"].result())

    found = {k: [i for i in listed[k].result() if is_part_of(i, desired)] for k in kinds}
    config_maps = {item["metadata"]["name"]: item for item in found["ConfigMap"]}

    def own(kind: str) -> list[Object]:
        return [item for item in found[kind] if not parse.belongs_to_predecessor(item, desired)]

    secrets = {item["metadata"]["name"]: secret_data(item) for item in own("Secret")}
    # A certificate that was restored or orphaned is issued again, if necessary by a new CA.
    owned = [item for item in found["Secret"] if is_owned_by(item, desired.uid)]
    issued = {item["metadata"]["name"] for item in owned}
    versions = {i["metadata"]["name"]: i["metadata"]["resourceVersion"] for i in own("Secret")}
    ca_secret = secrets.get(names.ca(desired.name), {})
    ca_version = versions.get(names.ca(desired.name), "")
    objects = {
        f"{kind}/{item['metadata']['name']}": item for kind in applied_kinds for item in found[kind]
    }
    objects |= {f"Secret/{i['metadata']['name']}": {"metadata": i["metadata"]} for i in owned}
    server_secret_error, lacks_service_name = client_tls.result()
    ca_config_map = config_maps.get(names.ca(desired.name))
    if ca_config_map is not None and desired.spec.tls.mode == "SelfSigned":
        objects[f"ConfigMap/{ca_config_map['metadata']['name']}"] = ca_config_map
    pods = await _diagnose_members(kube, own("Pod"))
    predecessor_pods = tuple(
        pod
        for item in found["Pod"]
        if parse.belongs_to_predecessor(item, desired) and (pod := parse.pod(item))
    )
    nodes = NodeReader(kube, node_list)
    await nodes.read(pod.node for pod in (*pods, *predecessor_pods))
    staying = {node.name for node in nodes.nodes or () if not node.cordoned}
    # A volume matters only while its member is not ready, is losing its node or awaits an update.
    # The pod on a deleted Node stays Ready until the garbage collector removes it.
    current = template_hash(desired)
    settled = {
        pod.member_id
        for pod in pods
        if pod.ready and pod.template_hash == current and (pod.node in staying or not pod.node)
    }
    zone_key = desired.spec.scheduling.zone_key
    pvcs = [
        pvc if pvc.member_id in settled else await nodes.with_volume(pvc, zone_key)
        for pvc in map(parse.pvc, found["PersistentVolumeClaim"])
    ]
    inventory = Inventory(
        pods=pods,
        pvcs=tuple(pvcs),
        predecessor_pods=predecessor_pods,
        objects=objects,
        certificates=parse.certificates(desired, {name: secrets[name] for name in issued}),
        client_certificates=client_certificates(desired, secrets),
        certificate_users=parse.certificate_users(desired, listed["Pod"].result()),
        ca=pki.authorities(ca_secret, ca_version),
        ca_version=ca_version,
        server_secret_error=server_secret_error,
        lacks_service_name=lacks_service_name,
        root_secret=parse.root_secret(desired, root_secret, found["Secret"]),
        nodes=nodes.nodes,
        node_list=node_list,
        templates=parse_template_history(config_maps.get(f"{desired.name}-template"), desired),
        image_checks=tuple(
            [await _diagnose_check(kube, p) for p in found["Pod"] if is_image_check(p)]
        ),
        log_reader_images=log_reader_images(listed["Pod"].result()),
    )
    return inventory, ca_secret, config_maps.get(f"{desired.name}-identity")


async def _read_root_secret(
    kube: KubernetesReader, desired: Desired, listed: Iterable[Object]
) -> Object | None:
    """Return the root Secret, if the spec names it or the operator has generated it."""
    secret = next(
        (item for item in listed if item["metadata"]["name"] == desired.root_secret), None
    )
    secret = secret or await kube.get("Secret", desired.namespace, desired.root_secret)
    return secret if desired.spec.auth.root_secret.name else if_own(secret, desired.name)


async def _diagnose_members(kube: KubernetesReader, items: list[Object]) -> tuple[Pod, ...]:
    """Parse the member pods among `items`, each with the reason that it is not running."""
    pods = [
        msgspec.structs.replace(
            pod, problem=finalizer_problem(item) or await diagnose_pod(kube, item)
        )
        for item in items
        if (pod := parse.pod(item))
    ]
    return tuple(pods)


async def _diagnose_check(kube: KubernetesReader, item: Object) -> ImageCheck:
    check = image_check(item)
    return msgspec.structs.replace(check, problem=check.problem or await diagnose_pod(kube, item))


class _ClientTls(NamedTuple):
    """The faults of the user's Secret in mode Secret."""

    error: str = ""
    lacks_service_name: bool = False


async def _read_client_tls(kube: KubernetesReader, desired: Desired) -> _ClientTls:
    """Read the Secret that `spec.tls` names, if its mode has one."""
    tls = desired.spec.tls
    if tls.mode != "Secret":
        return _ClientTls()
    secret = await kube.get("Secret", desired.namespace, tls.secret_name)
    pair = parse.key_pair(secret_data(secret or {}))
    if (error := parse.server_secret_error(secret, time.time())) or pair is None:
        return _ClientTls(error=error)
    return _ClientTls(lacks_service_name=not pki.covers(pair.certificate, desired.service_host))


async def _query_members(
    members: AdminApi, desired: Desired, inventory: Inventory
) -> tuple[dict[int, MemberResponse], dict[int, str], float]:
    """Query the status of every member pod that has an IP address.

    Returns the responses and the errors, both by member ID, and the monotonic time at which the
    leader was queried. If an unresponsive member delayed the round, the leader is queried again so
    that the plan uses a recent status.
    """
    responses: dict[int, MemberResponse] = {}
    errors: dict[int, str] = {}
    ips = {pod.member_id: pod.ip for pod in inventory.pods if pod.ip}

    async def query(pod: Pod) -> None:
        if not pod.ip or pod.phase not in ("Running", "Pending"):
            errors[pod.member_id] = str(pod.problem or f"its pod is {pod.phase}")
            return
        address = Address(pod.member_id, pod.ip, desired.host(pod.member_id), pod_ips=ips)
        if pod.deleting:
            address = msgspec.structs.replace(address, status_timeout_s=TERMINATING_TIMEOUT_S)
        try:
            responses[pod.member_id] = await members.get_status(address)
        except OperatorError as error:
            responses.pop(pod.member_id, None)
            errors[pod.member_id] = str(pod.problem or error)

    queried_at_s = time.monotonic()
    async with asyncio.TaskGroup() as group:
        for pod in inventory.pods:
            group.create_task(query(pod))
    if time.monotonic() - queried_at_s > SLOW_QUERY_S:
        leaders = {key for key, response in responses.items() if response.role == "leader"}
        queried_at_s = time.monotonic()
        for pod in inventory.pods:
            if pod.member_id in leaders:
                await query(pod)
    return dict(sorted(responses.items())), dict(sorted(errors.items())), queried_at_s
