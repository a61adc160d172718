"""Frees space in a log directory that is full.

Retention normally deletes only whole segments. On a full disk that may not be enough. A *rewrite*
replaces a segment by a copy without its oldest batches. If the copy needs space, a part of the
*ballast* is deleted: filler files that reserve space for such steps (storage/ballast.py).
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Awaitable, Callable

from ottla.core.clock import Clock, expiry_timestamp_ms
from ottla.core.errors import DecodeError, ProtocolError
from storage import ballast
from storage.directories.directories import Directories
from storage.directories.directory import LogDirectory
from storage.log.log import Log
from storage.log.reclaiming import (
    SegmentTrimPlan,
    plan_oldest_segment_trim,
    replace_segments,
    write_trimmed_segment,
)
from storage.manager.ageing import ExpiryScheduler
from storage.manager.checkpoint_writer import CheckpointWriter
from storage.manager.directory_threads import DirectoryThreads
from storage.manager.open_logs import OpenLogs
from storage.process.slicing import for_each_in_slices
from storage.segments import swap
from storage.vfs import Vfs
from storage.work_counts import WorkCounts

_log = logging.getLogger(__name__)

REWRITE_RETRY_MS = 10_000


class DiskSpaceReclaimer:
    """Applies retention at once, and carries out the rewrites that log/reclaiming.py plans.

    After a rewrite has failed, the next one waits for REWRITE_RETRY_MS in all directories.
    `unlink` removes the files of a directory that are out of use.
    """

    def __init__(
        self,
        logs: OpenLogs,
        directories: Directories,
        clock: Clock,
        vfs: Vfs,
        *,
        ageing: ExpiryScheduler,
        threads: DirectoryThreads,
        checkpoint_writer: CheckpointWriter,
        counts: WorkCounts,
        unlink: Callable[[LogDirectory], Awaitable[None]],
    ) -> None:
        self._logs = logs
        self._directories = directories
        self._clock = clock
        self._vfs = vfs
        self._ageing = ageing
        self._threads = threads
        self._checkpoint_writer = checkpoint_writer
        self._counts = counts
        self._unlink = unlink
        self._rewrite_due_ms = clock.now_ms()

    async def free_space(self, directory: LogDirectory) -> None:
        """Apply retention in a full directory, and shorten segments until it has space."""
        rewritable: list[Log] = []
        spare_bytes = await self._threads.run(
            directory, ballast.spare_ballast_bytes, self._vfs, directory.path
        )

        def apply_retention(log: Log) -> None:
            if log.health.usable:
                self._ageing.delete_expired_segments(log, expiry_timestamp_ms(self._clock))
                if self._plan_rewrite(log, spare_bytes) is not None:
                    rewritable.append(log)

        await for_each_in_slices(self._logs.in_directory(directory), apply_retention)
        for log in rewritable:
            await self._unlink(directory)
            measure = self._directories.measure_free_space
            self._directories.note_free_space(
                await self._threads.run(directory, measure, [directory])
            )
            if self._clock.now_ms() < self._rewrite_due_ms:
                continue
            if plan := self._plan_rewrite(log):
                await self._rewrite(log, plan)
            elif spare_bytes and self._plan_rewrite(log, spare_bytes):
                with contextlib.suppress(OSError):
                    await self._threads.run(
                        directory, ballast.free_spare_ballast, self._vfs, directory.path
                    )
                if plan := self._plan_rewrite(log, spare_bytes):
                    await self._rewrite(log, plan)
                spare_bytes = 0

    def _plan_rewrite(self, log: Log, spare_bytes: int = 0) -> SegmentTrimPlan | None:
        """Return how to shorten the log's oldest segment, or None.

        `spare_bytes` is the ballast that may be deleted.
        """
        if not log.health.usable or log.rewrites.is_running or not log.directory.free_space.full:
            return None
        try:
            high_watermark, hold = self._logs.high_watermark(log), self._logs.hold(log)
            return plan_oldest_segment_trim(
                log, self._clock, high_watermark, hold, spare_bytes=spare_bytes
            )
        except DecodeError as error:
            log.reader.report_decode_error(error)
        except OSError as error:
            with contextlib.suppress(ProtocolError):
                log.reader.fail_reading(error)
        return None

    async def _rewrite(self, log: Log, plan: SegmentTrimPlan) -> None:
        """Raise the log start offset, and replace the segment with its shortened copy."""
        truncations, first_offset = log.truncations, plan.segment.base_offset
        log.rewrites.is_running = True
        try:
            log.seal(plan.segment)
            _log.info(
                "%s-%d: the disk is full, deleting offsets %d to %d (%d bytes) of a segment: %s",
                log.topic,
                log.partition,
                first_offset,
                plan.log_start_offset - 1,
                plan.position,
                plan.reason,
            )
            log.advance_log_start(plan.log_start_offset)
            log.facts.record_log_start_offset()
            # The rewrite leaves a gap at the start of the segment. First make the log start offset
            # and the recovery point durable, so that after a crash the gap lies below both and is
            # not taken for damage.
            await log.flush_in_thread(sealed_only=True, in_thread=self._threads.of(log.directory))
            self._checkpoint_writer.note(log)
            if not await self._checkpoint_writer.commit_in_thread():
                raise OSError("the checkpoints were not written")
            entry = await self._threads.run(
                log.directory, write_trimmed_segment, self._vfs, log, plan
            )
            if log.truncations != truncations or not await replace_segments(
                log, [plan.segment], entry
            ):
                raise OSError("the segment changed meanwhile")
            self._counts.bytes_deleted += plan.position
        except (OSError, DecodeError, ProtocolError) as error:
            _log.warning("%s.log was not shortened: %s", plan.segment.path, error)
            self._rewrite_due_ms = self._clock.now_ms() + REWRITE_RETRY_MS
            # Discard the unfinished files only if no queued step and no later start can need them
            # to complete the swap.
            if log.health.usable and not log.writes.has_slow_steps:
                with contextlib.suppress(OSError):
                    await self._threads.run(
                        log.directory, swap.discard, self._vfs, plan.segment.path
                    )
        finally:
            log.rewrites.is_running = False
