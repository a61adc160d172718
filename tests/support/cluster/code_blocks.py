"""The code blocks of a page of the manual."""

from __future__ import annotations

import re
from pathlib import Path


def blocks(file: Path, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", file.read_text("utf-8"), re.M | re.S)
