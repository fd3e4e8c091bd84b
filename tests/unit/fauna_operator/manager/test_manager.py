"""The assembly of the controllers in the operator process."""

from unittest.mock import Mock

from fauna_operator.manager.manager import _work_queue
from fauna_operator.policy import OperatorPolicy


def test_every_reconciler_gets_the_policy_of_the_installation() -> None:
    """A reconciler with the default policy would ignore the administrator's restrictions."""
    policy = OperatorPolicy(member_image="mirror.example/faunadb:1")

    queue = _work_queue(Mock(), Mock(), Mock(), Mock(), policy)

    policies = {
        kind: create(("default", "one"))._policy for kind, create in queue._factories.items()
    }
    assert dict.fromkeys(policies, policy) == policies
