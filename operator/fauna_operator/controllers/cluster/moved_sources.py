"""The requests that keep the sources of moved databases disabled across a restore.

A restore to a time before a move brings back the source as it was. Each source is disabled again
before the cluster accepts writes, so that no client with an old key can write to it.

Note: any namespace can forge a status. A request therefore reaches only that namespace's databases,
and changes one only if it has the recorded ID.
"""

from collections.abc import AsyncIterator, Callable, Iterator

from fauna_operator.model import Desired, Observed
from fauna_operator.model.api.admin import PrepareRequest
from fauna_operator.model.api.database import MOVED_TO, move_sources
from fauna_operator.model.objects import Object
from fauna_operator.model.tenant_ownership import parent_name

Scan = Callable[[], AsyncIterator[Object]]  # yields the FaunaDatabases of all watched namespaces

# A mode that is later than the move is the choice of the cluster's owner.
DISABLE_AGAIN = """
let database = Database.byName(name)
if (database.exists() && database!.global_id == id
    && (database!.mode_ts == null || database!.mode_ts < Time(disabled_at))) {
  let time = if (database!.mode == "disabled") database!.mode_ts else TransactionTime()
  let departure = { cluster: cluster, id: target_id, time: time }
  database!.update({ mode: "disabled", data: Object.fromEntries([[field, departure]]) })
}
null
"""


def disabling_requests(
    desired: Desired, observed: Observed, database: Object, voters: int
) -> Iterator[PrepareRequest]:
    """Yield a request for each source that a FaunaDatabase has left in this cluster."""
    namespace = database["metadata"]["namespace"]
    paths: dict[str, list[str]] = {desired.name: []} if namespace == desired.namespace else {}
    # A rebuilt cluster has not listed its tenants yet.
    tenants = [each["namespace"] for each in observed.status.get("tenants", ())]
    if namespace in tenants or (not tenants and desired.spec.sharing is not None):
        paths[f"{desired.namespace}/{desired.name}"] = [parent_name(namespace)]
    for source in move_sources(database):
        if source.cluster in paths:
            arguments = {
                "name": database.get("spec", {}).get("name", ""),
                "id": source.database_id,
                "disabled_at": source.disabled_at,
                "cluster": database["status"].get("cluster", ""),
                "target_id": database["status"].get("databaseID", ""),
                "field": MOVED_TO,
            }
            path = paths[source.cluster]
            yield PrepareRequest(voters=voters, path=path, query=DISABLE_AGAIN, arguments=arguments)
