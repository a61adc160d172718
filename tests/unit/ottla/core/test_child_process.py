import signal

import pytest

from ottla.core.system.child_process import ChildProcess, python_command

pytestmark = pytest.mark.process


def test_a_child_has_the_path_of_its_parent_and_survives_a_reload(tmp_path, monkeypatch):
    (tmp_path / "echo.py").write_text(
        "import sys\nwhile 1: print(*sys.argv[1:], input(), flush=True)"
    )
    monkeypatch.syspath_prepend(tmp_path)
    with ChildProcess(python_command("import echo", "it's")) as child:
        for _ in range(2):
            child.send(["a\n"])
            assert child.stdout.readline() == b'it\'s ["a\\n"]\n'
            child.send_signal(signal.SIGHUP)
        assert child.stop() == -signal.SIGKILL


def test_a_child_that_has_ended_is_stopped_in_spite_of_an_unsent_request():
    child = ChildProcess(python_command("sys.exit(3)"))
    child.wait()
    with pytest.raises(BrokenPipeError):
        child.send("late")
    assert child.stop() == 3
    assert child.stdin.closed
    assert child.stdout.closed
