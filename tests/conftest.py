"""Settings for all tests. Hypothesis has no deadline, because the machine may be slow."""

from hypothesis import settings

if settings.get_current_profile_name() == "default":
    settings.register_profile("untimed", deadline=None)
    settings.load_profile("untimed")
