"""Nodes start however the wheels of `make package` are installed.

Each test installs only the client. Most then run the command that the error advises for the server.
"""

import pytest

from tests.package.account import PIP, PYTHON, Account
from tests.support.cluster.shell import first_port
from tests.support.paths import ROOT, program_text

WHEELS = [*ROOT.glob("dist/ottla-*.whl"), *ROOT.glob("dist/ottla_server-*-abi3-*.whl")]
PROGRAM = program_text(__file__, "installers_main.py")


class Project(Account):
    """The working folder is also first on PYTHONPATH. No node may import its modules."""

    def __init__(self, home):
        super().__init__(home)
        for name in ("broker", "controller", "storage", "grpc", "lmdb", "starlette"):
            (self.folder / f"{name}.py").write_text("raise SystemExit(f'{__file__} was imported')")
        self.variables["PYTHONPATH"] = str(self.folder)

    def check_nodes_start(self, ottla, python, *, shared=None):
        """`shared` is a command that adds the server to the client's installation."""
        up = (ottla, "up", "--brokers", "1", "--detach", "--port", first_port(1))
        advice = self.advice(*up)
        self.run(*(shared or ("sh", "-c", advice)))
        self.run(*up)
        self.run(ottla, "down")
        self.run(python, "-c", PROGRAM)
        # This command starts no node. Like any program, it takes libraries from PYTHONPATH.
        for name in ("grpc", "lmdb"):
            (self.folder / f"{name}.py").unlink()
        self.run(ottla, "log", "verify", ".ottla/node-1/log")


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path / "user")


@pytest.fixture
def wheel():
    (found,) = (ROOT / "dist").glob("ottla-*.whl")
    return found


def test_pip_install_user(project, wheel, tmp_path):
    """tirth8205/code-review-graph#814: a child with -I did not see the user's packages."""
    project.variables |= {"PYTHONUSERBASE": str(tmp_path), "PIP_BREAK_SYSTEM_PACKAGES": "1"}
    install = (*PIP, PYTHON, "install", "--user")
    project.run(*install, wheel)
    project.check_nodes_start(tmp_path / "bin/ottla", PYTHON, shared=(*install, *WHEELS))


def test_pip_install_target_with_pythonpath_or_pytests_setting(project, wheel, tmp_path):
    """morganstanley/testplan#199: workers did not get the module path of their parent."""
    target, python = tmp_path / "my libraries", tmp_path / "venv/bin/python"
    project.run(PYTHON, "-m", "venv", "--without-pip", tmp_path / "venv")
    install = (*PIP, python, "install", "--target", target)
    project.run(*install, wheel)
    project.variables["PYTHONPATH"] += ":../../my libraries"
    project.check_nodes_start(target / "bin/ottla", python, shared=(*install, *WHEELS))

    del project.variables["PYTHONPATH"]
    project.run(*PIP, python, "install", "pytest")
    (project.folder / "test_it.py").write_text(f"def test_it(): exec({PROGRAM!r})")
    project.run(python, "-m", "pytest", "-o", f"pythonpath='{target}'")


def test_an_editable_installation_for_the_user(project, tmp_path):
    project.variables |= {"PYTHONUSERBASE": str(tmp_path), "PIP_BREAK_SYSTEM_PACKAGES": "1"}
    project.run(*PIP, PYTHON, "install", "--user", "-e", ROOT / "clients")
    project.check_nodes_start(tmp_path / "bin/ottla", PYTHON)


def test_uv_tool(project, wheel, tmp_path):
    project.variables |= {"UV_TOOL_DIR": f"{tmp_path}/tools", "UV_TOOL_BIN_DIR": f"{tmp_path}/bin"}
    project.run("uv", "tool", "install", "--python", PYTHON, wheel)
    project.check_nodes_start(tmp_path / "bin/ottla", tmp_path / "tools/ottla/bin/python")


def test_pipx(project, wheel, tmp_path):
    for name in ("HOME", "BIN_DIR", "MAN_DIR"):
        project.variables[f"PIPX_{name}"] = str(tmp_path / name.lower())
    project.run("uv", "tool", "run", "--python", PYTHON, "pipx", "install", wheel)
    project.check_nodes_start(tmp_path / "bin_dir/ottla", tmp_path / "home/venvs/ottla/bin/python")


@pytest.mark.needs("micromamba")
def test_conda(project, wheel, tmp_path):
    prefix = tmp_path / "conda"
    project.run(
        "micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", "python=3.15", "pip"
    )
    project.run(prefix / "bin/pip", "install", wheel)
    project.check_nodes_start(prefix / "bin/ottla", prefix / "bin/python")
