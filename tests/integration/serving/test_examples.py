"""The files that the README and the manual of applications show. tests/readme follows the
README's commands, and tests/package those of the manual."""

import re

from tests.support.app.first_application import write_files
from tests.support.app.manual_project import MANUAL, project
from tests.support.paths import ROOT

README = ROOT / "README.md"


def test_the_manual_begins_with_the_example_of_the_readme(tmp_path):
    name, _test = write_files(README, tmp_path)
    example = (tmp_path / name).read_text()
    assert write_files(MANUAL, tmp_path)[0] == name
    assert (tmp_path / name).read_text() == example


def test_the_tests_of_the_manual_pass(tmp_path):
    python = project(tmp_path)
    # --doctest-modules imports the other files too.
    output = python("pytest", "-v", "-o", "ottla_brokers=1", "--doctest-modules")
    assert len(re.findall(r"test_billing\w*\.py::\w+ PASSED", output)) == 5
    assert "SKIPPED" not in output
