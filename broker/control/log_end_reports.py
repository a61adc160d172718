"""Reports where logs end, so that the controller can elect a leader (SAFETY.md, rule 2).

If every replica that could lead may have lost data, the controller waits for the log ends of all of
them. It then elects the replica with the longest log (rule 68). A broker sees in its metadata that
the controller waits for its report. After an election that may have lost records, the new leader
reports too, so that the controller can store the resume offset (rule 66).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from broker.control.requests import LogEndPosition
from controller.decisions.bounds import ITEMS_PER_COMMAND_MAX
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import epoch_start_messages
from controller.metadata.rules import finalized_level
from controller.metadata.state import PARTITIONS_PER_RECORD, ClusterState, PartitionMetadata
from controller.partitions.elections import awaited_directories, awaits_log_ends
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level
from storage.process.slicing import Steps, steps_for_each

SUGGESTED_ELECTIONS_MAX = 5
"""The most election commands that one problem report suggests to the operator.

The report suggests the next ones after these have been run.
"""
EPOCHS_PER_LOG_MAX = 32
"""How many of a log's newest leader epochs are reported.

A replica outside `last_known_elr` can win only if these reach back to the end of the best member's
log. A power cut takes only the last seconds of that log.
"""

PartitionId = tuple[Uuid, int]
GetLogPositions = Callable[[Sequence[PartitionId]], Sequence[LogEndPosition]]
"""Returns the positions of those of the given logs that are open, or too damaged to open."""
RETRY_MS = 300


class LogEndReporter:
    """Reports the log ends of one broker.

    `send` sends a report, and raises ProtocolError if that fails.
    """

    def __init__(
        self,
        broker_id: int,
        cache: MetadataCache,
        positions: GetLogPositions,
        send: Callable[[pb.ReportLogEnds], Awaitable[object]],
    ) -> None:
        self._broker_id = broker_id
        self._cache = cache
        self._positions = positions
        self._send = send
        # The partitions whose report is not in the metadata yet.
        self._pending: set[PartitionId] = set()
        self._leaderless: set[PartitionId] = set()
        """The partitions with a replica on this broker that wait, or waited, for log ends."""
        self._wake = asyncio.Event()
        cache.subscribe(self._on_delta)

    def _on_delta(self, delta: MetadataDelta) -> Steps[None]:
        """Note the partitions that wait for this broker's report.

        The generator yields between parts.
        """

        def track(partition: PartitionMetadata) -> None:
            key = (partition.topic_id, partition.index)
            if awaits_log_ends(partition) and self._broker_id in partition.replicas:
                self._leaderless.add(key)
            if self._needs_report(partition):
                self._pending.add(key)

        yield from steps_for_each(delta.partitions, track, PARTITIONS_PER_RECORD)
        if self._pending:
            self._wake.set()

    def problems(self) -> Iterator[Problem]:
        """Report the partitions that wait for missing directories."""
        state = self._cache.state
        names: list[str] = []
        keys: set[PartitionId] = set()
        broker_ids: set[int] = set()
        for key in sorted(self._leaderless):
            partition = state.partition(*key)
            if partition is None or not awaits_log_ends(partition):
                self._leaderless.discard(key)
                continue
            if awaited := awaited_directories(partition):
                broker_ids.update(awaited, partition.replicas_missing_directory)
                keys.add(key)
                names.append(f"{state.topics[key[0]].name}-{key[1]}")
        if names:
            mount = "mount its disk or correct log.dirs"
            elections = []
            # Suggest no unclean election while a disk is not mounted. Its directory is offline, so
            # the election could not use it.
            if not any(_has_missing_mount(state, broker_id) for broker_id in broker_ids):
                elections = _unclean_election_commands(state, keys)
                elections[0] = elections[0].only_if("if the disk is lost for good")
            yield Problem.with_steps(
                ProblemKind.DIRECTORY_MISSING,
                f"{named('partition', sorted(names))} without a leader, because the log directory "
                f"of broker {', '.join(map(str, sorted(broker_ids)))} is empty, replaced or an "
                "older copy",
                manual_step(Action.STOP_NODE, "stop that broker", node_ids=broker_ids),
                manual_step(Action.MOUNT_DISK, mount, node_ids=broker_ids),
                manual_step(Action.START_NODE, "start it", node_ids=broker_ids),
                *elections,
            )

    def _needs_report(self, partition: PartitionMetadata) -> bool:
        """Whether the partition waits for a log end from this incarnation."""
        if partition.awaits_resume_offset and partition.leader_id == self._broker_id:
            return True
        if self._broker_id not in partition.replicas or not awaits_log_ends(partition):
            return False
        registration = self._cache.state.brokers.get(self._broker_id)
        if registration is None:
            return False
        return not any(
            end.broker_id == self._broker_id and end.broker_epoch == registration.broker_epoch
            for end in partition.log_ends
        )

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            await self._report()
            if self._pending:
                # A log is still being recovered, or the controller is failing over.
                await asyncio.sleep(RETRY_MS / 1000)
                self._wake.set()

    async def _report(self) -> None:
        """Send the log ends of the pending partitions, as far as they can be reported yet."""
        state = self._cache.state
        for key in tuple(self._pending):
            partition = state.partition(*key)
            if partition is None or not self._needs_report(partition):
                self._pending.discard(key)
        report = pb.ReportLogEnds()
        has_history = finalized_level(state) >= Level.EPOCH_HISTORIES
        for position in self._positions(sorted(self._pending)):
            partition = state.partition(position.topic_id, position.partition)
            if partition is None:
                continue
            if partition.leader_id is not None and not position.is_leading:
                continue
            newest_epochs = position.epoch_starts[-EPOCHS_PER_LOG_MAX:] if has_history else ()
            report.partitions.add(
                topic_id=position.topic_id,
                index=position.partition,
                last_epoch=position.last_epoch,
                log_end_offset=position.log_end_offset,
                directory_id=position.directory_id if partition.former_directories else b"",
                is_unreadable=position.is_unreadable,
                log_start_offset=position.log_start_offset if has_history else 0,
                epoch_starts=epoch_start_messages(newest_epochs),
                is_leading=position.is_leading and partition.awaits_resume_offset,
            )
            if len(report.partitions) == ITEMS_PER_COMMAND_MAX:
                break  # the next report has the other partitions
        if not report.partitions:
            return
        try:
            await self._send(report)
        except ProtocolError:
            return  # the partitions stay in `_pending` and are reported after a pause


def _has_missing_mount(state: ClusterState, broker_id: int) -> bool:
    broker = state.brokers.get(broker_id)
    return broker is not None and any(mount.is_missing for mount in broker.mounts)


def _unclean_election_commands(state: ClusterState, keys: set[PartitionId]) -> list[Step]:
    """Return the operator's commands for an unclean election of exactly the partitions in `keys`.

    The commands must not cover other leaderless partitions. Those may just be waiting for a stopped
    broker, and an unclean election would lose their records needlessly.
    """
    scopes: list[tuple[str | int, ...]] = []
    covers_all = True
    for topic in state.topics.values():
        leaderless = [
            partition.index for partition in topic.partitions if partition.leader_id is None
        ]
        lost = [index for index in leaderless if (topic.topic_id, index) in keys]
        if lost != leaderless:
            covers_all = False
            scopes += [("--topic", topic.name, "--partition", index) for index in lost]
        elif lost:
            scopes.append(("--topic", topic.name))
    return [
        command_step(
            "{} accepts the loss", "leader", "elect", "--unclean", *scope, loses_records=True
        )
        for scope in ([()] if covers_all else scopes[:SUGGESTED_ELECTIONS_MAX])
    ]
