"""The scrubber periodically reads all of a broker's logs from the disk, to find damage early.

Each log directory has one task. A *pass* checks all logs of the directory, or those of one topic.
It is either scheduled by the scrub interval, or requested by an operator. A pass reads one *piece*
of a log at a time, up to about 1 MB (pieces.py).

The scrubber only finds damaged batches (examining.py), and the broker repairs them. The scrubber
itself repairs indexes and small metadata files. Between two pieces it keeps only an offset, and no
lock or file, so retention, compaction and truncation never wait for it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol

from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import salvage_steps
from ottla.core.health.steps import Action, command_step, manual_step
from storage import names
from storage.directories import marks
from storage.directories.directory import LogDirectory
from storage.failing_work import Task
from storage.log.log import Log
from storage.manager.manager import LogManager
from storage.manager.open_logs import PartitionKey
from storage.names import GIVEN_UP_SUFFIX
from storage.process.interpreter import short_gil_switch_interval
from storage.scrubbing.limits import (
    PIECE_BYTES_MIN,
    CpuTokenBucket,
    next_piece_bytes,
    scheduled_bytes_per_second,
)
from storage.scrubbing.pieces import repair_log_folder_files, scrub_piece
from storage.scrubbing.state import DAY_MS, STATE_FILE_NAME, ScrubPass, ScrubState, load_state
from storage.vfs import replace_file

logger = logging.getLogger(__name__)


TICK_MS: Final = 5_000
SAVE_INTERVAL_MS_MIN: Final = 250
SAVE_INTERVAL_MS_MAX: Final = 30_000
IDLE_SAVE_INTERVAL_MS: Final = 3_600_000
OVERDUE_GRACE_MS: Final = 600_000
"""How long a scrub must be overdue before that is reported.

After a long downtime or a jump of the clock, this gives a small pass the time to finish first.
"""
CONCURRENT_PASSES_MAX: Final = 16
"""The most passes that may run in one directory at a time."""
ATTEMPTS_MAX: Final = 5
"""After this many failures in a row, a pass skips the log."""
STALLED_READS_MAX: Final = 100
RETRY_MS: Final = 1_000
EMPTY_PIECE_PAUSE_MS: Final = 10
"""The pause after a piece without bytes, as when its segment was replaced meanwhile."""


class CpuClock(Protocol):
    """The CPU clocks of the module `time`."""

    def process_time(self) -> float: ...
    def thread_time(self) -> float: ...


class Scrubber:
    """Scrubs all log directories of a broker.

    With an `interval_ms` of 0, only requested passes run. Without `cpu`, CPU time has no limit.
    """

    def __init__(
        self,
        logs: LogManager,
        clock: Clock,
        *,
        interval_ms: int,
        bytes_per_second: int,
        cpu: CpuClock | None = time,
    ) -> None:
        self.logs = logs
        self.clock = clock
        self.interval_ms = interval_ms
        self.bytes_per_second = bytes_per_second
        self.cpu = cpu
        self.cpu_limit = CpuTokenBucket(clock.now_ms(), 1000 * cpu.process_time() if cpu else 0)
        self.other_files: Callable[[LogDirectory], Awaitable[Sequence[str]]] | None = None
        """A callback that checks and repairs the files that other packages keep in a directory.

        It returns the paths of the damaged files.
        """
        self.directories = [DirectoryScrubber(self, directory) for directory in logs.directories]
        self._cut_files: list[str] = []

    @property
    def is_running(self) -> bool:
        return any(scrub.running() for scrub in self.directories)

    async def run(self, opened: asyncio.Event | None = None) -> None:
        """Run until cancelled.

        No pass begins before the event `opened` says that the logs are open.
        """
        if opened is not None:
            await opened.wait()
        async with asyncio.TaskGroup() as group:
            for scrub in self.directories:
                group.create_task(scrub.run())
            while True:
                if any(directory.cut_paths for directory in self.logs.directories):
                    with contextlib.suppress(OSError):
                        self._cut_files = await asyncio.to_thread(self._prune_missing_cut_files)
                await asyncio.sleep(TICK_MS / 1000)

    def _prune_missing_cut_files(self) -> list[str]:
        """Forget the `.cut` files (truncated ends of damaged logs) and the `.given-up` files that
        are gone; return the others.
        """
        existing = []
        for directory in self.logs.directories:
            for path in [*directory.cut_paths]:
                if self.logs.vfs.exists(path):
                    existing.append(path)
                else:
                    del directory.cut_paths[path]
        return existing

    def start(self, topic: str | None = None) -> None:
        """Request a pass over one topic, or over everything."""
        if any(len(scrub.running()) >= CONCURRENT_PASSES_MAX for scrub in self.directories):
            raise ProtocolError(
                ErrorCode.POLICY_VIOLATION,
                f"{CONCURRENT_PASSES_MAX} scrubs run already: wait for them, or run "
                "'ottla scrub stop'",
            )
        self._change_all_states(lambda state: state.request(topic))

    def stop(self) -> None:
        self._change_all_states(lambda state: state.stop(self.interval_ms))

    def reset_count(self) -> None:
        """Forget the damage counts and the reported losses, for `ottla scrub reset-count`."""
        self._change_all_states(lambda state: state.damage.clear())
        for scrub in self.directories:
            scrub.directory.losses.clear()

    async def wait_until_saved(self) -> None:
        """Wait up to a second until the latest change of the scrub state is saved."""
        for _ in range(100):
            if any(scrub.changed.is_set() or scrub.is_saving for scrub in self.directories):
                await asyncio.sleep(0.01)

    def _change_all_states(self, change: Callable[[ScrubState], None]) -> None:
        for scrub in self.directories:
            change(scrub.current())
            scrub.changed.set()

    def problems(self, broker_id: int) -> Iterator[Problem]:
        for scrub in self.directories:
            yield from scrub.directory.losses.problems(broker_id, self.clock.now_ms())
            if not scrub.directory.offline:
                yield from scrub.problems(broker_id)
        if given_up := [path for path in self._cut_files if path.endswith(GIVEN_UP_SUFFIX)]:
            text = f"delete {given_up[0]} when you have no use for it"
            yield Problem.with_steps(
                ProblemKind.BYTES_SET_ASIDE,
                f"the damaged bytes that were given up are kept in {named('file', given_up)}",
                manual_step(Action.DELETE_FILES, text, node_ids=[broker_id], path=given_up[0]),
            )
        if cut_files := [path for path in self._cut_files if not path.endswith(GIVEN_UP_SUFFIX)]:
            path = cut_files[0]
            topic = os.path.basename(os.path.dirname(path)).rpartition("-")[0]
            yield Problem.with_steps(
                ProblemKind.BYTES_SET_ASIDE,
                "the end of a damaged log was cut off, and is kept in "
                + named("file", cut_files)
                + "; its records are lost if they were written with acks=1, or if the partition "
                "had no other in-sync replica",
                *salvage_steps(path, topic, [broker_id]),
                manual_step(
                    Action.DELETE_FILES,
                    "only delete the file",
                    node_ids=[broker_id],
                    path=path,
                    loses_records=True,
                ).only_if("if you have no use for them"),
            )


@dataclass(slots=True)
class _PassPlan:
    """The logs that a pass still has to check, in reverse order.

    Logs that are created later wait for the next pass, so that this pass ends.
    """

    walk: ScrubPass
    """The pass that this plan belongs to."""
    keys: list[PartitionKey]
    total_bytes: int
    piece_bytes: int = PIECE_BYTES_MIN
    failures: int = 0
    """How often the current step has failed in a row."""
    stalled_reads: int = 0
    """How many reads in a row have not advanced the offset, because the log changed meanwhile."""


class DirectoryScrubber:
    """The passes over one log directory."""

    def __init__(self, owner: Scrubber, directory: LogDirectory) -> None:
        self.directory = directory
        self.changed = asyncio.Event()
        """Set while the state has a change that is to be saved at once."""
        self.is_saving = False
        self.read_bytes = 0
        self._scrubber = owner
        self._logs = owner.logs
        self._clock = owner.clock
        self._path = os.path.join(directory.path, STATE_FILE_NAME)
        self._state = ScrubState(self._clock.timestamp_ms())
        self._plans: list[_PassPlan] = []
        self._started_ms = self._advanced_ms = self._saved_ms = self._clock.now_ms()
        self._last_on_schedule_ms = (
            self._started_ms
        )  # when the scrub was last seen not to be overdue
        self._next_read_ms = 0.0
        self._counted_damage = 0
        self._cpu_ms = 0.0

    def current(self) -> ScrubState:
        """Update the state with the current time and with newly found damage, and return it."""
        state, now_ms = self._state, self._clock.now_ms()
        state.advance(self._clock.timestamp_ms(), now_ms - self._advanced_ms)
        self._advanced_ms = now_ms
        if count := self.directory.damage_count - self._counted_damage:
            self._counted_damage += count
            state.note_damage(count)
            self.changed.set()
        return state

    def running(self) -> list[ScrubPass]:
        """Return the passes that are in progress in this directory."""
        return [] if self.directory.offline else self._state.running()

    def total_bytes(self, walk: ScrubPass) -> int:
        """Return the size of a pass. It is an estimate, since the logs change."""
        planned = sum(plan.total_bytes for plan in self._plans if plan.walk is walk)
        return max(planned, walk.checked_bytes)

    def problems(self, broker_id: int) -> Iterator[Problem]:
        state, interval_ms, path = self.current(), self._scrubber.interval_ms, self.directory.path
        reset = command_step("run {}", "scrub", "reset-count", "--broker", broker_id)
        yield from state.disk_problems(path, reset)
        age_ms = state.time_ms - (state.finished_ms or 0)
        if state.error:
            yield Problem.with_steps(
                ProblemKind.SCRUB_OVERDUE,
                f"the last scrub of {path} is incomplete ({state.error})",
                manual_step(Action.REPAIR_DISK, "mend the cause", node_ids=[broker_id], path=path),
                command_step("run {}", "scrub", "--broker", broker_id),
            )
        if not interval_ms or age_ms <= 2 * interval_ms:
            self._last_on_schedule_ms = self._advanced_ms
        elif self._advanced_ms - self._last_on_schedule_ms >= OVERDUE_GRACE_MS:
            yield Problem.with_steps(
                ProblemKind.SCRUB_OVERDUE,
                f"no scrub of {path} has finished for {age_ms / DAY_MS:.1f} days",
                command_step("run {}", "scrub", "--broker", broker_id),
                manual_step(
                    Action.CHANGE_SETTINGS,
                    "raise ottla.scrub.bytes.per.second or ottla.scrub.interval.ms",
                    node_ids=[broker_id],
                ).only_if("if scrubs take too long"),
            )

    async def run(self) -> None:
        if not self.directory.offline:
            await self._load()
        while not self.directory.offline:
            self.current().schedule(self._scrubber.interval_ms)
            await self._save_if_due()
            self._plans = [self._plan(scrub_pass) for scrub_pass in self.running()]
            for plan in self._plans:
                if await self._wait_for_limits(plan.walk):
                    await self._step(plan)
            if not self._plans:
                await self._pause(min(self._scrubber.interval_ms or TICK_MS, TICK_MS))

    async def _load(self) -> None:
        """Load the saved state, and keep the passes that were requested before it was loaded."""
        timestamp_ms = self._clock.timestamp_ms()
        state = await asyncio.to_thread(load_state, self._logs.vfs, self._path, timestamp_ms)
        if state.scrubbed_ms is None and not any(
            log.size_bytes for log in self._logs_in_directory()
        ):
            state.scrubbed_ms = state.time_ms  # a new directory has nothing to scrub
            self.changed.set()
        for early_pass in self._state.passes:
            state.request(early_pass.topic)
        self._state, self._counted_damage, self._advanced_ms = state, 0, self._clock.now_ms()

    async def _save_if_due(self) -> None:
        """Save the state if it has changed, or if the pause since the last save is over.

        The pause grows with the age of the process, so that a broker that is killed every few
        seconds still makes progress.
        """
        now_ms = self._clock.now_ms()
        age_ms = max(self._saved_ms - self._started_ms, SAVE_INTERVAL_MS_MIN)
        pause_ms = min(age_ms, SAVE_INTERVAL_MS_MAX) if self.running() else IDLE_SAVE_INTERVAL_MS
        if self.changed.is_set() or now_ms - self._saved_ms >= pause_ms:
            self.changed.clear()
            self._saved_ms, self.is_saving = now_ms, True
            try:
                await asyncio.to_thread(self._write, self._state.encode())
            except OSError as error:
                logger.info("%s was not saved: %s", self._path, error)
            self.is_saving = False

    def _write(self, content: bytes) -> None:
        if not self._is_directory_replaced():
            replace_file(self._logs.vfs, self._path, content)

    def _is_directory_replaced(self) -> bool:
        """Whether the directory was removed, or another directory has taken its path. Blocks."""
        return marks.is_removed_or_replaced(
            self._logs.vfs, self.directory.path, self.directory.directory_id
        )

    def _logs_in_directory(self) -> list[Log]:
        return [log for log in self._logs.logs() if log.directory is self.directory]

    def _plan(self, scrub_pass: ScrubPass) -> _PassPlan:
        """Return the pass's plan. A new plan begins at the log where the pass has stopped."""
        for plan in self._plans:
            if plan.walk is scrub_pass:
                return plan
        keys, total_bytes = [], 0
        for log in self._logs_in_directory():
            if scrub_pass.topic in (None, log.topic):
                total_bytes += log.size_bytes
                key = (log.topic_id, log.partition)
                if not scrub_pass.log_key or _sortable_key(key) >= scrub_pass.log_key:
                    keys.append(key)
        return _PassPlan(scrub_pass, sorted(keys, reverse=True), total_bytes)

    # Limits

    def _is_late(self, scrub_pass: ScrubPass) -> bool:
        """Whether the pass has already taken more than half of the scrub interval."""
        return 0 < self._scrubber.interval_ms < 2 * (self._state.time_ms - scrub_pass.began_ms)

    async def _wait_for_limits(self, scrub_pass: ScrubPass) -> bool:
        """Wait until the limits allow the next piece.

        Returns False if the state has changed meanwhile.
        """
        while not self.changed.is_set():
            now_ms = self._clock.now_ms()
            pause_ms = self._next_read_ms - now_ms
            if pause_ms < 1 and (cpu := self._scrubber.cpu) is not None:
                pause_ms = self._scrubber.cpu_limit.pause_ms(
                    now_ms,
                    1000 * cpu.process_time(),
                    is_requested=scrub_pass.is_requested,
                    is_late=self._is_late(scrub_pass),
                )
            if pause_ms < 1:
                return True
            await self._pause(pause_ms)
        return False

    async def _pause(self, pause_ms: float) -> None:
        """Wait for `pause_ms`, or until the state changes."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(pause_ms / 1000):
                await self.changed.wait()

    async def _in_thread[T](self, job: Callable[[], T]) -> T:
        """Run `job`, and charge its CPU time to the limit."""
        # Without a CPU clock, `float()` always returns 0.
        cpu_clock = float if self._scrubber.cpu is None else self._scrubber.cpu.thread_time

        def measured() -> T:
            began = cpu_clock()
            try:
                with short_gil_switch_interval():
                    return job()
            finally:
                self._cpu_ms += 1000 * (cpu_clock() - began)

        before_ms = self._cpu_ms
        try:
            return await asyncio.to_thread(measured)
        finally:
            self._scrubber.cpu_limit.spend(self._cpu_ms - before_ms)

    # Reading

    async def _step(self, plan: _PassPlan) -> None:
        """Do the next step of a pass.

        A log that fails repeatedly is skipped and reported, so that the others are still read.
        """
        scrub_pass = plan.walk
        try:
            if plan.keys:
                if await self._check_log(plan):
                    plan.failures = 0
                    return
                self._note_outcome(plan, None)
            elif scrub_pass.topic is None:
                await self._check_directory_files()
        except (OSError, ProtocolError) as error:
            self._note_outcome(plan, error)
            plan.failures += 1
            if plan.failures < ATTEMPTS_MAX:
                self._next_read_ms = self._clock.now_ms() + RETRY_MS
                return
            scrub_pass.error = str(error)
            logger.warning("the scrub of %s leaves something out: %s", self.directory.path, error)
        except Exception as error:  # a broker that serves must not end because of its scrubber
            scrub_pass.error = repr(error)
            logger.exception("the scrub of %s leaves something out", self.directory.path)
        plan.failures, plan.stalled_reads, plan.piece_bytes = 0, 0, PIECE_BYTES_MIN
        if plan.keys:
            plan.keys.pop()
            await asyncio.sleep(0)  # thousands of deleted logs may follow
        else:
            self.current().finish(scrub_pass)
            self.changed.set()
            logger.info("scrubbed %d bytes of %s", scrub_pass.checked_bytes, self.directory.path)

    def _note_outcome(self, plan: _PassPlan, error: Exception | None) -> None:
        """Report the result for the current log at once, since the end of the pass may be days
        away.
        """
        if not plan.keys or (log := self._logs.get_log(*plan.keys[-1])) is None:
            return
        failing = log.directory.failing_work
        if error is None:
            failing.note_success(Task.SCRUB, log)
        else:
            now_ms, retry_ms = self._clock.now_ms(), self._scrubber.interval_ms
            failing.note_failure(Task.SCRUB, log, error, now_ms=now_ms, retry_ms=retry_ms)

    async def _check_log(self, plan: _PassPlan) -> bool:
        """Check the next piece of the current log. Returns whether more of it is left."""
        scrub_pass, key = plan.walk, plan.keys[-1]
        log = self._logs.get_log(*key)
        if log is None or log.directory is not self.directory or log.health.damaged:
            return False  # deleted, copied to another directory, or to be replaced as a whole
        if scrub_pass.log_key != _sortable_key(key):
            is_ours = partial(self._may_write_log, log)
            self._report_repaired_files(
                await repair_log_folder_files(log, is_ours, self._in_thread)
            )
            scrub_pass.log_key, scrub_pass.end_offset = _sortable_key(key), log.written_end_offset
            scrub_pass.offset = log.segments[0].base_offset
        if scrub_pass.offset >= min(scrub_pass.end_offset, log.written_end_offset):
            await log.damage.settled()
            return False
        began_ms = max(self._clock.now_ms(), self._next_read_ms)
        self._cpu_ms = 0.0
        offset, size, read_bytes = await scrub_piece(
            log, scrub_pass.offset, plan.piece_bytes, self._in_thread
        )
        plan.stalled_reads = 0 if offset > scrub_pass.offset else plan.stalled_reads + 1
        if plan.stalled_reads > STALLED_READS_MAX:
            raise OSError(f"{log.folder} changes whenever offset {offset} is read")
        scrub_pass.offset = offset
        scrub_pass.checked_bytes += size
        self.read_bytes += read_bytes
        rate = self._scrubber.bytes_per_second
        if not (
            any(scrub_pass.is_requested for scrub_pass in self._state.passes)
            or self._is_late(scrub_pass)
        ):
            rate = scheduled_bytes_per_second(
                plan.total_bytes, self._scrubber.interval_ms or 1, rate
            )
        plan.piece_bytes = next_piece_bytes(plan.piece_bytes, size, self._cpu_ms, rate)
        self._next_read_ms = began_ms + (1000 * read_bytes / rate if size else EMPTY_PIECE_PAUSE_MS)
        return True

    def _may_write_log(self, log: Log) -> bool:
        """Whether the log is still open, and its directory still has its path. Blocks."""
        return (
            not self._is_directory_replaced()
            and self._logs.get_log(log.topic_id, log.partition) is log
        )

    async def _check_directory_files(self) -> None:
        if await self._in_thread(self._is_directory_replaced):
            raise OSError(f"{names.META_PROPERTIES} is missing, or belongs to another directory")
        self._report_repaired_files(
            await self._in_thread(partial(self._logs.repair_directory_metadata, self.directory))
        )
        if self._scrubber.other_files is not None:
            self._report_repaired_files(await self._scrubber.other_files(self.directory))

    def _report_repaired_files(self, paths: Sequence[str]) -> None:
        for path in paths:
            self.directory.damage_count += 1
            logger.error("%s was damaged, and is written anew from memory", path)


def _sortable_key(key: PartitionKey) -> str:
    """Return the key as text that sorts like the key."""
    return f"{key[0].hex()}-{key[1]:010d}"
