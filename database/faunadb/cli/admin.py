"""The commands that administer a cluster, such as `faunadb status` and `faunadb member`.

They call the endpoints of `docs/internals/admin-api.md` over mutual TLS and print the JSON
response. A request that needs the leader can be sent to any member. `call` follows a
`not_leader` response to the leader's `sibling_address`.
"""

import asyncio
import json
import sys
from collections.abc import Callable
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from faunadb.cli.groups import Group, examples
from faunadb.cli.options import Duration, admin_tls_option
from faunadb.cli.output import echo, json_only_option
from faunadb.model.clock_leads import CLUSTER_TIME
from faunadb.model.role import LEASE_S_MAX, LEASE_S_MIN
from faunadb.model.times import format_micros
from faunadb.net.tls import client_context, sibling_address
from faunadb.server.process.exit_codes import IO_ERROR, fail
lazy from faunadb.backup.replay import parse_time
lazy from faunadb.net.admin_client import AdminClient

TIMEOUT_S = 15.0
REDIRECTS_MAX = 3  # more redirects mean that the members disagree about the leader


def endpoint_options(command: Any) -> Any:
    """Add the connection options that all admin commands share."""
    command = click.option(
        "--endpoint",
        default="https://127.0.0.1:8444",
        show_default=True,
        envvar="FAUNADB_ADMIN_ENDPOINT",
        show_envvar=True,
        help="URL of a member's admin API.",
    )(command)
    command = admin_tls_option(command)
    return click.option(
        "--server-name",
        default=None,
        help="Name to verify in the member's certificate. Defaults to the host of --endpoint.",
    )(command)


@click.command()
@endpoint_options
@json_only_option
def status(**connection: Any) -> None:
    """Show a member's status.

    The leader also reports the committed configuration and the progress of each member.
    """
    print_json(call(**connection, path="/cluster"))


@click.group(
    cls=Group,
    epilog=examples("""
        # Form a cluster of members that were started with `faunadb serve`.
        export FAUNADB_TLS_DIR=tls/operator
        faunadb cluster init --cluster-id ID --incarnation 1
        faunadb member add 2 HOST2 && faunadb member promote 2
        faunadb member add 3 HOST3 && faunadb member promote 3
        faunadb cluster enable-writes --voters 3
    """),
)
def cluster() -> None:
    """Bootstrap a cluster, enable its writes and confirm its clocks."""


@cluster.command()
@endpoint_options
@click.option("--cluster-id", required=True, help="Cluster ID with which the member was started.")
@click.option(
    "--incarnation", required=True, type=int, help="Incarnation with which the member was started."
)
@json_only_option
def init(cluster_id: str, incarnation: int, **connection: Any) -> None:
    """Bootstrap a new cluster on an empty member.

    Run this against exactly one member, and add the others with `faunadb member add`.
    """
    print_json(call(**connection, path="/cluster/init", body=_body(cluster_id, incarnation)))


def _body(cluster_id: str, incarnation: int) -> dict[str, Any]:
    return {"cluster_id": cluster_id, "incarnation": incarnation}


@cluster.command()
@endpoint_options
@click.option(
    "--voters",
    required=True,
    type=int,
    help="Fail unless the cluster has at least this many voters.",
)
@json_only_option
def enable_writes(voters: int, **connection: Any) -> None:
    """Enable client writes.

    Writes are disabled after a bootstrap, restore or recovery. Run this once all voters have been
    added.
    """
    print_json(call(**connection, path="/cluster/open", body={"voters": voters}))


@cluster.command()
@endpoint_options
@json_only_option
def confirm_clock(**connection: Any) -> None:
    """Confirm that the members' wall clocks are right.

    Cluster time follows a forward jump of the clocks only after ten minutes. This command makes it
    follow at once. That cannot be undone: documents expire and history is removed by the new time.
    """
    print_json(call(**connection, path="/cluster/confirm-clock", body={}))


def role_conditions(command: Any) -> Any:
    """Add the options that tie a change of the role to one situation."""
    for name, default, metavar, text in (
        ("--not-after", "", "RFC3339", "Fail without effect once the cluster's time is later."),
        ("--expected-incarnation", 0, "NUMBER", "Fail if the cluster has another incarnation."),
        ("--expected-role-id", "", "ID", "Fail if cluster_role.id in the status is another."),
        ("--code", "", "TEXT", "Name of the request. A repetition succeeds and has no effect."),
    ):
        command = click.option(name, default=default, metavar=metavar, help=text)(command)
    return command


def _role_request(path: str, options: dict[str, Any]) -> Callable[..., Any]:
    """Return a function that sends the options of a command as a request to `path`."""
    connection = {name: options.pop(name) for name in ("endpoint", "tls_dir", "server_name")}
    if options.get("target_ts", "").startswith(CLUSTER_TIME):
        options |= {"target_ts": options["target_ts"][len(CLUSTER_TIME) :], "is_cluster_time": True}
        if not options["target_ts"]:
            raise click.UsageError(f"--target-time needs a time after {CLUSTER_TIME}")
    for name in options.keys() & {"not_after", "target_ts"}:
        try:
            options[name] = parse_time(options[name]) if options[name] else 0
        except ValueError as error:
            raise click.UsageError(str(error)) from None
    return partial(call, **connection, path=path, body=options)


@click.group(
    cls=Group,
    epilog=examples("""
        # Seed a standby from the store of its source, start it, and keep it up to date.
        faunadb backup restore --standby --store URL --data-dir DIR --cluster-id ID \\
          --incarnation 1 --member-id 1 --name HOST
        faunadb standby replay --store URL --members HOST:8444 --cluster-id ID

        # Switch over without losing a write.
        faunadb standby demote --endpoint https://PRIMARY:8444
        faunadb standby promote --endpoint https://STANDBY:8444 --token TOKEN
    """),
)
def standby() -> None:
    """Keep a standby cluster up to date, and switch or fail over to it."""


@standby.command()
@endpoint_options
@role_conditions
@json_only_option
def demote(**options: Any) -> None:
    """Make the cluster a read-only standby, and print the token for promoting its successor.

    Keep the archiver running, because the successor needs the last entries of the log. Only
    `faunadb standby undo-demotion` or a later promotion makes the cluster writable again.
    """
    print_json(_role_request("/cluster/demote", options)())


@standby.command()
@endpoint_options
@click.option(
    "--token",
    default="",
    help="Wait for the demotion of the source that printed this token. No write is lost.",
)
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Promote without a token. Only a fencing record stops the source, so without one make "
    "sure that the source is not running.",
)
@click.option(
    "--target-time",
    "target_ts",
    default="",
    metavar="RFC3339",
    help="Leave out the transactions after this time, which a delayed standby has not applied. "
    "Put cluster: before a cluster time, such as a document's ts.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Promote even if the object store or the fencing record is unreachable, or the replay "
    "has stopped.",
)
@click.option("--prepare", is_flag=True, help="Apply the archive, but do not promote.")
@role_conditions
@json_only_option
def promote(**options: Any) -> None:
    """Make a standby writable, once it has applied the archive of its source.

    The command waits for as long as that takes. To withdraw the promotion, interrupt it. Once it
    has claimed a fencing record, the source stays stopped, and you must repeat the command.
    """
    _promote(options)


@standby.command()
@endpoint_options
@click.option(
    "--force",
    is_flag=True,
    help="Proceed even if the object store or the fencing record is unreachable, or the replay "
    "has stopped.",
)
@role_conditions
@json_only_option
def undo_demotion(**options: Any) -> None:
    """Make a demoted cluster writable again, after a switchover was abandoned.

    The command fails if the store of its source shows that another cluster has taken over.
    """
    _promote(options | {"undo_demotion": True})


def _promote(options: dict[str, Any]) -> None:
    response = _repeat_while_pending(_role_request("/cluster/promote", options))
    if promotion := response["promotion"]:
        promotion["last_transaction_time"] = format_micros(promotion["last_ts"])
    print_json(response)


def _repeat_while_pending(send: Callable[..., Any]) -> Any:
    shown = ""
    while "error" in (response := send(expected_errors=("promotion_pending", "fencing_pending"))):
        if (message := response["error"]["message"]) != shown:
            echo(f"Waiting: {(shown := message)}", err=True)
    return response


@click.group(cls=Group)
def fencing() -> None:
    """Make a primary obey the fencing record in the members' --fencing-store."""


@fencing.command("set")
@endpoint_options
@click.option(
    "--lease",
    "lease_s",
    type=Duration(LEASE_S_MIN, LEASE_S_MAX),
    help="Also stop writing when the record has been unreadable for this long. A failover then "
    "waits until this cluster has stopped.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Claim a record that is lost, outdated or unreachable. Make sure that no other cluster "
    "is the primary.",
)
@role_conditions
@json_only_option
def fencing_set(lease_s: int | None, **options: Any) -> None:
    """Turn fencing on, or change its lease. A missing record is created."""
    _change_fencing(options | {"lease_s": lease_s or 0})


@fencing.command("remove")
@endpoint_options
@click.option("--force", is_flag=True, help="Do not check that this cluster holds the record.")
@role_conditions
@json_only_option
def fencing_remove(**options: Any) -> None:
    """Turn fencing off. The record stays in the store."""
    _change_fencing(options | {"remove": True})


@fencing.command("override-lease")
@endpoint_options
@role_conditions
@json_only_option
def fencing_override_lease(**options: Any) -> None:
    """Accept writes without a lease until the record is readable again.

    A failover cannot stop this cluster meanwhile. Make sure that no other cluster is promoted.
    """
    _change_fencing(options | {"override_lease": True})


def _change_fencing(options: dict[str, Any]) -> None:
    print_json(_repeat_while_pending(_role_request("/cluster/fencing", options)))


@click.group(cls=Group)
def member() -> None:
    """Add, promote, remove and replace members, and transfer the leadership."""


@member.command("add")
@endpoint_options
@click.argument("member_id", type=int)
@click.argument("name")
@json_only_option
def member_add(member_id: int, name: str, **connection: Any) -> None:
    """Add a member as a learner.

    MEMBER_ID and NAME are the --member-id and --name with which the member was started.
    """
    _change_membership(connection, {"op": "add_learner", "member": {"id": member_id, "name": name}})


@member.command("promote")
@endpoint_options
@click.argument("member_id", type=int)
@json_only_option
def member_promote(member_id: int, **connection: Any) -> None:
    """Promote a learner that has caught up to a voter."""
    _change_membership(
        connection,
        {
            "op": "promote",
            "member": {"id": member_id, "nonce": _member_nonce(connection, member_id)},
        },
    )


@member.command("remove")
@endpoint_options
@click.argument("member_id", type=int)
@json_only_option
def member_remove(member_id: int, **connection: Any) -> None:
    """Remove a member. Its ID can never be used again."""
    _change_membership(connection, {"op": "remove", "member": {"id": member_id}})


@member.command("swap")
@endpoint_options
@click.argument("learner_id", type=int)
@click.argument("outgoing_id", type=int)
@json_only_option
def member_swap(learner_id: int, outgoing_id: int, **connection: Any) -> None:
    """Replace a voter with a learner atomically.

    Promotes LEARNER_ID and removes OUTGOING_ID in one configuration change.
    """
    nonce = _member_nonce(connection, learner_id)
    incoming = {"id": learner_id, "nonce": nonce}
    _change_membership(connection, {"op": "swap", "member": incoming, "outgoing": outgoing_id})


@member.command()
@endpoint_options
@click.argument("member_id", type=int, required=False)
@json_only_option
def transfer_leader(member_id: int | None, **connection: Any) -> None:
    """Transfer the leadership to the voter MEMBER_ID, or else to the most up-to-date one."""
    print_json(call(**connection, path="/cluster/transfer", body={"to": member_id}))


def _change_membership(connection: dict[str, Any], body: dict[str, Any]) -> None:
    """Request a change that applies only if the configuration is still the current one."""
    configuration = leader_status(**connection)["configuration"]
    body["if"] = {key: configuration["id"][key] for key in ("incarnation", "term", "index")}
    print_json(call(**connection, path="/cluster/membership", body=body))


def _member_nonce(connection: dict[str, Any], member_id: int) -> str:
    nonces = {report["id"]: report["nonce"] for report in leader_status(**connection)["members"]}
    if not nonces.get(member_id):
        fail(
            1,
            "change_refused",
            f"member {member_id} has not connected to the leader yet; check that it is "
            "running and was added, then retry",
        )
    return str(nonces[member_id])


def call(
    endpoint: str,
    tls_dir: Path,
    server_name: str | None,
    path: str,
    body: dict[str, Any] | None = None,
    *,
    expected_errors: tuple[str, ...] = (),
) -> Any:
    """Send a GET, or a POST if `body` is given, and return the JSON response.

    Exits on an error, unless its code is one of the `expected_errors`.
    """
    code, response = _call_with_redirects(endpoint, tls_dir, server_name, path, body)
    if code != 200:
        error_body = response.get("error", {}) if isinstance(response, dict) else {}
        if error_body.get("code") in expected_errors:
            return response
        fail(
            1,
            str(error_body.get("code", code)),
            str(error_body.get("message", response)),
        )
    return response


def leader_status(endpoint: str, tls_dir: Path, server_name: str | None) -> dict[str, Any]:
    """Return the leader's `GET /cluster` response. Exit if no leader can be found."""
    for _ in range(REDIRECTS_MAX):
        report: dict[str, Any] = call(endpoint, tls_dir, server_name, "/cluster")
        leader = report["leader"]
        if report["configuration"] is not None or not leader:
            break
        if leader["id"] != report["member_id"]:
            endpoint = member_endpoint(endpoint, report, leader)
            server_name = None
    if report["configuration"] is None:
        hint = f"member {leader['id']} at {leader['name']}" if leader else "unknown"
        fail(
            1,
            "not_leader",
            f"no member reported a committed configuration (leader: {hint}); check that a "
            "majority of the voters is running and retry",
        )
    return report


def _call_with_redirects(
    endpoint: str, tls_dir: Path, server_name: str | None, path: str, body: dict[str, Any] | None
) -> tuple[int, Any]:
    for _ in range(REDIRECTS_MAX):
        try:
            code, response = asyncio.run(_request(endpoint + path, tls_dir, server_name, body))
        except OSError as error:
            cause = str(error) or "it did not respond in time; try another member"
            fail(IO_ERROR, "unreachable", f"cannot reach the admin API at {endpoint}: {cause}")
        leader = response.get("leader") if code == 409 and isinstance(response, dict) else None
        if not leader or response["error"]["code"] != "not_leader":
            break
        report = call(endpoint, tls_dir, server_name, "/cluster")
        endpoint = member_endpoint(endpoint, report, leader)
        server_name = None
    return code, response


def member_endpoint(endpoint: str, report: dict[str, Any], member: dict[str, Any]) -> str:
    """Return the admin URL of `member`. `report` is the `GET /cluster` response of `endpoint`."""
    port = urlsplit(endpoint).port or 443
    return f"https://{sibling_address(member['name'], report['name'], port)}"


def print_json(response: Any) -> None:
    """Print a response to standard output as indented JSON."""
    json.dump(response, sys.stdout, indent=2)
    sys.stdout.write("\n")


async def _request(
    url: str, tls_dir: Path, server_name: str | None, body: dict[str, Any] | None
) -> tuple[int, Any]:
    """Send one request and return (status, JSON body). Raises OSError if there is no response."""
    # Importing aiohttp would double the startup time of every command.
    async with aclosing(AdminClient(partial(client_context, tls_dir))) as client:
        if body is None:
            return await client.get(url, timeout_s=TIMEOUT_S, server_name=server_name)
        return await client.post(url, body, timeout_s=TIMEOUT_S, server_name=server_name)
