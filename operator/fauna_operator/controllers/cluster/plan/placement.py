"""An estimate of whether the scheduler has a node for a new member.

It covers readiness, taints, the node selector, the required node affinity and the anti-affinity of
the members. It leaves out free resources, volume topology and zone spread, so the caller must
expect that the pod stays unschedulable.
"""

from collections.abc import Mapping

import msgspec

from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model.nodes import Node, Taint
from fauna_operator.model.objects import decimal
from fauna_operator.render.pods import sample_pod

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


class _Toleration(msgspec.Struct):
    key: str = ""
    operator: str = "Equal"
    value: str = ""
    effect: str = ""

    def tolerates(self, taint: Taint) -> bool:
        return (
            self.key in ("", taint.key)
            and self.effect in ("", taint.effect)
            and (self.operator == "Exists" or self.value == taint.value)
        )


class _Requirement(msgspec.Struct):
    key: str
    operator: str
    values: tuple[str, ...] = ()

    def is_met_by(self, labels: Mapping[str, str]) -> bool:
        value = labels.get(self.key)
        if self.operator in ("Gt", "Lt"):
            number, limit = decimal(value or ""), decimal("".join(self.values))
            if number is None or limit is None:
                return False
            return number > limit if self.operator == "Gt" else number < limit
        return {
            "In": value in self.values,
            "NotIn": value not in self.values,
            "Exists": value is not None,
            "DoesNotExist": value is None,
        }.get(self.operator, False)


class _Term(msgspec.Struct, rename="camel"):
    match_expressions: tuple[_Requirement, ...] = ()
    match_fields: tuple[_Requirement, ...] = ()

    def selects(self, node: Node) -> bool:
        return (
            bool(self.match_expressions or self.match_fields)
            and all(each.is_met_by(node.labels) for each in self.match_expressions)
            and all(each.is_met_by({"metadata.name": node.name}) for each in self.match_fields)
        )


class _NodeSelector(msgspec.Struct, rename="camel"):
    node_selector_terms: tuple[_Term, ...] = ()


class _NodeAffinity(msgspec.Struct, rename={"required": REQUIRED}):
    required: _NodeSelector = msgspec.field(default_factory=_NodeSelector)


class _Affinity(msgspec.Struct, rename="camel"):
    node_affinity: _NodeAffinity = msgspec.field(default_factory=_NodeAffinity)


class _PodSpec(msgspec.Struct, rename="camel"):
    affinity: _Affinity = msgspec.field(default_factory=_Affinity)
    node_selector: dict[str, str] = {}
    tolerations: tuple[_Toleration, ...] = ()

    def fits(self, node: Node) -> bool:
        terms = self.affinity.node_affinity.required.node_selector_terms
        return (
            self.node_selector.items() <= node.labels.items()
            and (not terms or any(term.selects(node) for term in terms))
            and all(
                any(each.tolerates(taint) for each in self.tolerations) for taint in node.taints
            )
        )


def has_eligible_node(view: View) -> bool:
    """Return whether a node that is not being drained could run one more member."""
    inventory = view.observed.inventory
    desired = view.effective_desired
    try:
        pod_spec = msgspec.convert(sample_pod(desired, "member")["spec"], _PodSpec)
    except msgspec.ValidationError:  # The API server would reject the pod.
        return False
    is_exclusive = desired.spec.scheduling.node_anti_affinity == "Required"
    occupied = {pod.node for pod in inventory.pods} if is_exclusive else ()
    return inventory.node_list is not None and any(
        node.is_schedulable and node.name not in occupied and pod_spec.fits(node)
        for node in inventory.node_list.by_name.values()
    )
