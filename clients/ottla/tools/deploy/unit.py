"""Generates the text of a node's systemd unit for `ottla deploy`. This module does no I/O.

The unit is generated on the administrator's computer, which does not know where Ottla is installed
on the target machine. `ottla deploy install` therefore adds the path of the program in a drop-in
file.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from ottla.tools.deploy.plan import CONFIG_FOLDER, Settings, data_folders, written_folders

UNIT: Final = "ottla.service"
USER: Final = "ottla"
"""The system user that runs the service."""
BROKERS_MEMORY_PERCENT: Final = 90
"""If a machine runs several brokers, they divide this percentage of its memory among them. Without
a limit, each broker would count on all of the memory.
"""
_PATHS_HIDDEN_FROM_SERVICE: Final = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")
_READ_ONLY_PATHS: Final = ("/usr", "/etc")
_HEADER: Final = "# Written by 'ottla deploy'. Put changes into a drop-in: systemctl edit ottla"


def unit_text(settings: Settings, brokers: int = 1) -> str:
    """Return the systemd unit of a node.

    systemd starts the node once its data folders are mounted. It does not wait for the archive (the
    backup storage), because the node can serve clients without it.
    """
    writable = "".join(
        f"BindPaths=-{_quoted(folder)}\n"
        for folder in written_folders(settings)
        if any(map(folder.is_relative_to, (*_PATHS_HIDDEN_FROM_SERVICE, *_READ_ONLY_PATHS)))
    )
    options = "".join(f" {option}" for option in server_options(brokers))
    memory = f"MemoryMax={BROKERS_MEMORY_PERCENT}%\n" if brokers > 1 else ""
    return f"""\
{_HEADER}
[Unit]
Description=Ottla node {settings["node.id"]}
Wants=network-online.target
After=network-online.target remote-fs.target time-sync.target
RequiresMountsFor={" ".join(map(_quoted, data_folders(settings, brokers)))}
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=/usr/bin/env ottla-server --config {CONFIG_FOLDER}/node.toml{options}
ExecReload=/bin/sh -c "kill -HUP $MAINPID"
Environment=OTTLA_SETTINGS_SHARED=true
EnvironmentFile={CONFIG_FOLDER}/environment
SyslogIdentifier=ottla
User={USER}
LogsDirectory=ottla
LogsDirectoryMode=0700
Restart=always
RestartSec=2
# Wrong settings
RestartPreventExitStatus=2
KillMode=mixed
# The node replaces a child process that the kernel has ended.
OOMPolicy=continue
{memory}
CapabilityBoundingSet=
NoNewPrivileges=yes
PrivateDevices=yes
PrivateTmp=yes
ProtectControlGroups=yes
ProtectHome=tmpfs
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectSystem=full
RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
RestrictNamespaces=yes
{writable}
[Install]
WantedBy=multi-user.target
"""


def drop_in_text(command: Sequence[str], program_folders: Iterable[Path], brokers: int = 1) -> str:
    """Return the drop-in that names the server's command.

    The unit hides home folders from the service. If Ottla is installed in one, the drop-in
    bind-mounts `program_folders`. The service can then read them even if the home folder is
    private.
    """
    words = [*command, "--config", f"{CONFIG_FOLDER}/node.toml", *server_options(brokers)]
    start = " ".join(map(_quoted, words))
    lines = [_HEADER, "[Service]", "ExecStart=", f"ExecStart={start}"]
    lines += [
        f"BindReadOnlyPaths=-{_quoted(folder)}" for folder in program_folders if is_hidden(folder)
    ]
    return "\n".join(lines) + "\n"


def server_options(brokers: int) -> list[str]:
    """Return the server's options for this many brokers. A single broker needs no supervisor."""
    return ["--brokers", str(brokers)] if brokers > 1 else []


def is_hidden(path: Path) -> bool:
    """Return whether the unit's sandbox hides this path from the service, unless it is
    bind-mounted.
    """
    return any(map(path.is_relative_to, _PATHS_HIDDEN_FROM_SERVICE))


def _quoted(word: str | Path) -> str:
    escaped = str(word).replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"'
