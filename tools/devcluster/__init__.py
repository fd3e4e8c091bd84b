"""The development cluster behind `make run` and the end-to-end tests.

It installs tools, builds the images, starts a real Kubernetes cluster and deploys the product on
it.
"""

import sys

# `make` runs this package with the system's Python, where an old version would end in a traceback.
if sys.version_info < (3, 11):  # noqa: UP036
    sys.exit("Python 3.11 or later is required: pass one as `make PYTHON=/path/to/python3`.")
