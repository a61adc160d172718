"""The product's log, which tells the ledger what it has done."""

from __future__ import annotations

from typing import Any

from storage.log.log import AppendResult, Log
from tests.simulation.disk import Disk
from tests.simulation.ledger import Ledger
from tests.simulation.records import batches_below
from tests.support.storage.memory_vfs import SimulatedCrash


class ObservedLog(Log):
    """Reports each append and truncation to `ledger`, which a subclass sets for each run."""

    ledger: Ledger

    def __init__(self, *, vfs: Any, **options: Any) -> None:
        super().__init__(vfs=vfs, **options)
        assert isinstance(vfs, Disk)
        self.broker_id = vfs.broker_id
        self.ledger.opened(self.broker_id, self)

    def append_as_leader(self, batch: memoryview, **options: Any) -> AppendResult:
        try:
            result = super().append_as_leader(batch, **options)
        except SimulatedCrash:
            self.ledger.maybe_appended(self, batch)
            raise
        if not result.duplicate:
            self.ledger.appended(self.broker_id, self, batch, leader=True)
        return result

    def append_as_follower(
        self, batches: memoryview, timestamp_ms: int | None = None, **options: Any
    ) -> None:
        before = self.log_end_offset
        try:
            super().append_as_follower(batches, timestamp_ms, **options)
        finally:
            if self.log_end_offset != before:
                taken = batches_below(batches, self.log_end_offset)
                self.ledger.appended(self.broker_id, self, taken, leader=False)

    def append_placeholder(self, end_offset: int, leader_epoch: int) -> None:
        try:
            super().append_placeholder(end_offset, leader_epoch)
        finally:
            self.ledger.skipped_damage(self.broker_id, self)

    def _drop_refused_batches(self) -> None:
        super()._drop_refused_batches()
        self.ledger.dropped(self.broker_id, self)

    def truncate_to(self, offset: int) -> None:
        try:
            super().truncate_to(offset)
        finally:
            self.ledger.truncated(self.broker_id, self, reset=False)

    def reset_to(self, offset: int, *, start_stays: bool = False) -> None:
        try:
            super().reset_to(offset, start_stays=start_stays)
        finally:
            self.ledger.truncated(self.broker_id, self, reset=True)
