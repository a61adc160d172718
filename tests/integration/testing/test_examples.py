"""The examples of docs/develop/testing.md work in the project of a user."""

from __future__ import annotations

import os
import subprocess

import pytest

from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.shell import BIN
from tests.support.paths import ROOT
from tests.support.waiting import SECONDS_MAX

PAGE = ROOT / "docs/develop/testing.md"
LAST_TEST = """
def test_no_reset_touched_the_other_cluster(ottla_cluster):
    with Admin(ottla_cluster.bootstrap) as admin:
        assert [topic.name[:5] for topic in admin.list_topics()] == ["test-"]
"""


def test_the_python_examples_pass(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nottla_brokers = 1\n")
    # A block that begins with a file's name belongs to the project of serving/test_examples.py.
    examples = [block for block in blocks(PAGE, "python") if not block.startswith("# ")]
    pytester.makepyfile("\n".join([*examples, LAST_TEST]))
    pytester.runpytest_subprocess().assert_outcomes(passed=5)


@pytest.mark.needs("node")
def test_the_javascript_example_runs() -> None:
    (example,) = blocks(PAGE, "js")
    output = subprocess.check_output(
        ["node", "--input-type=module", "--eval", example],
        env={**os.environ, "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}"},
        text=True,
        timeout=SECONDS_MAX,
    )
    assert output.startswith("send to test-")
