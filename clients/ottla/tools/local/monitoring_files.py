"""Writes the alert rules, the dashboards and a Prometheus configuration into a cluster's folder.

The user may edit these files. `CHECKSUMS_FILE` has the checksum of Ottla's latest version of each.
A file with another checksum is the user's, and is neither replaced nor deleted. When Ottla's
version of such a file changes, it is written beside the file, with the suffix `.new`.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from ottla.core.errors import ConfigError
from ottla.core.system.installation import server_folder
from ottla.core.system.private_files import replace_file
from ottla.core.system.separate_server import ServerMissing, server_python

PROMETHEUS_FILE: Final = "prometheus.yml"
ALERTS_FILE: Final = "alerts.yml"
CHECKSUMS_FILE: Final = ".monitoring-checksums"
_RULE_FILES: Final = (ALERTS_FILE, "kafka_names.yml")
_DASHBOARDS: Final = "dashboards"
_PRINT_PACKAGE: Final = r"import ottla_server; print('', *ottla_server.__path__, '', sep='\0')"
"""Prints the server's folder between null bytes, because a .pth file may print too."""
_PRINT_SECONDS_MAX: Final = 30


def shipped_files() -> dict[str, bytes]:
    """Return the server's rules and dashboards, by their paths in a cluster's folder.

    The result is empty if no server is installed.
    """
    if (package := _server_package()) is None:
        return {}
    if (package / "monitoring").is_dir():  # pyproject.toml puts the files there in a wheel
        rules, dashboards = package / "monitoring", package / "monitoring" / _DASHBOARDS
    else:
        deploy = package.parent.parent
        rules, dashboards = deploy / "prometheus", deploy / "grafana" / _DASHBOARDS
    paths = {name: rules / name for name in _RULE_FILES}
    paths |= {f"{_DASHBOARDS}/{path.name}": path for path in sorted(dashboards.glob("*.json"))}
    return {name: path.read_bytes() for name, path in paths.items() if path.is_file()}


def write_unless_edited(folder: Path, files: Mapping[str, bytes], mode: int) -> list[str]:
    """Write the files that the user has not edited. Raises ConfigError or OSError if that fails.

    Returns a warning for each edited file that has a `.new` file beside it.
    """
    old_checksums = _read_checksums(folder)
    new_checksums = {name: _checksum(data) for name, data in files.items()}
    warnings = []
    for name, data in files.items():
        path, offered = folder / name, folder / f"{name}.new"
        found = _checksum_of_file(path)
        if found == new_checksums[name]:
            continue
        if found in (None, old_checksums.get(name)):
            path.parent.mkdir(exist_ok=True)
            replace_file(path, data, mode)
            _delete_if_unedited(offered, old_checksums.get(name))
            continue
        if new_checksums[name] != old_checksums.get(name):
            replace_file(offered, data, mode)
        if offered.exists():
            warnings.append(
                f"{path} has your changes, so Ottla's new version is in {offered.name}; merge "
                f"the two, and delete {offered.name}"
            )
    if (checksums := old_checksums | new_checksums) != old_checksums:
        replace_file(folder / CHECKSUMS_FILE, json.dumps(checksums, indent=2).encode())
    return warnings


def delete_unedited(folder: Path) -> None:
    """Delete the files of `write_unless_edited` that the user has not edited."""
    for name, checksum in _read_checksums(folder).items():
        _delete_if_unedited(folder / name, checksum)
        _delete_if_unedited(folder / f"{name}.new", checksum)
    (folder / CHECKSUMS_FILE).unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        (folder / _DASHBOARDS).rmdir()


def _server_package() -> Path | None:
    """Return the folder of the package `ottla_server`, or None if no server is installed."""
    try:
        python = server_python()
    except ServerMissing:
        return None
    if python is None:
        folder = server_folder()
        return None if folder is None else Path(folder, "ottla_server")
    try:
        output = subprocess.check_output(
            [python, "-I", "-c", _PRINT_PACKAGE],
            stdin=subprocess.DEVNULL,
            text=True,
            timeout=_PRINT_SECONDS_MAX,
        )
    except subprocess.SubprocessError:
        raise ConfigError(f"cannot find the alerts of the server: {python} has failed") from None
    return Path(output.split("\0")[1])


def _read_checksums(folder: Path) -> dict[str, str]:
    """Return the recorded checksums. If they are absent or damaged, all files count as edited."""
    try:
        checksums = json.loads((folder / CHECKSUMS_FILE).read_bytes())
    except FileNotFoundError, ValueError:
        return {}
    return checksums if isinstance(checksums, dict) else {}


def _delete_if_unedited(path: Path, checksum: str | None) -> None:
    if _checksum_of_file(path) == checksum:
        path.unlink(missing_ok=True)


def _checksum_of_file(path: Path) -> str | None:
    """Return the checksum of a file, or None if the file does not exist."""
    try:
        return _checksum(path.read_bytes())
    except FileNotFoundError:
        return None


def _checksum(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
