"""An error of the user's files or pipes is reported with its cause, and never as a bug."""

import contextlib
import errno
import os
import signal
import sys
from unittest.mock import Mock

import pytest

from ottla.cli import main, start
from ottla.cli.nodes import up
from ottla.cli.records import line_input, produce
from ottla.core.errors import OttlaError

FULL_DISK = "error: cannot write to standard output: No space left on device\n"


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize(
    "line", ["--help", "topic list", "consume t --to-end", "consume t --to-end --json"]
)
def test_a_full_disk_behind_standard_output_is_named(ottla, capsys, line):
    ottla.kafka.create("t", 1)
    ottla("produce", "t", stdin=b"a\n")
    # Closing the file flushes it, as the end of the process does.
    with open("/dev/full", "w", encoding="utf-8") as full, contextlib.redirect_stdout(full):
        assert main.run(line.split()) == 1
    assert capsys.readouterr().err == FULL_DISK


@pytest.mark.parametrize(
    ("name", "line", "error"),
    [
        ("stdin", "produce t", "cannot read standard input: it is closed"),
        ("stdin", "apply -", "cannot read standard input: it is closed"),
        ("stdout", "topic list", "cannot write to standard output: Bad file descriptor"),
    ],
)
def test_a_closed_standard_stream_is_named(ottla, capsys, name, line, error):
    ottla.kafka.create("t", 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "argv", ["ottla", *line.split()])
        patch.setattr(sys, name, None)
        assert main.run_process_arguments() != 0
    assert capsys.readouterr().err == f"error: {error}\n"


def test_an_error_that_no_command_explains_names_its_file(ottla, monkeypatch):
    error = OSError(errno.EACCES, "Permission denied", "ottla.toml")
    monkeypatch.setattr(produce, "find_target", Mock(side_effect=error))
    done = ottla("produce", "t")
    assert (done.code, done.errors) == (1, "error: ottla.toml: Permission denied\n")


def test_ctrl_c_during_the_check_of_a_file_says_that_nothing_was_sent(ottla, monkeypatch, tmp_path):
    (partition,) = ottla.kafka.create("t", 1)
    (path := tmp_path / "input").write_text("a\n")
    monkeypatch.setattr(line_input, "read_lines", Mock(side_effect=KeyboardInterrupt))
    done = ottla("produce", "t", "--file", str(path))
    assert (done.code, list(partition.records())) == (130, [])
    assert "Ctrl-C interrupted the input; nothing was sent" in done.errors


def test_a_node_that_ends_by_itself_does_not_hide_why_a_start_failed(monkeypatch):
    monkeypatch.setattr(signal, "signal", Mock())
    cluster = Mock()
    cluster.running.return_value = [2, 3]
    cluster.kill.side_effect = [OttlaError("node 2 does not run"), None]
    up._undo_start(cluster, set())
    cluster.kill.assert_called_with(3)


def test_ctrl_c_during_the_imports_ends_without_a_traceback(monkeypatch):
    class InterruptedModule:
        def __getattr__(self, name):
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "ottla.cli.main", InterruptedModule())
        patch.setattr(sys, "argv", ["ottla", "consume"])
        with pytest.raises(SystemExit, match="130"):
            start.main()
