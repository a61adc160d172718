"""The example in clients/python-shop passes its own tests, started as its README describes."""

import os
import subprocess
import sys

from tests.support.paths import ROOT


def test_the_example_passes_its_tests() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "clients/python-shop"],
        cwd=ROOT,
        env={name: value for name, value in os.environ.items() if not name.startswith("OTTLA_")},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
