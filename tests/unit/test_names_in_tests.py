"""The names of Ottla that tests import, use and patch exist, also in stages outside the gate.

Assigning to a misspelled or renamed attribute succeeds, and the test then proves nothing. The check
reads the source, so it also covers programs that pytest never imports.
"""

import ast
import inspect
import pkgutil
import re

import pytest

from tests.simulation.campaign import ALL_PLANTED
from tests.support.paths import ROOT, matching

pytestmark = pytest.mark.slow

OWN = re.compile(r"(broker|controller|storage|ottla|ottla_server|tests)(\.\w+)*")
PATCHERS = {"setattr", "object", "patch", "multiple"}
SKIPPED = ("tests/projects/", "tests/conformance/frameworks/programs/", "tests/upgrade/decide.py")
"""Other projects, and a program that also runs in released versions."""
ABSENT_ON_PURPOSE = {
    "ottla.app.relay.publisher.Consumer.call_args",
    "ottla.app.relay.publisher.Consumer.call_args.args",
    "ottla.client.nothing",
    "ottla.core.system.dataclass_cache.compile",
    "tests.support.storage.memory_vfs.MemoryFile.__del__",
    "tests.unit.benchmark.fake_system.FakeSystem.cpu",
}


def imported_names(nodes):
    """Yield the line, the local name and the dotted path of each import from the checkout."""
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and OWN.fullmatch(node.module or ""):
            for alias in node.names:
                yield node.lineno, alias.asname or alias.name, f"{node.module}.{alias.name}"
        elif isinstance(node, ast.Import):
            for alias in node.names:
                if OWN.fullmatch(alias.name):
                    package = alias.name.partition(".")[0]
                    yield node.lineno, None, alias.name
                    yield (
                        node.lineno,
                        alias.asname or package,
                        alias.name if alias.asname else package,
                    )


def used_names(node):
    """Yield the dotted expressions that the node reads, assigns or patches."""
    if isinstance(node, ast.Attribute):
        yield ast.unparse(node)
    if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in PATCHERS:
        match node.args:
            case [ast.Constant(str(path)), *_]:
                yield path
            case [owner, ast.Constant(str(name)), *_]:
                yield f"{ast.unparse(owner)}.{name}"
            case [owner]:
                yield from (
                    f"{ast.unparse(owner)}.{keyword.arg}"
                    for keyword in node.keywords
                    if keyword.arg
                )


def exists(path):
    """Return whether the path exists, as far as it leads through modules and classes."""
    first, *names = path.split(".")
    owner = pkgutil.resolve_name(first)
    for name in names:
        if not inspect.ismodule(owner) and not inspect.isclass(owner):
            return True
        try:
            owner = getattr(owner, name)
        except AttributeError:
            if not hasattr(owner, "__path__"):
                return False
            try:
                owner = pkgutil.resolve_name(f"{owner.__name__}.{name}:")
            except ModuleNotFoundError:
                return False
    return True


def missing_names(source):
    nodes = [*ast.walk(ast.parse(source))]
    imports = [*imported_names(nodes)]
    variables = {node.arg for node in nodes if isinstance(node, ast.arg)}
    variables |= {
        node.id for node in nodes if isinstance(node, ast.Name) and type(node.ctx) is ast.Store
    }
    paths = {name: path for _, name, path in imports if name not in variables}
    used = {(line, path) for line, _, path in imports}
    for node in nodes:
        for expression in used_names(node):
            first, _, rest = expression.partition(".")
            if first in paths and re.fullmatch(r"[\w.]+", rest):
                used.add((node.lineno, f"{paths[first]}.{rest}"))
            elif (
                isinstance(node, ast.Call) and first not in variables and OWN.fullmatch(expression)
            ):
                used.add((node.lineno, expression))
    return sorted((line, path) for line, path in used if not exists(path))


def test_every_name_that_a_test_imports_uses_or_patches_exists():
    files = (file.relative_to(ROOT).as_posix() for file in matching("tests/**/*.py"))
    missing = [
        f"{file}:{line}: {path}"
        for file in files
        if not file.startswith(SKIPPED)
        for line, path in missing_names((ROOT / file).read_text("utf-8"))
        if path not in ABSENT_ON_PURPOSE
    ]
    assert not missing, "\n".join(missing)


@pytest.mark.parametrize(
    "statement",
    [
        "from ottla.core.clock import gone",
        "import ottla.core.gone",
        "clock.gone = None",
        "clock.ManualClock.gone = None",
        "clock.gone()",
        "setattr(clock, 'gone', None)",
        "mock.patch.object(clock.ManualClock, 'gone', create=True)",
        "mock.patch.multiple(clock, gone=None)",
        "monkeypatch.setattr('ottla.core.clock.gone', None, raising=False)",
    ],
)
def test_the_check_finds_each_way_to_name_something(statement):
    ((_, path),) = missing_names(f"from ottla.core import clock\n{statement}")
    assert path.endswith(".gone")


@pytest.mark.parametrize("planted", ALL_PLANTED, ids=lambda planted: planted.name)
def test_a_planted_fault_patches_only_names_that_exist(planted):
    assert [name for owner, name, _ in planted.patches() if not hasattr(owner, name)] == []
