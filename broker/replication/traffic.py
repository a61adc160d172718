"""Traffic counters for this broker's metrics.

They are kept per topic. A sum of per-partition counters would fall when a partition moves away, and
monitoring would mistake that for a restart.
"""

from __future__ import annotations


class TopicTraffic:
    """A topic's counters. Bytes are batch sizes as stored in the log.

    Followers count `replication_bytes_in`; leaders count the rest.
    """

    __slots__ = (
        "bytes_in",
        "bytes_out",
        "isr_expands",
        "isr_proposed_shrinks",
        "isr_shrinks",
        "records_in",
        "records_out",
        "replication_bytes_in",
        "replication_bytes_out",
    )

    def __init__(self) -> None:
        self.bytes_in = 0
        self.records_in = 0
        self.bytes_out = 0
        self.records_out = 0
        self.replication_bytes_in = 0
        self.replication_bytes_out = 0
        self.isr_shrinks = 0
        self.isr_proposed_shrinks = 0
        self.isr_expands = 0

    def add(self, other: TopicTraffic) -> None:
        """Add the counts of another topic."""
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))

    def count_isr_change(self, before: tuple[int, ...], after: tuple[int, ...]) -> None:
        """Count a change of the committed ISR as a shrink, an expansion or both."""
        if before != after:
            left, joined = {*before} - {*after}, {*after} - {*before}
            self.isr_shrinks += bool(left)
            self.isr_expands += bool(joined)
