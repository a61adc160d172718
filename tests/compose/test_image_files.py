"""The Dockerfile removes unused files to keep the image small. What is used must remain."""

from __future__ import annotations

from tests.compose.stack import Stack

IMPORT_ALL = """
import importlib, os, pkgutil, sys
import ottla_server

ottla_server.add_to_path()
for name in "broker controller storage ottla.cli ottla.client ottla.schemas ottla.tools".split():
    for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
for name, module in list(sys.modules.items()):
    bytecode = getattr(getattr(module, "__spec__", None), "cached", None) or ""
    if bytecode.startswith(sys.prefix) and not os.path.exists(bytecode):
        print(name)
"""


def test_all_that_the_server_and_the_commands_import_at_the_top_has_bytecode(engine, image):
    """The container cannot write bytecode, so it would compile such a module at every start."""
    stack = Stack("files", tuple(range(7)), engine)
    without_bytecode = stack.docker("run", "--rm", image, "python", "-c", IMPORT_ALL)
    assert without_bytecode.split() == []


def test_a_wrong_use_of_a_command_is_explained(engine, image):
    """This path imports rich and Pygments, of which the image has only a part."""
    stack = Stack("files", tuple(range(7)), engine)
    done = stack.try_docker("run", "--rm", image, "ottla", "topic", "list", "--wrong")
    assert done.returncode == 2, done.stderr
    assert "No such option" in done.stderr
