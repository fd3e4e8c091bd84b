"""Pure functions that render the desired state as Kubernetes manifests.

A manifest contains only the fields that the operator owns, in the form in which the API server
stores them. `is_up_to_date` can therefore compare it directly with the live object.
"""

from fauna_operator.render.identity import (
    decode_identity,
    encode_identity,
    identity_config_map,
    member_pvc,
    pvc_annotations,
)
from fauna_operator.render.network import ca_config_map, disruption_budget, is_up_to_date, services
from fauna_operator.render.pods import member_pod, template_hash
from fauna_operator.render.templates import parse_template_history, template_config_map

__all__ = [
    "ca_config_map",
    "decode_identity",
    "disruption_budget",
    "encode_identity",
    "identity_config_map",
    "is_up_to_date",
    "member_pod",
    "member_pvc",
    "parse_template_history",
    "pvc_annotations",
    "services",
    "template_config_map",
    "template_hash",
]
