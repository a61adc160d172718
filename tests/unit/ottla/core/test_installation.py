"""The folders that a node imports from, and the advice for a missing extra."""

import json
import platform
import re
import shlex
import sys
import sysconfig

import pytest

from ottla.core.system import installation
from ottla.core.system.installation import install_command, library_folders, server_folder
from tests.support.paths import matching

METADATA = """Name: ottla
Requires-Dist: rich
Requires-Dist: msgspec>=0.19; extra == 'app'
Requires-Dist: ottla[app]; extra == 'json-schema'
Requires-Dist: regex; extra == "json-schema"
Requires-Dist: ottla-server==1; extra == 'server'
"""


@pytest.fixture
def record(tmp_path, monkeypatch):
    """The dist-info folder of a client that is installed with --target."""
    folder = tmp_path / "my libraries/ottla-1.dist-info"
    folder.mkdir(parents=True)
    (folder / "METADATA").write_text(METADATA)
    monkeypatch.setattr(installation, "_CLIENT_FOLDER", str(folder.parent))
    return folder


def server_advice(record, **origin):
    (record / "direct_url.json").write_text(json.dumps(origin))
    words = shlex.split(install_command("server"))
    return words[words.index("--target") + 2 :]


def test_ottlas_libraries_precede_others_and_the_project_is_left_out(record, tmp_path, monkeypatch):
    """geldata/gel#9072: another version of a library in ~/.local broke a child process."""
    for name in ("shop.egg-info", "ottla_server", "user/protobuf-3.dist-info"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(sys, "path", ["", "missing", "user", "my libraries"])
        folders, server = library_folders(), server_folder()
    assert folders == [str(record.parent), str(tmp_path / "user")]
    assert server is None


def test_the_advice_names_this_python_this_folder_and_the_libraries(record):
    """McCloudS/subgen#351: a bare `pip` belonged to another Python."""
    words = shlex.split(install_command("json-schema"))
    assert sys.executable in words
    assert words[-4:] == ["--target", str(record.parent), "msgspec>=0.19", "regex"]


def test_the_server_comes_from_the_commit_of_the_client(record):
    assert server_advice(record, url="https://example.com/o", vcs_info={"commit_id": "abc"}) == [
        "ottla @ git+https://example.com/o@abc#subdirectory=clients",
        "ottla-server @ git+https://example.com/o@abc",
    ]


def test_an_editable_clone_stays_editable(record, tmp_path):
    clone = tmp_path / "my clone"
    for name in ("clients", "deploy/package/ottla_server"):
        (clone / name).mkdir(parents=True)
    advice = server_advice(record, url=(clone / "clients").as_uri(), dir_info={"editable": True})
    assert advice == ["-e", str(clone / "clients"), "-e", str(clone)]


def test_wheels_are_advised_only_if_both_exist(record, tmp_path):
    wheels = [tmp_path / f"{name}-1-py3-none-any.whl" for name in ("ottla", "ottla_server")]
    for wheel in wheels:
        advice = server_advice(record, url=wheels[0].as_uri())
        assert advice[1] == "ottla-server @ git+URL_OF_OTTLAS_REPOSITORY"
        wheel.touch()
    assert server_advice(record, url=wheels[0].as_uri()) == list(map(str, wheels))


@pytest.mark.parametrize(
    ("system", "ending", "fits"),
    [
        ("glibc", "1-cp311-abi3-linux_x86_64", True),
        ("glibc", "2-cp311-abi3-linux_x86_64", False),
        ("glibc", "1-cp311-abi3-linux_aarch64", False),
        ("glibc", "1-cp311-abi3-manylinux2014_x86_64.manylinux_2_5_x86_64", True),
        ("glibc", "1-cp311-abi3-manylinux_2_28_aarch64", False),
        ("glibc", "1-cp311-abi3-manylinux_2_34_x86_64", False),
        ("glibc", "1-cp311-abi3-macosx_11_0_universal2", False),
        ("musl", "1-cp311-abi3-manylinux_2_5_x86_64", False),
        ("macos", "1-cp311-abi3-macosx_11_0_universal2", True),
        ("macos", "1-cp311-abi3-macosx_15_0_x86_64", False),
        ("macos", "1-cp311-abi3-linux_x86_64", False),
        ("free-threaded", "1-cp311-abi3-linux_x86_64", False),
    ],
)
def test_a_compiled_wheel_is_advised_if_it_fits(
    record, tmp_path, monkeypatch, system, ending, fits
):
    client, pure = (tmp_path / f"{name}-1-py3-none-any.whl" for name in ("ottla", "ottla_server"))
    compiled = tmp_path / f"ottla_server-{ending}.whl"
    for wheel in (client, pure, compiled):
        wheel.touch()
    with monkeypatch.context() as patch:
        patch.setitem(sysconfig.get_config_vars(), "Py_GIL_DISABLED", system == "free-threaded")
        patch.setattr(installation, "PLATFORM", "darwin" if system == "macos" else "linux")
        patch.setattr(platform, "machine", lambda: "x86_64")
        patch.setattr(platform, "libc_ver", lambda: (system, "2.28"))
        patch.setattr(platform, "mac_ver", lambda: ("14.2.1",))
        advice = server_advice(record, url=client.as_uri())
    assert advice == [str(client), str(compiled if fits else pure)]


def test_the_server_comes_from_the_download_of_the_client(record):
    wheel = "https://example.com/v1/ottla{}-1-py3-none-any.whl"
    assert server_advice(record, url=wheel.format(""), archive_info={}) == [
        f"ottla @ {wheel.format('')}",
        f"ottla-server @ {wheel.format('_server')}",
    ]
    archive = "https://example.com/ottla-1.zip"
    assert server_advice(record, url=archive, archive_info={}, subdirectory="clients") == [
        f"ottla @ {archive}#subdirectory=clients",
        f"ottla-server @ {archive}",
    ]


def test_no_message_or_page_names_an_extra_without_its_source():
    patterns = ("clients/ottla/**/*.py", "clients/*.md", "docs/**/*.md", "README.md")
    files = [file for pattern in patterns for file in matching(pattern)]
    bare = re.compile(r"ottla\[[^]]+\](?! @)")
    assert [file for file in files if bare.search(file.read_text("utf-8"))] == []
