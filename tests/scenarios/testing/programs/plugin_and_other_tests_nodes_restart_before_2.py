import socket

import pytest

patch = pytest.MonkeyPatch()


def pytest_runtest_setup(item):
    if "unit" in item.name:
        patch.setattr(socket, "socket", None)


def pytest_runtest_teardown():
    patch.undo()
