"""A wrapper that runs `uv pip` with the package indexes and the certificates of pip.

uv reads neither pip's configuration files nor its environment variables. Usage:
`python run_uv.py install ARGUMENT...`, with a Python whose virtual environment has pip and uv.

Note: the Dockerfile copies this file alone, so it imports only the standard library.
"""

import ast
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

# Settings are passed in the environment, because an address may contain a password.
VARIABLES = {
    "index-url": "UV_INDEX_URL",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
}
# pip trusts the system's CAs and searches all indexes. The hashes decide what is installed.
DEFAULTS = {"UV_SYSTEM_CERTS": "1", "UV_INDEX_STRATEGY": "unsafe-best-match"}


def pip_settings() -> dict[str, str]:
    """Return the options that `pip install` takes from its files and the environment, by name."""
    command = (sys.executable, "-m", "pip", "config", "list")
    listing = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    return parse_settings(listing, os.environ)


def parse_settings(listing: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Merge the output of `pip config list`, which is empty without pip, with the environment."""
    settings = {}
    for section in ("global.", "install."):
        for name, _, value in (line.partition("=") for line in listing.splitlines()):
            if name.startswith(section):
                settings[name.removeprefix(section)] = ast.literal_eval(value).strip()
    for name, value in environment.items():
        if name.startswith("PIP_") and value:
            settings[name.removeprefix("PIP_").lower().replace("_", "-")] = value
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "SSL_CERT_FILE"):
        settings["cert"] = settings.get("cert") or environment.get(name, "")
    settings["cert"] = settings["cert"] and str(Path(settings["cert"]).expanduser())
    return {name: value for name, value in settings.items() if value}


def uv_variables(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables of uv that correspond to pip's settings."""
    found = {
        variable: settings[name].replace("\n", " ")
        for name, variable in VARIABLES.items()
        if name in settings
    }
    # pip ignores a folder that does not exist, and uv fails.
    links = settings.get("find-links", "").split()
    if usable := [each for each in links if "://" in each or Path(each).exists()]:
        found["UV_FIND_LINKS"] = ",".join(usable)
    if timeout_s := settings.get("timeout") or settings.get("default-timeout"):
        found["UV_HTTP_TIMEOUT"] = str(round(float(timeout_s)))
    return found


def main(arguments: list[str]) -> None:
    """Replace this process with uv. Without `--python`, uv uses this virtual environment."""
    settings = pip_settings()
    if settings.get("no-index", "").lower() in ("1", "true", "yes", "on"):
        arguments = [*arguments, "--no-index"]
    environment = {**DEFAULTS, **os.environ, **uv_variables(settings), "UV_PYTHON": sys.executable}
    program = Path(sys.executable).with_name("uv")
    os.execve(program, ["uv", "pip", *arguments], environment)


if __name__ == "__main__":
    main(sys.argv[1:])
