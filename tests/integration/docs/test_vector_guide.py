"""Runs the guide to vector search in a new environment, with its library and its model."""

import re
from pathlib import Path

import pytest

from integration.clients.test_client_real import DevServer
from support.installations import INSTALL_S_MAX, run_in_new_environment
from support.manual import read_page

pytestmark = pytest.mark.process
OWN_TEXT = 'search(fql("Article.all()"), "Track a parcel that has not arrived")'


def test_guide_prints_the_articles_that_it_shows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = read_page("how-to/vector-search.md")
    [install], programs, [shown] = (
        re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)
        for language in ("sh", "python", "text")
    )
    # A mirror may be slow to answer, but the library overflows with a timeout of many days.
    monkeypatch.setenv("HF_HUB_ETAG_TIMEOUT", str(INSTALL_S_MAX))
    dev = DevServer(tmp_path)
    dev.start()
    try:
        code = "\n".join([*programs, OWN_TEXT]).replace("http://localhost:8443", dev.url)
        (tmp_path / "guide.py").write_text(code)
        output = run_in_new_environment(f"{install.strip()} >&2\npython ../guide.py", tmp_path)
    finally:
        dev.stop()

    assert output.startswith(f"{shown}1.00 Track a parcel that has not arrived\n")
