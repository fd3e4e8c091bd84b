"""The installation of a browser for the tests of the web console.

As a program, it does nothing on a machine where it cannot install packages.
"""

from devcluster.debian import install_missing
from devcluster.tool_versions import BROWSER_PACKAGES
from prerequisites import installed_browser, missing_browser


def ensure_browser() -> str:
    """Return the path of a browser, after installing Debian's if there is none."""
    if not (program := installed_browser()):
        install_missing(BROWSER_PACKAGES)
        [program] = BROWSER_PACKAGES
    return program


if __name__ == "__main__" and not missing_browser():
    ensure_browser()
