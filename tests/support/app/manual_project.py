"""A project with the files that the manual of applications shows."""

import subprocess
import sys

from tests.support.app.first_application import write_files
from tests.support.cluster.shell import User
from tests.support.paths import ROOT, program_text

MANUAL = ROOT / "docs/develop/applications.md"
TYPES = program_text(__file__, "manual_project_types.py")


def project(folder):
    """Write the files. Return a function that runs a module there and returns its output."""
    for name in (MANUAL.name, "application-running.md", "testing-applications.md"):
        write_files(MANUAL.with_name(name), folder)
    (folder / "kept_types.py").write_text(TYPES)
    (folder / "pyrightconfig.json").write_text('{"typeCheckingMode": "strict"}')

    def run(*words):
        done = subprocess.run(
            [sys.executable, "-m", *words],
            cwd=folder,
            # Without the variable, pyright asks the package index for its latest version.
            env={**User(folder).environment, "PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"},
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run
