"""A project with old libraries, or with the newest, installs Ottla as the manual says.

The git address is that of the checkout, so those cases install the last commit.
"""

import json
import re
import sys

import pytest

from tests.package.account import PIP, Account
from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.shell import first_port
from tests.support.machine.installed import check_command_line
from tests.support.paths import ROOT, program_text

README = ROOT / "README.md"
MANUAL = ROOT / "docs/reference/installation.md"
RELEASED = "690308b"
"""The commit of 0.8.0."""
PINS = """
    annotated-types==0.7.0 anyio==4.8.0 click==8.1.8 confluent-kafka==2.16.2 fastapi==0.115.8
    grpcio==1.84.0 h11==0.14.0 idna==3.10 iniconfig==2.0.0 markdown-it-py==3.0.0 mdurl==0.1.2
    packaging==24.2 pluggy==1.5.0 prometheus-client==0.21.1 protobuf==5.29.3 pydantic==2.14.0
    pydantic-core==2.50.0 pygments==2.19.1 pytest==8.3.4 pyyaml==6.0.4 rich==13.9.4
    shellingham==1.5.4 sniffio==1.3.1 starlette==0.45.3 typer==0.18.0 typing-extensions==4.16.0
    typing-inspection==0.4.5 uvicorn==0.34.0
"""
"""The versions of January 2025, or else the oldest that this Python and Ottla support."""
TEST = program_text(__file__, "older_project_case.py")


class Project(Account):
    """Its virtual environment is active. The commands of uv's tools are not on the PATH."""

    def __init__(self, home, pins=PINS):
        super().__init__(home)
        self.run(sys.executable, "-m", "venv", "--without-pip", ".venv")
        self.run(*PIP, ".venv", "install", "pip", *pins.split())
        self.variables["PATH"] = f"{self.folder}/.venv/bin:{self.variables['PATH']}"
        self.variables["URL"] = ROOT.as_uri()
        (self.folder / "dist").symlink_to(ROOT / "dist")
        (self.folder / "test_project.py").write_text(TEST)
        (first_test,) = (one for one in blocks(README, "python") if "ottla_cluster" in one)
        (self.folder / "test_readme.py").write_text(first_test)
        self.pinned = self._versions()

    def follow(self, page, pattern):
        """Run the page's first command that matches."""
        self.run("sh", "-c", re.search(f"^{pattern}.*", page.read_text("utf-8"), re.M)[0])

    def added(self):
        """The names of the new packages. Fails if a version has changed."""
        versions = self._versions()
        assert self.pinned.items() <= versions.items()
        return versions.keys() - self.pinned.keys()

    def check(self):
        assert self.added() == {"cramjam", "crc32c", "msgspec", "ottla"}
        assert "3 passed" in self.run("pytest", "-q")

    def _versions(self):
        listed = json.loads(self.run("pip", "list", "--format", "json"))
        return {package["name"].lower(): package["version"] for package in listed}


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path / "my home")


def test_the_manual_works_from_git_and_the_client_uses_the_servers_code(project):
    project.follow(MANUAL, "uv tool install")
    project.follow(MANUAL, "pip list")
    project.check()

    check_command_line(project.run)
    assert "first" in project.run("ottla", "backup", "list", "--archive", "backup")
    assert "controller" in project.run("ottla", "recover", "--help")
    project.run("ottla", "certs", "create", "--node", "broker-1")
    assert (project.folder / "certs/ca.pem").exists()
    project.variables["OTTLA_DATA"] = "restored"
    restore = ("restore", "--archive", "backup", "--brokers", "1", "--port", first_port(1))
    try:
        project.run("ottla", *restore)
        assert project.run("ottla", "consume", "orders", "--to-end") == "hello\n"
    finally:
        project.run("ottla", "down")


def test_the_manual_works_from_wheels_and_a_secure_cluster_has_schemas(project):
    project.follow(MANUAL, "uv tool install dist/")
    project.follow(MANUAL, "pip list .* dist/")
    project.check()

    (project.folder / "visit.json").write_text('{"type": "object", "required": ["city"]}')
    project.run("ottla", "up", "--secure", "--detach", "--brokers", "1", "--port", first_port(1))
    try:
        project.run("ottla", "schema", "register", "towns-value", "visit.json")
        produce = ("ottla", "produce", "towns", "--encode")
        assert "city" in project.run(*produce, stdin="{}\n", code=1)
        project.run(*produce, stdin='{"city": "Lima"}\n')
        assert "Lima" in project.run("ottla", "consume", "towns", "--to-end", "--decode")
    finally:
        project.run("ottla", "down")


@pytest.mark.parametrize("pins", ["fastapi==0.115.8 pydantic<2", "fastapi typer"])
def test_the_manual_keeps_pydantic_1_and_also_the_newest_typer(tmp_path, pins):
    project = Project(tmp_path, pins)
    project.follow(MANUAL, "pip list")
    assert "ottla" in project.added()
    project.run("pip", "check")
    project.run("python", "-c", "import fastapi; fastapi.FastAPI().openapi()")
    assert "--from-beginning" in project.run("ottla", "consume", "--help")


def test_the_manual_installs_the_client_beside_the_newest_pytest(tmp_path):
    project = Project(tmp_path, "pytest")
    del project.pinned["pygments"]
    project.follow(MANUAL, "pip list")
    assert "ottla" in project.added()
    project.run("pip", "check")
    assert "ottla_cluster" in project.run("pytest", "--fixtures", "--ignore-glob", "*.py")
    assert "--from-beginning" in project.run("ottla", "consume", "--help")


def test_the_command_for_pipx_works(project):
    project.run("uv", "tool", "install", "pipx")
    (project.uv.parent / "pipx").symlink_to(project.home / "bin/pipx")
    project.follow(MANUAL, "pipx install")
    project.follow(MANUAL, "pip list")
    project.check()


@pytest.mark.parametrize("has_uv", [True, False])
def test_the_command_in_the_error_installs_the_server_from_git(project, has_uv):
    if not has_uv:
        project.hide_uv()
    project.follow(MANUAL, "pip list")
    advice = project.advice("ottla", "up")
    assert advice.startswith("uv tool install") == has_uv
    assert not (project.home / "data").exists()
    project.run("sh", "-c", advice)
    project.check()


def test_a_project_of_uv_gets_its_own_server_beside_the_tool_of_an_earlier_release(project):
    project.variables["URL"] += f"@{RELEASED}"
    project.follow(MANUAL, "uv tool install")
    project.run("uv", "init", "--bare", "--name", "shop", "--python", ".venv")
    project.run("uv", "add", *PINS.split(), f"ottla @ git+{ROOT.as_uri()}#subdirectory=clients")
    project.run("sh", "-c", project.advice("ottla", "up"))
    project.check()
    assert project.run(project.home / "bin/ottla", "--version") == "ottla 0.8.0\n"
