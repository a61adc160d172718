import errno
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
import re2

from ottla.core.system import operating_system
from tests.support.machine import other_systems
from tests.support.paths import ROOT, matching

SOURCES = ("broker", "controller", "storage", "clients/ottla", "deploy/package")


@pytest.fixture(scope="module")
def macos(tmp_path_factory):
    """Runs Python code as on macOS, and returns the words that it prints."""
    commands = other_systems.imitating("macos", tmp_path_factory.mktemp("macos"))

    def run(code, *arguments, **variables):
        start = "import os, sys; from ottla.core.system.operating_system import *\n"
        return subprocess.run(
            [f"{commands}/python", "-c", start + code, *map(str, arguments)],
            env={**os.environ, **variables},
            stdout=subprocess.PIPE,
            text=True,
            timeout=60,
            check=True,
        ).stdout.split()

    return run


def test_no_other_module_names_what_only_linux_has():
    names = "|".join(
        rf"(\b{module}\.|from {module} import .*\b|attr\({module}, \")({pattern})\b"
        for module, pattern in other_systems.ONLY_LINUX.items()
    )
    # `re` needs seconds for this many alternatives.
    banned = re2.compile(rf"{names}|[\"']/(proc|sys)[/\"']|\.prctl\b|sys\.platform|os\.sendfile")
    found = [
        f"{file.relative_to(ROOT)}: {match[0]}"
        for folder in SOURCES
        for file in matching(f"{folder}/**/*.py")
        if file.name != "operating_system.py" and (match := banned.search(file.read_text("utf-8")))
    ]
    assert found == [], "use ottla.core.system.operating_system"


@pytest.mark.process
def test_a_process_on_macos_gets_all_descriptors_that_the_system_grants(macos):
    show = "print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    limits = macos(f"import resource; {show}; raise_descriptor_limit(); {show}")
    assert limits == ["256", "10240"]


@pytest.mark.needs("ps")
@pytest.mark.process
def test_the_identity_of_a_process_on_macos_does_not_depend_on_the_time_zone(macos):
    show = "print(process_started(int(sys.argv[1])))"
    in_tokyo = macos(show, os.getpid(), TZ="JST-9")
    assert in_tokyo == macos(show, os.getpid(), TZ="EST5") != ["None"]
    assert macos(show, 2**22 - 1) == ["None"]


@pytest.mark.process
@pytest.mark.needs("lsof")
def test_the_holder_of_a_lock_is_found_on_macos(macos, tmp_path):
    show = "from pathlib import Path; print(*lock_holders(Path(sys.argv[1])))"
    with (tmp_path / "lock").open("w") as file:
        operating_system.lock_file(file.fileno())
        assert macos(show, file.name) == [str(os.getpid())]
    assert macos(show, file.name) == []


@pytest.mark.process
def test_a_child_on_macos_ends_with_its_parent(macos):
    # The output stays open, and `macos` waits, for as long as the child runs.
    code = """
import time
parent, (ready, tell) = os.getpid(), os.pipe()
if os.fork():
    os.read(ready, 1)
else:
    end_with_parent(parent)
    os.write(tell, b"x")
    time.sleep(20)
    print("survived")
"""
    assert macos(code) == []


@pytest.mark.parametrize(("code", "falls_back"), [(errno.ENOTSUP, True), (errno.EIO, False)])
def test_a_full_sync_falls_back_only_if_the_file_system_lacks_it(monkeypatch, code, falls_back):
    def refuse(*_):
        raise OSError(code, os.strerror(code))

    synced = []
    monkeypatch.setattr(operating_system, "_FULL_SYNC", 51)
    monkeypatch.setattr(operating_system, "_fcntl", SimpleNamespace(fcntl=refuse))
    monkeypatch.setattr(os, "fsync", synced.append)
    if falls_back:
        operating_system.sync(7, is_folder=True)
    else:
        with pytest.raises(OSError, match="Input/output"):
            operating_system.sync(7, is_folder=True)
    assert synced == [7] * falls_back


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_linux_uses_its_own_calls():
    assert operating_system.HAS_SENDFILE
    assert operating_system.inherited_by_fork() is not None
