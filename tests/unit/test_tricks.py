"""The table in docs/internals/architecture.md lists every trick in the source, and nothing else.

A trick makes the running code differ from the code that one reads, or relies on the inner workings
of Python or of a library. The search reads only the text, so it finds the usual forms.
"""

from __future__ import annotations

import re

import pytest

from tests.support.paths import ROOT, matching

SOURCES = ("broker", "controller", "storage", "clients/ottla", "deploy/package")
TRICKS_MAX = 25
"""How many tricks the source has. Lower it when you remove one, and never raise it."""
ALWAYS_TRICKS = (
    r"import (ctypes)|from (ctypes)",
    r"(exec|eval)(?<![\w.]....)\(",
    r"(FunctionType|CodeType)\(",
    r"sys\.(meta_path|path_hooks|settrace)",
    r"(sys\.modules)(?:\[[^\]]*\] = |\.(?:update|pop|setdefault)\()|del (sys\.modules)",
    r"\.(__class__|__code__|__bases__) = ",
)
PRIVATE_NAMES = (r"\.(_[a-zA-Z]\w*)", r'attr\([^,]+, "(_[a-zA-Z]\w*)"', r"import (_[a-zA-Z]\w*)")
PUBLIC = re.compile(
    r"_(make|replace|asdict|fields|exit|get_running_loop|[A-Z_]+)|(except|unraisable)hook"
)
"""Exported by Python, or an error code of librdkafka."""
MANGLED = re.compile(r"_[A-Z][A-Za-z]*__\w+")
"""A private attribute of a class. The table lists all of a module as `_Class__name`."""
DEFINITIONS = (r"def (_\w+)", r"class (_\w+)", r"self\.(_\w+)(?=:|,| = )", r"\n *(_\w+)(?=:| = )")
LIBRARIES = (
    r"import (?!broker|controller|storage|ottla)(?:[\w.]+ as )?(\w+)",
    r"(?<=[( ])(\w+): (?:type|ModuleType)[,)]",  # a parameter that takes a class or a module
)


def found_by(patterns: tuple[str, ...], text: str) -> set[str]:
    """What the groups of the patterns match."""
    matches = (match for pattern in patterns for match in re.finditer(pattern, text))
    return {word for match in matches for word in match.groups() if word}


def tricks(source: str, own_names: set[str]) -> set[str]:
    """The words by which the table must name the tricks of one module."""
    words = found_by(ALWAYS_TRICKS, source) | (found_by(PRIVATE_NAMES, source) - own_names)
    own_imports = r"from (?:broker|controller|storage|ottla)\S* import"
    if libraries := "|".join(found_by(LIBRARIES, re.sub(own_imports, "", source))):
        patches = (
            rf"\n *(?:{libraries})\.(?:\w+\.)*(\w+) = ",
            rf"(setattr)\((?:{libraries})\b",
            rf"(vars)\((?:{libraries})\)(?:\[|\.update)",
        )
        words |= found_by(patches, source)
    return {word for word in words if not PUBLIC.fullmatch(word)}


def table_rows() -> list[tuple[tuple[str, ...], set[str]]]:
    """The paths and all words that each row of the table has in code font."""
    page = (ROOT / "docs/internals/architecture.md").read_text("utf-8")
    section = page.partition("\n## Tricks\n")[2].partition("\n## ")[0]
    rows = (set(re.findall(r"`([^`]+)`", row)) for row in re.findall(r"\n\|.*", section))
    return [(tuple(word for word in row if word.endswith(".py")), row) for row in rows]


def test_the_architecture_lists_exactly_the_tricks_of_the_source() -> None:
    sources = {
        path.relative_to(ROOT).as_posix(): path.read_text("utf-8")
        for path in matching(*(f"{folder}/**/*.py" for folder in SOURCES))
        if path.parent.name not in ("messages", "generated")
    }
    own_names = found_by(DEFINITIONS, "\n".join(sources.values()))
    found = {
        (path, "_Class__name" if MANGLED.fullmatch(word) else word)
        for path, source in sources.items()
        for word in tricks(source, own_names)
    }
    listed = {(path, word) for paths, words in table_rows() for path in paths for word in words}
    assert not found - listed, "write plain code; the table of tricks takes no new row"
    assert not {path for path, _ in listed} - {path for path, _ in found}, "remove these rows"
    assert len(found) <= TRICKS_MAX, "write plain code; the table of tricks takes no new row"


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("import ctypes", {"ctypes"}),
        ("from ctypes.util import find_library", {"ctypes"}),
        ("exec(text)", {"exec"}),
        ("types.FunctionType(code, names)", {"FunctionType"}),
        ("sys.modules[name] = None", {"sys.modules"}),
        ("sys.meta_path.append(finder)", {"meta_path"}),
        ("file.__class__ = Other", {"__class__"}),
        ("import h2.stream\nh2.stream.LIMIT = 1", {"LIMIT"}),
        ("import json\nsetattr(json, name, value)", {"setattr"}),
        ("import json\nvars(json)[name] = 1", {"vars"}),
        ("client._session.close()", {"_session"}),
        ('getattr(client, "_session", None)', {"_session"}),
        ("from h2._inner import parse", {"_inner"}),
        ("other._own, row._replace(a=1), sys.modules.get('a'), setattr(row, name, 1)", set()),
    ],
)
def test_each_form_of_a_trick_is_found(source: str, expected: set[str]) -> None:
    assert tricks(source, {"_own"}) == expected
