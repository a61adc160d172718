"""Sphinx's settings for `make docs`.

The source folder is the whole repository, so a relative link has the same target on the site as in
a repository browser. Other Markdown files become pages outside the navigation and the search, and
linked source files become downloads. MyST reads CommonMark, as repository browsers do.
"""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import Any

_DOCS = Path(__file__).parent

project = html_title = "Ottla"
root_doc = "docs/README"
# Patterns alone would also find the files of environments and downloads.
include_patterns = subprocess.check_output(
    ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md"],
    cwd=_DOCS.parent,
    text=True,
).splitlines()
exclude_patterns = [".*", "build"]

extensions = ["myst_parser"]
myst_heading_anchors = 6
highlight_language = "text"
smartquotes = False  # it would turn the hyphens of --option into a dash
suppress_warnings = ["misc.highlighting_failure"]  # examples abbreviate with …

html_theme = "furo"
html_copy_source = False
html_show_copyright = False
html_use_index = False


def _add_navigation(app: Any, page: str, source: list[str]) -> None:
    """Turn each section of the index into a menu, with the link that begins each item."""
    if page != root_doc:
        return
    for section in source[0].split("\n## ")[1:]:
        caption = section.partition("\n")[0]
        links = re.findall(r"^- \[(.+?)\]\((.+?)\)", section, re.M)
        entries = "".join(f"{title} <{path}>\n" for title, path in links)
        source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {caption}\n\n{entries}```\n"


def _hide_pages_of_packages(app: Any, document: Any) -> None:
    page = app.env.docname
    if not page.startswith("docs/"):
        app.env.metadata[page]["orphan"] = ""
        if "/" in page:
            app.env.metadata[page]["no-search"] = ""


def _write_start_page(app: Any, error: Exception | None) -> None:
    redirect = f'<!doctype html><meta http-equiv="refresh" content="0; url={root_doc}.html">\n'
    Path(app.outdir, "index.html").write_text(redirect, "utf-8")


def setup(app: Any) -> None:
    app.connect("source-read", _add_navigation)
    app.connect("doctree-read", _hide_pages_of_packages)
    app.connect("build-finished", _write_start_page)
