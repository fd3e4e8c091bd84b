"""The log entries that change a cluster's role. See safety rules 37 and 38."""

from collections.abc import Callable

from msgspec.structs import replace

from faunadb.model.codec import Demote, Promote, RoleEntry, SetRole
from faunadb.model.role import Branch, Operation, RoleChange, Tenure
from faunadb.store.replicated.metadata import StateMetadata


def role_entry(
    state: StateMetadata, operation: Operation, code: str, new_id: str, tenure: Tenure
) -> Callable[[int, int], RoleEntry]:
    """Return the argument of `Leader.end_with` that carries out an operation on `state`."""

    def entry_at(ts: int, written_ts: int) -> RoleEntry:
        change = RoleChange(operation, code, ts, max(written_ts, state.last_ts))
        role = state.role.after(change, new_id, tenure)
        if state.standby is None:
            return SetRole(ts, role) if role.is_primary else Demote(ts, role)
        branch = Branch(state.standby.tenure.epoch, change.last_ts)
        return Promote(ts, replace(role, branch=branch), state.state_hash)

    return entry_at
