"""Settings for all tests.

Hypothesis has no deadline, because the machine may be slow. By default it generates the same
examples in every run, so that a failure in CI can be reproduced. `--hypothesis-profile=random`
generates new examples, as the tests of `make test-extended` do.
"""

from hypothesis import settings

settings.register_profile("random", deadline=None, derandomize=False)
settings.register_profile("reproducible", deadline=None, derandomize=True)
if settings.get_current_profile_name() == "default":
    settings.load_profile("reproducible")
