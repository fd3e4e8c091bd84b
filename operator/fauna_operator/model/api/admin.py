"""The bodies of the requests to a member's admin API (`docs/internals/admin-api.md`).

`faunadb` has types of its own. Both are tested against `tests/contracts/admin_requests.json`.
"""

from typing import NotRequired, TypedDict

from fauna_operator.model.objects import Object


class InitRequest(TypedDict):
    cluster_id: str
    incarnation: int


class OpenRequest(TypedDict):
    voters: int


class PrepareRequest(OpenRequest):
    path: list[str]
    query: str
    arguments: dict[str, str]


class TransferRequest(TypedDict):
    to: int


class SettleRequest(TypedDict):
    cluster_role: Object


class MemberSpec(TypedDict):
    id: int
    name: NotRequired[str]
    nonce: NotRequired[str]


MembershipRequest = TypedDict(
    "MembershipRequest",
    {"op": str, "member": MemberSpec, "if": Object, "outgoing": NotRequired[int]},
)


class RoleRequest(TypedDict):
    """A demotion, and the conditions of every change of role. Times are in Unix microseconds."""

    code: NotRequired[str]
    expected_role_id: str
    expected_incarnation: int
    not_after: int


class FencingRequest(RoleRequest, total=False):
    force: bool
    prepare: bool
    lease_s: int
    remove: bool
    override_lease: bool


class PromoteRequest(RoleRequest):
    force: bool
    prepare: bool
    token: str
    accept_data_loss: bool
    undo_demotion: bool
    target_ts: int
    is_cluster_time: NotRequired[bool]
