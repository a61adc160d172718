"""The checks that `ottla deploy install` runs on a machine before it changes anything.

The command installs a *machine's folder*: the settings, certificates and systemd unit that the
administrator has generated for this machine. A `Manifest` describes such a folder. Each function
`…_fault` returns an error message, or None if the check passes.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import socket
import stat
import subprocess
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from ottla.core.addresses import Address
from ottla.core.machines import broker_ids
from ottla.core.system.installation import install_command, server_folder
from ottla.core.text.units import parse_size
from ottla.tools.deploy.machine_folder import Manifest
from ottla.tools.deploy.plan import Settings, listener_addresses
from ottla.tools.deploy.unit import BROKERS_MEMORY_PERCENT, USER, is_hidden

_NODE_IDENTITY_FILES: Final = ("meta.properties", "voter.mark")
"""The files in which a broker and a controller store the cluster id and the node id of a data
folder.
"""
SERVER_COMMAND = (sys.executable, "-I", "-m", "ottla_server")
"""The command that starts the server. The service runs as another user, so the command ignores this
user's packages and variables.
"""
_SYMLINK_DEPTH_MAX: Final = 40
_MIB: Final = 1 << 20
_BROKER_MEMORY_BYTES_MIN: Final = 256 * _MIB
_BROKER_FOLDER_PATTERN: Final = re.compile(r"node\.([0-9]+)")
_REPLICA_FOLDER_PATTERN: Final = re.compile(r".+-[0-9]{1,10}")


def host_fault(host: str) -> str | None:
    """Check that `host` names this machine, by binding one of its addresses."""
    try:
        addresses = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except OSError:
        return f"the name {host} does not resolve here; add it to DNS, or to each /etc/hosts"
    for family, kind, _, _, address in addresses:
        with contextlib.suppress(OSError), socket.socket(family, kind) as probe:
            probe.bind(address)
            return None
    return (
        f"this folder is for {host}, but this machine does not have the address "
        f"{addresses[0][4][0]}; install each folder on its own machine"
    )


def age_fault(new: Manifest, installed: Manifest | None) -> str | None:
    """Check that the folder is not older than the installed one.

    An old folder would admit revoked machines again, and could shorten the retention.
    """
    if not installed or new.checksums == installed.checksums:
        return None
    if installed.history[-1] in new.history:
        return None
    if new.history[-1] in installed.history:
        return "this folder is older than the installed one; copy the current folder here"
    return (
        "this folder comes from an outdated copy of the cluster's folder, and could undo settings "
        "and revocations; make the change in the current copy"
    )


def certificate_fault(manifest: Manifest, timestamp_ms: int) -> str | None:
    if timestamp_ms < manifest.valid_from_timestamp_ms:
        state = "is not valid yet"
    elif timestamp_ms > manifest.valid_until_timestamp_ms:
        state = "has expired"
    else:
        return None
    return (
        f"the certificate in this folder {state}; check the clocks of this machine and of the "
        "administrator's computer, and run 'ottla deploy update'"
    )


def disk_fault(used: Iterable[Path], wanted: Iterable[Path]) -> str | None:
    """Check that the node's data is still in its folders, and that the new settings include them.

    `used` are the data folders of the previous installation, and `wanted` those of the new
    settings. If a node started with an empty folder, for example because its disk is not mounted,
    the cluster would treat the empty folder as the replacement of the real disk.
    """
    configured = {path.resolve() for path in wanted}
    used = [*used]
    for folder in used:
        has_data = any((folder / name).is_file() for name in _NODE_IDENTITY_FILES)
        if folder.resolve() not in configured:
            if (
                has_data and _broker_id_of_subfolder(folder, used) is None
            ):  # see `dropped_broker_replicas_error`
                return (
                    f"{folder} has data of this node, and the new settings leave it out; name it "
                    "again, or stop the node and move the data to the new folder"
                )
        elif not has_data and not (folder.exists() and _is_owned_by_service(folder)):
            return (
                f"the data of this node is missing from {folder}; mount its disk. Start the node "
                "empty only if that disk is lost"
            )
    return None


def dropped_broker_replicas_error(logs: Iterable[Path], manifest: Manifest) -> str | None:
    """Check that the brokers which the new folder omits have no replicas left.

    Such a replica may be the only copy.
    """
    running = broker_ids(manifest.node_id, manifest.brokers)
    for log in logs:
        for folder in filter(Path.is_dir, sorted(log.glob("node.*"))):
            broker_id = _broker_id_of_subfolder(folder, [log])
            if broker_id is None or broker_id in running:
                continue
            if any(map(_REPLICA_FOLDER_PATTERN.fullmatch, os.listdir(folder))):
                return (
                    f"broker {broker_id} would not run, but has replicas in {folder}; first run "
                    f"'ottla broker drain {broker_id}', or keep the broker with 'ottla deploy "
                    "resize'"
                )
    return None


def too_little_memory_error(settings: Settings, brokers: int, machine_bytes: int) -> str | None:
    """Check that the machine has enough memory for all its brokers, if it runs several."""
    limit_bytes = parse_size(str(settings.get("ottla.memory.limit.bytes", 0)))
    broker_bytes = limit_bytes or _BROKER_MEMORY_BYTES_MIN
    usable_bytes = machine_bytes * BROKERS_MEMORY_PERCENT // 100
    if brokers == 1 or brokers * broker_bytes <= usable_bytes:
        return None
    remedy = "lower ottla.memory.limit.bytes" if limit_bytes else "add memory"
    return (
        f"{brokers} brokers need {broker_bytes // _MIB} MiB each, and this machine has "
        f"{usable_bytes // _MIB} MiB for all; {remedy}, or run fewer with 'ottla deploy resize'"
    )


def ports_in_use_error(settings: Settings, running: int, brokers: int) -> str | None:
    """Check that the ports of new brokers are free.

    `running` is the number of brokers that are already installed. All brokers of a machine are one
    service, so a new broker that cannot listen would stop the others too.
    """
    for number in range(running, brokers):
        for name in ("listeners", "internal.listener", "http.listener"):
            for address in filter(_is_in_use, listener_addresses(settings, name, number)):
                return (
                    f"broker {broker_ids(settings['node.id'], brokers)[number]} needs port "
                    f"{address.port} ({name}), which is in use; move the other program to another "
                    "port"
                )
    return None


def data_fault(folders: Sequence[Path], manifest: Manifest) -> str | None:
    """Check that each data folder is empty or belongs to this node."""
    for folder in filter(Path.exists, folders):
        owner_files = [folder / name for name in _NODE_IDENTITY_FILES if (folder / name).is_file()]
        owner_id = _broker_id_of_subfolder(folder, folders) or manifest.node_id
        for owner_file in owner_files:
            fields = dict(
                re.findall(r"^([\w.]+)=(.*)$", owner_file.read_text("latin-1"), re.MULTILINE)
            )
            cluster_id, node_id = fields.get("cluster.id", "?"), fields.get("node.id", "?")
            if (cluster_id, node_id) != (manifest.cluster_id, str(owner_id)):
                return (
                    f"{folder} has the data of node {node_id} of cluster {cluster_id}, and this "
                    f"folder is for node {owner_id} of cluster {manifest.cluster_id}; "
                    "install the right folder, or move the data away"
                )
        if (
            not owner_files
            and not _is_owned_by_service(folder)
            and not is_empty(folder, but=folders)
        ):
            return f"{folder} has files of another program; move them, or choose another folder"
    return None


def archive_fault(archive: Path, data: Iterable[Path]) -> str | None:
    """Check that the archive is a folder on another file system than the node's data and `/`.

    The archive stores backups, and all machines must share it. If the shared file system is not
    mounted, the node would write to the local mount point, where no other broker can read the
    files.
    """
    remedy = "mount the same shared folder there on every machine"
    if not archive.is_dir():
        return f"the archive {archive} is not a folder; {remedy}"
    with contextlib.suppress(OSError):  # an NFS server may deny this to root
        is_empty(archive)  # an automounter mounts when the folder is read
    existing = (next(filter(Path.exists, (path, *path.parents))) for path in data)
    if archive.stat().st_dev in {path.stat().st_dev for path in (Path("/"), *existing)}:
        return f"the archive {archive} is on this machine's own disk; {remedy}"
    return None


def server_not_installed_error() -> str | None:
    """Check that ottla-server is installed where a service can import it."""
    if server_folder() is None:
        return f"the package ottla-server is missing; install it with: {install_command('server')}"
    probe = [sys.executable, "-I", "-c", "from ottla_server import main"]
    if subprocess.run(probe, capture_output=True, check=False).returncode:
        return (
            "a service cannot use packages from pip's --user or from PYTHONPATH; install Ottla "
            "into a virtual environment, such as /opt/ottla"
        )
    return None


def program_folders() -> list[Path]:
    """Return the outermost folders that the server's Python reads, and the links to them."""
    candidates = [*map(Path, (sys.prefix, sys.base_prefix, *sys.path[1:]))]
    link = Path(sys.executable)
    for _ in range(_SYMLINK_DEPTH_MAX):
        candidates.append(link.parent)
        if not link.is_symlink():
            break
        link = Path(os.path.normpath(link.parent / link.readlink()))
    present = [path for path in candidates if path.is_absolute() and path.is_dir()]
    folders = {*present, *(path.resolve() for path in present)}
    return sorted(path for path in folders if folders.isdisjoint(path.parents))


def program_fault(folders: Iterable[Path]) -> str | None:
    """Check that the service's user can enter the folders in which Ottla is installed."""
    for folder in folders:
        # A folder that systemd hides is bind-mounted, so the modes of its parents do not matter.
        for path in [folder] if is_hidden(folder) else [folder, *folder.parents]:
            if not path.stat().st_mode & stat.S_IXOTH:
                return (
                    f"the user {USER} cannot run Ottla, because {path} is private; run "
                    f"'chmod {'-R o+rX' if path == folder else 'o+x'} {path}', or install Ottla in "
                    "/opt with umask 022"
                )
    return None


def is_empty(folder: Path, but: Sequence[Path] = ()) -> bool:
    return all(entry.name == "lost+found" or entry in but for entry in folder.iterdir())


def _broker_id_of_subfolder(folder: Path, folders: Sequence[Path]) -> int | None:
    """Return the broker id of a folder node.ID inside one of `folders`, or None for any other."""
    match = _BROKER_FOLDER_PATTERN.fullmatch(folder.name)
    return int(match[1]) if match and folder.parent in folders else None


def _is_in_use(address: Address) -> bool:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    try:
        socket.create_server(address, family=family).close()
    except OverflowError:  # the server's own check reports a port that is too high
        return False
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def _is_owned_by_service(folder: Path) -> bool:
    try:
        return folder.owner() == USER
    except KeyError:
        return False
