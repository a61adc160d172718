"""Follows the application examples of a page as a reader does.

A Python block that begins with ``# NAME.py`` is a file. A `console` block has commands after ``$``,
each followed by its output.
"""

import re
import subprocess
from pathlib import Path

from tests.support.paths import ROOT

SECONDS_MAX = 120


def write_files(page: Path, folder: Path) -> list[str]:
    """Save the page's files, and return their names."""
    files = re.findall(r"^```python\n# (\w+\.py)\n(.*?)^```", page.read_text("utf-8"), re.M | re.S)
    for name, text in files:
        (folder / name).write_text(text, "utf-8")
    return [name for name, _ in files]


def write_billing(folder: Path) -> None:
    """Save the README's billing.py, which the manual's examples import."""
    for name in set(write_files(ROOT / "README.md", folder)) - {"billing.py"}:
        (folder / name).unlink()


def session(page: Path) -> list[tuple[str, str]]:
    """The commands of the first console block, with the output that the page shows."""
    block = page.read_text("utf-8").split("```console\n")[1].split("```")[0]
    return re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", block, re.M)


def follow(commands: list[tuple[str, str]], folder: Path, environment: dict[str, str]) -> None:
    """Run the commands. Those that end with & must stop cleanly at SIGTERM."""
    assert any(shown for _, shown in commands)
    place = {"cwd": folder, "env": environment, "shell": True}
    background = []
    try:
        for command, shown in commands:
            if command.endswith("&"):
                background.append(subprocess.Popen(f"exec {command[:-1]}", **place))
                continue
            output = subprocess.check_output(command, text=True, timeout=SECONDS_MAX, **place)
            assert not shown or output == shown, command
    finally:
        for process in background:
            process.terminate()
        codes = [process.wait(SECONDS_MAX) for process in background]
    assert codes == [0]
