"""x"""

import os
import uuid
from typing import Any

from faunadb.api.auth.header import ROOT_SECRET_RULES, is_valid_root_secret
from faunadb.raft.entries import MemberId
from faunadb.server.exit_codes import USAGE, fail
from faunadb.server.settings import MemberSettings, RecoverSingle


def parse_serve_options(options: dict[str, Any]) -> MemberSettings:
    """Read the options of `faunadb serve`; ends the program when one of them is nonsense."""
    recovery = _parse_recovery(options)
    try:
        cluster_id = uuid.UUID(options["cluster_id"]).bytes
    except ValueError:
        fail(USAGE, "usage", f"--cluster-id {options['cluster_id']!r} is not 32 hex digits")
    secret = options["root_secret_file"].read_text().strip()
    if not is_valid_root_secret(secret):
        fail(USAGE, "usage", f"{options['root_secret_file']}: {ROOT_SECRET_RULES}")
    return MemberSettings(
        data_dir=options["data_dir"],
        cluster_id=cluster_id,
        incarnation=options["incarnation"],
        member_id=MemberId(options["member_id"]),
        name=options["name"],
        root_secret=secret,
        client_listen=options["api_listen"],
        admin_listen=options["admin_listen"],
        peer_listen=options["peer_listen"],
        tls_dir=options["tls_dir"],
        client_tls_dir=options["client_tls_dir"],
        pod_uid=os.environ.get("POD_UID"),
        log_format=options["log_format"],
        recovery=recovery,
    )


def _parse_recovery(options: dict[str, Any]) -> RecoverSingle | None:
    source, target = options["from_incarnation"], options["to_incarnation"]
    floor_us = options["min_timestamp"]
    if not options["recover_single"]:
        if source is not None or target is not None or floor_us is not None:
            fail(
                USAGE,
                "usage",
                "--from-incarnation, --to-incarnation and --min-timestamp require --recover-single",
            )
        return None
    if source is None or target is None or source >= target:
        fail(
            USAGE,
            "usage",
            "--recover-single requires --from-incarnation and --to-incarnation, and "
            "--to-incarnation must be the greater",
        )
    if target != options["incarnation"]:
        fail(USAGE, "usage", "--to-incarnation must equal --incarnation")
    return RecoverSingle(source, floor_us or 0)
