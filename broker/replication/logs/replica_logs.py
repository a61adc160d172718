"""Opens the logs of this broker's replicas, and handles logs that are damaged or fail to open.

A log that may have lost records is not deleted. It is *set aside*: its folder is renamed, and the
replica copies the leader's log. To *seed* a replica is to build its folder from the archive (object
storage) during a restore from a backup.

`UnusableLogState` (log_state.py) records the next step for a damaged or restored log. For example,
a SUSPECT log opens but may lack records, and a GIVEN_UP log is replaced after an unclean election.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Final, Protocol, TypeAlias

from broker.control.requests import ReplicaState
from broker.replication.logs.log_state import (
    Action,
    UnusableLogState,
    decide_action,
    state_after_metadata_change,
)
from broker.replication.logs.rescued_logs import rescued_logs_problem
from controller.metadata.state import ClusterState, PartitionMetadata, TopicMetadata
from controller.partitions.remedies import leaderless_steps
from ottla.core.errors import ProtocolError
from ottla.core.health import steps
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import restart_step
from ottla.core.identifiers import Uuid
from storage.config import LogConfig
from storage.errors import DiskFull, LogDamaged, LogFolderMissing, OutOfDescriptors
from storage.manifest.trust import LogTrust
lazy from storage.log.log import Log
lazy from storage.manager.manager import LogManager

logger = logging.getLogger(__name__)

PartitionKey: TypeAlias = tuple[Uuid, int]

LOGS_PER_OPEN_BATCH_MAX = 64
"""The most logs that the worker thread opens before handing them to the event loop."""
OPEN_BATCH_SCANNED_BYTES_MAX = 1 << 20
"""If recovering a log scans more bytes than this, the worker thread hands over the logs opened so
far. They can then serve without waiting for further slow recoveries."""

_DISTRUST_REASONS: Final = {
    LogTrust.SHORTENED: "files of the log were removed or replaced, so records may be missing",
    LogTrust.START_UNPROVEN: "somebody may have removed the first segments of the log",
    LogTrust.UNPROVEN: "nothing proves that the files in its folder belong to the log",
}


class ReplicaHost(Protocol):
    """The part of AssignedPartitions that ReplicaLogs uses."""

    def assigned_topic(self, key: PartitionKey) -> TopicMetadata | None:
        """Return the topic if the partition is still assigned to this broker, else None."""
        ...

    def must_be_seeded(self, topic: TopicMetadata) -> bool:
        """Whether the topic is being restored from the archive (object storage).

        If so, a replica without a folder must wait for its download, instead of starting empty.
        """
        ...

    def allows_unclean_election(self, topic: TopicMetadata) -> bool:
        """Whether the topic's settings accept a loss of records in advance."""
        ...

    def report_failed(self) -> None:
        """Report to the controller which replicas have no usable log."""
        ...

    def log_config(self, topic: TopicMetadata) -> LogConfig: ...
    def add_replica(self, topic: TopicMetadata, index: int, log: Log | None) -> None:
        """Create the replica and apply its metadata. `log` is None if opening failed."""
        ...

    def drop_replica(self, key: PartitionKey) -> None:
        """Stop and forget the partition's current replica, if any, so that it can be replaced."""
        ...


class ReplicaLogs:
    """Opens this broker's logs in a worker thread, and replaces those that are damaged. The thread
    only does the disk I/O: this object's state changes on the event loop alone.

    A log that cannot be used is reported to the controller in one of three states:

    - Full: disk space or file descriptors ran out, or the disk hangs. Opening is retried.
    - Offline: the log directory failed. This lasts until a restart.
    - Damaged: the log may have lost records, or it has committed records that the leader lacks (it
      has *diverged*). log_state.py has the states of such a replica.

    A log that opens but may lack records (its LogTrust is not SOUND) is reported as damaged once,
    so that it leaves the ISR, and is then used again. The follower compares it with the leader's
    before it joins the ISR.

    To replace a damaged log, the replica starts an empty one and copies the leader's. It first
    waits until the controller knows of the damage and another broker leads. Otherwise the replica
    could be elected while its log is empty. The old folder is renamed, never deleted.

    If no other replica can lead, a damaged log that can still be opened is used again. If the log
    cannot be opened, the partition has no leader until a replica with all data returns, or an
    operator accepts the loss with an unclean election.

    While a topic is being restored from the archive (object storage), a replica without a folder is
    *unseeded*. Its log opens only after broker/archive/restore/seeding.py has built the folder from
    the archive. This does not delay other logs.

    The callback `idle` is called whenever the queue of logs to open becomes empty. `drop_log`
    receives a log whose partition was unassigned while the log was being opened (log_removal.py).
    """

    def __init__(
        self,
        node_id: int,
        logs: LogManager,
        host: ReplicaHost,
        idle: Callable[[], None],
        drop_log: Callable[[PartitionKey], None],
    ) -> None:
        self.failed: dict[PartitionKey, ReplicaState] = {}
        """Replicas without a usable log, and why."""
        self.without_descriptors: dict[PartitionKey, str] = {}
        """The error message for each log that failed to open because file descriptors ran out."""
        self.resume_offsets: dict[PartitionKey, int] = {}
        """After a loss of records is accepted, the offset at which each leader continues, so that
        it does not reuse the lost offsets (leader/lost_offsets.py).
        """
        self.unseeded: dict[PartitionKey, None] = {}
        self.on_unseeded: Callable[[PartitionKey], object] | None = None
        """Called when a replica starts or stops waiting to be restored from the archive. None if
        this broker has no archive."""
        self._node_id = node_id
        self._logs = logs
        self._host = host
        self._on_idle = idle
        self._drop_log = drop_log
        self._internal: dict[PartitionKey, None] = {}
        """Queued logs of internal topics. They open first: groups and transactions need them."""
        self._queue: dict[PartitionKey, None] = {}
        self._queued = asyncio.Event()
        self._states: dict[PartitionKey, UnusableLogState] = {}

    @property
    def waiting(self) -> bool:
        """Whether any log waits to be opened or restored."""
        return self.has_logs_queued_to_open or bool(self.unseeded)

    @property
    def has_logs_queued_to_open(self) -> bool:
        return bool(self._internal or self._queue)

    def is_unreadable(self, key: PartitionKey) -> bool:
        """Whether the log is too damaged to open, and waits for a leader to copy from."""
        return self._states.get(key) is UnusableLogState.LEADERLESS

    def queue(self, key: PartitionKey) -> None:
        if key in self.unseeded:
            return
        topic = self._host.assigned_topic(key)
        queue = self._internal if topic is not None and topic.internal else self._queue
        queue[key] = None
        self._queued.set()

    def note_stalled(self, key: PartitionKey) -> None:
        """Have the controller elect another replica, because restoring replica `key` has stalled.

        To that end the replica is reported in the state FULL, as if its disk were full.
        """
        if key not in self.failed:
            self.failed[key] = ReplicaState.FULL
            self._host.report_failed()

    def on_log_restored(self, key: PartitionKey, *, is_empty: bool = False) -> None:
        """Queue a replica's log for opening, now that its restore from the archive has ended.

        `is_empty` means that the restore built no folder, for example because the archive has no
        records of the partition. The replica may then start with an empty log.
        """
        del self.unseeded[key]
        if is_empty:
            self._states[key] = UnusableLogState.NO_SEED
        self.queue(key)

    def note_damaged(self, key: PartitionKey, state: UnusableLogState) -> None:
        """Report a replica as damaged, so that the controller removes it from the ISR and the ELR.
        `state` determines what happens to its log afterwards."""
        self._note_damaged(key, state)
        if (topic := self._host.assigned_topic(key)) is not None:
            # If the metadata still lists the replica as offline, no further change will arrive.
            self.on_metadata(topic.name, topic.partitions[key[1]])

    def note_unusable(self, key: PartitionKey, *, is_damaged: bool) -> None:
        """Report a replica whose open log has failed."""
        if key in self._states:
            return  # the log is already being replaced, which also closes it
        if is_damaged:
            self.note_damaged(key, UnusableLogState.UNREADABLE)
        else:
            self.failed[key] = ReplicaState.OFFLINE

    def _note_damaged(self, key: PartitionKey, state: UnusableLogState) -> None:
        self.failed[key] = ReplicaState.DAMAGED
        self._states[key] = state

    def forget(self, key: PartitionKey) -> None:
        self.failed.pop(key, None)
        self.without_descriptors.pop(key, None)
        self._states.pop(key, None)
        self.resume_offsets.pop(key, None)
        if key in self.unseeded:
            del self.unseeded[key]
            if self.on_unseeded is not None:
                self.on_unseeded(key)

    def _make_opener(self, topic: TopicMetadata, index: int) -> Callable[[], Log | Exception]:
        """Return a function that opens the log, and is safe to run in any thread."""
        config = self._host.log_config(topic)
        # At partition epoch 0 the partition is new, so no broker has an older log.
        may_have_older_log = topic.partitions[index].partition_epoch > 0
        state = self._states.get((topic.topic_id, index))
        placement = self._logs.placement
        # `is_first` means that a reassignment has just added the replica, so it has no old log.
        copy = None if placement is None else placement.placement_for_new_log(topic.topic_id, index)
        is_first = copy is not None and copy.is_first
        may_exist = may_have_older_log and state is not UnusableLogState.RENAMED and not is_first
        may_create = state is UnusableLogState.NO_SEED or not self._host.must_be_seeded(topic)
        is_new = state is UnusableLogState.NO_SEED or _is_new_reassigned_replica(
            self._node_id, topic.partitions[index]
        )
        accepts_loss = self._host.allows_unclean_election(topic)
        open_log = self._logs.open_log

        def try_open() -> Log | Exception:
            try:
                return open_log(
                    topic.name,
                    index,
                    topic.topic_id,
                    config,
                    may_exist=may_exist,
                    may_create=may_create,
                    is_replicated=len(topic.partitions[index].replicas) > 1,
                    is_new=is_new,
                    accepts_loss=accepts_loss,
                    copy=copy,
                )
            except (OSError, ProtocolError) as error:
                return error

        return try_open

    def _record_open_result(
        self, topic: TopicMetadata, index: int, outcome: Log | Exception
    ) -> Log | None:
        """Record the result of opening a log. Return the log if it may be used."""
        key = (topic.topic_id, index)
        if isinstance(outcome, OutOfDescriptors):
            self.without_descriptors[key] = outcome.message or ""
        else:
            self.without_descriptors.pop(key, None)
        if isinstance(outcome, Exception):
            if self.failed.get(key) is not _replica_state_for(outcome):  # once, not at each retry
                logger.error("cannot open the log of %s-%d: %s", topic.name, index, outcome)
            self.failed[key] = _replica_state_for(outcome)
            if isinstance(outcome, LogDamaged):
                self._states[key] = UnusableLogState.UNREADABLE
            return None
        self.failed.pop(key, None)
        if (resume_offset := self._logs.absent.resume_offset(*key)) > outcome.log_end_offset:
            self.resume_offsets[key] = resume_offset
        previous_state = self._states.pop(key, None)
        if previous_state is UnusableLogState.RENAMED:
            # This log is new and empty, so mark it as trusted, or it would be replaced again.
            outcome.facts.note_log_matches_leader()
        if outcome.facts.trust is LogTrust.SOUND or (
            previous_state is not None and previous_state.is_readable
        ):
            return outcome
        logger.error("%s-%d: %s", topic.name, index, _DISTRUST_REASONS[outcome.facts.trust])
        if len(topic.partitions[index].replicas) == 1:
            if key in self.resume_offsets:
                loss = f"{outcome.name} has lost its newest segment, or a part of it"
                outcome.directory.losses.note(loss, outcome.clock.now_ms())
            return outcome
        self._note_damaged(key, UnusableLogState.SUSPECT)  # so that an intact replica leads
        return None

    async def run(self) -> None:
        while True:
            await self._queued.wait()
            self._queued.clear()
            while queue := self._internal or self._queue:
                await self._open_queued_logs(queue)
            self._on_idle()

    def retry_resource_starved_opens(self) -> None:
        """Retry the logs that failed to open for lack of disk space or file descriptors."""
        for key, state in self.failed.items():
            if state is ReplicaState.FULL:
                self.queue(key)

    def on_metadata(self, name: str, partition: PartitionMetadata) -> None:
        """Queue a damaged replica's log, if the new metadata allows reopening or replacing it.

        `name` is the topic's name.
        """
        key = (partition.topic_id, partition.index)
        if (before := self._states.get(key)) is None:
            return
        state = self._states[key] = state_after_metadata_change(before, self._node_id, partition)
        if state is UnusableLogState.GIVEN_UP:
            self.failed.pop(key, None)
        if decide_action(state, self._node_id, partition) is not Action.WAIT:
            self.queue(key)
        elif state is UnusableLogState.LEADERLESS and before is not state:
            logger.error(
                "%s-%d is damaged, and no live replica has all of it: nothing is changed, and the "
                "partition has no leader",
                name,
                partition.index,
            )

    def problems(self, state: ClusterState) -> Iterator[Problem]:
        """Yield problems for the operator if damaged replicas have no leader to copy from."""
        keys, rescues = [], []
        for key, log_state in self._states.items():
            if log_state is UnusableLogState.LEADERLESS:
                log = self._logs.get_log(*key)
                if log is not None and (rescue := self._logs.housekeeping.rescue_of(log)):
                    rescues.append(rescue)
                else:
                    keys.append(key)
        if rescues:
            yield rescued_logs_problem(self._node_id, rescues)
        topics = ((self._host.assigned_topic(key), key[1]) for key in keys)
        partitions = [(topic.name, topic.partitions[index]) for topic, index in topics if topic]
        if names := sorted(f"{topic}-{partition.index}" for topic, partition in partitions):
            text = "put back the files that were moved"
            put_back = steps.manual_step(steps.Action.REPAIR_DISK, text, node_ids=[self._node_id])
            yield Problem.with_steps(
                ProblemKind.LOG_DAMAGED,
                f"{named('partition', names)} without a leader, because the log on this broker is "
                "damaged or was removed",
                *leaderless_steps(state, partitions, put_back, restart_step(self._node_id)),
            )

    async def _open_queued_logs(self, queue: dict[PartitionKey, None]) -> None:
        """Open up to LOGS_PER_OPEN_BATCH_MAX logs, and dequeue each once it has opened
        or failed.
        """
        # Find out first which log directories do not respond.
        await self._logs.find_hanging()
        batch: dict[PartitionKey, TopicMetadata] = {}
        for key in [*islice(queue, LOGS_PER_OPEN_BATCH_MAX)]:
            topic = self._host.assigned_topic(key)
            is_damaged = key in self._states and self._states[key].has_old_folder
            if is_damaged and batch:
                # A damaged log must be the first of its batch. A batch can end early, and a log
                # whose folder was renamed must not be left unopened.
                break
            if topic is None or (is_damaged and not await self._set_folder_aside(topic, key)):
                del queue[key]
            else:
                batch[key] = topic
        openers = [self._make_opener(topic, key[1]) for key, topic in batch.items()]
        cancelled = threading.Event()
        try:
            outcomes = await asyncio.to_thread(_open_logs, openers, cancelled)
        finally:
            cancelled.set()
        for (key, topic), outcome in zip(batch.items(), outcomes, strict=False):
            if isinstance(outcome, LogFolderMissing):
                self._request_log_restore(topic, key)
            else:
                self._install_log(key, self._record_open_result(topic, key[1], outcome))
            if not self._may_reopen(key):
                del queue[key]
        self._logs.notify_placement_changed()

    def _may_reopen(self, key: PartitionKey) -> bool:
        """Whether a log that has just opened as SUSPECT can be put to use at once, because the
        metadata already lists its replica as offline.
        """
        if self._states.get(key) is not UnusableLogState.SUSPECT:
            return False
        topic = self._host.assigned_topic(key)
        return topic is not None and self._node_id in topic.partitions[key[1]].offline_replicas

    def _request_log_restore(self, topic: TopicMetadata, key: PartitionKey) -> None:
        self.forget(key)  # if it stayed marked as damaged, the restored folder would be renamed
        if self._host.assigned_topic(key) is None:
            return
        self._host.drop_replica(key)
        self.unseeded[key] = None
        if self.on_unseeded is not None:
            self.on_unseeded(key)
        else:
            logger.error(
                "cannot restore %s-%d: set ottla.archive.url on this broker, and restart it",
                topic.name,
                key[1],
            )

    def _install_log(self, key: PartitionKey, log: Log | None) -> None:
        topic = self._host.assigned_topic(key)
        if topic is None:
            if log is not None:
                self._drop_log(key)
            self.forget(key)
            return
        self._host.drop_replica(key)
        if log is not None:  # settings may have changed during the opening
            log.configure(self._host.log_config(topic))
        self._host.add_replica(topic, key[1], log)

    async def _set_folder_aside(self, topic: TopicMetadata, key: PartitionKey) -> bool:
        """Rename a damaged log's folder, if another broker leads or after an unclean election.

        Return whether the caller should go on to open a log for this replica.
        """
        partition, state = topic.partitions[key[1]], self._states[key]
        action = decide_action(state, self._node_id, partition)
        if action is not Action.REPLACE:
            return action is Action.REOPEN
        folder_suffix = state.ending(is_unmatched=self._node_id in partition.unmatched_replicas)
        put_aside = partial(
            self._logs.set_log_aside, accepts_loss=state is UnusableLogState.GIVEN_UP
        )
        try:
            path = await asyncio.to_thread(
                put_aside, topic.name, key[1], topic.topic_id, folder_suffix
            )
        except OSError as error:
            logger.error("cannot put the log of %s-%d aside: %s", topic.name, key[1], error)
            if state is UnusableLogState.GIVEN_UP:
                self._note_damaged(key, UnusableLogState.UNREADABLE)
            return False
        logger.warning(
            "the log of %s-%d %s: %s, and the replica is made again from broker %s, which leads",
            topic.name,
            key[1],
            "has diverged" if state is UnusableLogState.DIVERGED else "is damaged",
            "its folder is missing" if path is None else f"it was renamed to {path}",
            partition.leader_id,
        )
        self._states[key] = UnusableLogState.RENAMED
        return True


def _is_new_reassigned_replica(node_id: int, partition: PartitionMetadata) -> bool:
    """Whether a reassignment adds the replica, and no committed record depends on it yet."""
    holders = (*partition.isr, *partition.elr, *partition.last_known_elr)
    return node_id in partition.adding_replicas and node_id not in holders


def _open_logs(
    openers: list[Callable[[], Log | Exception]], cancelled: threading.Event
) -> list[Log | Exception]:
    """Call `openers` in order, and return the log or the error of each one called. This blocks.

    Stop early when `cancelled` is set, or after an error. LogFolderMissing does not count as an
    error here: it only means that the replica must first be restored from the archive.

    Also stop after a log that needed a long recovery, so that the logs opened so far can start to
    serve.
    """
    outcomes = []
    for opener in openers:
        outcome = opener()
        outcomes.append(outcome)
        if isinstance(outcome, LogFolderMissing):
            continue
        if isinstance(outcome, Exception) or outcome.scanned_bytes > OPEN_BATCH_SCANNED_BYTES_MAX:
            break
        if cancelled.is_set():
            break
    return outcomes


def _replica_state_for(error: Exception) -> ReplicaState:
    match error:
        case LogDamaged():
            return ReplicaState.DAMAGED
        case DiskFull() | OutOfDescriptors():
            return ReplicaState.FULL
        case _:
            return ReplicaState.OFFLINE
