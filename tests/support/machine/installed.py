"""A user's project, with Ottla installed outside the checkout.

The project has packages of the names that the server's own packages have.
"""

import os
import re
import subprocess
import sys

from tests.support.cluster.shell import first_port
from tests.support.paths import program_text

TEST = program_text(__file__, "installed_case.py")
FAILOVER = program_text(__file__, "installed_failover.py")


def create_project(folder, requirements, *, has_compiler=True):
    """Install into a new environment, and return a function that runs its commands in `folder`."""
    environment = folder / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", environment], check=True)
    bin_folder = environment / "bin"
    # Python compiles the modules that the tests import, which are a small part of the libraries.
    pip = (sys.executable, "-m", "pip", "--python", environment, "--disable-pip-version-check")
    wanted = (*requirements, "pytest")
    subprocess.run(
        [*pip, "install", "-q", "--no-compile", *wanted],
        check=True,
        timeout=600,
        env=os.environ | ({} if has_compiler else {"CC": "/nonexistent"}),
    )
    for name in ("broker", "controller", "storage"):
        (folder / name).mkdir()
        (folder / name / "__init__.py").write_text("OURS = True\n")
    (folder / "test_arrivals.py").write_text(TEST)
    variables = {"PATH": f"{bin_folder}:{os.environ['PATH']}", "HOME": str(folder)}

    def run(*words, stdin="", code=0):
        done = subprocess.run(
            [bin_folder / words[0], *words[1:]],
            cwd=folder,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
            env=variables,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stderr if code else done.stdout

    run.variables = variables
    return run


def check_command_line(project):
    port = ("--port", first_port(1))
    project("ottla", "up", "--brokers", "1", "--detach", *port, "--archive", "backup")
    try:
        project("ottla", "produce", "orders", stdin="hello\n")
        read = ("consume", "orders", "--from-beginning", "--max-messages", "1")
        assert project("ottla", *read) == "hello\n"
        project("ottla", "log", "verify", ".ottla/node-1/log")
        project("ottla", "backup", "create", "first")
        dump = ("log", "dump", "--archive", "backup", "--records", "orders")
        assert "value 'hello'" in project("ottla", *dump)
    finally:
        project("ottla", "down")


def check_test_cluster(project):
    assert "1 passed" in project("python", "-m", "pytest", "-q", "-p", "no:cacheprovider")


def check_form(project, form):
    """`form` is "compiled" or "interpreted"."""
    assert f"\nrecord loops: {form}" in project("ottla-server", "--version")


def check_failover(project, form):
    """A compacted topic loses no acknowledged record when its leader is killed."""
    logs = project("python", "-c", FAILOVER)
    assert {*re.findall(r"record loops: (\w+)", logs)} == {form}
