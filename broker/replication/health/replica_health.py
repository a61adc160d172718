"""Handles failed replicas, and reports full or offline log directories."""

from __future__ import annotations

import asyncio
import errno
import os
import resource
from collections.abc import Callable, Iterable, Iterator, Mapping

from broker.control.requests import ReplicaState
from broker.replication.follower.follower_stream import FollowerStreams
from broker.replication.health.full_disk import space_problems
from broker.replication.logs.log_state import UnusableLogState
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs
from broker.replication.partition import Partition
from broker.replication.state.partition_machine import Role
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.remedies import LIMIT_CONNECTIONS_STEP, raise_file_limit_step, restart_step
from ottla.core.health.steps import Action, Step, manual_step
lazy from controller.metadata.state import ClusterState
lazy from storage.directories.directory import LogDirectory
lazy from storage.manager.manager import LogManager


class ReplicaHealth:
    """Reacts to storage failures, and lists the affected replicas for the controller.

    - If a log is unusable, its replica goes offline.
    - If a log directory fails, all its replicas go offline. If no directory is left, `all_failed`
      is called to stop the node.
    - If a disk is full or hangs, the follower replicas on that disk notify their leaders that they
      cannot append. Reads continue.

    The event `changed` is set when the result of `states` may have changed.
    """

    def __init__(
        self,
        logs: LogManager,
        replica_logs: ReplicaLogs,
        partitions: Mapping[PartitionKey, Partition],
        streams: FollowerStreams,
        changed: asyncio.Event,
        all_failed: Callable[[], None],
    ) -> None:
        self._directories = logs.directories
        self._replica_logs = replica_logs
        self._partitions = partitions
        self._streams = streams
        self._changed = changed
        self._all_failed = all_failed
        self._full: frozenset[str] = frozenset()

    def states(self) -> dict[PartitionKey, ReplicaState]:
        """Return the replicas that cannot serve, and why."""
        states = dict(self._replica_logs.failed)
        if any(directory.offline or directory.is_full_or_stuck for directory in self._directories):
            for key, partition in self._partitions.items():
                if key in states or partition.log is None:
                    continue
                if partition.log.directory.offline:
                    states[key] = ReplicaState.OFFLINE
                elif partition.full:
                    states[key] = ReplicaState.FULL
        return states

    def log_failed(self, partition: Partition) -> None:
        """Handle a storage error of `partition`, and check for failed or full log directories.

        If the log is unusable although its log directory works, stop replicating the partition. The
        replica is reported to the controller as damaged if its log is damaged, else as offline.
        """
        log = partition.log
        if log is None:
            return
        if log.directory.appendable and not log.health.usable:
            key = (partition.topic_id, partition.index)
            self._replica_logs.note_unusable(key, is_damaged=log.health.damaged)
            self._streams.unfollow(key)
            self._changed.set()
        self._check_directories()

    def log_diverged(self, partition: Partition, state: UnusableLogState) -> None:
        """Take a replica offline because its log is damaged, or cannot be continued from the
        leader's.

        The replica is reported to the controller as damaged. `state` determines whether its log
        is then kept, or set aside and copied again.
        """
        key = (partition.topic_id, partition.index)
        partition.go_offline()
        self._streams.unfollow(key)
        self._replica_logs.note_damaged(key, state)
        self._changed.set()

    def check_replicas(self, partitions: Iterable[Partition] | None = None) -> None:
        """React to log directories that have failed or filled up. Then check each replica in
        `partitions` (default: all), and take it offline if its log is damaged."""
        self._check_directories()
        for partition in [*self._partitions.values()] if partitions is None else partitions:
            log = partition.log
            if (
                log is not None
                and log.health.damaged
                and partition.machine.role is not Role.OFFLINE
            ):
                partition.go_offline()
                self.log_failed(partition)

    def _check_directories(self) -> None:
        for directory in self._directories:
            if directory.offline:
                self._take_offline(directory)
        # A broker whose disks are all unmounted keeps running, so that it can report them.
        mounted = [directory for directory in self._directories if not directory.is_unmounted]
        if mounted and all(directory.offline for directory in mounted):
            self._all_failed()
        full = frozenset(d.path for d in self._directories if d.is_full_or_stuck)
        if full != self._full:
            has_become_full = not full <= self._full
            self._full = full
            self._changed.set()
            if has_become_full:
                self._streams.pause_full_partitions()

    def _take_offline(self, directory: LogDirectory) -> None:
        for key, partition in self._partitions.items():
            log = partition.log
            if (
                log is not None
                and log.directory is directory
                and partition.machine.role is not Role.OFFLINE
            ):
                partition.go_offline()
                self._streams.unfollow(key)
                self._changed.set()


def disk_problems(
    logs: LogManager,
    without_descriptors: Mapping[PartitionKey, str],
    state: ClusterState,
    broker_id: int,
) -> Iterator[Problem]:
    """Report offline, full or low log directories, and logs that could not be opened because the
    process ran out of file descriptors. `without_descriptors` has the error text of each such log.
    """
    for directory in logs.directories:
        if directory.is_unmounted:
            continue  # missing_mounts.py reports it
        if directory.offline:
            yield Problem.with_steps(
                ProblemKind.LOG_DIRECTORY_OFFLINE,
                f"log directory {directory.path} is offline: {directory.failure}",
                *_offline_directory_remedy(directory, broker_id),
            )
        else:
            yield from space_problems(logs, directory, state, broker_id)
    if without_descriptors:
        yield Problem.with_steps(
            ProblemKind.OUT_OF_DESCRIPTORS,
            f"{len(without_descriptors)} of this broker's logs cannot be opened, such as "
            f"{next(iter(without_descriptors.values()))}",
            raise_file_limit_step(os.getpid(), resource.getrlimit(resource.RLIMIT_NOFILE)[0]),
            manual_step(Action.WAIT, "the logs open without a restart"),
            LIMIT_CONNECTIONS_STEP.only_if("if that is impossible"),
        )


def _offline_directory_remedy(directory: LogDirectory, broker_id: int) -> list[Step]:
    """Return the remedy for an offline log directory. A permission error needs no new disk."""
    path = directory.failed_path or directory.path
    if directory.failure_errno in (errno.EACCES, errno.EPERM):
        text = f"let the broker read and write {path} and its folder (see 'ls -l' and 'lsattr')"
    elif directory.failure_errno == errno.EROFS:
        text = "find with 'dmesg' why its file system is read-only, and mount it for writing"
    else:
        text = "find the fault of its disk with 'dmesg', and repair the disk"
    repair = manual_step(Action.REPAIR_DISK, text, node_ids=[broker_id], path=path)
    if directory.failure_errno in (errno.EACCES, errno.EPERM):
        return [repair, restart_step(broker_id)]
    text = "replace the disk, which loses the records that no other replica has"
    exchange = manual_step(
        Action.EMPTY_FOLDER, text, node_ids=[broker_id], path=directory.path, loses_records=True
    )
    restart = restart_step(broker_id)
    return [repair, restart, exchange.only_if("if it is beyond repair"), restart]
