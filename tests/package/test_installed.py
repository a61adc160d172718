"""What `make package` built, installed outside the checkout on each Python that is there.

One project installs the last commit with the manual's command for a shared environment instead.
"""

import re
import shlex
import time

import pytest

from tests.support.app.first_application import follow, session, write_files
from tests.support.cluster.shell import first_port
from tests.support.machine.installed import (
    check_command_line,
    check_test_cluster,
    create_project,
    pythons,
)
from tests.support.paths import ROOT

APPLICATIONS = ROOT / "docs/develop/applications.md"
MANUAL = ROOT / "docs/reference/installation.md"
DIST = ROOT / "dist"
PYTHONS = pythons()
NEWEST = list(PYTHONS)[-1]


def install(version, source):
    """The tests of one project run in one worker."""
    name = f"{version}-{source}"
    return pytest.param((version, source), id=name, marks=pytest.mark.xdist_group(name))


INSTALLS = [
    *(install(version, "wheels") for version in list(PYTHONS)[:-1] or PYTHONS),
    install(NEWEST, "git"),
]


def requirements(source):
    if source == "git":
        (words,) = re.findall("^pip install (.*ottla-server.*)", MANUAL.read_text("utf-8"), re.M)
        return shlex.split(words.replace("$URL", ROOT.as_uri()))
    wheels = [str(file) for file in DIST.glob("*.whl")]
    assert len(wheels) == 2
    return wheels


@pytest.fixture(scope="module", params=INSTALLS)
def project(request, tmp_path_factory):
    """A folder with the user's packages, and a function that runs commands there."""
    version, source = request.param
    began = time.monotonic()
    folder = tmp_path_factory.mktemp(f"project-{version}")
    run = create_project(folder, PYTHONS[version], requirements(source))
    run.source, run.install_seconds = source, time.monotonic() - began
    return run


def test_the_application_of_the_readme_works_or_names_the_missing_extra(project, tmp_path):
    if project.source == "wheels":
        assert " install 'confluent-kafka" in project("ottla", "run", "billing:app", code=1)
        return
    began = time.monotonic()
    write_files(APPLICATIONS, tmp_path)
    up = f"ottla up --detach --port {first_port(3)}"
    try:
        follow([(up, ""), *session(APPLICATIONS)], tmp_path, project.variables)
        seconds = time.monotonic() - began
    finally:
        project("ottla", "down", "--data", tmp_path / ".ottla")
    print(f"install {project.install_seconds:.0f} s, example {seconds:.0f} s")  # noqa: T201


def test_the_command_line_works(project):
    check_command_line(project)


def test_a_project_uses_the_test_cluster_beside_packages_of_the_same_names(project):
    check_test_cluster(project)
