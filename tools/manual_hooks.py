"""The MkDocs hooks that let the built manual draw its diagrams without internet access.

The theme fetches Mermaid from a CDN unless the page has already loaded it. These hooks copy the
version that `console/package-lock.json` pins into the site, and load it on the pages that need it.
"""

import runpy
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from mkdocs.utils import get_relative_url

CONSOLE = Path(__file__).resolve().parents[1] / "console"
PACKAGE = CONSOLE / "node_modules/@mermaid-js/tiny"
SCRIPT = "assets/mermaid/mermaid.js"
COPIES = {SCRIPT: "dist/mermaid.tiny.js", "assets/mermaid/LICENSE": "LICENSE"}


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add Mermaid to the site, after fetching it if necessary."""
    runpy.run_path(str(CONSOLE / "hatch_build.py"))["install"](with_tools=True)
    for target, source in COPIES.items():
        files.append(File.generated(config, target, abs_src_path=str(PACKAGE / source)))
    return files


def on_page_content(html: str, page: Page, **_: object) -> str:
    """Load Mermaid, which has 2.5 MB, only on a page that has a diagram."""
    if '<pre class="mermaid">' not in html:
        return html
    return f'{html}\n<script src="{get_relative_url(SCRIPT, page.url)}"></script>'
