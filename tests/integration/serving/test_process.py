"""`app.run()` and `ottla run` as processes on a terminal."""

import contextlib
import json
import os
import re
import signal
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from ottla.client import Admin, Producer
from ottla.tools.local.ports import free_ports
from tests.support.cluster.shell import Terminal, User, wait_gone
from tests.support.paths import program_text
from tests.support.waiting import wait_until

SOURCE = program_text(__file__, "process_main.py")
BLOCKS_THE_LOOP = (
    SOURCE.replace("def work", "async def work")
    + "from ottla.app.serving import process; process.CLOSE_SECONDS_MAX = 0.1\n"
    + "process._WATCHDOG_GRACE_SECONDS = 600"
)


@pytest.fixture
def start(cluster, tmp_path):
    """Runs `source` with two jobs. A job lasts until a file with its name exists."""
    with Producer(cluster.bootstrap) as producer:
        for job in (b"first", b"second"):
            producer.send("jobs", job, key=b"same")
    terminals = []

    def start(*options, source=SOURCE, bootstrap=cluster.bootstrap):
        (tmp_path / "work.py").write_text(source)
        user = User(tmp_path)
        user.environment.pop("PYTHONDONTWRITEBYTECODE", None)
        terminals.append(Terminal(user, "run", "work:app", "--bootstrap", bootstrap, *options))
        return terminals[-1]

    yield start
    for terminal in terminals:
        if terminal.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(terminal.process.pid, signal.SIGKILL)
            terminal.rest()


def health(url):
    try:
        with urlopen(f"{url}/health", timeout=30) as response:
            return response.status
    except HTTPError as error:
        return error.code


def finished(cluster):
    with Admin(cluster.bootstrap) as admin:
        return sum(admin.committed_offsets("work").values())


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_finishes_the_record_in_hand_and_starts_no_other(start, cluster, tmp_path, number):
    terminal = start("--metrics-port", "0", "--log-format", "json")
    terminal.wait_for("began first")
    terminal.wait_for("is running")
    url = re.search(r"http://127.0.0.1:\d+", terminal.output)[0]
    assert health(url) == 200
    terminal.process.send_signal(number)
    terminal.wait_for("is stopping")
    terminal.process.terminate()  # a supervisor repeats it
    wait_until(lambda: health(url) == 503)
    (tmp_path / "first").touch()

    assert terminal.rest() == 0, terminal.output
    assert finished(cluster) == 1
    assert "began second" not in terminal.output
    assert json.loads(terminal.output.splitlines()[-1])["message"] == "work has stopped"


@pytest.mark.parametrize("source", [SOURCE, BLOCKS_THE_LOOP], ids=["thread", "loop"])
def test_a_handler_that_never_ends_cannot_prevent_the_exit(start, cluster, source):
    terminal = start("--stop-timeout", "0.1", source=source)
    terminal.wait_for("began first")
    terminal.process.terminate()

    assert terminal.rest() == 3, terminal.output
    assert "will be repeated" in terminal.output
    assert finished(cluster) == 0


def test_native_code_that_keeps_the_gil_cannot_prevent_the_exit(start):
    freezes = program_text(__file__, "process_native_code_keeps.py")
    terminal = start("--stop-timeout", "0", source=SOURCE + freezes)
    terminal.wait_for("is running")
    terminal.process.terminate()

    assert terminal.rest() == 1, terminal.output
    assert "in freeze" in terminal.output


def test_a_signal_during_the_start_has_the_same_bound_and_exit_code(start):
    never_joins = """
from ottla.app.engine import group_runner, session
group_runner._JOIN_REJECTION_WAIT_SECONDS, session.Session.has_joined = 600, False
"""
    terminal = start("--stop-timeout", "0.1", source=SOURCE + never_joins)
    terminal.wait_for("began first")
    terminal.process.terminate()

    assert terminal.rest() == 3
    assert "is running" not in terminal.output
    assert "the stop timed out" not in terminal.output


def test_a_second_ctrl_c_ends_the_process_at_once(start):
    terminal = start("--stop-timeout", "600")
    terminal.wait_for("began first")
    terminal.process.send_signal(signal.SIGINT)
    terminal.wait_for("is stopping")
    terminal.process.send_signal(signal.SIGINT)

    assert terminal.rest() == 130


def test_ctrl_c_ends_the_wait_for_a_cluster(start):
    terminal = start("--stop-timeout", "0", bootstrap=f"127.0.0.1:{free_ports(1)[0]}")
    terminal.wait_for("is starting")
    terminal.process.send_signal(signal.SIGINT)

    assert terminal.rest() == 0, terminal.output


def test_an_app_that_cannot_start_reports_why_and_exits_with_1(start):
    terminal = start(source=SOURCE.replace('"work"', '"work", config={"no.such": 1}'))

    assert terminal.rest() == 1
    assert re.search("work cannot start: .*no.such", terminal.output)
    assert "Traceback" not in terminal.output


def test_reload_survives_a_syntax_error_and_runs_each_new_version(start, tmp_path):
    file = tmp_path / "work.py"
    for job in ("first", "second"):
        (tmp_path / job).touch()
    terminal = start("--reload", source="def broken(:")
    terminal.wait_for("waiting for a change")
    assert 'work.py", line 1' in terminal.output
    file.write_text(SOURCE)
    terminal.wait_for("began second")

    terminal.output = ""
    written = file.stat()
    file.write_text(SOURCE.replace("version 1", "version 2"))
    os.utime(file, ns=(written.st_atime_ns, written.st_mtime_ns))  # the bytecode seems current
    terminal.wait_for("is running")
    os.killpg(terminal.process.pid, signal.SIGINT)  # Ctrl-C reaches both processes

    assert terminal.rest() == 0
    assert re.search("work.py changed.*has stopped.*version 2.*has stopped", terminal.output, re.S)
    assert "began" not in terminal.output


def test_the_app_ends_if_its_reloader_is_killed(start):
    terminal = start("--reload", source=SOURCE.replace('"jobs"', '"idle"'))
    terminal.wait_for("is loaded")
    terminal.process.kill()

    wait_gone([int(re.search(r"pid (\d+)", terminal.output)[1])])
