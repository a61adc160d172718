"""The page of known faults and the tests that are expected to fail list the same faults."""

import ast
import re

import pytest

from tests.support.paths import ROOT, matching

PAGE = ROOT / "docs/reference/known-faults.md"


@pytest.fixture(scope="module")
def marks():
    """The keyword arguments of each use of xfail. A mark without a call has none."""
    texts = (file.read_text("utf-8") for file in matching("tests/**/*.py"))
    nodes = [node for text in texts if ".xfail" in text for node in ast.walk(ast.parse(text))]
    keywords = {node.func: node.keywords for node in nodes if isinstance(node, ast.Call)}
    return [
        {keyword.arg: keyword.value for keyword in keywords.get(node, [])}
        for node in nodes
        if isinstance(node, ast.Attribute) and node.attr == "xfail"
    ]


def test_each_expected_failure_is_strict(marks):
    assert all(ast.literal_eval(mark["strict"]) for mark in marks)


def test_the_page_lists_the_reason_of_each_expected_failure_and_a_remedy(marks):
    rows = re.findall(r"^\| (.+\.) \| \S.+ \|$", PAGE.read_text("utf-8"), re.M)
    assert rows
    assert set(rows) == {ast.literal_eval(mark["reason"]) for mark in marks}
