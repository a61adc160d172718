"""Measures the logs and disks of this broker when the controller's mover asks for them.

The *mover* is the part of the active controller that plans moves of replicas. It uses the sizes of
logs and the free space of disks to choose their destinations.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from controller.generated import control_pb2 as pb
from ottla.core.identifiers import Uuid
from storage.process.slicing import run_one_step_per_loop_turn, steps_for_each
from storage.vfs import UNLIMITED_FREE_BYTES
lazy from broker.control.metadata_cache import MetadataCache
lazy from storage.directories.directory import LogDirectory
lazy from storage.log.log import Log
lazy from storage.manager.manager import LogManager

LOGS_PER_STEP: Final = 250


async def measure_disks(
    node_id: int,
    logs: LogManager,
    cache: MetadataCache,
    needed: Mapping[tuple[Uuid, int], pb.NeededReplicas],
) -> pb.DiskReport:
    """Return a report of the logs' sizes and the disks' free space.

    Logs are measured before disks. Bytes that are appended between the two measurements are then
    included in the disk's used space, although the log's size lacks them. The free space is never
    overstated.
    """
    report = pb.DiskReport()

    def measure(log: Log) -> None:
        partition = cache.state.partition(log.topic_id, log.partition)
        if partition is not None and log.health.usable:
            report.logs.add(
                topic_id=log.topic_id,
                index=log.partition,
                size_bytes=log.size_bytes,
                is_in_sync=node_id in partition.isr,
                is_damaged=bool(log.damage.ranges),
                needed=needed.get((log.topic_id, log.partition)),
                directory_number=logs.directories.index(log.directory),
            )

    await run_one_step_per_loop_turn(steps_for_each([*logs.logs()], measure, LOGS_PER_STEP))
    file_systems: list[str] = []
    for directory in logs.directories:
        report.disks.append(await _measure_directory(logs, directory, file_systems))
    return report


async def _measure_directory(
    logs: LogManager, directory: LogDirectory, file_systems: list[str]
) -> pb.DiskSpace:
    """Return the space and health of one log directory.

    `file_systems` names the file system of each earlier directory. This call appends the name for
    `directory`.
    """
    space = pb.DiskSpace(
        directory_id=directory.directory_id, reserve_bytes=directory.free_space.reserve
    )
    name = directory.path
    if directory.offline:
        space.health = pb.DIRECTORY_HEALTH_FAILED
    elif directory.is_hanging or directory.is_stuck:
        space.health = pb.DIRECTORY_HEALTH_HANGING
    else:
        try:
            name = await asyncio.to_thread(logs.vfs.mount_identity, directory.path)
            space.total_bytes, space.free_bytes = await _disk_space(logs, directory)
        except OSError:
            space.health = pb.DIRECTORY_HEALTH_HANGING  # only the log manager declares a failure
        if directory.free_space.full:
            space.health = pb.DIRECTORY_HEALTH_FULL
    file_systems.append(name)
    space.file_system = file_systems.index(name)
    return space


async def _disk_space(logs: LogManager, directory: LogDirectory) -> tuple[int, int]:
    """Return the total and the free bytes. A disk of unknown size has space for every move."""
    total_bytes, free_bytes = await asyncio.to_thread(logs.disk_space, directory)
    return (0, UNLIMITED_FREE_BYTES) if total_bytes < 0 else (total_bytes, free_bytes)
