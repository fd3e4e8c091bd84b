"""The test of whether an object with a derived name belongs to the operator.

A name alone proves nothing, because any application in the namespace may use it. Objects that
outlive their FaunaCluster have no owner reference, and restore tools remove owner references, so
the operator's labels are also accepted.

Note: labels and owner references prevent accidents and name squatting. They do not stop a user who
may write that kind of object, because such a user can also edit the genuine one.
"""

from fauna_operator.model import Desired, images, names
from fauna_operator.model.objects import Object, decimal


def is_managed(item: Object, label: str, value: str) -> bool:
    """Return whether an object is labelled as the operator's, and has `label` set to `value`."""
    labels = item["metadata"].get("labels") or {}
    return (labels.get(names.MANAGED_BY), labels.get(label)) == (names.OPERATOR, value)


def belongs_to_cluster(item: Object, cluster: str) -> bool:
    """Return whether an object was created for a FaunaCluster with this name, past or present."""
    return is_managed(item, names.CLUSTER, cluster) or any(
        (owner.get("kind"), owner.get("name")) == (names.KIND, cluster) for owner in _owners(item)
    )


def if_own(item: Object | None, cluster: str) -> Object | None:
    """Return `item` if it belongs to the cluster, and otherwise None."""
    return item if item is not None and belongs_to_cluster(item, cluster) else None


def is_owned_by(item: Object, uid: str) -> bool:
    """Return whether an object has an owner reference to exactly this resource."""
    return any(owner["uid"] == uid for owner in _owners(item))


def has_operator_owner(item: Object) -> bool:
    """Return whether one of the operator's custom resources owns an object."""
    return any(owner.get("apiVersion") == names.API_VERSION for owner in _owners(item))


def conflict_message(kind: str, name: str, cluster: str) -> str:
    """Describe an unrelated object that has a name which the cluster needs."""
    return (
        f"{kind} {name} already exists and does not belong to FaunaCluster {cluster}; delete it, "
        "or give one of them another name"
    )


def _owners(item: Object) -> list[Object]:
    return item["metadata"].get("ownerReferences") or []


def is_part_of(item: Object, desired: Desired) -> bool:
    """Return whether an object that has the cluster's label is really one of its objects.

    A pod or PVC must also have its member's name, unless it checks an image. The identity on a
    PVC is checked at adoption.
    """
    name = item["metadata"]["name"]
    number = member_id(item)
    if item["kind"] == "PersistentVolumeClaim":
        return bool(number) and name == desired.pvc_name(number or 0)
    is_member = number is not None and name == desired.member(number)
    if item["kind"] == "Pod" and not (is_member or (number is None and is_image_check(item))):
        return False
    return belongs_to_cluster(item, desired.name)


def is_image_check(pod: Object) -> bool:
    """Return whether a pod, or its manifest, checks new images."""
    return is_managed(pod, names.COMPONENT, images.COMPONENT)


def member_id(item: Object) -> int | None:
    """Return the value of an object's member ID label, or None if it has none."""
    return decimal(item["metadata"].get("labels", {}).get(names.MEMBER_ID, ""))
