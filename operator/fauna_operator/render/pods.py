"""The manifest of a member pod, and the template hash that detects outdated pods.

The hash covers the pod, including `spec.podTemplates`, without any member-specific values. A
golden test pins it, because a new hash gives every existing cluster a pending update.

By default, pods satisfy the "restricted" Pod Security Standard and have no service account token.
They have no `emptyDir`, because `kubectl drain` refuses to evict a pod that has one.
"""

from fauna_operator.model import ClusterIdentity, Desired, Spec, names
from fauna_operator.model.api.cluster.members import TUNING_FLAGS, Server
from fauna_operator.model.api.units import milliseconds, quantity, whole_seconds
from fauna_operator.model.objects import CONTAINER, Manifest, container_spec
from fauna_operator.model.root_secrets import ENTRY
from fauna_operator.render.customize import JOB_CPU_MIN, customize, pod_template
from fauna_operator.render.identity import ROLE_ENTRY
from fauna_operator.render.security import container_security_context, pod_security_context
from fauna_operator.render.stores import StoreAccess, fencing_access

DATA_DIR = "/var/lib/faunadb"
TLS_DIR = "/etc/faunadb/tls"
CLIENT_TLS_DIR = "/etc/faunadb/client-tls"
ROOT_KEY_DIR = "/etc/faunadb/root"
ROLE_DIR = "/etc/faunadb/role"
STOP_S = 10  # time to transfer leadership and sync, in addition to the time for clients
PLACEHOLDER_MEMBER_ID = 0  # never allocated; stands for any member in the template hash
# Without it, the cluster autoscaler never evicts a pod whose controller is a custom resource.
SAFE_TO_EVICT = "cluster-autoscaler.kubernetes.io/safe-to-evict"


def member_pod(desired: Desired, identity: ClusterIdentity, member_id: int) -> Manifest:
    """Return the manifest of a member's pod."""
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": desired.member(member_id),
            "namespace": desired.namespace,
            "labels": {
                **names.labels(desired, component="member", member_id=member_id),
                names.SERVING: "true",
            },
            "annotations": {
                names.TEMPLATE_HASH: template_hash(desired),
                SAFE_TO_EVICT: "true",
                **_restart(desired),
            },
            "ownerReferences": [names.owner(desired, controller=True)],
        },
        "spec": _with_recovery_flags(
            _spec(desired, member_id, identity.cluster_id, identity.incarnation),
            identity,
            member_id,
        ),
    }
    if desired.spec.fencing is not None:
        site = desired.fencing_site(identity.backup_subpath)
        container_spec(pod)["args"].append(f"--fencing-site={site}")
    return customize(pod, pod_template(desired.spec, "member"))


def sample_pod(desired: Desired, kind: str) -> Manifest:
    """Return a pod with which the API server can validate the template for `kind` in a dry run.

    It has the resources of that kind of pod.
    """
    spec = _spec(desired, PLACEHOLDER_MEMBER_ID, "", 0)
    if kind in ("backup", "archive"):
        container_spec({"spec": spec})["resources"] = job_resources(kind)
    metadata = {
        "name": f"{desired.name}-{kind}-dry-run",
        "namespace": desired.namespace,
        "labels": names.labels(desired, component=kind),
        "ownerReferences": [names.owner(desired, controller=True)],  # policies may require one
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    return customize(pod, pod_template(desired.spec, kind))


def member_resources(spec: Spec) -> Manifest:
    """Return the resources of a member, and of a Job that opens a member's data directory."""
    # Without an ephemeral-storage request, the kubelet evicts this pod first under disk pressure.
    return {
        "requests": {"ephemeral-storage": "64Mi", **spec.resources.requests},
        "limits": dict(spec.resources.limits),
    }


def job_resources(kind: str) -> Manifest:
    """Return the default resources of a pod of the kind "backup" or "archive"."""
    cpu = JOB_CPU_MIN if kind == "archive" else "50m"  # a small part of a member's usual request
    return {
        "requests": {"cpu": cpu, "memory": "256Mi", "ephemeral-storage": "64Mi"},
        "limits": {"memory": "1Gi"},
    }


def _with_recovery_flags(spec: Manifest, identity: ClusterIdentity, member_id: int) -> Manifest:
    """Add the flags that start a new incarnation, but only for the survivor of a recovery."""
    restore_origin = identity.pending_restore
    if (
        restore_origin is not None
        and restore_origin.from_survivor
        and restore_origin.member == member_id
    ):
        spec["containers"][0]["args"] += [
            "--recover-single",
            f"--from-incarnation={restore_origin.from_incarnation}",
            f"--to-incarnation={identity.incarnation}",
            f"--min-timestamp={restore_origin.min_timestamp_micros}",
        ]
    return spec


def template_hash(desired: Desired) -> str:
    """Return a 12-digit hex hash that changes whenever the rendered pod changes."""
    pod = {"spec": _spec(desired, PLACEHOLDER_MEMBER_ID, "", 0)}
    pod = customize(pod, pod_template(desired.spec, "member"))
    return names.digest(pod["spec"] | pod.get("metadata", {}) | _restart(desired))


def _restart(desired: Desired) -> dict[str, str]:
    """Return the annotation for `spec.restartRequestedAt`, or {} if that is not set."""
    restarted_at = desired.spec.restart_requested_at
    return {names.RESTARTED_AT: restarted_at} if restarted_at else {}


def _spec(desired: Desired, member_id: int, cluster_id: str, incarnation: int) -> Manifest:
    scheduling = desired.spec.scheduling
    server = desired.spec.server
    clients_s = whole_seconds(server.shutdown_delay) + whole_seconds(server.shutdown_timeout)
    spec: Manifest = {
        "hostname": desired.member(member_id),
        "subdomain": f"{desired.name}-members",
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "restartPolicy": "Always",
        "terminationGracePeriodSeconds": STOP_S + int(clients_s),
        "securityContext": pod_security_context(),
        "affinity": _affinity(desired),
        "containers": [_container(desired, member_id, cluster_id, incarnation)],
        "volumes": _volumes(desired, member_id),
    }
    if desired.spec.image.pull_secrets:
        spec["imagePullSecrets"] = [{"name": name} for name in desired.spec.image.pull_secrets]
    if scheduling.node_selector:
        spec["nodeSelector"] = scheduling.node_selector
    if scheduling.tolerations:
        spec["tolerations"] = list(scheduling.tolerations)
    if scheduling.priority_class_name:
        spec["priorityClassName"] = scheduling.priority_class_name
    if scheduling.zone_spread != "None":
        spec["topologySpreadConstraints"] = [_topology_spread(desired)]
    return spec


def _container(desired: Desired, member_id: int, cluster_id: str, incarnation: int) -> Manifest:
    arguments = {
        "--data-dir": DATA_DIR,
        "--cluster-id": cluster_id,
        "--incarnation": str(incarnation),
        "--member-id": str(member_id),
        "--name": desired.host(member_id),
        "--tls-dir": TLS_DIR,
        "--root-secret-file": f"{ROOT_KEY_DIR}/{ENTRY}",
        "--role-file": f"{ROLE_DIR}/{ROLE_ENTRY}",
        "--api-listen": f":{names.CLIENT_PORT}",
        "--admin-listen": f":{names.ADMIN_PORT}",
        "--peer-listen": f":{names.PEER_PORT}",
        **_server_arguments(desired.spec.server),
    }
    if desired.spec.tls.mode != "Disabled":
        arguments["--client-tls-dir"] = (
            TLS_DIR if desired.spec.tls.mode == "SelfSigned" else CLIENT_TLS_DIR
        )
    return {
        "name": CONTAINER,
        "image": desired.spec.image.reference,
        "imagePullPolicy": desired.spec.image.pull_policy,
        "args": [
            "serve",
            *(f"{flag}={value}" for flag, value in arguments.items()),
            *(f"--cors-origin={origin}" for origin in desired.spec.server.cors_origins),
            *(() if desired.spec.server.console.enabled else ("--no-console",)),
            *(() if desired.spec.server.http2.enabled else ("--no-http2",)),
            *(() if desired.spec.server.load_balancing.enabled else ("--no-load-balancing",)),
            *(() if desired.spec.server.typechecked else ("--no-typecheck",)),
            *(("--pause-background-work",) if desired.spec.server.background_work.paused else ()),
            *_fencing(desired).arguments,
        ],
        "ports": [
            {"name": "client", "containerPort": names.CLIENT_PORT},
            {"name": "admin", "containerPort": names.ADMIN_PORT},
            {"name": "peer", "containerPort": names.PEER_PORT},
        ],
        "resources": member_resources(desired.spec),
        "securityContext": container_security_context(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "startupProbe": _probe("/livez", period_s=1, failures=120),
        "livenessProbe": _probe("/livez", period_s=5, failures=3),
        "readinessProbe": _probe("/readyz", period_s=1, failures=2),
        "volumeMounts": [
            {"name": "data", "mountPath": DATA_DIR},
            {"name": "tls", "mountPath": TLS_DIR, "readOnly": True},
            {"name": "root", "mountPath": ROOT_KEY_DIR, "readOnly": True},
            {"name": "role", "mountPath": ROLE_DIR, "readOnly": True},
            *(
                {"name": volume["name"], "mountPath": CLIENT_TLS_DIR, "readOnly": True}
                for volume in _server_secret_volumes(desired)
            ),
            *_fencing(desired).mounts,
        ],
    }


def _server_arguments(server: Server) -> dict[str, str]:
    durations = {
        "--query-timeout": server.query_timeout,
        "--idle-timeout": server.idle_timeout,
        "--max-connection-age": server.max_connection_age,
        "--shutdown-delay": server.shutdown_delay,
        "--shutdown-timeout": server.shutdown_timeout,
    }
    retention = server.log_retention_size
    slow = server.slow_query_threshold
    election = server.election_timeout
    values = {
        "--log-level": server.log_level,
        "--log-format": server.log_format,
        **{flag: whole_seconds(text) for flag, text in durations.items() if text},
        "--slow-query-ms": milliseconds(slow) if slow else None,
        "--election-timeout-ms": milliseconds(election) if election else None,
        **{flag: server.tuning.get(key) for key, flag in TUNING_FLAGS.items()},
        "--log-retention-mib": quantity(retention) // 2**20 if retention else None,
        "--jwks-allow": ",".join(server.jwks_allow) or None,
    }
    return {flag: str(value) for flag, value in values.items() if value is not None}


def _volumes(desired: Desired, member_id: int) -> list[Manifest]:
    return [
        {"name": "data", "persistentVolumeClaim": {"claimName": desired.pvc_name(member_id)}},
        {
            "name": "tls",
            "secret": {
                "secretName": names.member_secret(desired.name, member_id),
                "defaultMode": 0o440,
            },
        },
        {
            "name": "root",
            "secret": {
                "secretName": desired.member_auth_secret,
                "items": [{"key": ENTRY, "path": ENTRY}],
                "defaultMode": 0o440,
            },
        },
        {
            "name": "role",
            "configMap": {
                "name": f"{desired.name}-identity",
                "items": [{"key": ROLE_ENTRY, "path": ROLE_ENTRY}],
                "optional": True,
            },
        },
        *_server_secret_volumes(desired),
        *_fencing(desired).volumes,
    ]


def _fencing(desired: Desired) -> StoreAccess:
    fencing = desired.spec.fencing
    return StoreAccess((), (), ()) if fencing is None else fencing_access(fencing.storage.as_dict)


def _server_secret_volumes(desired: Desired) -> list[Manifest]:
    """Return the volume for the user's server certificate in TLS mode Secret, otherwise none."""
    if desired.spec.tls.mode != "Secret":
        return []
    secret = {"secretName": desired.spec.tls.secret_name, "defaultMode": 0o440}
    return [{"name": "client-tls", "secret": secret}]


def _affinity(desired: Desired) -> Manifest:
    term = {
        "labelSelector": {"matchLabels": {names.CLUSTER: desired.name, names.COMPONENT: "member"}},
        "topologyKey": "kubernetes.io/hostname",
    }
    if desired.spec.scheduling.node_anti_affinity == "Required":
        return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    preferred = [{"weight": 100, "podAffinityTerm": term}]
    return {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}


def _topology_spread(desired: Desired) -> Manifest:
    scheduling = desired.spec.scheduling
    required = scheduling.zone_spread == "Required"
    return {
        "maxSkew": 1,
        "topologyKey": scheduling.zone_key,
        "whenUnsatisfiable": "DoNotSchedule" if required else "ScheduleAnyway",
        "labelSelector": {"matchLabels": {names.CLUSTER: desired.name, names.COMPONENT: "member"}},
    }


def _probe(path: str, *, period_s: int, failures: int) -> Manifest:
    return {
        "httpGet": {"path": path, "port": names.ADMIN_PORT, "scheme": "HTTPS"},
        "periodSeconds": period_s,
        "timeoutSeconds": 5,
        "failureThreshold": failures,
    }
