import os
from pathlib import Path

from ottla.tools.local import parent_pipe


def test_a_node_that_another_command_starts_ends_with_the_watching_program(tmp_path: Path) -> None:
    assert parent_pipe.tied_input(tmp_path) is None
    with parent_pipe.held(tmp_path):
        descriptor = parent_pipe.tied_input(tmp_path)
        assert descriptor is not None
        os.set_blocking(descriptor, True)
    assert os.read(descriptor, 1) == b""  # it would wait for ever while the pipe is held open
    os.close(descriptor)
    assert list(tmp_path.iterdir()) == []


def test_the_pipe_of_a_program_that_was_killed_ties_nobody(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / parent_pipe.PIPE)
    assert parent_pipe.tied_input(tmp_path) is None
    with parent_pipe.held(tmp_path):
        descriptor = parent_pipe.tied_input(tmp_path)
        assert descriptor is not None
        os.close(descriptor)


def test_a_file_of_the_user_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / parent_pipe.PIPE).write_text("mine")
    with parent_pipe.held(tmp_path):
        assert parent_pipe.tied_input(tmp_path) is None
    assert (tmp_path / parent_pipe.PIPE).read_text() == "mine"
