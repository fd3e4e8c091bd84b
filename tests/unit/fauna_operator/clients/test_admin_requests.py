"""Both programs' types for admin requests, compared with the recorded contract."""

import json
from pathlib import Path
from typing import Any, get_type_hints, is_typeddict

import msgspec
import pytest

from fauna_operator.model.api import admin
from faunadb.node.admin import models

CONTRACT = json.loads((Path(__file__).parents[3] / "contracts/admin_requests.json").read_text())
TYPES = {
    "/cluster/init": (admin.InitRequest, models.InitRequest),
    "/cluster/open": (admin.OpenRequest, models.OpenRequest),
    "/cluster/prepare": (admin.PrepareRequest, models.PrepareRequest),
    "/cluster/transfer": (admin.TransferRequest, models.TransferLeaderRequest),
    "/cluster/role": (admin.SettleRequest, models.SettleRequest),
    "/cluster/membership": (admin.MembershipRequest, models.MembershipRequest),
    "/cluster/demote": (admin.RoleRequest, models.RoleRequest),
    "/cluster/fencing": (admin.FencingRequest, models.FencingRequest),
    "/cluster/promote": (admin.PromoteRequest, models.PromoteRequest),
}


def declared_fields(value: Any, kind: Any) -> Any:
    """Return the fields of `value` that `kind` declares. Raises KeyError if it lacks one."""
    if not is_typeddict(kind):
        return msgspec.convert(value, kind)
    return {key: declared_fields(value[key], each) for key, each in get_type_hints(kind).items()}


def test_every_request_type_has_an_example() -> None:
    declared = {each for name, each in vars(admin).items() if name.endswith("Request")}

    assert declared == {TYPES[path][0] for path in CONTRACT}


@pytest.mark.parametrize("path", CONTRACT)
def test_member_accepts_every_field_that_the_operator_can_send(path: str) -> None:
    sent, accepted = TYPES[path]

    assert CONTRACT[path] == declared_fields(CONTRACT[path], sent)
    assert accepted.__struct_config__.forbid_unknown_fields
    msgspec.convert(CONTRACT[path], accepted)
