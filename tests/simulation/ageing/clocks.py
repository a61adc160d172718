"""Machines with wrong clocks, and the check that nothing is deleted before its true time."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

from broker.coordinators.groups import offsets
from ottla.core.clock import TOLERANCE_MS
from storage.compaction.filter import BatchFilter
from storage.log import expiry
from storage.log.snapshots import LogSnapshots
from tests.simulation.loop import EPOCH_MS
from tests.simulation.planted_patches import Patch

if TYPE_CHECKING:
    from tests.simulation.ageing.world import AgeingWorld

_SLACK_MS = 2 * TOLERANCE_MS


class WrongClocks:
    """A wrong clock belongs to a host, so it outlasts restarts."""

    def __init__(self, world: AgeingWorld) -> None:
        self._world = world
        self.errors_ms: Counter[str] = Counter()
        self.ahead_ms_max = 0

    def true_ms(self) -> int:
        return EPOCH_MS + self._world.skipped_ms + int(self._world.loop.now * 1000)

    def set_error(self, host: str, error_ms: int) -> None:
        self._world.note(host, "its clock is %d ms ahead", error_ms)
        for process in self._world.processes:
            if process.host == host:
                process.wall_jump_ms += error_ms - self.errors_ms[host]
        self.errors_ms[host] = error_ms
        self.ahead_ms_max = max(self.ahead_ms_max, error_ms)

    def confirm_true_jumps(self) -> None:
        """An operator runs `ottla clock confirm` whenever it shows the true time."""
        for node in self._world.controllers.values():
            time = node.service.time.keeper.time
            is_active = node.process.running and node.service.active.controller_epoch is not None
            is_true = time and abs(time.timestamp_ms + time.jump_ms - self.true_ms()) < _SLACK_MS
            if is_active and is_true and time.jump_ms:
                node.process.context.copy().run(node.service.time.confirm, time.jump_ms)
                self._world.counts["jumps confirmed"] += 1
        self._world.loop.schedule(0.3, self.confirm_true_jumps)

    def checks(self) -> list[Patch]:
        """Each decision to delete is compared with what the true time allows."""
        deletable, is_expired = expiry.count_deletable_segments, offsets._is_expired
        removes, expire = BatchFilter._removes_deletions, LogSnapshots.expire_producers

        def latest_ms() -> int:
            return self.true_ms() + _SLACK_MS

        def check(subject: str, decided: Any, allowed: Any) -> Any:
            if decided > allowed:
                self._world.ledger.fail(f"{subject} is deleted before its true time")
            return decided

        def segments(*arguments: Any, **options: Any) -> int:
            allowed = deletable(*arguments, **options | {"timestamp_ms": latest_ms()})
            return check("a segment", deletable(*arguments, **options), allowed)

        def offset(committed: Any, group: Any, timestamp_ms: int, retention_ms: Any) -> bool:
            if committed.commit_timestamp_ms < EPOCH_MS - _SLACK_MS:
                self._world.ledger.fail("a commit is stamped before its true time")
            allowed = is_expired(committed, group, latest_ms(), retention_ms)
            decided = is_expired(committed, group, timestamp_ms, retention_ms)
            return check("an offset", decided, allowed)

        def tombstone(batches: BatchFilter, header: Any) -> bool:
            allowed = EPOCH_MS <= (header.delete_horizon_ms or EPOCH_MS) <= latest_ms()
            return check("a tombstone or marker", removes(batches, header), allowed)

        def producers(own: LogSnapshots, timestamp_ms: int, expiration_ms: int) -> None:
            expire(own, min(timestamp_ms, latest_ms()), expiration_ms)
            count = len(own._log.producers)
            expire(own, timestamp_ms, expiration_ms)
            check("a producer", count - len(own._log.producers), 0)

        return [
            (expiry, "count_deletable_segments", segments),
            (offsets, "_is_expired", offset),
            (BatchFilter, "_removes_deletions", tombstone),
            (LogSnapshots, "expire_producers", producers),
        ]
