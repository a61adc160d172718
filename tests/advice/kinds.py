"""Finds the kinds of findings that can name a command, by reading the source.

A finding is a call with a member of an enumeration of kinds among its arguments. It can name a
command if one of its arguments leads to `command_step`, or to the `steps` of another object. The
search follows variables, parameters, constants, and the functions that return steps.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from tests.support.paths import ROOT

PACKAGES = ("broker", "controller", "storage", "clients/ottla")
ENUMERATIONS = ("ProblemKind", "FindingKind")
Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True, slots=True)
class _Place:
    """An expression or a function, with the module and the function that contain it."""

    node: ast.AST
    module: str
    function: Function | None


def read_sources() -> dict[str, str]:
    files = (file for package in PACKAGES for file in sorted((ROOT / package).rglob("*.py")))
    texts = {str(file.relative_to(ROOT)): file.read_text("utf-8") for file in files}
    return {name: text for name, text in texts.items() if re.search(r"health\.(steps|prob)", text)}


def kinds_with_commands(sources: Mapping[str, str]) -> dict[str, str]:
    """Return each kind that can name a command, with a file in which it does."""
    return _Search(sources).kinds()


class _Search:
    def __init__(self, sources: Mapping[str, str]) -> None:
        self._definitions: defaultdict[str, list[_Place]] = defaultdict(list)
        self._calls: defaultdict[str, list[_Place]] = defaultdict(list)
        for module, text in sources.items():
            self._index(ast.parse(text), module, None)

    def _index(self, node: ast.AST, module: str, function: Function | None) -> None:
        if isinstance(node, Function):
            function = function or node
            if node.returns and re.search(r"\bStep\b", ast.unparse(node.returns)):
                self._definitions[node.name].append(_Place(node, module, function))
        elif isinstance(node, ast.Call):
            self._calls[_name_of(node.func)].append(_Place(node, module, function))
        elif function is None:
            for name, value in _bindings(node):
                self._definitions[name].append(_Place(value, module, None))
        for child in ast.iter_child_nodes(node):
            self._index(child, module, function)

    def kinds(self) -> dict[str, str]:
        return {
            kind: call.module
            for calls in self._calls.values()
            for call in calls
            for argument in _arguments(call.node)
            for kind in self._kinds_in(argument, call)
            if self._names_command(call, set())
        }

    def _names_command(self, place: _Place, visited: set[ast.AST]) -> bool:
        if place.node in visited:
            return False
        visited.add(place.node)
        for node in ast.walk(place.node):
            name = _name_of(node)
            if name == "command_step" or (name == "steps" and isinstance(node, ast.Attribute)):
                return True
            if any(self._names_command(source, visited) for source in self._sources(node, place)):
                return True
        return False

    def _sources(self, node: ast.AST, place: _Place) -> list[_Place]:
        """Return where the value of a name can come from."""
        name = _name_of(node)
        if isinstance(node, ast.Name) and (local := self._local_sources(name, place)):
            return local
        return _visible(self._definitions.get(name, []), name, place)

    def _local_sources(self, name: str, place: _Place) -> list[_Place]:
        if (function := place.function) is None:
            return []
        found = [
            _Place(value, place.module, function)
            for node in ast.walk(function)
            for bound, value in _bindings(node)
            if bound == name
        ]
        for parameter in ast.walk(function.args):
            if isinstance(parameter, ast.arg) and parameter.arg == name and _has_steps(parameter):
                found += _visible(self._calls.get(function.name, []), function.name, place)
        return found

    def _kinds_in(self, node: ast.AST, place: _Place) -> list[str]:
        match node:
            case ast.Attribute(ast.Name(enumeration), member) if enumeration in ENUMERATIONS:
                return [member.lower()]
            case ast.Attribute(value, "value"):
                return self._kinds_in(value, place)
            case ast.IfExp(_, first, second):
                return self._kinds_in(first, place) + self._kinds_in(second, place)
            case ast.Name("kind"):
                values = (source.node for source in self._local_sources("kind", place))
                members = (part for value in values for part in ast.walk(value))
                attributes = (part for part in members if isinstance(part, ast.Attribute))
                return [kind for part in attributes for kind in self._kinds_in(part, place)]
        return []


def _visible(places: list[_Place], name: str, user: _Place) -> list[_Place]:
    """A name in the same module hides the others, and a private name is in no other module."""
    own = [place for place in places if place.module == user.module]
    return own or ([] if name.startswith("_") else places)


def _has_steps(parameter: ast.arg) -> bool:
    return parameter.annotation is not None and "Step" in ast.unparse(parameter.annotation)


def _name_of(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else getattr(node, "attr", "")


def _arguments(call: ast.AST) -> list[ast.expr]:
    assert isinstance(call, ast.Call)
    return [*call.args, *(keyword.value for keyword in call.keywords)]


def _bindings(node: ast.AST) -> Iterator[tuple[str, ast.AST]]:
    """Yield each name that a statement assigns or extends, with the value."""
    match node:
        case ast.Assign(targets, value):
            pass
        case (
            ast.AnnAssign(target, _, ast.expr() as value)
            | ast.AugAssign(target, _, value)
            | ast.NamedExpr(target, value)
            | ast.For(target, value)
            | ast.Call(ast.Attribute(ast.Name() as target, "append" | "extend"), [value])
        ):
            targets = [target]
        case _:
            return
    for target in targets:
        yield from ((name.id, value) for name in ast.walk(target) if isinstance(name, ast.Name))
