"""Records which leader epoch wrote which offsets of a log (KIP-101, KIP-279). Pure.

The cache is a list of (leader epoch, start offset), and both columns grow strictly. The records of
an epoch begin at its start offset. They end where the next entry begins, or at the log end. The
newest entry may start at the log end: a leader notes its epoch before it appends (SAFETY.md, rule
5).

The cache is built from the log's batch headers. The broker's checkpoint database (LMDB) stores a
copy, so that a start need not read all headers.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from ottla.core.checks import check


class EpochEntry(NamedTuple):
    """A leader epoch, and the offset at which its records begin."""

    leader_epoch: int
    start_offset: int


class EpochEnd(NamedTuple):
    """A leader epoch, and the offset after its records (exclusive)."""

    leader_epoch: int
    end_offset: int


class LeaderEpochCache:
    """The leader epochs of one log."""

    __slots__ = ("entries", "newest_epoch", "newest_offset")

    def __init__(self, entries: Iterable[tuple[int, int]] = ()) -> None:
        self.entries: tuple[EpochEntry, ...] = ()
        """The entries, oldest first.

        The tuple is replaced at each change, so a thread may keep it.
        """
        self.newest_epoch = self.newest_offset = -1
        """The values of the last entry, for appends to compare with. Both are -1 if there is no
        entry.
        """
        for leader_epoch, start_offset in entries:
            self.assign(leader_epoch, start_offset)

    def _set(self, entries: tuple[EpochEntry, ...]) -> None:
        self.entries = entries
        self.newest_epoch, self.newest_offset = entries[-1] if entries else (-1, -1)

    def assign(self, leader_epoch: int, start_offset: int) -> None:
        """Note that the records from `start_offset` on belong to `leader_epoch`.

        `start_offset` is the log end. If `leader_epoch` is already the newest, nothing changes. An
        epoch without records is replaced.
        """
        if self.entries:
            newest_epoch, newest_start = self.entries[-1]
            if leader_epoch == newest_epoch:
                return
            check(
                leader_epoch > newest_epoch and start_offset >= newest_start,
                "leader epochs of a log must grow",
                leader_epoch=leader_epoch,
                start_offset=start_offset,
                newest=self.entries[-1],
            )
            if start_offset == newest_start:
                self._set(self.entries[:-1])
        self._set((*self.entries, EpochEntry(leader_epoch, start_offset)))

    def correct(self, leader_epoch: int, base_offset: int, end_offset: int) -> None:
        """Note the leader epoch of a repaired batch.

        That epoch lies between the epochs of the batch's intact neighbours.
        """
        entries = self.entries
        self.truncate_to(base_offset)
        self.assign(leader_epoch, base_offset)
        for later_epoch, start_offset in entries:
            if later_epoch > leader_epoch:
                self.assign(later_epoch, max(start_offset, end_offset))

    def replace_epochs_above(self, leader_epoch_max: int) -> None:
        """Replace the epochs above `leader_epoch_max`, which were read from damaged batches.

        The likely cause is one flipped bit. So each such epoch becomes the lowest value that
        differs from it in one bit, and lies between the previous epoch and `leader_epoch_max`. If
        there is no such value, it becomes the previous epoch.
        """
        too_high = [entry for entry in self.entries if entry.leader_epoch > leader_epoch_max]
        self._set(self.entries[: len(self.entries) - len(too_high)])
        for claimed, start_offset in too_high:
            lowest = self.latest() or 0
            one_bit_off = (claimed ^ 1 << bit for bit in range(31))
            fitting = (
                candidate for candidate in one_bit_off if lowest <= candidate <= leader_epoch_max
            )
            self.assign(min(fitting, default=lowest), start_offset)

    def latest(self) -> int | None:
        """Return the newest epoch, even if it has no records, or None if there is no entry."""
        return self.entries[-1].leader_epoch if self.entries else None

    def epoch_at(self, offset: int) -> int | None:
        """Return the epoch that `offset` belongs to, or None if it is below the first entry."""
        entries = self.entries
        count = bisect_right(entries, offset, key=lambda entry: entry.start_offset)
        return entries[count - 1].leader_epoch if count else None

    def end_offset_for(self, leader_epoch: int, log_end_offset: int) -> EpochEnd | None:
        """Return (epoch, end offset) of the largest epoch at or below `leader_epoch`.

        The end offset is exclusive. If `leader_epoch` is below the first known epoch, this returns
        (`leader_epoch`, start of the first epoch). If it is above the newest known epoch, this
        returns None, since the log knows nothing about it.
        """
        if not self.entries or leader_epoch < 0 or leader_epoch > self.entries[-1].leader_epoch:
            return None
        if leader_epoch == self.entries[-1].leader_epoch:
            return EpochEnd(leader_epoch, log_end_offset)
        floor: int | None = None
        for entry_epoch, start_offset in self.entries:
            if entry_epoch > leader_epoch:
                return EpochEnd(leader_epoch if floor is None else floor, start_offset)
            floor = entry_epoch
        return None

    def truncate_to(self, offset: int) -> None:
        """Drop the entries that start at or above `offset`, which is the new log end."""
        while self.entries and self.entries[-1].start_offset >= offset:
            self._set(self.entries[:-1])

    def forget_below(self, log_start_offset: int) -> None:
        """Drop the epochs before that of the last deleted record.

        That epoch stays, because an emptied log reports it in an election (SAFETY.md, rule 68).
        """
        while len(self.entries) > 1 and self.entries[1].start_offset < log_start_offset:
            self._set(self.entries[1:])

    def clear(self) -> None:
        self._set(())
