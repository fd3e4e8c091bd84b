"""The `kubectl fauna backup` group, and its command `create`."""

from contextlib import suppress
from functools import partial

import click

from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.enums import BackupPhase
from fauna_operator.model.objects import Object
from fauna_plugin import manifests, output
from fauna_plugin.arguments import names_of
from fauna_plugin.commands.move_database import move_database
from fauna_plugin.commands.restore import restore
from fauna_plugin.commands.restore_database import restore_database
from fauna_plugin.commands.stored_backups import delete_backup, list_backups, prune_backups
from fauna_plugin.kubectl import BACKUP, CLUSTER, Kubectl, Refused
from fauna_plugin.lifecycle import require_awake
from fauna_plugin.specs import backup_spec
from fauna_plugin.waiting import follow_to_end
from faunadb.cli.groups import Group, examples
from faunadb.cli.output import echo, output_option, show_result


@click.group(
    "backup",
    cls=Group,
    epilog=examples("""
        # Create a cluster that archives its log and is backed up every night.
        # For other kinds of store: kubectl explain faunaobjectstore.spec
        kubectl create secret generic s3 --from-literal=access-key-id=ID \\
          --from-literal=secret-access-key=KEY
        kubectl apply -f - <<EOF
        apiVersion: fauna.dev/v1beta1
        kind: FaunaObjectStore
        metadata: {name: backups}
        spec:
          s3: {bucket: BUCKET, region: us-east-1, credentials: {secretName: s3}}
        ---
        apiVersion: fauna.dev/v1beta1
        kind: FaunaCluster
        metadata: {name: orders}
        spec:
          replicas: 3
          storage: {size: 2Gi}
          backup: {storeRef: {name: backups}, archive: {enabled: true}}
        ---
        apiVersion: fauna.dev/v1beta1
        kind: FaunaScheduledBackup
        metadata: {name: orders-nightly}
        spec:
          schedule: "0 3 * * *"
          retention: {keepLast: 14}
          template: {spec: {clusterRef: {name: orders}}}
        EOF
        kubectl fauna status orders --wait

        # Take a backup now, and list the backups and times that can be restored.
        kubectl fauna backup create orders --name first
        kubectl fauna backup list orders

        # Restore a backup, or the latest point in the archive, into a new cluster.
        kubectl fauna backup restore first --to orders-copy
        kubectl fauna backup restore --from-cluster orders --to orders-latest

        # Replace the data of the cluster itself. The first command is a dry run.
        kubectl fauna backup restore first --in-place orders
        kubectl fauna backup restore first --in-place orders --accept-data-loss

        # Copy one database, and move the database of a FaunaDatabase to another cluster.
        kubectl fauna backup restore-database orders --from-database shop --database shop_copy
        kubectl fauna backup move-database shop --to orders-east --switch
    """),
)
def commands() -> None:
    """Create, list, restore and delete backups, and restore or move one database."""


@commands.command()
@click.argument("cluster", shell_complete=names_of(CLUSTER))
@click.option(
    "--name", default="", help="Name of the FaunaBackup. Default: the cluster name and a timestamp."
)
@click.option(
    "--verify",
    default="checksum",
    type=click.Choice(["none", "checksum", "restore"]),
    show_default=True,
    help="How to verify the backup: not at all, by reading it back, or by a test restore. "
    "A test restore also replays the recent log archive.",
)
@click.option(
    "--no-wait", is_flag=True, help="Create the resource, print its name and exit without waiting."
)
@output_option
@click.pass_obj
def create(kubectl: Kubectl, cluster: str, name: str, verify: str, *, no_wait: bool) -> None:
    """Back up CLUSTER to the store in its spec.backup.storeRef."""
    require_awake(kubectl.get(CLUSTER, cluster))
    name = name or manifests.timestamped_name(cluster)
    created = kubectl.create(manifests.backup(name, cluster, verify.title()))
    echo(f"FaunaBackup {name}", err=True)
    if no_wait:
        show_result(created, name)
    else:
        follow_to_end(partial(kubectl.get, BACKUP, name), partial(_backup_progress, kubectl))


def _backup_progress(kubectl: Kubectl, backup: Object) -> str:
    """Describe a backup, with the bytes that its cluster has sent if it is running."""
    parts = [output.progress(backup)]
    if stored_status(backup, BackupStatus).reported_phase == BackupPhase.RUNNING:
        with suppress(Refused):  # The backup continues even if its cluster cannot be read.
            cluster = kubectl.get(CLUSTER, backup_spec(backup).cluster_ref.name)
            parts += output.copy_lines(cluster, "backup")
    return ", ".join(parts)


_RESTORES = restore, restore_database, move_database
for _command in (list_backups, *_RESTORES, delete_backup, prune_backups):
    commands.add_command(_command)
