"""The web console in Debian's Firefox. Puppeteer drives it, because Playwright cannot."""

import json
from pathlib import Path

import pytest

from devcluster.debian import install_missing, unobtainable_packages
from support.process.dev_server import dev_server
from support.process.javascript import npm_package, run_script

FIREFOX = "/usr/bin/firefox-esr"
PACKAGES = {FIREFOX: "firefox-esr"}
PUPPETEER = npm_package("puppeteer", "puppeteer-core", "26.3.0")
TOUR = Path(__file__).with_name("firefox_tour.cjs")

pytestmark = [
    pytest.mark.process,
    pytest.mark.extended,
    pytest.mark.skipif(bool(unobtainable_packages(PACKAGES)), reason="needs firefox-esr"),
]


def test_console_runs_a_query_and_opens_every_page(tmp_path: Path) -> None:
    install_missing(PACKAGES)

    with dev_server(tmp_path, "--demo") as server:
        arguments = (FIREFOX, server.endpoint, "Order.all().count()")
        completed = run_script(TOUR, *arguments, package=PUPPETEER, timeout_s=900)

    assert 0 == completed.returncode, completed.stderr
    seen = json.loads(completed.stdout)
    assert ["60"] == seen["result"]
    assert {"Collections", "Schema", "Cluster"} < set(seen["pages"])
    assert [] == seen["problems"]
