"""Validation of the `faunadb serve` options and their conversion to `MemberSettings`."""

import os
import uuid
from dataclasses import fields
from typing import Any

from faunadb.raft.entries import MemberId
from faunadb.server.process.exit_codes import USAGE, fail
from faunadb.server.settings import MemberSettings, RecoverSingle, Tuning


def parse_serve_options(options: dict[str, Any]) -> MemberSettings:
    """Build the member's settings. Exit with the usage error code if an option is invalid."""
    recovery = _parse_recovery(options)
    try:
        cluster_id = uuid.UUID(options["cluster_id"]).bytes
    except ValueError:
        fail(USAGE, "usage", f"--cluster-id {options['cluster_id']!r} is not 32 hex digits")
    return MemberSettings(
        data_dir=options["data_dir"],
        cluster_id=cluster_id,
        incarnation=options["incarnation"],
        member_id=MemberId(options["member_id"]),
        name=options["name"],
        root_secret_file=options["root_secret_set_file"] or options["root_secret_file"],
        client_listen=options["api_listen"],
        admin_listen=options["admin_listen"],
        peer_listen=options["peer_listen"],
        tls_dir=options["tls_dir"],
        client_tls_dir=options["client_tls_dir"],
        pod_uid=os.environ.get("POD_UID"),
        log_format=options["log_format"],
        log_level=options["log_level"],
        tuning=Tuning(**{field.name: options[field.name] for field in fields(Tuning)}),
        recovery=recovery,
        cors_origins=frozenset(options["cors_origins"]),
        has_console=not options["no_console"],
    )


def _parse_recovery(options: dict[str, Any]) -> RecoverSingle | None:
    from_incarnation, to_incarnation = options["from_incarnation"], options["to_incarnation"]
    min_timestamp_us = options["min_timestamp"]
    if not options["recover_single"]:
        if (
            from_incarnation is not None
            or to_incarnation is not None
            or min_timestamp_us is not None
        ):
            fail(
                USAGE,
                "usage",
                "--from-incarnation, --to-incarnation and --min-timestamp require --recover-single",
            )
        return None
    if from_incarnation is None or to_incarnation is None or from_incarnation >= to_incarnation:
        fail(
            USAGE,
            "usage",
            "--recover-single requires --from-incarnation and --to-incarnation, and "
            "--to-incarnation must be the greater",
        )
    if to_incarnation != options["incarnation"]:
        fail(USAGE, "usage", "--to-incarnation must equal --incarnation")
    return RecoverSingle(from_incarnation, min_timestamp_us or 0)
