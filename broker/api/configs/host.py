"""Collects the facts about this node's host that `ottla doctor` checks.

DescribeConfigs returns them as a pseudo-setting. A folder is *volatile* if it is on a file system
that may lose its contents, such as tmpfs or a container's overlay.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import Final

from broker.tls.peers import RevocationListMonitor
from controller.settings import ControllerSettings
from ottla.core.health.host import HostReport, Revocations
from ottla.core.system.operating_system import PLATFORM, mount_identity

_DISK_TIMEOUT_SECONDS: Final = 2.0
_VOLATILE_FILE_SYSTEMS: Final = ("tmpfs", "ramfs", "overlay", "fuse.fuse-overlayfs")


async def host_report(
    folders: tuple[str, ...],
    settings: ControllerSettings,
    min_isr_if_unset: int,
    revocations: RevocationListMonitor | None,
) -> HostReport | None:
    """Return the report about this node's host, or None if a disk does not respond."""
    done, _ = await asyncio.wait(
        [asyncio.wrap_future(_find_volatile_folders(folders))], timeout=_DISK_TIMEOUT_SECONDS
    )
    if not done:
        return None
    return HostReport(
        platform=PLATFORM,
        volatile_directories=done.pop().result(),
        initializes="--initialize" in sys.argv,
        min_insync_replicas=settings.min_insync_replicas or min_isr_if_unset,
        unclean_election=settings.unclean_leader_election,
        revocations=None if revocations is None else _summary(revocations),
    )


def _summary(revocations: RevocationListMonitor) -> Revocations:
    lists = revocations.list.current()
    date, _ = max(lists.newest_list_versions.values())
    return Revocations(timestamp_ms=int(date.timestamp() * 1000), certificates=len(lists.revoked))


@cache
def _find_volatile_folders(folders: tuple[str, ...]) -> Future[tuple[str, ...]]:
    """Find the folders on volatile file systems, in a thread.

    The future is cached, so that a disk that hangs occupies only one thread.
    """
    thread = ThreadPoolExecutor(1, "host")
    volatile_folders = thread.submit(lambda: tuple(filter(_is_on_volatile_file_system, folders)))
    thread.shutdown(wait=False)
    return volatile_folders


def _is_on_volatile_file_system(folder: str) -> bool:
    with contextlib.suppress(OSError):  # the node reports a failed directory as a problem
        identity = mount_identity(folder) or ""
        return any(f":{kind}:" in identity for kind in _VOLATILE_FILE_SYSTEMS)
    return False
