"""The offsets of a log. Only this module assigns them, and it checks their order.

    deleted_below <= log_start_offset <= log_end_offset
                   written_end_offset <= log_end_offset
  recovery_point <= synced_end_offset <= log_end_offset

The offsets only rise, except in a truncation or a reset. No other order holds:

- A deletion of records may raise the log start offset above what is written or synced.
- The checkpoints may hold the index point of a later flush than their recovery point.

During an append, the writer's thread may raise `written_end_offset` before the event loop raises
`log_end_offset`. Only the event loop compares these two, between appends.

The batches below `synced_end_offset` survive a power cut. The *recovery point* and the *index
point* ("the two points") follow later. Below them, recovery need not scan the batches or rebuild
the indexes. The *checkpoints* are the broker's database of each log's
offsets and leader epochs, outside the log's folder.
"""

from __future__ import annotations

from ottla.core.checks import check
from ottla.core.errors import InvariantError


class LogOffsets:
    """The offsets of one log, and all the ways in which they change.

    `Log` inherits from this class, so that reading an offset of a log is a plain attribute read.
    Any thread may read. A method runs on the thread that owns the log unless it names another one,
    and raises InvariantError if it would break the order.
    """

    def __init__(
        self,
        *,
        deleted_below: int,
        log_start_offset: int,
        log_end_offset: int,
        recovery_point: int,
        index_point: int,
    ) -> None:
        self.deleted_below = deleted_below
        """Everything below this offset was deleted on purpose, by retention or DeleteRecords.

        Other replicas may delete their records only up to this offset. `log_start_offset` can be
        higher, if this replica merely lacks records.
        """
        self.log_start_offset = log_start_offset
        """The first offset that a client may read."""
        self.log_end_offset = log_end_offset
        """The offset of the next record.

        It includes the batches that still wait in the write queue.
        """
        self.written_end_offset = log_end_offset
        """The files have all records below this offset."""
        self.synced_end_offset = recovery_point
        """The batches below this offset survive a power cut."""
        self.recovery_point = recovery_point
        """Everything below this offset is synced, including the index of aborted transactions."""
        self.index_point = index_point
        """The index entries below this offset are saved and synced. It may lie within a segment."""
        self.truncations = 0
        """A counter that rises with every truncation.

        A sync or a copy of the log is out of date if the counter has risen since it began.
        """
        self._check_offset_invariants()

    # Appends and deletions

    def advance_log_end_offset(self, offset: int) -> None:
        """Raise the log end offset, after batches were queued."""
        # Not `check`, which would add a function call to each append.
        if offset <= self.log_end_offset:
            raise InvariantError(f"an append ends at {offset}, not above {self.log_end_offset}")
        self.log_end_offset = offset

    def advance_written_end_offset(self, offset: int) -> None:
        """Raise the written end offset, in the thread that runs the write queue."""
        if offset < self.written_end_offset:
            raise InvariantError(f"a write ends at {offset}, below {self.written_end_offset}")
        self.written_end_offset = offset

    def raise_log_start(self, offset: int, *, deleted_below: int) -> None:
        """Raise the log start offset and `deleted_below`. A lower value changes nothing."""
        check(
            deleted_below <= offset <= self.log_end_offset,
            "the new start of a log is out of order",
            deleted_below=deleted_below,
            log_start_offset=offset,
            log_end_offset=self.log_end_offset,
        )
        self.log_start_offset = max(self.log_start_offset, offset)
        self.deleted_below = max(self.deleted_below, deleted_below)
        self._check_offset_invariants()

    # Syncs. The caller has checked that no truncation has overlapped them (durability.py).

    def raise_synced_end_offset(self, offset: int) -> None:
        """Raise the synced end. A lower value changes nothing."""
        if offset > self.log_end_offset:
            raise InvariantError(f"a sync ends at {offset}, above {self.log_end_offset}")
        if offset > self.synced_end_offset:
            self.synced_end_offset = offset

    def raise_recovery_point(self, offset: int, *, index_point: int) -> None:
        """Raise the synced end and both points. A lower value changes nothing."""
        check(index_point <= offset, "indexes lack their batches", index_point=index_point)
        self.raise_synced_end_offset(offset)
        self.recovery_point = max(self.recovery_point, offset)
        self.index_point = max(self.index_point, index_point)

    def lower_synced_offsets(self, synced_end_offset: int, *, recovery_point: int) -> None:
        """Lower the synced end and both points. A sync that is under way does not raise them."""
        self.truncations += 1
        self.synced_end_offset = min(self.synced_end_offset, synced_end_offset)
        self.recovery_point = min(self.recovery_point, recovery_point)
        self.index_point = min(self.index_point, recovery_point)

    # Truncations and resets

    def begin_truncation(self, offset: int, *, start_stays: bool = False) -> None:
        """Lower the points and the log start offset to `offset`, before the segments are cut.

        `end_truncation` or `end_reset` follows. `Log.reset_to` describes `start_stays`.
        """
        self.lower_synced_offsets(offset, recovery_point=offset)
        if not start_stays:
            self._lower_log_start(offset)
        self._check_offset_invariants()

    def end_truncation(self, offset: int) -> None:
        """Lower all offsets to `offset`, after the segments were cut there."""
        check(
            offset <= self.log_end_offset,
            "a truncation ends above the log end",
            offset=offset,
            log_end_offset=self.log_end_offset,
        )
        self._lower_log_start(offset)
        self._set_log_end(offset)
        self._check_offset_invariants()

    def end_reset(self, offset: int, *, deleted_below: int) -> None:
        """Start and end the emptied log at `offset`, which may be above or below its old offsets.

        `deleted_below` is the value from before `begin_truncation`.
        """
        self._lower_log_start(offset)
        self._set_log_end(offset)
        self.raise_log_start(offset, deleted_below=min(deleted_below, offset))

    def _lower_log_start(self, offset: int) -> None:
        self.deleted_below = min(self.deleted_below, offset)
        self.log_start_offset = min(self.log_start_offset, offset)

    def _set_log_end(self, offset: int) -> None:
        self.lower_synced_offsets(offset, recovery_point=offset)
        self.log_end_offset = self.written_end_offset = offset

    def _check_offset_invariants(self) -> None:
        check(
            self.deleted_below <= self.log_start_offset <= self.log_end_offset
            and self.written_end_offset <= self.log_end_offset
            and self.recovery_point <= self.synced_end_offset <= self.log_end_offset,
            "the offsets of a log are out of order",
            deleted_below=self.deleted_below,
            log_start_offset=self.log_start_offset,
            recovery_point=self.recovery_point,
            synced_end_offset=self.synced_end_offset,
            written_end_offset=self.written_end_offset,
            log_end_offset=self.log_end_offset,
        )
