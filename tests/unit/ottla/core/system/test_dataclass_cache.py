import dataclasses
import sys
from unittest.mock import Mock

import pytest

from ottla.core.system import dataclass_cache
from ottla.core.system.dataclass_cache import cached_dataclasses


@pytest.fixture(autouse=True)
def file(tmp_path, monkeypatch):
    monkeypatch.setattr(dataclass_cache, "cache_from_source", lambda _: tmp_path / "cache.pyc")
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    return tmp_path / "cache.test"


def compiles(name="size", default=1):
    """Define a class and check its methods. Return whether any was compiled."""
    compiler = Mock(wraps=compile)
    with pytest.MonkeyPatch.context() as patch, cached_dataclasses("test"):
        patch.setattr(dataclass_cache, "compile", compiler, raising=False)
        box = dataclasses.make_dataclass("Box", [(name, int, default)], frozen=True, slots=True)
    assert "exec" not in vars(dataclasses)
    assert repr(box()) == f"Box({name}={default})"
    assert len({box(), box(default), box(-1)}) == 2
    with pytest.raises(dataclasses.FrozenInstanceError):
        setattr(box(), name, 0)
    return compiler.called


def test_a_class_is_compiled_once_and_follows_its_changes():
    assert compiles()
    assert not compiles(default=2)
    assert compiles(name="weight")
    assert not compiles()


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: b"",
        lambda data: data[:-9],
        lambda data: data.replace(b"size", b"sise"),
        lambda data: b"\0\0" + data[2:],
    ],
    ids=["empty", "torn", "changed", "another Python"],
)
def test_an_unusable_file_is_replaced(file, damage):
    compiles()
    file.write_bytes(damage(file.read_bytes()))
    assert [compiles(), compiles()] == [True, False]


def test_a_file_that_cannot_be_written_does_no_harm(file):
    file.mkdir()
    assert [compiles(), compiles()] == [True, True]


def test_nothing_is_written_if_python_writes_no_bytecode(file, monkeypatch):
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    compiles()
    assert not file.exists()


def test_a_full_file_starts_anew(file, monkeypatch):
    compiles(name="outdated")
    monkeypatch.setattr(dataclass_cache, "ENTRIES_MAX", 0)
    compiles()
    assert b"outdated" not in file.read_bytes()


def test_a_class_of_another_package_is_not_cached(file):
    with cached_dataclasses("test", module_prefix="ottla."):

        @dataclasses.dataclass
        class Order:
            number: int

    assert Order(1) == Order(1)
    assert not file.exists()
