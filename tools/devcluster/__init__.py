"""A real Kubernetes for tests: tools, images, clusters, faults."""

import sys

# `make` runs this package with the system's Python, where an old version would end in a traceback.
if sys.version_info < (3, 11):  # noqa: UP036
    sys.exit("Python 3.11 or later is required: pass one as `make PYTHON=/path/to/python3`.")
