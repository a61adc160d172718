"""Reports the state of a node to its service manager, as sd_notify(3) describes.

    EXTEND_TIMEOUT_USEC   while the node reads its logs, and for the longest possible stop
    READY                 when it serves, or has waited `CONTROLLER_WAIT_SECONDS` for a controller
    STATUS                what it does, or its first problem
    RELOADING, STOPPING   at SIGHUP and SIGTERM

READY must not depend on other machines. An operator may start the nodes one after the other, and
`systemctl start` on the first machine would then wait forever for a quorum.
"""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from typing import Final, TypeAlias

from ottla.core.text.redaction import without_secrets

READY: Final = "READY=1"
STOPPING: Final = "STOPPING=1"
CONTROLLER_WAIT_SECONDS: Final = 5.0
TIMEOUT_EXTENSION_SECONDS: Final = 90.0
START_SECONDS_MAX: Final = 6 * 3600.0
"""After this time, the node stops extending its start timeout, so that systemd ends a start that
hangs.
"""
_EXTENSION_INTERVAL_SECONDS: Final = 10.0
_STATUS_CHARACTERS_MAX: Final = 600

Notify: TypeAlias = Callable[[str], bool]
"""Sends lines without blocking, and returns whether they were sent."""


def service_manager_notifier() -> Notify | None:
    """Return a function that notifies the service manager, or None if no manager listens.

    Removes NOTIFY_SOCKET from the environment, so that child processes send nothing.
    """
    name = os.environ.pop("NOTIFY_SOCKET", "")
    if not name.startswith(("/", "@")):
        return None
    address = f"\0{name[1:]}" if name.startswith("@") else name

    def notify(lines: str) -> bool:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
                manager.sendto(lines.encode(errors="replace"), socket.MSG_DONTWAIT, address)
        except OSError:
            return False
        return True

    return notify


def reloading_message() -> str:
    return f"RELOADING=1\nMONOTONIC_USEC={time.monotonic_ns() // 1000}"


def extend_timeout_message(seconds: float) -> str:
    return f"EXTEND_TIMEOUT_USEC={int(seconds * 1e6)}"


class ServiceManagerReporter:
    """Decides which messages to send to the service manager.

    Times are monotonic seconds. If a message could not be sent, the next `update` sends it again.
    """

    def __init__(self, notify: Notify, now: float) -> None:
        self._notify = notify
        self._began = self._last_progress_at = self._extend_at = now
        self._status = ""
        self._has_started = False
        self._is_reloading = False
        self._is_stopping = False
        self.is_ready = False
        """Whether the manager has received READY since the start or the last reload."""

    def update(self, status: str, now: float, *, serves: bool, waits: bool) -> None:
        """Send the status if it has changed, and READY or a timeout extension if one is due.

        `serves` is true once the node has finished starting. `waits` is true if the node cannot
        continue without a controller.
        """
        if not waits:
            self._last_progress_at = now
        self._has_started |= serves or now - self._last_progress_at >= CONTROLLER_WAIT_SECONDS
        status = " ".join(without_secrets(status).split())[:_STATUS_CHARACTERS_MAX]
        if status != self._status and self._notify(f"STATUS={status}"):
            self._status = status
        if self.is_ready or self._is_reloading or self._is_stopping:
            return
        if self._has_started:
            self.is_ready = self._notify(READY)
        elif self._extend_at <= now < self._began + START_SECONDS_MAX:
            self._notify(extend_timeout_message(TIMEOUT_EXTENSION_SECONDS))
            self._extend_at = now + _EXTENSION_INTERVAL_SECONDS

    def begin_reload(self) -> None:
        if self._has_started and not self._is_stopping:
            self._is_reloading, self.is_ready = True, False
            self._notify(reloading_message())

    def end_reload(self) -> None:
        self._is_reloading = False

    def stop(self, seconds_max: float) -> None:
        self._is_stopping = True
        self._notify(f"{STOPPING}\n{extend_timeout_message(seconds_max)}")
