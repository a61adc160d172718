"""Every remedy in the source has steps, which tests can execute (rule 63)."""

import ast
import dataclasses
import re

import pytest

from ottla.core.health import ok_to_stop, problems
from ottla.protocol.calls import healing
from ottla.tools.local import findings
from tests.support.paths import ROOT

CLASSES = {
    "ottla.core.health.problems.Problem": problems.Problem,
    "ottla.core.health.ok_to_stop.Obstacle": ok_to_stop.Obstacle,
    "ottla.protocol.calls.healing.Obstacle": healing.Obstacle,
    "ottla.tools.local.findings.Finding": findings.Finding,
    "ottla.tools.local.doctor.Finding": findings.Finding,
}
PLACEHOLDER = re.compile(r"(.*=)?(N|ID|NAME|TOPIC|GROUP|DIR|FILE|PATH|…)")


def calls_without_steps(module, source):
    """Return the calls that build a remedy without steps, or a command with a placeholder."""
    nodes = [*ast.walk(ast.parse(source))]
    origins = {
        alias.asname or alias.name: f"{node.module}.{alias.name}"
        for node in nodes
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    }

    def is_faulty(call):
        first, *rest = ast.unparse(call.func).split(".")
        name = ".".join([origins.get(first, f"{module}.{first}"), *rest])
        if name.endswith(".command_step"):
            words = (word.value for word in call.args[1:] if isinstance(word, ast.Constant))
            return any(PLACEHOLDER.fullmatch(str(word)) for word in words)
        if name.removesuffix(".with_steps") not in CLASSES:
            return False
        if name.endswith(".with_steps"):
            is_unpacked = any(isinstance(argument, ast.Starred) for argument in call.args)
            return not is_unpacked and len(call.args) < 2 + ("Obstacle" not in name)
        fields = [field.name for field in dataclasses.fields(CLASSES[name])]
        given = dict(zip(fields, call.args, strict=False))
        given |= {keyword.arg: keyword.value for keyword in call.keywords}
        return "steps" not in given or ast.unparse(given["steps"]) == "()"

    calls = (node for node in nodes if isinstance(node, ast.Call))
    return [f"{module}:{call.lineno}" for call in calls if is_faulty(call)]


def test_no_problem_finding_or_obstacle_is_built_without_steps():
    found = []
    for package in ("broker", "controller", "storage", "clients/ottla"):
        for file in sorted((ROOT / package).rglob("*.py")):
            source = file.read_text("utf-8")
            if re.search(r"\b(Problem|Finding|Obstacle|command_step)\b", source):
                module = ".".join(file.relative_to(ROOT).with_suffix("").parts)
                found += calls_without_steps(module.removeprefix("clients."), source)
    assert found == []


@pytest.mark.parametrize(
    ("call", "is_found"),
    [
        ("Problem(kind, 'cause', 'remedy')", True),
        ("Problem(kind, 'cause', 'remedy', steps=())", True),
        ("Problem.with_steps(kind, 'cause')", True),
        ("healing.Obstacle('cause', 'remedy')", True),
        ("command_step('run {}', 'topic', 'delete', 'NAME')", True),
        ("Problem(kind, 'cause', 'remedy', steps)", False),
        ("Problem.with_steps(kind, 'cause', *steps)", False),
    ],
)
def test_the_search_finds_each_way_to_leave_out_steps(call, is_found):
    imports = (
        "from ottla.core.health.problems import Problem; from ottla.protocol.calls import healing"
    )
    assert bool(calls_without_steps("sample", f"{imports}; {call}")) is is_found
