"""Every test states its outcome, so that a reader sees what the test proves.

A test that only calls the product passes as long as nothing raises. The scan accepts an `assert`,
a function whose name shows that it asserts or waits for a condition, and a helper in the same file
that contains one of these.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict

import pytest

from tests.support.paths import ROOT, matching

Function = ast.FunctionDef | ast.AsyncFunctionDef

ASSERTING_CALL = re.compile(
    r"pytest\.(raises|warns|fail)|AssertionError|check|expect|attempts|run_state_machine_as_test"
    r"|(?!subprocess\.|asyncio\.)(\w*\.)?_?((assert|check|expect|wait)_\w+|(\w+_)?until)"
)


def called_name(call: ast.Call) -> str:
    """Return `function` or `owner.method`. The owner is empty unless it is a plain name."""
    if isinstance(call.func, ast.Attribute):
        return f"{getattr(call.func.value, 'id', '')}.{call.func.attr}"
    return getattr(call.func, "id", "")


def functions_of(scope: ast.Module | ast.ClassDef) -> list[Function]:
    """Return the functions of a module or class, and the methods of the classes in it."""
    functions: list[Function] = []
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            functions += functions_of(node)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            functions.append(node)
    return functions


def has_assertion(test: Function, helpers: dict[str, list[Function]]) -> bool:
    """Return whether the test asserts, or a helper that it calls or passes as an argument."""
    pending, followed = [test], {test.name}
    while pending:
        function = pending.pop()
        for node in (node for statement in function.body for node in ast.walk(statement)):
            if isinstance(node, ast.Assert):
                return True
            if not isinstance(node, ast.Call):
                continue
            name = called_name(node)
            if ASSERTING_CALL.fullmatch(name):
                return True
            names = {name.rpartition(".")[2], *(getattr(one, "id", "") for one in node.args)}
            pending += [helper for one in names - followed for helper in helpers.get(one, ())]
            followed |= names
    return False


def without_assertion(source: str) -> set[str]:
    """Return the names of the tests in a module that have no recognizable assertion."""
    functions = functions_of(ast.parse(source))
    helpers = defaultdict(list)
    for function in functions:
        helpers[function.name].append(function)
    tests = [function for function in functions if function.name.startswith("test_")]
    return {test.name for test in tests if not has_assertion(test, helpers)}


def test_every_test_has_an_assertion() -> None:
    found = []
    for path in matching("tests/**/test_*.py"):
        file = path.relative_to(ROOT).as_posix()
        names = without_assertion(path.read_text("utf-8"))
        found += [f"{file}::{name}" for name in sorted(names)]
    assert not found, (
        "These tests have no visible assertion. Assert the result or the state that each test "
        "proves. If a helper in another file asserts it, name that helper assert_... or check_...\n"
        + "\n".join(found)
    )


@pytest.mark.parametrize(
    ("body", "is_accepted"),
    [
        ("assert store.size == 1", True),
        ("with pytest.raises(KeyError): store.get()", True),
        ("wait_until(store.is_empty)", True),
        ("world.store.check_invariants()", True),
        ("compare()", True),
        ("run(compare)", True),
        ("store.close()", False),
        ("repeat()", False),
        ("disk.fail('fsync')", False),
        ("process.wait()", False),
        ("checkbox.check()", False),
        ("asyncio.wait_for(task, 1)", False),
        ("subprocess.check_output(command)", False),
    ],
)
def test_the_scan_distinguishes_assertions_from_other_calls(body: str, is_accepted: bool) -> None:
    source = f"def compare(): assert 1\ndef repeat(): repeat()\ndef test_it():\n    {body}"
    assert without_assertion(source) == (set() if is_accepted else {"test_it"})
