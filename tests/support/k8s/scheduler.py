"""A model of the filters of kube-scheduler, written from the Kubernetes documentation.

It works on manifests, and shares no code with the operator's own rules of placement.
"""

import re
from collections import Counter
from collections.abc import Sequence

from fauna_operator.model.objects import Manifest

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
UNITS = {"": 1000, "m": 1, "Ki": 1000 * 2**10, "Mi": 1000 * 2**20, "Gi": 1000 * 2**30}


def feasible_nodes(
    pod: Manifest, volume: Manifest | None, nodes: Sequence[Manifest], pods: Sequence[Manifest]
) -> list[Manifest]:
    """Return the nodes that pass every filter. `pods` are all pods that have a node."""
    affinity = volume["spec"].get("nodeAffinity", {}).get("required") if volume else None
    return [
        node
        for node in nodes
        if is_selected(pod, node)
        and _matches(affinity, node)
        and _is_tolerated(pod, node)
        and _has_resources(pod, node, pods)
        and _avoids_others(pod, node, nodes, pods)
        and _keeps_spread(pod, node, nodes, pods)
    ]


def is_selected(pod: Manifest, node: Manifest) -> bool:
    spec = pod["spec"]
    return all(
        _labels(node).get(key) == value for key, value in spec.get("nodeSelector", {}).items()
    ) and _matches(spec.get("affinity", {}).get("nodeAffinity", {}).get(REQUIRED), node)


def _labels(item: Manifest) -> dict[str, str]:
    return dict(item["metadata"].get("labels", {}))


def _matches(selector: Manifest | None, node: Manifest) -> bool:
    if selector is None:
        return True
    for term in selector["nodeSelectorTerms"]:
        results = [_holds(each, _labels(node)) for each in term.get("matchExpressions", ())]
        fields = {"metadata.name": node["metadata"]["name"]}
        results += [_holds(each, fields) for each in term.get("matchFields", ())]
        if results and all(results):
            return True
    return False


def _holds(expression: Manifest, labels: dict[str, str]) -> bool:
    key, values = expression["key"], expression.get("values", [])
    if key not in labels:
        return expression["operator"] in ("NotIn", "DoesNotExist")
    match expression["operator"]:
        case "In":
            return labels[key] in values
        case "NotIn":
            return labels[key] not in values
        case "Gt":
            return labels[key].isdigit() and int(labels[key]) > int(values[0])
        case "Lt":
            return labels[key].isdigit() and int(labels[key]) < int(values[0])
        case operator:
            return bool(operator == "Exists")


def _is_tolerated(pod: Manifest, node: Manifest) -> bool:
    taints = list(node["spec"].get("taints", ()))
    if node["spec"].get("unschedulable"):
        taints.append({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"})

    def tolerates(toleration: Manifest, taint: Manifest) -> bool:
        if toleration.get("effect", taint["effect"]) != taint["effect"]:
            return False
        if toleration.get("operator") == "Exists":
            return bool(toleration.get("key", taint["key"]) == taint["key"])
        return all(toleration.get(field) == taint.get(field) for field in ("key", "value"))

    return all(
        any(tolerates(each, taint) for each in pod["spec"].get("tolerations", ()))
        for taint in taints
        if taint["effect"] != "PreferNoSchedule"
    )


def _thousandths(text: str) -> int:
    match = re.fullmatch(r"(\d+)(\D*)", str(text))
    assert match is not None, text
    return int(match[1]) * UNITS[match[2]]


def _requests(pod: Manifest) -> Counter[str]:
    def of(container: Manifest) -> Counter[str]:
        resources = container.get("resources", {})
        given = {**resources.get("limits", {}), **resources.get("requests", {})}
        return Counter({name: _thousandths(text) for name, text in given.items()})

    sidecars, startup = Counter[str](), Counter[str]()
    for container in pod["spec"].get("initContainers", ()):
        startup |= sidecars + of(container)
        if container.get("restartPolicy") == "Always":
            sidecars += of(container)
    return startup | sum(map(of, pod["spec"]["containers"]), sidecars)


def _has_resources(pod: Manifest, node: Manifest, pods: Sequence[Manifest]) -> bool:
    on_node = (each for each in pods if each["spec"]["nodeName"] == node["metadata"]["name"])
    used = sum(map(_requests, on_node), Counter[str]())
    allocatable = node["status"]["allocatable"]
    return all(
        used[name] + amount <= _thousandths(allocatable.get(name, "0"))
        for name, amount in _requests(pod).items()
    )


def _count_by_domain(
    term: Manifest, nodes: Sequence[Manifest], pods: Sequence[Manifest]
) -> dict[str, int]:
    key, wanted = term["topologyKey"], term["labelSelector"]["matchLabels"]
    on_node = Counter(p["spec"]["nodeName"] for p in pods if wanted.items() <= _labels(p).items())
    counts: dict[str, int] = {}
    for node in nodes:
        if (domain := _labels(node).get(key)) is not None:
            counts[domain] = counts.get(domain, 0) + on_node[node["metadata"]["name"]]
    return counts


def _avoids_others(
    pod: Manifest, node: Manifest, nodes: Sequence[Manifest], pods: Sequence[Manifest]
) -> bool:
    """The terms of the running pods count too. All pods have the labels that these select."""
    return not any(
        _count_by_domain(term, nodes, avoided).get(_labels(node).get(term["topologyKey"], ""))
        for owner, avoided in ((pod, pods), *((each, [each]) for each in pods))
        for term in owner["spec"].get("affinity", {}).get("podAntiAffinity", {}).get(REQUIRED, ())
    )


def _keeps_spread(
    pod: Manifest, node: Manifest, nodes: Sequence[Manifest], pods: Sequence[Manifest]
) -> bool:
    """The domains are those of the nodes that the pod selects, whatever their taints."""
    for constraint in pod["spec"].get("topologySpreadConstraints", ()):
        if constraint["whenUnsatisfiable"] == "DoNotSchedule":
            counts = _count_by_domain(constraint, [n for n in nodes if is_selected(pod, n)], pods)
            own = counts.get(_labels(node).get(constraint["topologyKey"], ""))
            if own is None or own + 1 - min(counts.values()) > constraint["maxSkew"]:
                return False
    return True
