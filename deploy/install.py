"""Installs packages into the environment of the Python that runs it. The Makefile calls it.

The arguments are those of `pip install`. uv does the work, because it is several times as fast. If
the machine has no uv, pip installs one into the environment.

uv ignores the settings of pip, so they are translated. pip does the work if a setting has no
translation, or if uv fails. No bytecode is written: Python does that at the first import.
"""

from __future__ import annotations

import ast
import os
import platform
import shlex
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

WHEEL_PLATFORMS: Final = {
    ("glibc", "x86_64"): (2, 28),
    ("glibc", "aarch64"): (2, 28),
    ("macOS", "arm64"): (15, 0),
}
"""The oldest version of each system and processor for which the server's libraries have wheels."""
_NO_WHEELS: Final = (
    "error: some libraries have no wheel for this platform, so install their compilers (C++, "
    "Rust), run Ottla with docker compose, or use Linux with glibc 2.28 or later on x86-64 or "
    "arm64, or macOS 15 or later on Apple silicon.\n"
)
_PIP: Final = (sys.executable, "-m", "pip", "--disable-pip-version-check")
_INSTALL: Final = ("install", "-q", "-c", "constraints.txt")
_PIP_INSTALL: Final = (*_PIP, *_INSTALL, "--no-compile", "--no-user")
_PIP_CONFIG_SECTIONS: Final = ("global", "install", ":env:")
"""The sections of pip's settings. A later section overrides an earlier one."""
_UV_VARIABLE_BY_PIP_SETTING: Final = {
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "default-timeout": "UV_HTTP_TIMEOUT",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "find-links": "UV_FIND_LINKS",
    "index-url": "UV_INDEX_URL",
    "no-cache-dir": "UV_NO_CACHE",
    "retries": "UV_HTTP_RETRIES",
    "timeout": "UV_HTTP_TIMEOUT",
    "trusted-host": "UV_INSECURE_HOST",
}
"""The variable of uv for each setting of pip.

Options would be unsafe: an address may contain a password, and all users can read a command line.
"""
_LIST_SEPARATORS: Final = {"extra-index-url": " ", "find-links": ",", "trusted-host": " "}
_IGNORED_PIP_SETTINGS: Final = {
    "break-system-packages",
    "cache-dir",
    "config-file",
    "disable-pip-version-check",
    "no-input",
    "progress-bar",
    "require-virtualenv",
    "root-user-action",
    "user",
}
_PRESERVED_UV_VARIABLES: Final = ("UV_CACHE_DIR", "UV_LINK_MODE", "UV_NO_CACHE")
"""The user's settings of uv that apply. They do not change what is installed."""


def ensure_pip() -> None:
    """Unpack Python's own pip. ensurepip takes seconds longer, because it compiles all of it."""
    command = Path(sys.executable).with_name("pip")
    if command.exists():
        return
    bundled = Path(sysconfig.get_path("stdlib"), "ensurepip", "_bundled")
    wheel = max(bundled.glob("pip-*.whl"), default=None)
    if wheel is None:  # Debian and Fedora keep the wheel elsewhere
        subprocess.check_output([sys.executable, "-m", "ensurepip", "--default-pip"], text=True)
        return
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(sysconfig.get_path("purelib"))
    for path in (command.with_name("pip3"), command):
        path.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -P -m pip "$@"\n', "utf-8")
        path.chmod(0o755)


def pip_settings() -> dict[str, str]:
    """Return the settings of `pip install`, from all its files and variables."""
    # --verbose cancels a setting `quiet`, which would hide the list.
    command = [*_PIP, "config", "list", "-vvv"]
    lines = subprocess.check_output(command, text=True).splitlines()
    settings = {}
    for section in _PIP_CONFIG_SECTIONS:
        for line in lines:
            if line.startswith(f"{section}."):
                name, _, literal = line.removeprefix(f"{section}.").partition("=")
                if value := ast.literal_eval(literal):
                    settings[name] = value
    return settings


def uv_environment(settings: Mapping[str, str]) -> dict[str, str] | None:
    """Return the variables with which uv follows pip's `settings`, or None if it cannot."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("UV_") or name in _PRESERVED_UV_VARIABLES
    }
    # Like pip, trust the machine's authorities, and look for a version in all indexes.
    environment |= {"UV_SYSTEM_CERTS": "1", "UV_INDEX_STRATEGY": "unsafe-best-match"}
    for name, value in settings.items():
        if name in _UV_VARIABLE_BY_PIP_SETTING:
            separator = _LIST_SEPARATORS.get(name)
            environment[_UV_VARIABLE_BY_PIP_SETTING[name]] = (
                separator.join(value.split()) if separator else value
            )
        elif name not in _IGNORED_PIP_SETTINGS:
            return None
    return environment


def _install_with_uv(arguments: Sequence[str], environment: Mapping[str, str]) -> bool:
    venv_uv = str(Path(sys.executable).with_name("uv"))
    installed_uv = shutil.which(venv_uv) or shutil.which("uv")
    if not installed_uv and subprocess.call([*_PIP_INSTALL, "--only-binary", "uv", "uv"]) != 0:
        return False
    command = [
        installed_uv or venv_uv,
        "pip",
        *_INSTALL,
        "--no-config",
        "--no-sources",
        "--python",
        sys.executable,
    ]
    return subprocess.call([*command, *arguments], env=environment) == 0


def _platform_has_wheels() -> bool:
    mac_version = platform.mac_ver()[0]
    system, version = ("macOS", mac_version) if mac_version else platform.libc_ver()
    oldest = WHEEL_PLATFORMS.get((system, platform.machine()))
    return oldest is not None and tuple(map(int, version.split(".")[:2])) >= oldest


def install(arguments: Sequence[str]) -> int:
    """Install with uv, or else with pip, and return the exit code."""
    if environment := uv_environment(pip_settings()):
        if _install_with_uv(arguments, environment):
            return 0
        sys.stderr.write("The installation with uv failed. Trying pip, which takes longer.\n")
    if "--group" in arguments and (code := subprocess.call([*_PIP_INSTALL, "pip>=25.1"])):
        return code
    code = subprocess.call([*_PIP_INSTALL, *arguments])
    if code and not _platform_has_wheels():
        sys.stderr.write(_NO_WHEELS)
    return code


if __name__ == "__main__":
    try:
        ensure_pip()
        sys.exit(install(sys.argv[1:]))
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {shlex.join(error.cmd)} failed\n{error.output}")
    except KeyboardInterrupt:
        sys.exit(130)
