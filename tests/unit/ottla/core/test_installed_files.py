"""A node notices when its installed files are replaced, and then starts no child process."""

import shutil
import sys

import pytest

from ottla.core.system import installed_files
from ottla.core.system.child_process import python_command
from ottla.core.system.installed_files import FilesReplaced, InstalledFiles


def install(package, release):
    shutil.rmtree(package, ignore_errors=True)
    (package / "inner").mkdir(parents=True)
    (package / "__init__.py").write_text("")
    (package / "inner/feature.py").write_text(f"RELEASE = {release}")


@pytest.fixture
def package(tmp_path):
    install(tmp_path / "first", 1)
    (tmp_path / "product").symlink_to("first")
    return tmp_path / "product"


def switch(package, release):
    """Install a release in new files, so that no inode is used again."""
    install(package.with_name("second"), release)
    package.unlink()
    package.symlink_to("second")


def test_the_quick_check_notices_an_installation(package):
    files = InstalledFiles([str(package)])
    assert files.first_replaced_file(is_thorough=False) is None
    switch(package, 2)
    assert files.first_replaced_file(is_thorough=False) == str(package / "inner/feature.py")


def test_the_same_release_installed_again_is_no_replacement(package):
    files = InstalledFiles([str(package)])
    switch(package, 1)
    assert files.first_replaced_file(is_thorough=True) is None


def test_bytecode_is_no_replacement(package):
    (package / "__pycache__").mkdir()
    (package / "__pycache__/a.pyc").touch()
    files = InstalledFiles([str(package)])
    shutil.rmtree(package / "__pycache__")
    assert files.first_replaced_file(is_thorough=True) is None


def test_a_deleted_python_is_a_replacement(package, monkeypatch):
    files = InstalledFiles([str(package)])
    monkeypatch.setattr(sys, "executable", str(package / "python"))
    assert files.first_replaced_file(is_thorough=False) == sys.executable


def test_no_child_starts_until_a_changed_file_returns(package, monkeypatch):
    monkeypatch.setattr(installed_files, "_files_at_start", InstalledFiles([str(package)]))
    feature = package / "inner/feature.py"
    for change in (lambda: feature.write_text("RELEASE = 22"), feature.unlink):
        change()
        with pytest.raises(FilesReplaced, match=r"feature\.py was replaced.*restart the node"):
            python_command("pass")
    feature.write_text("RELEASE = 1")
    assert python_command("pass")[0] == sys.executable
