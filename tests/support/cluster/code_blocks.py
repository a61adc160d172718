"""The code blocks of a page of the manual."""

from __future__ import annotations

import re
from pathlib import Path


def blocks(file: Path, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", file.read_text("utf-8"), re.M | re.S)


def shell_blocks(file: Path) -> list[str]:
    """Return the commands of each shell block, without a session's prompts and output."""
    sessions = [
        "".join(re.findall(r"^\$ ((?:.*\\\n)*.*\n)", block, re.M))
        for block in blocks(file, "console")
    ]
    return [*blocks(file, "sh"), *filter(None, sessions)]
