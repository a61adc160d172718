"""Strict type checkers accept the examples in the manual of applications."""

import os
import sys

from tests.support.app.first_application import write_billing
from tests.support.app.manual_project import project


def test_strict_mypy_accepts_the_examples(tmp_path):
    write_billing(tmp_path)
    python = project(tmp_path)
    assert "Success" in python("mypy", "--strict", "--cache-dir", os.devnull, ".")


def test_strict_pyright_accepts_the_examples(tmp_path):
    write_billing(tmp_path)
    python = project(tmp_path)
    assert "0 errors, 0 warnings" in python("pyright", "--pythonpath", sys.executable)
