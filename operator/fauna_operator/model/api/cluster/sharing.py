"""The part of a FaunaCluster's spec that lets other namespaces declare databases in it."""

from collections.abc import Mapping
from typing import Annotated, TypedDict

import msgspec

from fauna_operator.model.api.common import DnsLabel, Int32, NamespaceUid
from fauna_operator.model.api.database import LimitsSpec
from fauna_operator.model.api.markers import (
    OPTIONAL,
    UNIQUE,
    UNVALIDATED,
    Length,
    OneOf,
    Range,
    Rule,
    marked,
)
from fauna_operator.model.enums import TenantState


@marked(
    Rule(
        "(self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)",
        "values must be set if and only if the operator is In or NotIn",
    )
)
class LabelRequirement(msgspec.Struct, frozen=True):
    """A requirement on one label."""

    key: Annotated[str, Length(min=1, max=317)]
    """The key of the label."""

    operator: Annotated[str, OneOf("In", "NotIn", "Exists", "DoesNotExist")]
    """How the label is compared with `values`."""

    values: Annotated[tuple[Annotated[str, Length(max=63)], ...], Length(max=256), OPTIONAL] = ()
    """The values for `In` and `NotIn`."""

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels meet the requirement."""
        is_listed = labels.get(self.key) in self.values
        results = {
            "In": is_listed,
            "NotIn": not is_listed,
            "Exists": self.key in labels,
            "DoesNotExist": self.key not in labels,
        }
        return results[self.operator]


class LabelSelector(msgspec.Struct, frozen=True, rename="camel"):
    """A Kubernetes label selector."""

    match_labels: Annotated[dict[str, str], Length(max=32), OPTIONAL] = {}
    """Labels that a namespace must have."""

    match_expressions: Annotated[tuple[LabelRequirement, ...], Length(max=32), OPTIONAL] = ()
    """Further requirements, all of which a namespace must meet."""

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels meet every requirement. An empty selector matches all."""
        has_labels = self.match_labels.items() <= labels.items()
        return has_labels and all(each.matches(labels) for each in self.match_expressions)


class NamespaceLimits(LimitsSpec, frozen=True, rename="camel"):
    """The limits of all databases of one namespace together. None means no limit."""

    databases: Annotated[Int32, Range(min=1)] | None = None
    """The highest number of databases, including retained ones and those that admin keys create.
    Lowering it deletes none."""

    @property
    def fields(self) -> dict[str, int | None]:
        """Return the `limits` of the `Database` document. None removes a limit."""
        return {**super().fields, "databases": self.databases}


class Sharing(msgspec.Struct, frozen=True, rename="camel"):
    """The namespaces that may declare databases in the cluster, and their limits."""

    namespaces: Annotated[
        tuple[Annotated[DnsLabel, Length(max=63)], ...], Length(max=256), UNIQUE, OPTIONAL
    ] = ()
    """The names of the allowed namespaces."""

    namespace_selector: LabelSelector | None = None
    """Also allows the namespaces with these labels. An empty selector allows all namespaces. Use
    only labels that the users of a namespace cannot set."""

    limits: Annotated[NamespaceLimits, OPTIONAL] = NamespaceLimits()
    """The limits that apply to each namespace, for all of its databases together. No FaunaDatabase
    and no key of that namespace can raise them."""

    approved_namespace_uids: Annotated[
        tuple[NamespaceUid, ...], Length(max=256), UNIQUE, OPTIONAL
    ] = msgspec.field(name="approvedNamespaceUIDs", default=())
    """The `metadata.uid` of each allowed namespace that may take over the databases of another
    namespace with the same name. A namespace needs this after it was re-created, and in another
    Kubernetes cluster after a restore or a switchover. `status.tenants` reports the UID."""

    def allows(self, namespace: str, labels: Mapping[str, str]) -> bool:
        """Return whether a namespace with these labels is listed or selected."""
        selector = self.namespace_selector
        return namespace in self.namespaces or (selector is not None and selector.matches(labels))


class TenantStatus(TypedDict, total=False):
    """An entry of `status.tenants`, which the tenants controller writes."""

    namespace: str
    """The name of the namespace."""

    database: str
    """The top-level database that contains the namespace's databases."""

    state: Annotated[TenantState, UNVALIDATED]
    """Active, Approved, NotApproved, NotAllowed, NamespaceDeleted, Detached or Unknown."""

    disabled: bool
    """True if the namespace's databases accept no key, token or JWT."""

    standbyUID: str
    """The UID of the namespace, if it was approved while this cluster was a standby. After a
    promotion, it continues as the same tenant, with its own keys, tokens and access providers."""

    keysRevoked: bool
    """True if the operator has verified that none of the keys that it issued remains."""

    message: str
    """The cause of a failure, or what you can do next."""
