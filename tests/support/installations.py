"""The guides' commands that install packages, and a new environment in which to run them."""

import os
import re
import shutil
import sys
from pathlib import Path

from devcluster.commands import run
from devcluster.paths import REPOSITORY

INSTALL_S_MAX = 600
COMMAND = re.compile(r"(?:(?:python3 -m pip|pip|uv tool) install |go get |npm install)[^`\n]*")
TYPESCRIPT = "node --eval 'import(\"faunadb-client\")'"
# For each command, a script that runs it at `{}` in a checkout, and then uses the package.
SCRIPTS = {
    "pip install ./clients/python": "{}; python -c 'import fauna_client'",
    "pip install fauna==2.4.0": "{}; python -c 'import fauna.client'",
    "python3 -m pip install fauna==2.4.0": "{}; python -c 'import fauna.client'",
    "npm install --save-exact fauna@2.5.0": "mkdir ../a; cd ../a; {}; node -e 'import(\"fauna\")'",
    "go get github.com/fauna/fauna-go/v3@v3.0.0": (
        "mkdir ../a; cd ../a; go mod init a; {}; go list -deps github.com/fauna/fauna-go/v3"
    ),
    "npm install --prefix ../notes --install-links ./clients/typescript": (
        f"mkdir ../notes; {{}}; cd ../notes; {TYPESCRIPT}"
    ),
    "npm install --install-links PATH/clients/typescript": (
        f"mkdir ../a; cd ../a; ln -s ../checkout PATH; {{}}; {TYPESCRIPT}"
    ),
    "npm install": "cd examples/todo; make -C ../.. typescript-client; {}; npm run build",
}
# The commands that are a part of a longer procedure, and the test that follows it.
TESTED_ELSEWHERE = {
    "pip install ./clients/python model2vec": "integration/docs/test_vector_guide.py",
    "pip install -c constraints.txt .": "integration/docs/test_pages.py",
    "uv tool install --python 3.15 --constraints constraints.txt ./faunadb_kubernetes-*.whl": (
        "integration/clients/test_installation.py"
    ),
    "pip install --constraint constraints.txt ./*.whl": "e2e/test_release.py",
    'npm install --prefix ~/my-app "./faunadb-client-$VERSION.tgz"': "e2e/test_release.py",
}


def documented_commands() -> set[str]:
    """Return the installation commands of the pages for users."""
    patterns = "README.md", "clients/*/README.md", "examples/*/README.md", "docs/**/*.md"
    pages = (page for each in patterns for page in REPOSITORY.glob(each))
    texts = (page.read_text() for page in pages if "internals" not in page.parts)
    return {command.strip() for text in texts for command in COMMAND.findall(text)}


def run_in_new_environment(script: str, folder: Path) -> str:
    """Run a script in a new virtual environment and a copy of the clients. Return its output."""
    checkout = folder / "checkout"
    built = shutil.ignore_patterns("__pycache__", "dist", "node_modules", "package-lock.json")
    for name in ("clients", "examples"):
        shutil.copytree(REPOSITORY / name, checkout / name, ignore=built)
    for name in ("console/src", "tools"):  # The Makefile lists them.
        (checkout / name).mkdir(parents=True)
    shutil.copy(REPOSITORY / "Makefile", checkout)
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "FAUNA"))}
    activate = f"{Path(sys.executable).resolve()} -m venv ../venv; . ../venv/bin/activate"
    return run(
        *("bash", "-ec", f"{activate}\n{script}"),
        environment=environment,
        folder=checkout,
        seconds_max=INSTALL_S_MAX,
    )
