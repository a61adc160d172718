"""Strict type checkers accept the examples in the manual of applications."""

import os
import sys

import pytest

from tests.support.manual_project import project

pytestmark = pytest.mark.typing


def test_strict_mypy_accepts_the_examples(tmp_path):
    python = project(tmp_path)
    assert "Success" in python("mypy", "--strict", "--cache-dir", os.devnull, ".")


def test_strict_pyright_accepts_the_examples(tmp_path):
    python = project(tmp_path)
    assert "0 errors, 0 warnings" in python("pyright", "--pythonpath", sys.executable)
