import pytest

from ottla.tools.local.control import Control

commands, call_all = [], Control.call_all


def counted(self, name, **arguments):
    commands.append(name)
    return call_all(self, name, **arguments)


Control.call_all = counted


@pytest.mark.parametrize("number", range(50))
def test_nothing(number):
    if number == 9:
        commands.clear()


def test_counts():
    assert commands == ["fingerprint"] * 41
