"""Finds a server that is installed in an environment of its own, as by `uv tool` or pipx.

A project then needs only the client, and keeps its own versions of the server's libraries. The
search has this order, and takes the first server of the client's version:

1. the variable OTTLA_SERVER_PATH (if it is set, no other place is searched),
2. this environment,
3. the environments of the commands `ottla` and `ottla-server` on the PATH,
4. the folders of uv and pipx, since an IDE or a CI job often lacks their commands on its PATH,
5. the folder used by the install command that this module suggests.

The versions must be equal, because the client starts and controls local nodes through a protocol
that may change in any release. Between releases, many commits share a version. So if both come from
git, the commits must be equal too, unless the variable names the server.

Nothing here installs or downloads anything.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from ottla import __version__
from ottla.core.errors import ConfigError
from ottla.core.system import installation

SERVER_PATH_VARIABLE: Final = "OTTLA_SERVER_PATH"
_COMMAND: Final = "ottla-server"
_VERSION_PROBE_SCRIPT: Final = (
    "import ottla, sys; from ottla_server import main; "
    r"print('', ottla.__version__, ottla.__path__[0], sys.executable, sep='\0', end='\0')"
)
"""The code that prints an environment's version, package folder and interpreter.

Every release can run it. A .pth file of the environment may print before or after it.
"""
_COMMIT_CHARACTERS: Final = 10
_PROBE_SECONDS_MAX: Final = 30


class ServerMissing(ConfigError):
    """No server of the client's version is installed. The message ends with the remedy."""


def server_python() -> str | None:
    """Return the interpreter of the separate server, or None to use this environment's server.

    Raises ServerMissing. Always run the interpreter with -I, or it would import the project's
    libraries from PYTHONPATH.
    """
    if value := os.environ.get(SERVER_PATH_VARIABLE):
        return _python_at(value)
    if (folder := installation.server_folder()) is None:
        return _search_server_python()
    _check_local_server_version(folder)
    return None


def python_with_libraries() -> str | None:
    """Return the separate server's interpreter, or None if this process should do the work itself.

    That is the case if this environment has the server, or if no server is found.
    """
    if installation.server_folder() is None:
        with suppress(ServerMissing):
            return server_python()
    return None


def _check_local_server_version(folder: str) -> None:
    """Raise ServerMissing if this environment's server has another version than the client.

    pip only warns if it upgrades the client alone. An editable server has no record of its version.
    """
    versions = [
        record.stem.partition("-")[2] for record in Path(folder).glob("ottla_server-*.dist-info")
    ]
    if versions and __version__ not in versions:
        raise ServerMissing(
            f"the server in {folder} has version {versions[0]}, but the client has {__version__}; "
            "uninstall ottla-server there, or replace it with: "
            + installation.install_command("server")
        )


@cache
def _python_at(value: str) -> str:
    """Return the interpreter for `value`: the server's command, its folder, or its environment."""
    path = Path(os.path.expanduser(value))
    for command in (path / "bin" / _COMMAND, path / _COMMAND, path):
        if os.path.isfile(command):
            try:
                return _probe_server(command.resolve().parent, commit=None)
            except ServerMissing as fault:
                raise ServerMissing(
                    f"{SERVER_PATH_VARIABLE} must name a server of version {__version__}, but "
                    f"{fault}; correct or remove the variable"
                ) from None
    raise ServerMissing(
        f"{SERVER_PATH_VARIABLE} names {value}, which is neither the command {_COMMAND} nor its "
        "environment; correct or remove the variable"
    )


@cache
def _search_server_python() -> str:
    """Search for a server, and return its interpreter.

    A process keeps the server that it has found, even if a test changes PATH or HOME.
    """
    folders = list(dict.fromkeys(_command_folders()))
    faults = []
    for folder in folders:
        if os.path.isfile(folder / _COMMAND):
            try:
                return _probe_server(folder, commit=installation.installed_commit())
            except ServerMissing as fault:
                faults.append(str(fault))
    others = f" ({'; '.join(faults)})" if faults else ""
    raise ServerMissing(
        f"the server of Ottla {__version__} is not installed{others}; install it with: "
        + _install_command(has_other_ottla=bool(folders))
    )


def _command_folders() -> Iterator[Path]:
    """Yield the `bin` folders of other environments that have Ottla, resolving tools' links."""
    on_path = [Path(folder) for folder in os.get_exec_path() if os.path.isabs(folder)]
    own_folder = Path(sys.executable).parent.resolve()
    for folder in (*on_path, *(environment / "bin" for environment in _tool_environments())):
        for command in (folder / _COMMAND, folder / "ottla"):
            if os.path.isfile(command) and (real := command.resolve().parent) != own_folder:
                yield real


def _tool_environments() -> Iterator[Path]:
    home = Path(os.path.expanduser("~"))
    tool_folders = (
        os.environ.get("UV_TOOL_DIR") or _xdg_data_home() / "uv/tools",
        Path(os.environ.get("PIPX_HOME") or _xdg_data_home() / "pipx", "venvs"),
        home / ".local/pipx/venvs",  # pipx before 1.3
        home / "Library/Application Support/pipx/venvs",
    )
    for folder in tool_folders:
        with suppress(OSError):
            yield from sorted(Path(folder).glob("ottla*"))  # also with pipx's --suffix
    yield _suggested_environment()


def _xdg_data_home() -> Path:
    return Path(os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share"))


def _suggested_environment() -> Path:
    commit = installation.installed_commit()
    suffix = f"-{commit[:_COMMIT_CHARACTERS]}" if commit else ""
    return _xdg_data_home() / f"ottla/server-{__version__}{suffix}"


def _probe_server(folder: Path, *, commit: str | None) -> str:
    """Return the interpreter of the commands in `folder`.

    Raises ServerMissing if its server does not fit.
    """
    try:
        result = subprocess.run(
            [folder / "python3", "-I", "-c", _VERSION_PROBE_SCRIPT],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_PROBE_SECONDS_MAX,
            check=False,
        )
    except OSError as error:  # an upgrade of the system has removed the environment's Python
        raise ServerMissing(f"{folder / 'python3'} cannot run: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise ServerMissing(f"{folder / 'python3'} does not respond") from None
    fields = os.fsdecode(result.stdout).split("\0")[1:-1]
    if result.returncode or len(fields) != 3:
        reason = os.fsdecode(result.stderr).strip().rpartition("\n")[2]
        reason = reason or f"exit code {result.returncode}"
        raise ServerMissing(f"{folder / _COMMAND} cannot run: {reason}")
    version, package, python = fields
    if version != __version__:
        raise ServerMissing(f"{folder / _COMMAND} has version {version}")
    server_commit = installation.installed_commit(os.path.dirname(package))
    if commit and server_commit and server_commit != commit:
        raise ServerMissing(
            f"{folder / _COMMAND} is from commit {server_commit[:_COMMIT_CHARACTERS]}, "
            f"but the client is from {commit[:_COMMIT_CHARACTERS]}"
        )
    return python


def _install_command(*, has_other_ottla: bool) -> str:
    """Return the shell command that installs a server.

    It changes no library of the project, and no tool that another project may need.
    """
    if installation.is_uv_or_pipx_tool():
        return installation.install_command("server")
    sources = installation.server_sources()
    has_uv = shutil.which("uv") is not None
    if has_uv and not has_other_ottla and "-e" not in sources:
        client, server = sources
        tool = ["uv", "tool", "install", "--no-sources", "--python", sys.executable]
        return shlex.join([*tool, client, "--with", server])
    folder = str(_suggested_environment())
    if has_uv:
        create = ["uv", "venv", "--clear", "--python", sys.executable, folder]
        install = ["uv", "pip", "install", "--no-sources", "--python", folder]
    else:
        create = [sys.executable, "-m", "venv", "--clear", "--upgrade-deps", folder]
        install = [f"{folder}/bin/python", "-m", "pip", "install"]
    return f"{shlex.join(create)} && {shlex.join([*install, *sources])}"
