"""A marker for tests that need the local (Docker-free) Kubernetes provider."""

import pytest

from devcluster.select_provider import Provider, provider

local_provider_only = pytest.mark.skipif(
    provider() is not Provider.LOCAL,
    reason="requires the local Kubernetes provider: set FAUNA_TEST_PROVIDER=local",
)
