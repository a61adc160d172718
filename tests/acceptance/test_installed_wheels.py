"""The wheels work outside the checkout. tests/package tries every Python and the README."""

import subprocess
import sys

from tests.support.machine.installed import (
    check_command_line,
    check_form,
    check_test_cluster,
    create_project,
)
from tests.support.paths import ROOT


def test_the_wheels_run_the_command_line_and_a_test_cluster(tmp_path):
    dist = tmp_path / "dist"
    for source in (ROOT / "clients", ROOT):
        subprocess.run([sys.executable, "-m", "build", "--wheel", "-o", dist, source], check=True)
    # With the pins, a new release of a library cannot fail an unrelated change.
    requirements = [*dist.glob("*.whl"), "-c", ROOT / "constraints.txt"]
    project = create_project(tmp_path, requirements)
    check_form(project, "compiled")
    check_command_line(project)
    check_test_cluster(project)
