"""The files that the README and the manual of applications show. tests/readme follows the
README's commands, and tests/package those of the manual."""

import re

from tests.support.app.first_application import write_billing
from tests.support.app.manual_project import project


def test_the_tests_of_the_manual_pass(tmp_path):
    write_billing(tmp_path)
    python = project(tmp_path)
    # --doctest-modules imports the other files too.
    output = python("pytest", "-v", "-o", "ottla_brokers=1", "--doctest-modules")
    assert len(re.findall(r"test_billing\w*\.py::\w+ PASSED", output)) == 5
    assert "SKIPPED" not in output
