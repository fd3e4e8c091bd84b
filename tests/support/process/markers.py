"""Markers for tests that cannot run on every machine.

The summary of `make test` lists the skipped tests by reason. With `CI=true`, they fail their stage.
"""

import pytest

from prerequisites import missing_browser, missing_compiler, missing_nginx, missing_root


def _needs(missing: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(bool(missing), reason=f"needs {missing}")


needs_root = _needs(missing_root())  # for namespaces, mounts and cgroups
needs_compiler = _needs(missing_compiler())
needs_browser = _needs(missing_browser())
needs_nginx = _needs(missing_nginx())
