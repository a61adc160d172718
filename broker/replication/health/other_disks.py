"""Advises which replicas to move from a low or full disk to the broker's other disks.

This module moves nothing itself. It returns steps that run `ottla reassign disks`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from broker.replication.health.deletions import DiskSpace, space_freed_by_removing
from broker.replication.health.disk_headroom import headroom_of
from ottla.core.health.remedies import PARTITIONS_MAX
from ottla.core.health.steps import Step, command_step
from ottla.core.text.units import bytes_text
from storage.manifest.trust import LogTrust
lazy from controller.metadata.state import ClusterState
lazy from storage.directories.directory import LogDirectory
lazy from storage.directories.headroom import Headroom
lazy from storage.log.log import Log
lazy from storage.manager.manager import LogManager

COMMANDS_MAX: Final = 8
"""The most commands in a remedy. Further moves are listed once these have been requested."""
_UNLIMITED_INODES: Final = 1 << 62


class DiskMovePlanner:
    """Plans moves from the log directory `source` to the broker's other disks."""

    def __init__(
        self, logs: LogManager, source: LogDirectory, state: ClusterState, broker_id: int
    ) -> None:
        self._logs = logs
        self._broker_id = broker_id
        self._targets = {
            directory: headroom_of(logs, directory, state, broker_id)
            for directory in logs.directories
            if directory.mount_point != source.mount_point
            and not (directory.offline or directory.is_full_or_stuck or directory.is_cordoned)
        }

    def leaving_space(self, replicas: Sequence[Log]) -> DiskSpace:
        """Return the space that the requested moves of these replicas will free."""
        return space_freed_by_removing(filter(self.is_leaving, replicas))

    def is_leaving(self, log: Log) -> bool:
        """Return whether the log is moving to another disk that can receive it."""
        move = self._logs.moving.pending.get((log.topic_id, log.partition))
        return move is not None and move.target in self._targets

    def steps(
        self, replicas: Sequence[Log], lacking: DiskSpace, *, may_leave_low: bool
    ) -> list[Step]:
        """Return steps that free `lacking`, or [] if no moves can.

        No target becomes low, or the next advice would move the replicas back. `may_leave_low`
        allows that if nothing else is enough, since a low disk is better than a full one.
        """
        if lacking == DiskSpace():
            return []
        movable = [
            log
            for log in replicas
            if self._logs.moving.pending.get((log.topic_id, log.partition)) is None
            and log.health.usable
            and not log.damage.ranges
            and log.facts.trust is LogTrust.SOUND
        ]
        plan = self._plan(movable, lacking, may_leave_low=False)
        if not plan and may_leave_low:
            plan = self._plan(movable, lacking, may_leave_low=True)
        return [
            self._step(path, topic, logs[:PARTITIONS_MAX])
            for (path, topic), logs in [*plan.items()][:COMMANDS_MAX]
        ]

    def _plan(
        self, movable: Sequence[Log], lacking: DiskSpace, *, may_leave_low: bool
    ) -> dict[tuple[str, str], list[Log]]:
        """Return the logs to move by target path and topic, or {} if those that fit free too
        little. The largest log goes first, to the disk with the most space.
        """
        # The space is counted by mount point, because several directories can share a disk.
        space = {
            directory.mount_point: _space_for_moves(headroom, may_leave_low)
            for directory, headroom in self._targets.items()
        }
        paths = {directory.mount_point: directory.path for directory in self._targets}
        plan: dict[tuple[str, str], list[Log]] = {}
        by_inodes = bool(lacking.inodes)
        for log in sorted(
            movable,
            key=lambda log: (len(log.segment_list) * by_inodes, log.size_bytes),
            reverse=True,
        ):
            needed = space_freed_by_removing([log])
            if fitting := [disk for disk in space if space[disk].covers(needed)]:
                disk = max(fitting, key=lambda disk: space[disk].size_bytes)
                space[disk] -= needed
                plan.setdefault((paths[disk], log.topic), []).append(log)
                if (lacking := lacking - needed) == DiskSpace():
                    return plan
        return {}

    def _step(self, path: str, topic: str, logs: Sequence[Log]) -> Step:
        size = bytes_text(sum(log.size_bytes for log in logs))
        indexes = sorted(log.partition for log in logs)
        options = [word for index in indexes for word in ("--partition", str(index))]
        return command_step(
            f"move {size} to another disk of the broker with {{}}",
            *("reassign", "disks", self._broker_id, "--to", path, "--topic", topic),
            *options,
        )


def _space_for_moves(headroom: Headroom, may_leave_low: bool) -> DiskSpace:
    """Return how much a directory can receive before it becomes low, or nearly full."""
    inodes = headroom.capacity.inodes
    free_inodes = _UNLIMITED_INODES if inodes is None else inodes.free
    # A quarter of the warning's limit stays free in any case.
    divisor = 4 if may_leave_low else 1
    kept = DiskSpace(headroom.low_bytes // divisor, headroom.low_inodes // divisor)
    return DiskSpace(max(headroom.left_bytes, 0), free_inodes) - kept
