"""Where Ottla is installed, and how a user adds an extra to that installation.

No package index has Ottla, so a stranger could publish a package of its name. A suggested install
command therefore never contains the bare name. It always includes the URL or path from which this
copy was installed, which installers record in direct_url.json (PEP 610).
"""

from __future__ import annotations

import json
import os
import re
import shlex
import site
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Final
lazy import platform
lazy import sysconfig
lazy from importlib.metadata import Distribution, distributions
lazy from urllib.parse import urlsplit
lazy from urllib.request import url2pathname

from ottla import __version__
from ottla.core.system.operating_system import IS_POSIX, PLATFORM

_CLIENT_FOLDER: Final = os.path.abspath(Path(__file__).parents[3])
_UNKNOWN_REPOSITORY: Final = "git+URL_OF_OTTLAS_REPOSITORY"


def server_folder() -> str | None:
    """Return the folder that contains the package `ottla_server`, or None if it is not
    installed.
    """
    for folder in _module_search_path():
        if os.path.isfile(os.path.join(folder, "ottla_server", "__main__.py")):
            return folder
    return None


def library_folders() -> list[str]:
    """Return the folders from which a node imports, in order.

    Ottla's own folders come first, because its installer has put fitting libraries there. Other
    folders are included only if packages are installed in them. This excludes the source folders of
    the user's project, where a file could shadow a library of the same name.
    """
    installed = {folder: _distributions_in(folder) for folder in _module_search_path()}
    folders = [_CLIENT_FOLDER, server_folder() or _CLIENT_FOLDER]
    # An editable installation has its libraries apart from its code.
    folders += [folder for folder, names in installed.items() if "ottla_server" in names]
    folders += [folder for folder, names in installed.items() if names]
    return list(dict.fromkeys(folders))


def install_command(extra: str) -> str:
    """Return the shell command that adds an extra, such as "app" or "server", to this
    installation.
    """
    client = _client_distribution()
    libraries = [] if extra == "server" else list(_extra_requirements(client, extra))
    return _shell_line(
        [*_installer_command(client), *(libraries or _extra_install_arguments(client, extra))]
    )


def active_env_install_command(extra: str) -> str:
    """Return the shell command that installs this Ottla with an extra into the active
    environment.
    """
    return _shell_line(["pip", "install", *_extra_install_arguments(_client_distribution(), extra)])


def server_sources() -> list[str]:
    """Return the arguments with which an installer gets this client, and then the server that fits
    it.
    """
    return _extra_install_arguments(_client_distribution(), "server")


def installed_commit(folder: str | None = None) -> str | None:
    """Return the git commit of the client in `folder`, by default of this client.

    Returns None if the installation has no record of a commit.
    """
    record = Path(folder or _CLIENT_FOLDER, f"ottla-{__version__}.dist-info/direct_url.json")
    try:
        return str(json.loads(record.read_bytes())["vcs_info"]["commit_id"])
    except OSError, ValueError, KeyError:
        return None


def is_uv_or_pipx_tool() -> bool:
    """Return whether uv or pipx has installed this Ottla into an environment of its own."""
    return any(
        Path(sys.prefix, name).exists() for name in ("uv-receipt.toml", "pipx_metadata.json")
    )


def _module_search_path() -> list[str]:
    return list(dict.fromkeys([_CLIENT_FOLDER, *map(os.path.abspath, sys.path)]))


def _distributions_in(folder: str) -> set[str]:
    try:
        names = os.listdir(folder)
    except OSError:
        return set()
    return {name.partition("-")[0] for name in names if name.endswith(".dist-info")}


def _client_distribution() -> Distribution | None:
    """Return the client's distribution, or None if the code is on the path without installation."""
    return next(iter(distributions(name="ottla", path=_module_search_path())), None)


def _installer_command(client: Distribution | None) -> list[str]:
    """Return the pip or uv command that installs packages where the client is installed."""
    if find_spec("pip"):
        words = [sys.executable, "-m", "pip", "install"]
    elif client and (client.read_text("INSTALLER") or "").strip() == "uv":
        words = ["uv", "pip", "install", "--python", sys.executable]
    else:
        words = ["pip", "--python", sys.executable, "install"]
    if client is None:
        return words
    folder = os.path.realpath(str(client.locate_file("")))
    if folder in map(os.path.realpath, site.getsitepackages()):
        return words
    if folder == os.path.realpath(site.getusersitepackages()):
        return [*words, "--user"]
    return [*words, "--target", folder]


def _extra_requirements(client: Distribution | None, extra: str) -> Iterator[str]:
    """Yield the requirements of an extra, including those of the extras that it includes."""
    for line in (client.requires if client else None) or ():
        requirement, _, marker = line.partition(";")
        if extra not in re.findall(r"extra == .([\w-]+)", marker):
            continue
        if included := re.match(r"ottla\[(.+)\]", requirement):
            yield from _extra_requirements(client, included[1])
        else:
            yield requirement.strip()


def _extra_install_arguments(client: Distribution | None, extra: str) -> list[str]:
    """Return the installer's arguments for an extra, from the source of this installation.

    The server requires the client. The arguments give the source of both, because the installer
    might otherwise look for the client in a package index.
    """
    origin = json.loads((client.read_text("direct_url.json") if client else None) or "{}")
    url = origin.get("url", "")
    repository = _UNKNOWN_REPOSITORY
    if "vcs_info" in origin:
        repository = f"git+{url}@{origin['vcs_info']['commit_id']}"
    elif url.startswith("file:") and (path := Path(url2pathname(urlsplit(url).path))).exists():
        editable = ["-e"] if origin.get("dir_info", {}).get("editable") else []
        if extra != "server":
            return [*editable, f"{path}[{extra}]"]
        if server := _find_server_source(path):
            return [*editable, str(path), *editable, str(server)]
    elif url.startswith(("http:", "https:")):
        folder, _, name = url.rpartition("/")
        if origin.get("subdirectory") == "clients":  # an archive of the repository
            repository = url
        # A built package. A release publishes the server's package in the same folder. Only the
        # name of the pure wheel follows from the client's.
        elif name.startswith("ottla-"):
            if extra != "server":
                return [f"ottla[{extra}] @ {url}"]
            return [f"ottla @ {url}", f"ottla-server @ {folder}/{_server_package_name(name)}"]
    clients = f"{repository}#subdirectory=clients"
    if extra != "server":
        return [f"ottla[{extra}] @ {clients}"]
    return [f"ottla @ {clients}", f"ottla-server @ {repository}"]


def _find_server_source(client: Path) -> Path | None:
    """Return the server's source, if `client` is a folder of a clone or one of two built
    packages.

    The path of one file is returned, because with `--find-links` an installer may still prefer a
    stranger's package from an index.
    """
    if client.is_dir():
        return client.parent if (client.parent / "deploy/package/ottla_server").is_dir() else None
    package = client.with_name(_server_package_name(client.name))
    compiled = sorted(client.parent.glob(package.name.replace("-py3-none-any.", "-cp311-abi3-*.")))
    return next(filter(_fits_this_python, compiled), package if package.exists() else None)


def _fits_this_python(wheel: Path) -> bool:
    """Return whether a compiled wheel's name has a platform tag that this Python accepts."""
    is_free_threaded = sysconfig.get_config_var("Py_GIL_DISABLED")
    if sys.implementation.name != "cpython" or is_free_threaded or sys.maxsize < 2**32:
        return False
    if f"-{PLATFORM}_{platform.machine()}." in wheel.name:  # `make package` on Linux
        return True
    # These tags contain the oldest version of macOS or glibc on which the wheel runs.
    if PLATFORM == "darwin":
        system, version = "macosx", platform.mac_ver()[0]
    else:
        libc, version = platform.libc_ver()
        system = "manylinux" if libc == "glibc" else "musllinux"
    tag = re.search(rf"{system}_(\d+)_(\d+)_(?:{platform.machine()}|universal2)\.", wheel.name)
    installed = [int(number) for number in re.findall(r"\d+", version)]
    return tag is not None and [int(tag[1]), int(tag[2])] <= installed


def _server_package_name(client_file: str) -> str:
    return "ottla_server" + client_file.removeprefix("ottla")


def _shell_line(words: list[str]) -> str:
    if IS_POSIX:
        return shlex.join(words)
    return " ".join(f'"{word}"' if re.search(r"[ <>,&#]", word) else word for word in words)
