"""`ottla.app` leaves the garbage collector to the program that uses it."""

import ast
import re
from pathlib import Path

import ottla


def imported(path):
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield node.module


def test_only_the_entry_point_of_the_command_tunes_the_collector_and_no_module_imports_that():
    """cli/test_start.py shows that the entry point leaves the collector alone for `ottla run`."""
    observer = Path(*ottla.__path__, "app", "interruptions.py")
    assert set(re.findall(r"\bgc\.(\w+)", observer.read_text(encoding="utf-8"))) == {"callbacks"}
    files = list(Path(*ottla.__path__).rglob("*.py"))
    assert len(files) > 100
    suspects = [path for path in files if "gc" in path.read_text(encoding="utf-8")]
    assert {path for path in suspects if "gc" in imported(path)} == {
        observer,
        Path(*ottla.__path__, "cli", "start.py"),
    }
    assert [path for path in files if "ottla.cli.start" in path.read_text(encoding="utf-8")] == []
