"""The checked mode only adds assertions, so tests take the same branches as production."""

import ast

import pytest

from tests.support.paths import ROOT, matching

SOURCES = ("broker/**/*.py", "controller/**/*.py", "storage/**/*.py", "clients/ottla/**/*.py")


def is_mode(node):
    return isinstance(node, ast.Attribute) and ast.unparse(node) == "checked.is_on"


def only_compares(statement):
    match statement:
        case ast.Assign(targets=[ast.Name()]):
            return True
        case ast.Expr(ast.Call(ast.Attribute(attr=name))):
            return name.lstrip("_").startswith("compare")
    return False


def misuses(source):
    """The lines that use the mode for more than a branch with comparisons."""
    nodes = [*ast.walk(ast.parse(source))]
    uses = {node for node in nodes if is_mode(node)}
    for node in nodes:
        if isinstance(node, ast.If) and not node.orelse and all(map(only_compares, node.body)):
            is_conjunction = isinstance(node.test, ast.BoolOp) and isinstance(node.test.op, ast.And)
            if isinstance(node.body[-1], ast.Expr):
                uses -= {*node.test.values} if is_conjunction else {node.test}
    return sorted(node.lineno for node in uses)


def test_the_mode_guards_only_comparisons():
    texts = {str(path.relative_to(ROOT)): path.read_text("utf-8") for path in matching(*SOURCES)}
    found = {name: misuses(text) for name, text in texts.items() if "checked.is_on" in text}
    assert found
    assert {name: lines for name, lines in found.items() if lines} == {}
    assert [name for name, text in texts.items() if "core.checked import" in text] == []


@pytest.mark.parametrize(
    "source",
    [
        "if stale or checked.is_on: checked.compare(1, 2, 3)",
        "if checked.is_on: self.resolve()",
        "if checked.is_on: route = resolve()",
        "if checked.is_on: checked.compare(1, 2, 3)\nelse: hurry()",
        "is_resolved = is_known and not checked.is_on",
    ],
)
def test_a_use_that_changes_a_branch_is_found(source):
    assert misuses(source) == [1]
