"""The Dockerfile removes unused files to keep the image small. What is used must remain."""

from __future__ import annotations

from tests.compose.stack import Stack
from tests.support.paths import program_text

IMPORT_ALL = program_text(__file__, "image_files_import_all.py")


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
