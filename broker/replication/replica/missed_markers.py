"""Appends the commit and abort markers that a partition missed while its topic was deleted.

A deleted topic can be restored with `ottla topic undelete`. The markers of transactions that ended
in between are kept in the cluster metadata until then.
"""

from __future__ import annotations

from typing import Protocol

from ottla.core.clock import Clock, client_timestamp_ms
from ottla.core.errors import ProtocolError
from ottla.record.control import end_transaction_batch
lazy from controller.metadata.state import MissedMarker
lazy from storage.log.log import Log


class MarkerAppender(Protocol):
    """The part of Partition that appends the markers."""

    @property
    def usable_log(self) -> Log: ...
    def append(self, batch: memoryview, *, acks: int, internal: bool) -> object: ...


class MarkersMissedWhileDeleted:
    """Owns the commit and abort markers that a leader must append after `ottla topic undelete`.

    Their transactions ended while the topic was deleted, so they are still open in the restored
    log. If a failover loses a marker, the next leader appends it again.
    """

    __slots__ = ("_appended", "_clock", "end_offset", "waiting")

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.waiting: tuple[MissedMarker, ...] = ()
        self._appended: tuple[MissedMarker, ...] = ()
        self.end_offset = 0
        """The log end offset after this broker last appended such a marker. The markers are
        committed once the high watermark reaches this offset."""

    def write(self, leader: MarkerAppender) -> None:
        """Append the waiting markers. Raises the errors of `Partition.append`.

        Call this before any other append, or a producer's new records could join its old
        transaction.
        """
        waiting, self.waiting = self.waiting, ()
        self._appended = waiting or self._appended
        try:
            for missed in waiting:
                log = leader.usable_log
                producer = log.producers.get(missed.producer_id)
                if producer is None or producer.transaction_first_offset is None:
                    continue
                first_offset = max(producer.transaction_first_offset, log.log_start_offset)
                if (log.epochs.epoch_at(first_offset) or 0) <= missed.leader_epoch:
                    batch = end_transaction_batch(
                        missed.producer_id,
                        max(missed.producer_epoch, producer.producer_epoch),
                        missed.coordinator_epoch,
                        is_commit=missed.is_commit,
                        timestamp_ms=client_timestamp_ms(self._clock),
                    )
                    leader.append(memoryview(batch), acks=1, internal=True)
                    self.end_offset = log.log_end_offset
        except ProtocolError:
            self.waiting = waiting
            raise

    def note_dropped(self) -> None:
        """Queue the appended markers again, because a full disk may have discarded them."""
        self.waiting = self.waiting or self._appended
