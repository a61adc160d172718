"""When the batches of a segment arrived, for retention by time (SAFETY.md, rule 73).

A batch *arrives* when its partition's leader appends it. Every time here is at or after the true
arrival, so an imprecise time only keeps records longer.

The last arrival is stored as the modification time of the segment's .log file. Any write or copy
of the file raises that time. A flush of the finished file sets it back (`Segment.save_arrival`).
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

_SAMPLES_MAX: Final = 32
_FIRST_SAMPLE_INTERVAL_MS: Final = 1_000


class Arrivals:
    """The last arrival in one segment, and samples of earlier arrivals.

    The samples let a full disk drop the expired part of a segment, and show how long a group's
    records have waited. They exist only in memory.
    """

    __slots__ = ("_interval_ms", "_samples", "last_ms", "noted_ms", "saved_ms")

    def __init__(self, last_ms: int = 0, noted_ms: int = 0) -> None:
        self.last_ms = last_ms
        """The wall time of the last arrival."""
        self.noted_ms = noted_ms
        """The monotonic time at which this process had all of the segment's batches."""
        self.saved_ms: int | None = last_ms
        """The value of `last_ms` that the file has. It is None if the file has another time."""
        self._samples: array[int] | None = None  # an end offset and its wall time, alternating
        self._interval_ms = _FIRST_SAMPLE_INTERVAL_MS

    @classmethod
    def of_rewritten(cls, sources: Sequence[Arrivals]) -> Arrivals:
        """Return the arrivals of a new file that replaces consecutive segments."""
        merged = cls(max(s.last_ms for s in sources), max(s.noted_ms for s in sources))
        merged.saved_ms, merged._samples = None, sources[0]._samples
        return merged

    def sample(self, end_offset: int) -> None:
        """Remember that the offsets below `end_offset` have arrived by `last_ms`.

        The samples become sparser as the segment ages, so that their number is bounded.
        """
        samples = self._samples = self._samples or array("q")
        if samples and self.last_ms - samples[-1] < self._interval_ms:
            return
        samples.extend((end_offset, self.last_ms))
        if len(samples) > 2 * _SAMPLES_MAX:
            self._interval_ms = max(self._interval_ms, (self.last_ms - samples[1]) // _SAMPLES_MAX)
            # Drop the sample whose neighbours are closest in time.
            index = min(
                range(2, len(samples) - 2, 2), key=lambda at: samples[at + 3] - samples[at - 1]
            )
            del samples[index : index + 2]

    def arrived_by_ms(self, offset: int) -> int:
        """Return a wall time by which the batch with `offset` had arrived."""
        samples = self._samples or ()
        position = 2 * bisect_right(samples[::2], offset)
        return samples[position + 1] if position < len(samples) else self.last_ms

    def end_offset_before(self, timestamp_ms: int) -> int:
        """Return an offset below which all batches arrived before `timestamp_ms`, or 0."""
        samples = self._samples or ()
        pairs = zip(samples[::2], samples[1::2], strict=True)
        return max((offset for offset, time_ms in pairs if time_ms < timestamp_ms), default=0)
