"""The `ottla` of the tests is forked, and behaves like the installed one."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.support.cluster.shell import BIN, INSTALLED, OTTLA
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(BIN == INSTALLED, reason="only Linux has a fork server")


@pytest.mark.parametrize("arguments", [["--version"], ["topic", "describe"], ["down"]])
def test_output_and_exit_code_are_those_of_the_installed_command(arguments, tmp_path):
    def run(program):
        done = subprocess.run([program, *arguments], cwd=tmp_path, capture_output=True, check=False)
        return done.returncode, done.stdout, done.stderr

    assert run(OTTLA) == run(INSTALLED / "ottla")


def test_a_command_is_forked_and_ends_when_its_proxy_is_killed(tmp_path):
    plan = tmp_path / "plan.json"
    os.mkfifo(plan)
    with subprocess.Popen([OTTLA, "reassign", "apply", plan]) as proxy, plan.open("wb", 0) as pipe:
        command_line = Path(f"/proc/{proxy.pid}/cmdline").read_text()
        proxy.kill()

        def has_no_reader():
            try:
                pipe.write(b" ")
            except BrokenPipeError:
                return True
            return False

        wait_until(has_no_reader)
    assert "fork_proxy.py" in command_line
