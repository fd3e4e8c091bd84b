"""Fixtures for all unit tests of the Python client."""

from support.system_trust import small_system_trust, unrelated_ca_file  # noqa: F401 - fixtures
