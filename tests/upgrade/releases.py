"""Programs of released versions, each in a virtual environment of its own.

A version is installed from this repository's history, with the constraints of its commit. The
environments lie in ``.venv/released/COMMIT`` and are made once; ``make clean`` removes them.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.paths import ROOT

LEVELS = {
    "cc8873f": 25,
    "1106f75": 26,
    "6a00cea": 27,
    "0f11724": 28,
    "c46c308": 29,
    "d3fbb1d": 30,
    "35f8c3b": 31,
    "690308b": 31,
    "b8d07c9": 32,
}
"""The commit of each release, the oldest first, and its highest metadata.version."""
RELEASES = tuple(LEVELS)
PREVIOUS = RELEASES[-1]
"""The release from which a running cluster is upgraded."""
PYTHONS = dict.fromkeys(RELEASES[: RELEASES.index("b8d07c9")], "python3.14")
"""The Python of each release whose pinned libraries lack wheels for this checkout's Python."""
ENVIRONMENTS = ROOT / ".venv" / "released"
PRESENT = Path(sys.executable).with_name("ottla")
"""The command of this checkout."""


def released(commit: str) -> Path:
    """The command `ottla` of a released version; installs it first if it is not there."""
    environment = ENVIRONMENTS / commit
    ready = environment / ".ready"
    if not ready.exists():
        shutil.rmtree(environment, ignore_errors=True)  # an installation that was interrupted
        with tempfile.TemporaryDirectory(prefix="ottla-release-") as source:
            _run("git", "-C", ROOT, "archive", "-o", f"{source}/source.tar", commit)
            _run("tar", "-xf", f"{source}/source.tar", "-C", source)
            python = PYTHONS.get(commit, sys.executable)
            _run(python, "-m", "venv", "--without-pip", environment)
            install = (environment / "bin/python", "-I", ROOT / "deploy/install.py")
            _run(*install, "./clients", ".", folder=source)
        ready.touch()
    return environment / "bin" / "ottla"


def _run(*command: object, folder: str | None = None) -> None:
    done = subprocess.run(
        [str(word) for word in command],
        cwd=folder,
        env=os.environ | {"PATH": f"{PRESENT.parent}:{os.environ['PATH']}"},  # has uv
        capture_output=True,
        text=True,
    )
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stderr.strip()}")


if __name__ == "__main__":
    for release in RELEASES:
        released(release)
