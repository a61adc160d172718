"""Decides when a new leader must copy missing records from the archive (a *refill*).

A leader whose log is shorter than the archive refills the log before it serves. An elected replica
compares its log with its broker's in-memory copy of the archive manifest. If that copy is out of
date, the replica may wait for the current manifest. The wait depends on the replica's state before
the election:

    in sync or eligible                      not at all
    the same, but its process has crashed    for the first attempt, at most
                                             `MANIFEST_WAIT_AFTER_CRASH_MS`
    its machine has lost power               `MANIFEST_WAIT_AFTER_POWER_LOSS_MS`
    stale, on a new disk, or half refilled   until the store responds

If the current manifest is lost, `ottla backup take-over` or `repair` writes a new one, which ends
the wait. These commands ask all leaders for their offsets, and must not wait for a leader that
waits for them. Such a leader therefore reports itself as `refilling` (cuts.py).

A leader that has not waited is refilled later, when an upload finds its log too short. If the
leader has appended records meanwhile, its log has *diverged* from the archive. draft.py then
truncates the archived partition, and keeps the old records in a named restore point.

`__transaction_state` is never refilled. With an old state, a coordinator would take a producer's
next commit for a retry, and confirm it without writing markers.

`log.facts` is the state that a log keeps on disk beside its records. Its flag `is_refilling`
therefore survives a crash during a refill.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from broker.archive.cuts import TRANSACTION_STATE_TOPIC
from broker.archive.membership import ArchiveOwnershipError
from broker.archive.refill.refill_copy import RefillCopy, epochs_of, tiered_copy_start_offset
from broker.archive.refill.refill_transactions import abort_orphaned_transactions
from broker.archive.remedies import ABANDON_OBJECTS_STEPS
from broker.archive.selection import wants_backup
from broker.archive.uploads.continuity import first_difference
from broker.replication.state.partition_machine import Role
from ottla.core.backoff import Backoff
from ottla.core.errors import DecodeError, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.steps import Action, manual_step
from storage.archive.store import ArchiveError, DamagedObject
from storage.config import NEVER
from storage.directories.directory import StopState
lazy from broker.archive.cuts import BrokerCall
lazy from broker.archive.remote import RemoteTier
lazy from broker.replication.leader.cold_reads import SliceReader
lazy from broker.replication.partition import Partition
lazy from controller.metadata.state import PartitionMetadata
lazy from ottla.core.clock import Clock
lazy from storage.generated.archive_pb2 import Partition as Archived
lazy from storage.log.log import Log

logger = logging.getLogger(__name__)

MANIFEST_WAIT_AFTER_CRASH_MS: Final = 2_000
MANIFEST_WAIT_AFTER_POWER_LOSS_MS: Final = 30_000
LOST_OBJECT_WAIT_MS: Final = 60_000
"""An operator has this long to put a lost object back. The log then continues with a gap."""
LOST_OBJECT_WAITS_MAX: Final = 5
"""A refill waits for this many lost objects, and skips further ones at once."""
CONCURRENT_REFILLS_MAX: Final = 4
"""The most copies that run at once for users' topics.

Internal topics have a separate limit of the same size. Each copy keeps one downloaded range of
batches in memory twice.
"""


@dataclass(slots=True)
class _Refill:
    leader_epoch: int
    began_ms: int
    wait_ms: int
    """How long the leader waits for the committed manifest.

    NEVER means that the wait has no time limit.
    """
    may_truncate: bool
    """Whether the refill may truncate the records above the log's high watermark, because they are
    known to be uncommitted.
    """
    task: asyncio.Task[None] | None = None
    error: Exception | None = None
    lost_since_ms: dict[str, int] = field(default_factory=dict)
    """When each lost object was first found missing, by its key."""


class ArchiveRefillManager:
    """Runs a refill task for each leader that waits for the archive. `resume` is called when a
    refill ends, and lets the replica serve as the leader.
    """

    def __init__(
        self,
        tier: RemoteTier,
        reader: SliceReader,
        clock: Clock,
        call: BrokerCall,
        resume: Callable[[Partition], None],
    ) -> None:
        self._tier = tier
        self._view = tier.view
        self._metadata = tier.metadata
        self._reader = reader
        self._clock = clock
        self._call = call
        self._resume = resume
        self._refills: dict[Partition, _Refill] = {}
        self._slots = {
            internal: asyncio.Semaphore(CONCURRENT_REFILLS_MAX) for internal in (True, False)
        }
        self._refill_added = asyncio.Event()

    async def run(self) -> None:
        """Start a task for each new refill, until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._refill_added.wait()
                self._refill_added.clear()
                for replica, refill in self._refills.items():
                    refill.task = refill.task or group.create_task(self._refill(replica, refill))

    def must_wait(self, replica: Partition, info: PartitionMetadata) -> bool:
        """Return whether the replica must wait for a refill before it leads.

        This is called before the replica applies `info`. It also begins or cancels the refill.
        """
        log, node_id = replica.log, replica.machine.node_id
        if (refill := self._refills.get(replica)) is not None:
            if refill.leader_epoch >= info.leader_epoch:
                return True
            del self._refills[replica]
            if refill.task is not None:
                refill.task.cancel()
        if log is None or not log.health.usable:
            return False
        if info.leader_id != node_id:
            if node_id in info.isr:
                log.facts.set_refilling_from_leader(False)
            return False
        if (
            refill is None and info.leader_epoch <= replica.leader_epoch
        ) or not self._may_be_refilled(log):
            return False
        wait_ms = refill.wait_ms if refill else self._manifest_wait_ms(replica, log, info)
        may_truncate = not (replica.is_unmatched or log.facts.is_refilling)
        refill = _Refill(info.leader_epoch, self._clock.now_ms(), wait_ms, may_truncate)
        if log.facts.is_refilling or self._archive_continuation_offset(replica, refill) is not None:
            refill.wait_ms = NEVER
        elif not self._awaits_manifest(refill):
            return False
        self._begin(replica, refill)
        return True

    def begin_late_refill(self, replica: Partition) -> bool:
        """Begin a refill after an upload has found that a leader lacks archived records.

        Returns False if the leader's log has diverged from the archive, or if its topic is never
        refilled.
        """
        if replica.topic == TRANSACTION_STATE_TOPIC:
            return False
        if not self._view.is_current:
            return True  # the next upload asks again
        refill = _Refill(replica.leader_epoch, self._clock.now_ms(), NEVER, may_truncate=False)
        if replica.refilled_epoch == replica.leader_epoch:
            return False
        if self._archive_continuation_offset(replica, refill) is None:
            return False
        replica.suspend()
        self._begin(replica, refill)
        return True

    def problems(self) -> Iterator[Problem]:
        stalled = {
            f"{replica.topic}-{replica.index}": refill.error
            for replica, refill in self._refills.items()
            if refill.error
        }
        if stalled:
            text = (
                "repair the store or the disk, or put the objects back (a lost object with records "
                f"is skipped after {LOST_OBJECT_WAIT_MS // 1000} s)"
            )
            steps = [manual_step(Action.REPAIR_ARCHIVE, text), *ABANDON_OBJECTS_STEPS]
            if isinstance(refusal := self._view.refusal, ArchiveOwnershipError):
                steps = [*refusal.steps]  # `ottla backup repair` would be refused
            text = "restart this broker without ottla.archive.url"
            restart_step = manual_step(Action.CHANGE_SETTINGS, text, loses_records=True)
            yield Problem.with_steps(
                ProblemKind.RESTORE_STALLED,
                f"{named('partition', [*stalled])} out of service, because the leader cannot "
                f"continue from the archive: {next(iter(stalled.values()))}",
                *steps,
                restart_step.only_if("to continue without the archived records"),
            )

    # ---- deciding

    def _may_be_refilled(self, log: Log) -> bool:
        """Return whether the archive may have records to refill the log with.

        The result is False during a restore, which builds its logs itself.
        """
        if log.topic == TRANSACTION_STATE_TOPIC:
            return False
        state = self._metadata.state
        restore = state.restores.get(log.topic_id)
        if state.archive_head is None or not (restore is None or restore.is_finished):
            return False
        return log.config.is_tiered or wants_backup(log.topic, log.config)

    def _manifest_wait_ms(self, replica: Partition, log: Log, info: PartitionMetadata) -> int:
        """Return how long a new leader waits for the current manifest, by the table in the module's
        docstring. NEVER means no time limit.
        """
        previous, node_id = replica.metadata, replica.machine.node_id
        if len(info.isr) > 1 or not info.leader_epoch:
            return 0
        if previous is None:  # the log was opened for this election
            return 0 if log.log_end_offset else NEVER
        if set(info.unmatched_replicas) - set(previous.unmatched_replicas):
            return NEVER  # also if this broker has missed the change that made it stale
        if node_id in (*previous.isr, *previous.elr) or info.elr:  # the election has lost nothing
            has_crashed = log.directory.reported_stop_state is StopState.PROCESS_CRASH
            return (
                MANIFEST_WAIT_AFTER_CRASH_MS if has_crashed and self._view.manifest is None else 0
            )
        # With no ISR or ELR member left, the replica with the longest log is elected, even if it is
        # not in `last_known_elr`.
        has_its_disk = bool(previous.last_known_elr) and not replica.is_unmatched
        return MANIFEST_WAIT_AFTER_POWER_LOSS_MS if has_its_disk else NEVER

    def _awaits_manifest(self, refill: _Refill) -> bool:
        """Return whether the leader must keep waiting for the current manifest."""
        if self._view.is_current or (
            self._view.error and refill.wait_ms <= MANIFEST_WAIT_AFTER_CRASH_MS
        ):
            return False
        if self._view.error and self._view.refusal and refill.wait_ms != NEVER:
            return False  # the metadata is rolled back too, and its manifest is gone
        return self._clock.now_ms() - refill.began_ms < refill.wait_ms

    def _start_offset(self, log: Log, archived: Archived) -> int:
        """Return the first archived offset that is not deleted.

        `archive_floors` has the start offsets that DeleteRecords requests have set.
        """
        floors = self._metadata.state.archive_floors
        return max(archived.start_offset, floors.get((log.topic_id, log.partition), 0))

    def _archive_continuation_offset(self, replica: Partition, refill: _Refill) -> int | None:
        """Return the offset from which the archive continues the log, judged by their leader
        epochs.

        Returns None if the log lacks nothing, or has diverged.
        """
        log = replica.log
        if log is None or (archived := self._tier.archived(log, False)) is None:
            return None
        end_offset, last_epoch = log.log_end_offset, log.last_epoch
        newest_archived_epoch = archived.epochs[-1].leader_epoch if archived.epochs else -1
        if newest_archived_epoch >= refill.leader_epoch:
            return None
        if last_epoch is not None and last_epoch > max(
            newest_archived_epoch, archived.compared_leader_epoch
        ):
            return None
        start_offset = self._start_offset(log, archived)
        if last_epoch is None or last_epoch == newest_archived_epoch or end_offset <= start_offset:
            return end_offset if end_offset < max(archived.end_offset, start_offset) else None
        if last_epoch > newest_archived_epoch:
            return None
        # The archive has a newer epoch than the log. Find where their last common epoch ends.
        epochs, offset = epochs_of(archived), end_offset
        for leader_epoch, first_offset in reversed(log.epochs.entries):
            epoch_and_end = epochs.end_offset_for(leader_epoch, archived.end_offset)
            if epoch_and_end is None or first_offset >= offset:
                continue
            archived_epoch, epoch_end_offset = epoch_and_end
            # Compaction may have removed a whole epoch from the archive.
            is_shared = archived_epoch == leader_epoch or log.config.compacts
            if epoch_end_offset > first_offset and is_shared:
                offset = min(offset, epoch_end_offset)
                break
            offset = first_offset
        may_truncate = refill.may_truncate and offset >= replica.high_watermark
        return offset if offset == end_offset or may_truncate else None

    # ---- refilling

    def _begin(self, replica: Partition, refill: _Refill) -> None:
        if refill.wait_ms == NEVER and replica.log is not None:
            replica.log.facts.set_refilling_from_leader(True)
        self._refills[replica] = refill
        self._refill_added.set()

    async def _refill(self, replica: Partition, refill: _Refill) -> None:
        """Retry the refill until it succeeds or is not needed, and then let the replica lead."""
        backoff = Backoff(first_ms=20, max_ms=2_000)
        while replica.machine.role is not Role.OFFLINE and self._may_be_refilled(
            replica.usable_log
        ):
            error: Exception | None = self._view.error
            try:
                if self._view.is_current:
                    await self._attempt(replica, refill)
                    break
                if not self._awaits_manifest(refill):
                    break
            except (ArchiveError, DecodeError, OSError, ProtocolError) as failure:
                error = failure
                if isinstance(failure, ProtocolError):
                    replica.note_failure(failure)
            if error is not None and refill.error is None:
                logger.warning(
                    "%s-%d waits for the archive: %s", replica.topic, replica.index, error
                )
            refill.error = error
            await asyncio.sleep(backoff.next_delay_seconds())
        del self._refills[replica]
        if replica.machine.role is not Role.OFFLINE:
            replica.usable_log.facts.set_refilling_from_leader(False)
            self._resume(replica)

    async def _attempt(self, replica: Partition, refill: _Refill) -> None:
        """Copy the missing records once, and abort the transactions whose end is lost."""
        log, store, manifest = replica.usable_log, self._view.store, self._view.manifest
        if manifest is None or (archived := self._tier.archived(log, False)) is None:
            return
        if (offset := self._archive_continuation_offset(replica, refill)) is not None:
            refill.wait_ms, replica.refilled_epoch = NEVER, refill.leader_epoch
            log.facts.set_refilling_from_leader(True)
            first_offset = self._start_offset(log, archived)
            if log.config.is_tiered and self._tier.is_tiered(log):
                # Batches that came from a restore are not copied into the local log, because their
                # producer ids may belong to other producers in this cluster.
                is_restored = log.topic_id in self._metadata.state.restores
                own_prefix = () if is_restored else f"{manifest.cluster_id}/"
                tail_start_offset = tiered_copy_start_offset(
                    archived, lambda extent: extent.location.key.startswith(own_prefix)
                )
                first_offset = max(first_offset, tail_start_offset)
            async with self._slots[replica.internal]:
                differing_offset = await first_difference(
                    store, self._reader, log, archived.extents
                )
                if differing_offset is not None and differing_offset < offset:
                    return
                copy = RefillCopy(
                    store, replica, archived, partial(self._on_damaged_object, refill)
                )
                await copy.run(offset, first_offset)
            replica.run(
                replica.machine.on_leader_high_watermark(log.log_end_offset, log.log_end_offset)
            )
            logger.warning(
                "%s-%d lacked the offsets %d to %d, and continues from the archive",
                replica.topic,
                replica.index,
                offset,
                log.log_end_offset - 1,
            )
        info = replica.metadata
        if (
            log.facts.is_refilling and info and not info.elr
        ):  # an eligible replica may have the markers
            await abort_orphaned_transactions(
                replica, manifest, archived, lambda: self._metadata.state, self._call
            )

    async def _on_damaged_object(self, refill: _Refill, error: DamagedObject) -> None:
        """Raise `error` while the operator still has time to put the object back.

        Return once the copy may skip the object.
        """
        since_ms = refill.lost_since_ms.pop(error.key, self._clock.now_ms())
        # Raises if the folder is not mounted.
        await self._view.store.get(self._view.key or "", 0, 1)
        if len(refill.lost_since_ms) < LOST_OBJECT_WAITS_MAX:
            refill.lost_since_ms[error.key] = since_ms
            if self._clock.now_ms() - since_ms < LOST_OBJECT_WAIT_MS:
                raise error
