"""The folder that `ottla deploy` generates for one machine of a cluster. The administrator copies
it to that machine, and runs `ottla deploy install` there. It contains:

    machine.json         whose folder this is, and the SHA-256 of each other file; written last
    node.toml            the settings
    node.pem, node.key   the certificate of this node, and of its further brokers
    ca.pem, revoked.crl  which other nodes it accepts
    ottla.service        the unit
    environment, files/  the archive's credentials, and further files that settings name
    admin.password       of a controller, which may create the cluster; it is never installed

Modes and owners of the files do not matter, since copying often loses them.
"""

from __future__ import annotations

import hashlib
import json
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from ottla.core.errors import ConfigError
from ottla.core.system.private_files import IGNORE_FILE, ignore_in_git, replace_file
from ottla.tools.deploy.plan import BROKERS_MAX, CONFIG_FOLDER
from ottla.tools.deploy.unit import server_options
from ottla.tools.local.processes import check_settings

VERSION: Final = 2
"""The newest file version, which adds the field `brokers`. A file without that field has version 1,
which all releases read.
"""
MANIFEST: Final = "machine.json"
NODE_SETTINGS: Final = "node.toml"
ENVIRONMENT: Final = "environment"
FILES: Final = "files"
PASSWORD: Final = "admin.password"


@dataclass(frozen=True, slots=True)
class Manifest:
    cluster_id: str
    node_id: int
    host: str
    history: Sequence[str]
    """A random id for each change of the administrator's cluster folder, oldest first.

    The last change wrote this folder. `ottla deploy install` compares these ids to detect an
    outdated copy.
    """
    valid_from_timestamp_ms: int
    valid_until_timestamp_ms: int
    """When the certificate expires. The validity is stored here because a machine may lack the
    library that parses certificates.
    """
    checksums: Mapping[str, str]
    brokers: int = 1

    @classmethod
    def read(cls, folder: Path) -> Manifest:
        try:
            manifest = cls(**read_json(folder / MANIFEST))
            check_broker_count(manifest.brokers, folder / MANIFEST)
            if not manifest.history or any(
                Path(name).is_absolute() or ".." in Path(name).parts for name in manifest.checksums
            ):
                raise TypeError
        except TypeError:
            raise damaged(folder / MANIFEST) from None
        return manifest


@dataclass(frozen=True, slots=True)
class MachineFolder:
    """The content of a machine's folder. The keys of `files` are relative paths."""

    manifest: Manifest
    files: Mapping[str, bytes]

    @property
    def settings(self) -> dict[str, Any]:
        return tomllib.loads(self.files[NODE_SETTINGS].decode())

    @classmethod
    def read(cls, folder: Path) -> MachineFolder:
        """Read a machine's folder.

        Raises ConfigError if the folder has no manifest, or if the copy is incomplete.
        """
        if not (folder / MANIFEST).is_file():
            raise ConfigError(
                f"{folder} has no {MANIFEST}; name this machine's copy of a folder in "
                "ottla-cluster/machines/"
            )
        manifest, files = Manifest.read(folder), {}
        if (folder / folder.absolute().name / MANIFEST).exists():
            raise ConfigError(
                f"{folder} contains a second copy of itself; delete it, and copy the folder again"
            )
        for name, expected in manifest.checksums.items():
            file = folder / name
            if not file.is_file() or checksum(data := file.read_bytes()) != expected:
                raise ConfigError(
                    f"{file} is missing or was changed; copy the folder again. To change a "
                    "setting, edit the cluster's settings.toml, and run 'ottla deploy update'"
                )
            files[name] = data
        return cls(manifest, files)

    def write(self, folder: Path) -> None:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        ignore_in_git(folder)
        for name, data in self.files.items():
            (folder / name).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_file(folder / name, data)
        for name in files_below(folder).keys() - self.files.keys():
            (folder / name).unlink()
        replace_file(folder / MANIFEST, to_json(self.manifest))

    def why_refused(self) -> str | None:
        """Return why the server would not start with these files, or None if it accepts them."""
        with TemporaryDirectory() as scratch:
            self.write(Path(scratch))
            file = Path(scratch, NODE_SETTINGS)
            text = file.read_text("utf-8").replace(f'"{CONFIG_FOLDER}/', f'"{scratch}/')
            file.write_text(text, "utf-8")
            reason = check_settings(file, *server_options(self.manifest.brokers))
        return reason and reason.replace(f"{scratch}/", "")


def files_below(folder: Path) -> dict[str, Path]:
    paths = (
        path for path in sorted(folder.rglob("*")) if path.is_file() and path.name != IGNORE_FILE
    )
    return {str(path.relative_to(folder)): path for path in paths}


def checksum(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def to_json(value: Any) -> bytes:
    """Encode a manifest or a plan.

    `brokers` is omitted if it is 1, so that the file can keep version 1.
    """
    fields = asdict(value, dict_factory=lambda pairs: dict(p for p in pairs if p != ("brokers", 1)))
    has_brokers = any("brokers" in entry for entry in (fields, *fields.get("machines", ())))
    version = VERSION if has_brokers else 1
    return json.dumps({"version": version, **fields}, indent=2).encode() + b"\n"


def read_json(file: Path) -> dict[str, Any]:
    """Return the fields that `to_json` has written."""
    try:
        fields = dict(json.loads(file.read_bytes()))
        version = fields.pop("version")
    except ValueError, TypeError, KeyError, RecursionError:
        raise damaged(file) from None
    if version not in (1, VERSION):
        raise ConfigError(f"a newer release of Ottla has written {file}; use that release")
    return fields


def check_broker_count(brokers: object, file: Path) -> None:
    if not isinstance(brokers, int) or not 1 <= brokers <= BROKERS_MAX:
        raise damaged(file)


def damaged(file: Path) -> ConfigError:
    """Return the error for a file that cannot be parsed."""
    return ConfigError(f"{file} is damaged; restore it from a copy")
