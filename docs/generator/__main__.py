"""Writes the generated pages and plots of docs/reference, and the README's figures."""

from __future__ import annotations

from pathlib import Path

from docs.generator.command_line import command_line
from docs.generator.measurements import render_measurement_files
from docs.generator.results import load
from docs.generator.rights import rights
from docs.generator.settings import settings

ROOT = Path(__file__).parents[2]
PAGES = {
    "command-line.md": command_line,
    "rights.md": rights,
    "settings.md": settings,
}


def main() -> None:
    for name, page in PAGES.items():
        (ROOT / "docs/reference" / name).write_text(page(), "utf-8")
    for plot in ROOT.glob("docs/reference/plots/*.svg"):
        plot.unlink()
    for path, text in render_measurement_files(
        load(), (ROOT / "README.md").read_text("utf-8")
    ).items():
        (ROOT / path).parent.mkdir(exist_ok=True)
        (ROOT / path).write_text(text, "utf-8")


if __name__ == "__main__":
    main()
