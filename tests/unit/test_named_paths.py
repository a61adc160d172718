"""Every path and module that a lint rule, tests/tasks.toml or a list of tests names exists.

The tools skip a name that matches nothing. After a move, a rule would then guard nothing.
"""

import re
import tomllib
from collections.abc import Iterator

import pytest

from tests.support.paths import ROOT, existing_module, matching
from tests.support.plugins import checked_mode, fast_clusters
from tests.tools.tasks import Table

TOOLS = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]
MAKEFILE = (ROOT / "Makefile").read_text("utf-8")
TABLE = Table({})
PACKAGES = {
    "broker": "broker",
    "controller": "controller",
    "storage": "storage",
    "ottla": "clients/ottla",
}


def alternatives(pattern: str) -> Iterator[str]:
    """Expand each `{a,b}` and each `(a|b)`, which may be nested."""
    innermost = re.search(r"[{(]([^{}()]*)[})]", pattern)
    if innermost is None:
        yield pattern
        return
    for choice in re.split("[,|]", innermost[1]):
        yield from alternatives(pattern[: innermost.start()] + choice + pattern[innermost.end() :])


def assert_paths_exist(*patterns: str) -> None:
    """Assert that there is a pattern, and that each pattern matches."""
    assert matching(*patterns), "the list of paths is empty: correct how the test reads it"


def own_modules() -> list[str]:
    return [
        ".".join((package, *file.relative_to(ROOT / folder).with_suffix("").parts)).removesuffix(
            ".__init__"
        )
        for package, folder in PACKAGES.items()
        for file in matching(f"{folder}/**/*.py")
    ]


def test_a_name_that_matches_nothing_fails():
    with pytest.raises(AssertionError, match="broker/gone"):
        matching("broker/*.py", "broker/gone/*.py")
    with pytest.raises(AssertionError, match="broker.gone"):
        existing_module("broker.gone")
    assert {*alternatives("/(a/(b|c)|d).{x,y}")} == {
        f"/{stem}.{suffix}" for stem in ("a/b", "a/c", "d") for suffix in "xy"
    }


def test_the_paths_of_ruff_exist():
    ruff = TOOLS["ruff"]
    for pattern in ruff["lint"]["per-file-ignores"]:
        assert_paths_exist(*alternatives(pattern))
    assert_paths_exist(
        *(name if "/" in name else f"broker/**/{name}" for name in ruff["extend-exclude"])
    )
    assert [folder for folder in ruff["src"] if not (ROOT / folder).is_dir()] == []


def test_the_paths_of_mypy_exist():
    mypy = TOOLS["mypy"]
    assert_paths_exist(
        *(folder.replace("$MYPY_CONFIG_FILE_DIR", ".") + "/*" for folder in mypy["mypy_path"])
    )
    excluded = re.fullmatch(r"/(.*)\\\.py", TABLE.shared["words"]["not_on_windows"])[1]
    assert_paths_exist(*(f"clients/ottla/**/{name}.py" for name in alternatives(excluded)))


def test_each_override_of_mypy_names_a_module_that_checked_code_imports():
    files = matching(*(f"{folder}/**/*.py" for folder in TOOLS["mypy"]["files"]))
    source = "\n".join(file.read_text("utf-8") for file in files)
    imported = {*re.findall(r"^ *(?:from|import) (\w+)", source, re.M)}
    named = {name.partition(".")[0] for one in TOOLS["mypy"]["overrides"] for name in one["module"]}
    assert named - imported == set()


def test_each_pattern_of_the_import_contracts_matches_a_module():
    """import-linter checks only layers, ignored imports and own modules without a wildcard."""
    modules = own_modules()
    for contract in TOOLS["importlinter"]["contracts"]:
        assert "unmatched_ignored_imports_alerting" not in contract, contract["name"]
        for name in (*contract.get("source_modules", ()), *contract.get("forbidden_modules", ())):
            if name.partition(".")[0] not in PACKAGES:
                existing_module(name)
                continue
            pattern = re.escape(name).replace(r"\*\*", ".+").replace(r"\*", r"\w+")
            assert any(re.fullmatch(pattern, module) for module in modules), name


def test_the_paths_of_the_packages_and_the_image_exist():
    assert_paths_exist(
        *(path.lstrip("/") for path in TOOLS["hatch"]["build"]["targets"]["sdist"]["include"])
    )
    assert_paths_exist(*re.findall(r"^!(.+)", (ROOT / ".dockerignore").read_text("utf-8"), re.M))


def test_the_tests_and_folders_that_get_special_clusters_exist():
    folders = (*fast_clusters.CHEAP_FOLDERS, *fast_clusters.LONG_LEASE_FOLDERS)
    folders += checked_mode.CHECKED_FOLDERS
    assert_paths_exist(*(f"tests/{folder}/**/test_*.py" for folder in folders))
    assert_paths_exist(*(f"tests/**/test_{name}.py" for name in fast_clusters.FIRST))


def test_the_tests_and_modules_that_make_runs_exist():
    lines = [MAKEFILE, *TABLE.commands(*TABLE.tasks)]
    for name, task in TABLE.tasks.items():
        matching(*(pattern for pattern in task.sources if pattern not in TABLE.tasks))
        for condition in task.when:
            variable, _, value = condition.partition("=")
            lines += Table({variable: value or "1"}).commands(name)
    commands = re.sub(r"#.*", "", "\n".join(lines))
    paths = re.findall(r"[ =](tests/[\w/.]+)(?:::(\w+))?", commands)
    modules = re.findall(r"-m ((?:tests|deploy|docs|ottla)\.[\w.]+)", commands)
    assert paths
    assert modules
    for path, test in paths:
        (found,) = matching(path)
        assert not test or f"def {test}(" in found.read_text("utf-8"), test
    for module in modules:
        existing_module(module)
