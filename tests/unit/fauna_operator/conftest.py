"""Settings for the operator's unit tests."""

import functools
import math
from collections.abc import Iterator
from unittest.mock import patch

import pytest

from fauna_operator import pki
from fauna_operator.controllers.cluster import act


@pytest.fixture(scope="module", autouse=True)
def leader_status_age() -> Iterator[None]:
    """Keep a pause of the test process from making a fake leader's status too old to act on."""
    with patch.object(act, "LEADER_STATUS_AGE_S_MAX", math.inf):
        yield


@pytest.fixture(scope="module", autouse=True)
def parsed_certificates() -> Iterator[None]:
    """Parse each certificate once. A scenario would otherwise verify it in every reconcile."""
    with patch.object(pki, "inspect", functools.cache(pki.inspect)):
        yield
