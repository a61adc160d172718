"""Runs the tests that depend on libraries, with the lowest allowed version of each library.

Arguments go to pytest, and replace the selection.
The libraries of libraries keep the versions of constraints.txt.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from packaging.version import Version

from tests.lowest.bounds import constraints, differences, lower_bounds, project_in
from tests.lowest.selection import CLIENT_ALONE, TESTS, TOOLS
from tests.support.paths import ROOT

FOLDER = ROOT / ".venv/lowest"
PYTHON = FOLDER / "bin/python"


def install(bounds: Mapping[str, Version], packages: Path, *arguments: str | Path) -> None:
    """Install `arguments`, and check that the folder `packages` then has exactly the `bounds`."""
    usual = (ROOT / "constraints.txt").read_text("utf-8")
    (FOLDER / "constraints.txt").write_text(constraints(bounds, usual), "utf-8")
    if subprocess.call([PYTHON, "-I", ROOT / "deploy/install.py", *arguments], cwd=FOLDER):
        sys.exit("error: the installation failed; each lower bound must exist and fit the others")
    if found := differences(bounds, packages):
        sys.exit(f"error: {'; '.join(found)}")
    sys.stderr.write(", ".join(f"{name} {bounds[name]}" for name in sorted(bounds)) + "\n")


def pytest(*arguments: str | Path, **variables: str) -> int:
    command = [PYTHON, "-m", "pytest", "-q", "--hypothesis-profile=ottla-quick", *arguments]
    return subprocess.call(command, cwd=ROOT, env=os.environ | variables)


def main(arguments: list[str]) -> int:
    server, client = project_in(ROOT), project_in(ROOT / "clients")
    python = "python" + client["requires-python"].removeprefix(">=")
    create = [python, "-m", "venv", "--clear", "--without-pip", FOLDER]
    if not shutil.which(python) or subprocess.call(create):
        sys.exit(f"error: put {python} on the PATH, or run '.ci/run lowest', which installs it")
    bounds = lower_bounds(server, client)
    with_extras = f"{ROOT / 'clients'}[{','.join(client['optional-dependencies'])}]"
    install(bounds, FOLDER / f"lib/{python}/site-packages", "-e", with_extras, "-e", ROOT, *TOOLS)
    if arguments:
        return pytest(*arguments)
    # Sorted, so that the long tests with real clusters begin first.
    code = pytest("-n", "3", "--dist", "loadfile", "--no-loadscope-reorder", *sorted(TESTS))

    if lower := dict(lower_bounds(client).items() - bounds.items()):
        overlay = FOLDER / "client-alone"
        install(lower, overlay, "--no-deps", "--target", overlay, *lower)
        tests = [path for name in lower for path in CLIENT_ALONE[name]]
        code |= pytest(*tests, PYTHONPATH=str(overlay))
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
