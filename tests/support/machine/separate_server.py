"""Machines on which the client's environment has no server."""

import importlib.util
import sysconfig
import venv
from pathlib import Path

from ottla.core.system import installation, separate_server


def hide_server(monkeypatch, home):
    """Let this process find only the servers that a test puts below `home`."""
    monkeypatch.setattr(installation, "server_folder", lambda: None)
    for name in ("_search_server_python", "_python_at"):
        monkeypatch.setattr(separate_server, name, getattr(separate_server, name).__wrapped__)
    for name in (separate_server.SERVER_PATH_VARIABLE, "PIPX_HOME", "UV_TOOL_DIR", "XDG_DATA_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("PATH", str(home / "bin"))


def create_environment(folder):
    """Create an empty virtual environment, and return its site-packages."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    return packages


def client_environment(folder):
    """Create an environment with the client and the tests' libraries, and return its Python."""
    packages = create_environment(folder)
    for entry in Path(sysconfig.get_path("purelib")).iterdir():
        if "ottla_server" not in entry.name and entry.name != "ottla" and entry.suffix != ".pth":
            (packages / entry.name).symlink_to(entry)
    (packages / "ottla").symlink_to(Path(importlib.util.find_spec("ottla").origin).parent)
    return folder / "bin/python"
