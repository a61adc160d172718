"""Implements `ottla deploy install` and `uninstall` on one machine of a cluster. The input is the
*machine's folder*, which the administrator has generated and copied here (see machine_folder.py).
It is installed as a systemd service, which may run several brokers. These files are written:

    /etc/ottla/            the folder's files; root writes them, and the service reads them
    /etc/ottla/started     a checksum of all that the node reads only when it starts
    /etc/ottla/folders     the data folders that were prepared for the node, one a line
    /etc/systemd/system/   ottla.service, and ottla.service.d/10-program.conf

Each step can be repeated, so a second run completes one that was interrupted. No step deletes data.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import time
import tomllib
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final

from ottla import __version__
from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.file_groups import finish_replacement, replace_together
from ottla.core.system.operating_system import IS_POSIX, lock_file
from ottla.core.system.private_files import IGNORE_FILE, ignore_in_git, replace_file
from ottla.tools.deploy import preflight, service
from ottla.tools.deploy.checks import Check
from ottla.tools.deploy.machine_folder import (
    ENVIRONMENT,
    FILES,
    MANIFEST,
    NODE_SETTINGS,
    PASSWORD,
    MachineFolder,
    Manifest,
    checksum,
    to_json,
)
from ottla.tools.deploy.plan import (
    CONFIG_FOLDER,
    CONTROLLER_ADDRESSES,
    DATA_FOLDER,
    archive_folder,
    data_folders,
    log_folders,
)
from ottla.tools.deploy.unit import UNIT, USER, drop_in_text, is_hidden
from ottla.tools.local.plan import ADMINISTRATOR

if IS_POSIX:
    import grp
    import pwd

USER_ID: Final = 60920
"""The service's uid. It is equal on all machines, because they may share an archive by NFS. Neither
useradd nor systemd assigns this number.
"""
_UNIT_FILE: Final = Path("/etc/systemd/system", UNIT)
_DROP_IN: Final = Path(f"{_UNIT_FILE}.d", "10-program.conf")
_STARTED: Final = CONFIG_FOLDER / "started"
"""The file with a checksum of everything that the running node read at its start."""
_FOLDERS: Final = CONFIG_FOLDER / "folders"
"""The file that lists the data folders that were prepared for the node."""
_KEY_AND_CERTIFICATE: Final = ("node.key", "node.pem")
_LOCK_FILE: Final = Path("/run/ottla-deploy.lock")
_START_SECONDS: Final = 60.0
"""How long the brokers may take to open their ports, unless the caller waits longer."""
_RELOAD_SECONDS: Final = 5.0
"""How long a running node needs to use new certificates or a new revocation list."""

Report = Callable[[str], None]


def install(
    folder: MachineFolder, ignored: Collection[Check], wait_seconds: float, report: Report
) -> None:
    """Install a machine's folder, and start or restart its node if necessary.

    Raises OttlaError if a check refuses the folder, or if a broker does not become ready.
    """
    with _locked():
        installed = _installed_manifest()
        _run_preflight_checks(folder, installed, ignored)
        brokers, cores = folder.manifest.brokers, os.cpu_count() or 1
        if brokers > cores:
            report(f"warning: {brokers} brokers need a core each, and this machine has {cores}.")
        drop_in = drop_in_text(preflight.SERVER_COMMAND, preflight.program_folders(), brokers)
        start_checksum = _startup_inputs_checksum(folder, drop_in)
        # `invocation` is systemd's id of the service's current run, or None if it does not run.
        is_running = service.invocation() is not None
        keeps_running = is_running and _STARTED.exists() and _STARTED.read_bytes() == start_checksum
        if is_running and not keeps_running and Check.OK_TO_STOP not in ignored:
            _wait_until_ok_to_stop(folder, installed, wait_seconds, report)
        user = _service_user()
        if (archive := archive_folder(folder.settings)) is not None:
            _prepare_archive(archive, user, is_required=Check.ARCHIVE not in ignored)
        if not keeps_running:
            _STARTED.unlink(missing_ok=True)
        _write_files(folder, installed, drop_in, user)
        _prepare_data_folders(folder, user)
        service.run("systemctl", "daemon-reload")
        service.run("systemctl", "enable", UNIT)
        if keeps_running:
            report("Installed. The node needs no restart.")
            if installed != folder.manifest:
                time.sleep(_RELOAD_SECONDS)  # the doctor would still find the old files in use
        else:
            report(f"Installed. {'Restarting' if is_running else 'Starting'} {UNIT}.")
            service.restart()
            replace_file(_STARTED, start_checksum)
        _verify_installation(folder, drop_in, max(wait_seconds, _START_SECONDS), report)
    _wait_until_ready(folder, wait_seconds, report)


def uninstall(*, execute: bool) -> Manifest | None:
    """Stop the node, and delete what `install` has written to /etc.

    Returns the installed manifest, or None if nothing is installed. Changes nothing without
    `execute`.
    """
    with _locked():
        installed = _installed_manifest()
        if installed is None or not execute:
            return installed
        if _UNIT_FILE.exists():
            service.run("systemctl", "disable", "--now", UNIT)
        finish_replacement([CONFIG_FOLDER / name for name in _KEY_AND_CERTIFICATE])
        copied = _install_paths([*installed.checksums, MANIFEST]).values()
        for file in (_DROP_IN, _STARTED, _FOLDERS, *copied):
            file.unlink(missing_ok=True)
        service.run("systemctl", "daemon-reload")
        for folder in (_DROP_IN.parent, CONFIG_FOLDER / FILES, CONFIG_FOLDER):
            if folder.exists() and preflight.is_empty(folder, but=[folder / IGNORE_FILE]):
                (folder / IGNORE_FILE).unlink(missing_ok=True)
                folder.rmdir()
        return installed


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    if not Path("/run/systemd/system").is_dir():
        raise ConfigError("this machine does not run systemd, which this command needs")
    if os.geteuid() != 0:
        raise ConfigError("only root can change a service; run this command with sudo")
    with open(os.open(_LOCK_FILE, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as lock:
        try:
            lock_file(lock.fileno())
        except BlockingIOError:
            raise OttlaError("another 'ottla deploy' runs on this machine; wait for it") from None
        yield


def _installed_manifest() -> Manifest | None:
    return Manifest.read(CONFIG_FOLDER) if (CONFIG_FOLDER / MANIFEST).exists() else None


def _install_paths(names: Collection[str]) -> dict[str, Path]:
    """Return the path at which each file of a machine's folder is installed."""
    installed_names = (name for name in names if name != PASSWORD)
    return {name: _UNIT_FILE if name == UNIT else CONFIG_FOLDER / name for name in installed_names}


def _run_preflight_checks(
    folder: MachineFolder, installed: Manifest | None, ignored: Collection[Check]
) -> None:
    new, settings = folder.manifest, folder.settings
    data_paths = data_folders(settings, new.brokers)
    if installed and (installed.cluster_id, installed.node_id) != (
        new.cluster_id,
        new.node_id,
    ):
        raise ConfigError(
            f"this machine is node {installed.node_id} ({installed.host}) of cluster "
            f"{installed.cluster_id}, and the folder is for node {new.node_id} ({new.host}) of "
            f"cluster {new.cluster_id}; install its own folder, or first run 'ottla deploy "
            "uninstall'"
        )
    archive = archive_folder(settings)
    installed_broker_count = installed.brokers if installed else 1
    faults: dict[Check, Callable[[], str | None]] = {
        Check.HOST: lambda: preflight.host_fault(new.host),
        Check.AGE: lambda: preflight.age_fault(new, installed),
        Check.DISK: lambda: preflight.disk_fault(_prepared_data_folders(), data_paths),
        Check.EDITS: lambda: _locally_edited_file_fault(new, installed),
        Check.ARCHIVE: lambda: (
            None if archive is None else preflight.archive_fault(archive, data_paths)
        ),
        Check.MEMORY: lambda: preflight.too_little_memory_error(
            settings, new.brokers, _memory_bytes()
        ),
        Check.PORTS: lambda: preflight.ports_in_use_error(
            settings, installed_broker_count, new.brokers
        ),
    }
    for check, find in faults.items():
        if check not in ignored and (fault := find()):
            raise ConfigError(check.refusal(fault))
    if fault := (
        preflight.server_not_installed_error()
        or preflight.certificate_fault(new, int(time.time() * 1000))
        or preflight.data_fault(data_paths, new)
        or preflight.dropped_broker_replicas_error(log_folders(settings), new)
        or preflight.program_fault(preflight.program_folders())
    ):
        raise ConfigError(fault)
    if fault := folder.why_refused():
        raise ConfigError(f"{fault}. Correct the cluster's folder, and run 'ottla deploy update'")


def _memory_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def _prepared_data_folders() -> list[Path]:
    return [*map(Path, _FOLDERS.read_text("utf-8").splitlines())] if _FOLDERS.exists() else []


def _locally_edited_file_fault(new: Manifest, installed: Manifest | None) -> str | None:
    """Return an error message if an installed file was edited on this machine, or else None."""
    for name, file in _install_paths(new.checksums).items():
        unedited_checksums = (
            new.checksums[name],
            installed.checksums.get(name) if installed else None,
        )
        if file.exists() and checksum(file.read_bytes()) not in unedited_checksums:
            return (
                f"{file} was edited on this machine, and would be overwritten; make the change in "
                "the cluster's folder, or with 'systemctl edit ottla'"
            )
    return None


def _startup_inputs_checksum(folder: MachineFolder, drop_in: str) -> bytes:
    """Return a checksum of all that a node reads only when it starts.

    If the checksum is unchanged, an installation needs no restart. The checksum omits the
    certificates, which a node reloads while it runs.
    """
    settings = [item for item in folder.settings.items() if item[0] not in CONTROLLER_ADDRESSES]
    files = [
        (name, value)
        for name, value in folder.manifest.checksums.items()
        if name in (UNIT, ENVIRONMENT) or name.startswith(f"{FILES}/")
    ]
    return checksum(repr((__version__, drop_in, sorted(settings), sorted(files))).encode()).encode()


def _service_user() -> pwd.struct_passwd:
    """Return the service's user. A missing user is created, with `USER_ID` if that is unused."""
    with contextlib.suppress(KeyError):
        return pwd.getpwnam(USER)
    uid_options, group_option = [f"--uid={USER_ID}"], "--user-group"
    with contextlib.suppress(KeyError):
        pwd.getpwuid(USER_ID)
        uid_options = []
    with contextlib.suppress(KeyError):
        group_option = f"--gid={grp.getgrnam(USER).gr_gid}"
    home = (f"--home-dir={DATA_FOLDER}", "--no-create-home")
    service.run(
        "useradd", "--system", *uid_options, group_option, *home, "--shell=/usr/sbin/nologin", USER
    )
    return pwd.getpwnam(USER)


def _prepare_archive(archive: Path, user: pwd.struct_passwd, *, is_required: bool) -> None:
    with contextlib.suppress(OSError):  # an NFS server may deny this to root
        if archive.stat().st_uid == 0 and preflight.is_empty(archive):
            os.chown(archive, user.pw_uid, user.pw_gid)
    if is_required and not _can_write(user, archive):
        reason = (
            f"the user {USER} (uid {user.pw_uid}) cannot write to the archive {archive}; make it "
            "the owner, with the same uid on every machine"
        )
        raise ConfigError(Check.ARCHIVE.refusal(reason))


def _can_write(user: pwd.struct_passwd, folder: Path) -> bool:
    """Return whether the service's user can write to a folder.

    systemd hides folders such as /home from the service, and bind-mounts only the folders that the
    unit lists. For such a folder, the permissions of its parents do not matter, so the test starts
    inside the folder.
    """
    start, path = (folder, ".") if is_hidden(folder) else (Path("/"), f"{folder}/.")
    groups = os.getgrouplist(USER, user.pw_gid)
    test = ["/bin/sh", "-c", 'test -w "$0"', path]
    return not subprocess.call(
        test, cwd=start, user=user.pw_uid, group=user.pw_gid, extra_groups=groups
    )


def _write_files(
    folder: MachineFolder, installed: Manifest | None, drop_in: str, user: pwd.struct_passwd
) -> None:
    _make_folder(CONFIG_FOLDER)
    os.chown(CONFIG_FOLDER, 0, user.pw_gid)
    CONFIG_FOLDER.chmod(0o750)
    ignore_in_git(CONFIG_FOLDER)  # etckeeper commits /etc
    # A node cannot start with a new key and the old certificate. The loop sets owners and modes.
    replace_together({CONFIG_FOLDER / name: folder.files[name] for name in _KEY_AND_CERTIFICATE})
    for name, file in _install_paths(folder.files).items():
        _make_folder(file.parent)
        mode, group_id = (0o644, 0) if name == UNIT else (0o640, user.pw_gid)
        replace_file(file, folder.files[name], mode, group_id=group_id)
    if installed is not None:
        for file in _install_paths(installed.checksums.keys() - folder.files.keys()).values():
            file.unlink(missing_ok=True)
    _make_folder(_DROP_IN.parent)
    replace_file(_DROP_IN, drop_in.encode(), 0o644)
    replace_file(CONFIG_FOLDER / MANIFEST, to_json(folder.manifest))


def _prepare_data_folders(folder: MachineFolder, user: pwd.struct_passwd) -> None:
    """Create the data folders, and format the metadata folder of a new controller.

    Formatting stores the administrator's password only as salted keys. Formatting a replaced disk
    cannot create a second cluster: with auto-join, the controllers create a cluster only if all of
    them are empty.
    """
    data = data_folders(folder.settings, folder.manifest.brokers)
    for directory in data:
        _make_folder(directory)
    metadata = Path(folder.settings["metadata.log.dir"])
    if PASSWORD in folder.files and not (metadata / "voter.mark").exists():
        os.chown(metadata, user.pw_uid, user.pw_gid)
        service.run(
            *preflight.SERVER_COMMAND,
            f"--config={CONFIG_FOLDER / NODE_SETTINGS}",
            "--format",
            f"--add-user={ADMINISTRATOR}",
            "--password-file=/dev/stdin",
            stdin=folder.files[PASSWORD],
        )
    for directory in data:
        owned = filter(Path.exists, (directory, directory / "voter.mark"))
        if any(path.stat().st_uid != user.pw_uid for path in owned):
            service.run("chown", "-R", f"{user.pw_uid}:{user.pw_gid}", str(directory.resolve()))
            directory.chmod(0o700)
    replace_file(_FOLDERS, "".join(f"{directory}\n" for directory in data).encode())


def _make_folder(folder: Path) -> None:
    """Create a folder and its parents so that the service can enter them, whatever the umask is."""
    if not folder.exists():
        _make_folder(folder.parent)
        folder.mkdir()
        folder.chmod(0o755)


def _wait_until_ok_to_stop(
    folder: MachineFolder, installed: Manifest | None, seconds: float, report: Report
) -> None:
    """Wait until all running brokers of this machine may stop. Raises OttlaError on a time-out.

    After an interrupted installation, the installed files can list brokers that have never started.
    Apart from the first broker, only brokers that accept connections are therefore asked.
    """
    running_settings = folder.settings
    with contextlib.suppress(OSError, ValueError):
        running_settings |= tomllib.loads((CONFIG_FOLDER / NODE_SETTINGS).read_text("utf-8"))
    installed_brokers = installed.brokers if installed else 1
    further_broker_numbers = [
        number
        for number in range(1, max(folder.manifest.brokers, installed_brokers))
        if service.accepts_connections(service.health_address(running_settings, number))
    ]
    if reasons := service.wait_for(
        "ok-to-stop", running_settings, seconds, report, [0, *further_broker_numbers]
    ):
        reason = (
            f"nothing was installed, since the node needs a restart and may not stop: {reasons}"
        )
        raise OttlaError(Check.OK_TO_STOP.refusal(reason))


def _verify_installation(
    folder: MachineFolder, drop_in: str, seconds: float, report: Report
) -> None:
    """Raise OttlaError unless the files are in place, the service is enabled and brokers run."""
    written = {file: folder.files[name] for name, file in _install_paths(folder.files).items()}
    for file, data in {**written, _DROP_IN: drop_in.encode()}.items():
        if not file.is_file() or file.read_bytes() != data:
            _STARTED.unlink()  # the next run must restart the node
            raise OttlaError(f"another program has changed {file}; stop it, and install again")
    if not service.is_enabled():
        raise OttlaError(f"{UNIT} would not start at boot; run 'systemctl enable ottla'")
    numbers = range(folder.manifest.brokers)
    if reasons := service.wait_for("live", folder.settings, seconds, report, numbers):
        _STARTED.unlink()
        raise OttlaError(
            f"the service does not run as installed: {reasons}. Check 'journalctl -u ottla', and "
            "whether a drop-in of yours replaces ExecStart ('systemctl cat ottla'). Then install "
            "again"
        )


def _wait_until_ready(folder: MachineFolder, seconds: float, report: Report) -> None:
    node, settings = f"Node {folder.manifest.node_id}", folder.settings
    brokers = folder.manifest.brokers
    # `wait_for` returns why a health route fails, or an empty text on success.
    is_serving = not service.wait_for("serving", settings, 0, report)
    if not is_serving and (absent := service.absent_controllers(settings)):
        report(
            f"{node} runs, and waits for {', '.join(map(str, absent))}. Install the other "
            "machines. If they run already, check the firewall."
        )
    elif not (reasons := service.wait_for("ready", settings, seconds, report, range(brokers))):
        report(f"{node} is ready{f', with {brokers} brokers' if brokers > 1 else ''}.")
    elif seconds:
        raise OttlaError(
            f"the node runs, but is not ready yet: {reasons}. Run this command again to wait "
            "longer; 'journalctl -u ottla' shows the log"
        )
