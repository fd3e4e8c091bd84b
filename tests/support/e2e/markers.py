"""Which tests are about the clusters that this machine makes without Docker?"""

import pytest

from devcluster.select_provider import Provider, provider

of_our_own = pytest.mark.skipif(
    provider() is not Provider.LOCAL,
    reason="another provider makes this machine's clusters: FAUNA_TEST_PROVIDER=local tests ours",
)
