"""What `make package` built, installed outside the checkout on each Python that is there.

Two projects install the last commit with the manual's command for a shared environment instead.
"""

import re
import shlex
import time

import pytest

from tests.support.app.first_application import follow, session, write_files
from tests.support.cluster.shell import first_port
from tests.support.machine.installed import (
    check_command_line,
    check_failover,
    check_form,
    check_test_cluster,
    create_project,
)
from tests.support.paths import ROOT

APPLICATIONS = ROOT / "docs/develop/applications.md"
MANUAL = ROOT / "docs/reference/installation.md"
DIST = ROOT / "dist"
INSTALLS = [
    # The tests of one project run in one worker.
    pytest.param(
        (source, form), id=f"{source}-{form}", marks=pytest.mark.xdist_group(source + form)
    )
    for source in ("wheels", "git")
    for form in ("compiled", "interpreted")
]


def requirements(source, form):
    if source == "git":
        (words,) = re.findall("^pip install (.*ottla-server.*)", MANUAL.read_text("utf-8"), re.M)
        return shlex.split(words.replace("$URL", ROOT.as_uri()))
    server = "ottla_server-*-abi3-*.whl" if form == "compiled" else "ottla_server-*-any.whl"
    wheels = [*DIST.glob("ottla-*.whl"), *DIST.glob(server)]
    assert len(wheels) == 2
    return wheels


@pytest.fixture(scope="module", params=INSTALLS)
def project(request, tmp_path_factory):
    """A folder with the user's packages, and a function that runs commands there."""
    source, form = request.param
    began = time.monotonic()
    folder = tmp_path_factory.mktemp("project")
    wanted = requirements(source, form)
    # pip would take a wheel of the same commit from its cache, in whichever form it was built.
    if source == "git":
        wanted += ["--cache-dir", folder / "cache"]
    has_compiler = (source, form) == ("git", "compiled")
    run = create_project(folder, wanted, has_compiler=has_compiler)
    run.source, run.form, run.install_seconds = source, form, time.monotonic() - began
    return run


def test_the_application_of_the_manual_works_or_names_the_missing_extra(project, tmp_path):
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


def test_the_expected_form_runs_and_a_killed_leader_loses_no_record(project):
    check_form(project, project.form)
    check_failover(project, project.form)


def test_the_binary_has_its_c_types(project):
    """Only the untyped forms export the functions that batches.pxd declares with `cdef`."""
    code = (
        "import ottla_server; ottla_server.add_to_path(); from storage.loops import loops; "
        "print(hasattr(loops, '_read_varint'))"
    )
    assert project("python", "-c", code) == f"{project.form == 'interpreted'}\n"
