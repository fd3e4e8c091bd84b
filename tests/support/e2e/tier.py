"""The test tier. The short gate of `make test` runs the same scenarios with less load."""

import os

IS_GATE = os.environ.get("FAUNA_TEST_TIER") == "gate"
