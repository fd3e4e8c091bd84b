"""The `kubectl fauna standby` commands, each of which makes a `RoleChangeRequest`."""

from typing import Any

import click

from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import cluster_status, stored_role
from fauna_operator.model.api.role_change import RoleOperation
from fauna_plugin.arguments import cluster_argument
from fauna_plugin.commands.switchover import switchover
from fauna_plugin.kubectl import CLUSTER, Kubectl, Refused
from fauna_plugin.lifecycle import get_awake
from fauna_plugin.role_change import (
    RoleChangeRequest,
    accepts_writes,
    await_token,
    is_standby,
    request_options,
)
from fauna_plugin.withdrawal import on_interrupt
from faunadb.cli.groups import Group, examples
from faunadb.cli.output import echo, output_option, show_result


@click.group(
    "standby",
    cls=Group,
    epilog=examples("""
        # The sites are the namespaces east and west. Each needs the Secret s3 of
        # `kubectl fauna backup --help`. For two Kubernetes clusters, add --context,
        # and --to-context for the switchover.
        cat > stores.yaml <<EOF
        apiVersion: fauna.dev/v1beta1
        kind: FaunaObjectStore
        metadata: {name: east}
        spec:
          s3: {bucket: BUCKET, prefix: east, credentials: {secretName: s3}}
        ---
        apiVersion: fauna.dev/v1beta1
        kind: FaunaObjectStore
        metadata: {name: west}
        spec:
          s3: {bucket: BUCKET, prefix: west, credentials: {secretName: s3}}
        EOF

        # Create a primary that archives its log, and a standby that replays it.
        kubectl -n east apply -f stores.yaml -f - <<EOF
        apiVersion: fauna.dev/v1beta1
        kind: FaunaCluster
        metadata: {name: orders}
        spec:
          replicas: 3
          storage: {size: 2Gi}
          backup: {storeRef: {name: east}, archive: {enabled: true}}
        EOF
        kubectl -n west apply -f stores.yaml -f - <<EOF
        apiVersion: fauna.dev/v1beta1
        kind: FaunaCluster
        metadata: {name: orders}
        spec:
          replicas: 3
          storage: {size: 2Gi}
          backup: {storeRef: {name: west}, archive: {enabled: true}}
          standby: {source: {storeRef: {name: east}, clusterName: east/orders}}
        EOF
        kubectl fauna -n west status orders --wait

        # Switch over without losing a write, and let the old primary follow.
        kubectl fauna -n east standby switchover orders --to west/orders
        kubectl -n east patch faunacluster orders --type merge --patch-file /dev/stdin <<EOF
        spec:
          standby: {source: {storeRef: {name: west}, clusterName: west/orders}}
        EOF

        # Fail over instead if east is lost. Its last writes may be missing.
        kubectl fauna -n west standby promote orders --accept-data-loss
    """),
)
def commands() -> None:
    """Switch or fail over to a standby cluster, and reseed one."""


commands.add_command(switchover)


@commands.command()
@cluster_argument
@click.option(
    "--force", is_flag=True, help="Stop the writes even without a log archive, and print no token."
)
@request_options
@output_option
@click.pass_obj
def demote(kubectl: Kubectl, name: str, timeout_s: int, *, force: bool, no_wait: bool) -> None:
    """Stop the writes of cluster NAME, and print its demotion token once they are all archived.

    Creates a FaunaRoleChange. The cluster keeps serving reads. Pass the token to kubectl fauna
    standby promote on the standby that takes over.
    """
    role = stored_role(cluster_status(get_awake(kubectl, name)))
    if role.follows_source:
        raise Refused(f"{name} is a standby that follows another cluster, so it has no token")
    result: dict[str, str | None] = {"request": None, "token": None}
    if role.role != names.STANDBY:
        request = RoleChangeRequest(kubectl, name, RoleOperation.DEMOTE)
        until = None if force else is_standby  # The token waits for the copies of the identity.
        result["request"] = request.run(timeout_s, no_wait=no_wait, until=until, force=force)
    if force and not no_wait:
        echo(f"{name} is demoted", err=True)
    if force or no_wait:
        show_result(result)
        return
    advice = "Run this command again for its token, or run kubectl fauna standby undo-demotion."
    with on_interrupt(lambda: f"{name} is already demoted, and refuses writes. {advice}"):
        token = await_token(kubectl, name, timeout_s)
    echo(f"{name} is demoted, and all of its writes are archived. Its token is:", err=True)
    show_result({**result, "token": token}, token)


@commands.command()
@cluster_argument
@click.option("--token", default="", help="The token of the demoted source. No write is lost.")
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Fail over without a token. Writes that the source has not archived are lost.",
)
@click.option(
    "--target-time",
    default="",
    metavar="TIME",
    help="Apply no transaction after this time, such as 2026-11-22T10:00:00Z. A delayed standby "
    "requires a time, or latest to apply all. Put cluster: before a cluster time, such as a "
    "document's ts.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Fail over with the data that the standby has, even if it cannot replay the store or "
    "use the fencing record.",
)
@request_options
@output_option
@click.pass_obj
def promote(
    kubectl: Kubectl,
    name: str,
    token: str,
    target_time: str,
    timeout_s: int,
    *,
    accept_data_loss: bool,
    force: bool,
    no_wait: bool,
) -> None:
    """Make the standby NAME writable, and print the time of its last transaction.

    Creates a FaunaRoleChange: Promote with --token, and otherwise Failover. The standby first
    applies everything in its source's store.
    """
    if token and (accept_data_loss or target_time or force):
        raise click.UsageError(
            "--token cannot be combined with --accept-data-loss, --target-time or --force"
        )
    result: dict[str, str | None] = {"request": None, "last_transaction_time": None}
    if cluster_status(get_awake(kubectl, name)).get("role") != names.PRIMARY:
        if not token and not accept_data_loss:
            raise Refused(
                f"Nothing was changed. If the source of {name} is reachable, run kubectl fauna "
                "standby demote on it, and pass its token with --token. Otherwise add "
                "--accept-data-loss: writes that it has not archived are lost, and without "
                "spec.fencing it may go on accepting writes."
            )
        operation = RoleOperation.PROMOTE if token else RoleOperation.FAILOVER
        request = RoleChangeRequest(kubectl, name, operation)
        fields = {"token": token, "targetTime": target_time, "force": force}
        result["request"] = request.run(
            timeout_s,
            accept_data_loss=accept_data_loss,
            no_wait=no_wait,
            until=accepts_writes,
            **fields,
        )
        if no_wait:
            show_result(result)
            return
    promotion = stored_role(cluster_status(kubectl.get(CLUSTER, name))).promotion
    last = promotion.last_transaction_time if promotion is not None else ""
    before = f"; the last transaction before its promotion was at {last}" if last else ""
    show_result({**result, "last_transaction_time": last or None}, f"{name} is a primary{before}")


@commands.command("undo-demotion")
@cluster_argument
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Confirm that no standby was promoted with the token, or that its writes may be lost.",
)
@request_options
@output_option
@click.pass_obj
def undo_demotion(kubectl: Kubectl, /, name: str, **options: Any) -> None:
    """Make the demoted cluster NAME writable again, after a switchover was abandoned.

    Creates a FaunaRoleChange. It fails if the store of spec.standby.source shows that another
    cluster has taken over. Without --accept-data-loss, this only shows what may be lost.
    """
    get_awake(kubectl, name)
    request = RoleChangeRequest(kubectl, name, RoleOperation.UNDO_DEMOTION)
    request.run_and_show(f"{name} is a primary", **options)


@commands.command()
@cluster_argument
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Confirm that data which the source's store does not hold may be lost.",
)
@request_options
@output_option
@click.pass_obj
def reseed(kubectl: Kubectl, /, name: str, **options: Any) -> None:
    """Replace the data of the standby NAME with a new copy from its source.

    Creates a FaunaRoleChange. The standby serves no queries meanwhile, and its old volumes are
    quarantined. Without --accept-data-loss, this only shows what may be lost.
    """
    get_awake(kubectl, name)
    request = RoleChangeRequest(kubectl, name, RoleOperation.RESEED)
    outcome = f"{name} is reseeded; its old volumes are quarantined until you delete them"
    request.run_and_show(outcome, **options)
