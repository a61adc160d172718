from __future__ import annotations

import dataclasses
import sys
from dataclasses import dataclass, field

import pytest

from ottla.core import checks, deferred_methods

pytestmark = pytest.mark.skipif(sys.version_info >= (3, 13), reason="nothing is deferred")


@pytest.fixture
def compiled(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The names of the methods that were compiled."""
    names, create = [], dataclasses._create_fn

    def noting(name, *source, **scope):
        names.append(name)
        return create(name, *source, **scope)

    monkeypatch.setattr(dataclasses, "_create_fn", noting)
    deferred_methods.defer_dataclass_methods()
    return names


def point_class(module: str) -> type:
    @dataclass(frozen=True, slots=True)
    class Point:
        __module__ = module
        x: int
        tags: tuple[str, ...] = field(default_factory=tuple)

    return Point


@pytest.fixture
def point(compiled: list[str]) -> type:
    return point_class(checks.__name__)


def test_the_first_call_compiles_a_method_and_removes_the_placeholder(compiled, point) -> None:
    class Derived(point):
        pass

    assert compiled == []
    placeholder = point.__init__
    assert (Derived(1).x, point(x=2).x) == (1, 2)
    assert compiled == ["__init__"]
    assert point.__init__ is not placeholder
    assert "__init__" not in vars(Derived)


def test_first_and_later_calls_behave_like_those_of_any_dataclass(point) -> None:
    for _ in range(2):
        with pytest.raises(TypeError, match=r"Point.__init__\(\) missing"):
            point()
        assert point(1) == point(1) != point(2)
        assert hash(point(1)) == hash((1, ()))
        assert repr(dataclasses.replace(point(1), x=3)).endswith("Point(x=3, tags=())")
        with pytest.raises(dataclasses.FrozenInstanceError):
            point(1).x = 2
        with pytest.raises(dataclasses.FrozenInstanceError):
            del point(1).x


def test_classes_of_libraries_are_compiled_at_once(compiled) -> None:
    point_class("pytest")
    assert "__init__" in compiled
