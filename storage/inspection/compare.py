"""Compares the replicas of a partition batch by batch, up to the smaller log end.

Followers store batches unchanged. Two replicas therefore have the same bytes wherever both have
data, even if their segments differ. Three kinds of differences are no fault:

- Each replica erases deleted records on its own, so their batches are not compared.
- Each replica compacts its log on its own. `last_values` then compares the last record of each key.
- The end of the logs above the high watermark may differ. A replica truncates it when it follows
  the leader again.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any, TypeAlias

from ottla.core.errors import DecodeError
from storage import names
from storage.inspection.batches import StoredBatch, walk_batches
from storage.inspection.last_values import first_last_value_mismatch
from storage.inspection.report import DirectoryReport, LogReport
from storage.vfs import OpenMode, Vfs

_ATTEMPTS_MAX = 3
_COMPARED_HEADER_FIELDS = (
    "base_offset",
    "last_offset_delta",
    "leader_epoch",
    "crc",
    "size",
    "attributes",
    "base_timestamp",
    "max_timestamp",
    "producer_id",
    "producer_epoch",
    "base_sequence",
    "record_count",
)


def segment_base_offsets(vfs: Vfs, folder: str) -> list[int]:
    """Return the base offsets of a log's segments, ascending. Raises OSError if the disk fails."""
    return sorted(
        offset for name in vfs.listdir(folder) if (offset := names.base_offset_of(name)) is not None
    )


def replica_batches(vfs: Vfs, folder: str, start_offset: int) -> Iterator[tuple[str, StoredBatch]]:
    """Yield (path of the .log file, batch) for each batch that begins at `start_offset` or later.

    Batches are borrowed until the next iteration. Raises Damage as `walk_batches` does, and OSError
    if the disk fails.
    """
    bases = segment_base_offsets(vfs, folder)
    for number, base_offset in enumerate(bases):
        if number + 1 < len(bases) and bases[number + 1] <= start_offset:
            continue
        path = os.path.join(folder, names.segment_name(base_offset) + names.LOG_SUFFIX)
        file = vfs.open(path, OpenMode.READ)
        try:
            for batch in walk_batches(file, 0, file.size()):
                if batch.header.base_offset >= start_offset:
                    yield path, batch
        finally:
            file.close()


@dataclass(frozen=True, slots=True)
class ReplicaDifference:
    """The first batch that differs. `places` holds the path and position in each replica.

    `thinned` means that one of the two batches has fewer records than offsets, as compaction leaves
    it.
    """

    offset: int
    what: str
    places: tuple[tuple[str, int], tuple[str, int]]
    thinned: bool = False


@dataclass(frozen=True, slots=True)
class ReplicaComparison:
    """The result for two replicas from `start_offset` to `end_offset` (exclusive).

    `harmless_reason` is the reason why the difference is not a fault, or None if it is a fault.
    """

    name: str
    folders: tuple[str, str]
    start_offset: int
    end_offset: int
    difference: ReplicaDifference | None = None
    harmless_reason: str | None = None

    @property
    def differs(self) -> bool:
        return self.difference is not None and self.harmless_reason is None

    def sentence(self) -> str:
        """Describe the result in one line for the user."""
        first, other = self.folders
        both = f"{self.name}: {first} and {other}"
        if self.end_offset <= self.start_offset:
            return f"{both} have no offsets in common"
        between = f"offsets {self.start_offset} to {self.end_offset - 1}"
        if self.difference is None:
            return f"{both} are the same in {between}"
        difference = self.difference
        places = " and ".join(f"{path}, byte {position}" for path, position in difference.places)
        text = f"{both} differ first at offset {difference.offset} ({places}): {difference.what}"
        return f"{text}; {self.harmless_reason}" if self.harmless_reason else f"error: {text}"

    def as_json(self) -> dict[str, Any]:
        difference = self.difference
        return {
            "log": self.name,
            "folders": list(self.folders),
            "start_offset": self.start_offset,
            "end_offset": self.end_offset,
            "differs": self.differs,
            "difference": None
            if difference is None
            else {
                "offset": difference.offset,
                "what": difference.what,
                "places": [
                    {"path": path, "position": position} for path, position in difference.places
                ],
                "harmless": self.harmless_reason,
            },
        }


GroupKeyFunction: TypeAlias = Callable[[LogReport], tuple[str, int] | None]
"""Returns a grouping key for a log, or None to leave the log out.

Logs with the same key are compared as replicas of one partition.
"""


def group_by_topic_id(log: LogReport) -> tuple[str, int] | None:
    """Group logs by topic id and partition, as the cluster identifies them."""
    return None if log.topic_id is None else (log.topic_id, log.partition)


def group_by_name(log: LogReport) -> tuple[str, int] | None:
    """Group logs by the names of their folders, even if their topic ids differ."""
    return log.topic, log.partition


def group_all_together(log: LogReport) -> tuple[str, int] | None:
    """Put all logs into one group, so that they are compared with each other."""
    return "", 0


def compare_replicas(
    vfs: Vfs,
    directories: Sequence[DirectoryReport],
    *,
    group_of: GroupKeyFunction = group_by_topic_id,
    on_log: Callable[[str], None] = lambda name: None,
) -> list[ReplicaComparison]:
    """Compare the replicas of each partition: every other replica with the first one.

    Raises OSError if the disk fails.
    """
    groups: dict[tuple[str, int], list[LogReport]] = {}
    for directory in directories:
        for log in directory.logs:
            group = group_of(log)
            if group is not None:
                groups.setdefault(group, []).append(log)
    comparisons = []
    for first, *others in groups.values():
        name = f"{first.topic}-{first.partition}" if first.topic else first.folder
        for other in others:
            on_log(name)
            comparisons.append(_compare(vfs, name, first, other))
    return comparisons


def _compare(vfs: Vfs, name: str, first: LogReport, other: LogReport) -> ReplicaComparison:
    """Compare two replicas. Start again if a broker removes or replaces segments meanwhile."""
    folders = (first.folder, other.folder)
    for _ in range(_ATTEMPTS_MAX):
        try:
            segments = [segment_base_offsets(vfs, folder) for folder in folders]
            first_offsets = [base_offsets[0] for base_offsets in segments if base_offsets]
            start = max(first.first_offset, other.first_offset, *first_offsets)
            start = max(start, first.recorded_start_offset, other.recorded_start_offset)
            comparison = _compare_once(vfs, name, (first, other), start)
            if (
                not comparison.differs
                or [segment_base_offsets(vfs, folder) for folder in folders] == segments
            ):
                return comparison
        except FileNotFoundError:
            comparison = ReplicaComparison(name, folders, 0, 0)
    return comparison


def _compare_once(
    vfs: Vfs, name: str, logs: tuple[LogReport, LogReport], start: int
) -> ReplicaComparison:
    first, other = logs
    end = min(first.log_end_offset, other.log_end_offset)
    folders = (first.folder, other.folder)
    difference = _first_difference(vfs, folders, start, end) if start < end else None
    if difference is None:
        return ReplicaComparison(name, folders, start, end)
    harmless_reason: str | None = None
    watermarks = [log.high_watermark for log in (first, other) if log.high_watermark is not None]
    if first.compacted or other.compacted or difference.thinned:
        difference, harmless_reason = _compare_last_values_by_key(
            vfs, folders, start, end, difference
        )
    if harmless_reason is None and len(watermarks) == 2 and difference.offset >= max(watermarks):
        harmless_reason = (
            f"it lies above the high watermark {max(watermarks)}, and a replica truncates it "
            "when it follows the leader again"
        )
    return ReplicaComparison(name, folders, start, end, difference, harmless_reason)


def _compare_last_values_by_key(
    vfs: Vfs, folders: tuple[str, str], start: int, end: int, difference: ReplicaDifference
) -> tuple[ReplicaDifference, str | None]:
    """Compare the last value of each key, because compaction may explain `difference`.

    Returns the difference to report, and the reason why it is harmless, or None.
    """

    def batches(folder: str) -> Iterator[StoredBatch]:
        return (batch for _, batch in replica_batches(vfs, folder, start))

    try:
        disagreement = first_last_value_mismatch(
            lambda: batches(folders[0]), lambda: batches(folders[1]), end
        )
    except DecodeError as error:
        what = f"{difference.what}; the last values of their keys cannot be compared: {error}"
        return ReplicaDifference(difference.offset, what, difference.places), None
    if disagreement is None:
        return difference, "compaction explains it: the last value of every key is the same"
    offset, what = disagreement
    return ReplicaDifference(offset, what, difference.places), None


def _first_difference(
    vfs: Vfs, folders: tuple[str, str], start: int, end: int
) -> ReplicaDifference | None:
    """Return the first batch in [`start`, `end`) that differs between the replicas, or None."""
    first, other = (_batches_in_range(vfs, folder, start, end) for folder in folders)
    previous_places = [(folder, 0) for folder in folders]
    for left, right in zip_longest(first, other):
        if left is None or right is None:
            path, batch = left or right
            what = "one replica has no batch here"
            place = (path, batch.position)
            places = (place, previous_places[1]) if right is None else (previous_places[0], place)
            return ReplicaDifference(batch.header.base_offset, what, places)
        description = _describe_difference(left[1], right[1])
        places = ((left[0], left[1].position), (right[0], right[1].position))
        if description is not None:
            headers = (left[1].header, right[1].header)
            thinned = any(h.record_count <= h.last_offset_delta for h in headers)
            return ReplicaDifference(
                min(h.base_offset for h in headers), description, places, thinned
            )
        previous_places = list(places)
    return None


def _batches_in_range(
    vfs: Vfs, folder: str, start: int, end: int
) -> Iterator[tuple[str, StoredBatch]]:
    """Yield the batches of a replica that begin in [`start`, `end`), up to the first damage.

    The check of the log itself reports the damage."""
    try:
        for path, batch in replica_batches(vfs, folder, start):
            if batch.header.base_offset >= end:
                return
            yield path, batch
    except DecodeError:
        return


def _describe_difference(first: StoredBatch, other: StoredBatch) -> str | None:
    differing = [
        f"{field.replace('_', ' ')} {left} and {right}"
        for field in _COMPARED_HEADER_FIELDS
        if (left := getattr(first.header, field)) != (right := getattr(other.header, field))
    ]
    if differing:
        return ", ".join(differing)
    # Compare as bytes: Python compares memory views item by item.
    if first.data is not None and other.data is not None and bytes(first.data) != bytes(other.data):
        return "bytes of the same length and CRC"
    return None
