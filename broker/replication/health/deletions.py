"""Advises an operator which records to delete so that a full disk has space again (SAFETY rule 63).

This module deletes nothing itself. It returns the smallest sufficient plan as *steps*, which are
commands for the operator, or no steps if no deletion is enough.

A deletion removes records on all replicas. The first of these plans that frees enough is chosen:

1. The oldest segments of a few partitions.
2. All records of a few topics.
3. A few whole topics. That is the only way for a compacted topic.

Internal, protected and mirrored topics are left alone, and so are topics restored from a backup
that the operator has not yet released. No plan deletes a record that the archive still needs, or a
record of a tiered topic.

The *archive* stores backups and tiered records. `logs.hold(log).end_offset` is the offset below
which the archive needs no more records of that log.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from controller.decisions.deletion_commands import check_unprotected
from controller.metadata.state import TOPIC
from ottla.core.errors import DecodeError, ProtocolError
from ottla.core.health.gaps import count_offsets
from ottla.core.health.steps import Step, command_step
from ottla.core.text.units import bytes_text
from storage.log.reclaiming import is_worth_trimming
from storage.segments.locating import locate_batch
from storage.vfs import NotCached, run_from_page_cache
lazy from controller.metadata.state import ClusterState
lazy from storage.log.log import Log
lazy from storage.manager.manager import LogManager
lazy from storage.segments.segment import Segment

SUGGESTED_PARTITIONS_MAX: Final = 4
SUGGESTED_TOPICS_MAX: Final = 8
SMALL_SEGMENT_BYTES: Final = 1 << 20
_INDEX_INODES_PER_SEGMENT: Final = 2
_SEGMENT_INODES: Final = 1 + _INDEX_INODES_PER_SEGMENT
_FOLDER_INODES: Final = 2  # the folder of a log, and its partition.metadata


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """An amount of disk space, in bytes and inodes."""

    size_bytes: int = 0
    inodes: int = 0

    def __add__(self, other: DiskSpace) -> DiskSpace:
        return DiskSpace(self.size_bytes + other.size_bytes, self.inodes + other.inodes)

    def __sub__(self, other: DiskSpace) -> DiskSpace:
        """Return what is still lacking once `other` is freed."""
        return DiskSpace(
            max(0, self.size_bytes - other.size_bytes), max(0, self.inodes - other.inodes)
        )

    def covers(self, lacking: DiskSpace) -> bool:
        return self.size_bytes >= lacking.size_bytes and self.inodes >= lacking.inodes

    def choose_fewest_covering[T](self, offers: Mapping[T, DiskSpace], count_max: int) -> list[T]:
        """Choose at most `count_max` keys of `offers` that together free this much space. Returns
        [] if they cannot."""
        lacking, remaining = self, dict(offers)
        chosen: list[T] = []
        while remaining and len(chosen) < count_max:
            best = max(remaining, key=lambda key: lacking._coverage_sort_key(remaining[key]))
            chosen.append(best)
            if (lacking := lacking - remaining.pop(best)) == DiskSpace():
                return chosen
        return []

    def _coverage_sort_key(self, offer: DiskSpace) -> tuple[float, float]:
        """Return a sort key: the share of this amount that `offer` covers, then its excess."""
        pairs = (offer.size_bytes, self.size_bytes), (offer.inodes, self.inodes)
        shares = [offered / lacking for offered, lacking in pairs if lacking]
        return sum(min(share, 1) for share in shares), sum(shares)


def space_freed_by_removing(logs: Iterable[Log]) -> DiskSpace:
    """Return the least disk space that removing these logs frees."""
    total = DiskSpace()
    for log in logs:
        sealed_inodes = (len(log.segment_list) - 1) * _SEGMENT_INODES
        total += DiskSpace(log.size_bytes, sealed_inodes + 1 + _FOLDER_INODES)
    return total


def unsaved_index_inodes(logs: Iterable[Log]) -> DiskSpace:
    """Return the inodes that the indexes of sealed segments will use as soon as any are free."""
    count = sum(segment.dirty and segment.sealed for log in logs for segment in log.segments)
    return DiskSpace(inodes=count * _INDEX_INODES_PER_SEGMENT)


def deletable_segments(logs: LogManager, log: Log) -> Iterator[tuple[int, DiskSpace]]:
    """Yield (end offset, what its deletion frees) for each deletable segment, oldest first.

    A segment is deletable if its records are committed, and the archive (backups and tiered
    storage) does not still have to read them.
    """
    end_offset = min(logs.high_watermark(log), logs.hold(log).end_offset)
    for segment in log.segments:
        if segment.next_offset <= end_offset:
            # Deleting the active segment frees no inodes, since a new one replaces it.
            if segment.size:
                inodes = 0 if segment is log.active_segment else _SEGMENT_INODES
                yield segment.next_offset, DiskSpace(segment.size, inodes)
            continue
        if segment.base_offset < end_offset and log.directory.free_space.full:
            position = _position_before(segment, end_offset)
            if is_worth_trimming(position, segment.size, log.directory.free_space.free):
                yield end_offset, DiskSpace(position)
        return


def _position_before(segment: Segment, offset: int) -> int:
    """Return where the batch before `offset` begins. This does not wait for the disk.

    If the batch is not cached, the result is a cautious estimate.
    """
    try:
        return run_from_page_cache(lambda: locate_batch(segment, offset - 1))[0]
    except NotCached, OSError, DecodeError:
        share = (segment.next_offset - offset) / (segment.next_offset - segment.base_offset)
        return int(segment.size * (1 - 2 * share))


def record_deletion_remedy_steps(
    logs: LogManager,
    replicas: Sequence[Log],
    state: ClusterState,
    lacking: DiskSpace,
    margin: DiskSpace,
) -> list[Step]:
    """Return steps that free `lacking` by deleting records of `replicas`, or [] if none do.

    The chosen partitions also free `margin` if they can, so that the disk does not fill again at
    once. No additional partition is chosen just to free the margin.
    """
    topics: dict[str, list[Log]] = {}
    for log in replicas:
        if _allows_record_deletion(logs, log, state):
            topics.setdefault(log.topic, []).append(log)
    freeable = {
        log: sum((amount for _, amount in deletable_segments(logs, log)), DiskSpace())
        for topic_logs in topics.values()
        if topic_logs[0].config.deletes and _has_leaders(state, topic_logs[0])
        for log in topic_logs
    }
    if chosen := lacking.choose_fewest_covering(freeable, SUGGESTED_PARTITIONS_MAX):
        steps = _larger_segment_steps(chosen, state) if lacking.inodes else []
        lacking += margin
        for log in chosen:
            end_offset, lacking = _find_deletion_offset(logs, log, lacking)
            steps.append(_delete_oldest_step(logs, log, end_offset))
        return steps
    fully_archived_topics = {
        topic: topic_logs
        for topic, topic_logs in topics.items()
        if all(logs.hold(log).end_offset >= log.log_end_offset for log in topic_logs)
    }
    freeable_by_topic = {
        topic: sum((freeable[log] for log in topic_logs), DiskSpace())
        for topic, topic_logs in fully_archived_topics.items()
        if topic_logs[0] in freeable
    }
    if names := lacking.choose_fewest_covering(freeable_by_topic, SUGGESTED_TOPICS_MAX):
        emptied = [log for topic in names for log in fully_archived_topics[topic]]
        steps = _larger_segment_steps(emptied, state) if lacking.inodes else []
        return steps + [_empty_topic_step(fully_archived_topics[topic], state) for topic in names]
    topic_sizes = {
        topic: space_freed_by_removing(topic_logs)
        for topic, topic_logs in fully_archived_topics.items()
    }
    return [
        _empty_topic_step(fully_archived_topics[topic], state)
        # Keep the topic and delete only its records, if that frees as many bytes. If inodes are
        # lacking, delete the topic, since its folders use inodes.
        if not lacking.inodes
        and freeable_by_topic.get(topic, DiskSpace()).size_bytes == topic_sizes[topic].size_bytes
        else _delete_topic_step(fully_archived_topics[topic], state, lacking)
        for topic in lacking.choose_fewest_covering(topic_sizes, SUGGESTED_TOPICS_MAX)
    ]


def _allows_record_deletion(logs: LogManager, log: Log, state: ClusterState) -> bool:
    """Whether a plan may delete records of this log."""
    if log.topic.startswith("__") or log.topic == "_schemas" or log.config.is_tiered:
        return False
    try:
        check_unprotected(state, log.topic)
    except ProtocolError:
        return False
    return not (state.is_mirrored(log.topic_id) or logs.hold(log).is_suspended)


def _has_leaders(state: ClusterState, log: Log) -> bool:
    partitions = state.topics[log.topic_id].partitions
    return all(partition.leader_id is not None for partition in partitions)


def _find_deletion_offset(logs: LogManager, log: Log, lacking: DiskSpace) -> tuple[int, DiskSpace]:
    """Return the lowest offset below which enough is deleted, and what is then still lacking."""
    end_offset = log.log_start_offset
    for next_offset, amount in deletable_segments(logs, log):
        end_offset, lacking = max(end_offset, next_offset), lacking - amount
        if lacking == DiskSpace():
            break
    return end_offset, lacking


def _larger_segment_steps(chosen: Sequence[Log], state: ClusterState) -> list[Step]:
    """Return steps that keep topics with tiny segments from using up the inodes again."""
    steps = {}
    for log in chosen:
        topic_configs = state.configs.get((TOPIC, log.topic), {})
        names = [name for name in ("segment.ms", "segment.bytes") if name in topic_configs]
        if names and log.size_bytes < len(log.segment_list) * SMALL_SEGMENT_BYTES:
            steps[log.topic] = command_step(
                "let segments grow with {}", "config", "unset", *names, "--topic", log.topic
            )
    return [*steps.values()]


def _count_below(log: Log, end_offset: int) -> int:
    return count_offsets(log.log_start_offset, end_offset, log.gaps.ranges)


def _delete_oldest_step(logs: LogManager, log: Log, end_offset: int) -> Step:
    size_bytes = sum(
        amount.size_bytes
        for offset, amount in deletable_segments(logs, log)
        if offset <= end_offset
    )
    count, total = _count_below(log, end_offset), _count_below(log, log.log_end_offset)
    if count < total:
        loss = f"the oldest {count:,} of about {total:,} records of the partition"
        loss += f" ({bytes_text(size_bytes)})"
    else:
        loss = f"all records of the partition (about {total:,}, {bytes_text(size_bytes)})"
    return command_step(
        f"give up {loss} on all replicas with {{}}",
        *("topic", "delete-records", log.topic, "--partition", log.partition),
        *("--before", end_offset),
        loses_records=True,
    )


def _empty_topic_step(topic_logs: Sequence[Log], state: ClusterState) -> Step:
    return command_step(
        f"give up all records of the topic ({_topic_size_text(topic_logs, state)}) "
        "on all replicas with {}",
        *("topic", "delete-records", topic_logs[0].topic, "--before", "end"),
        loses_records=True,
    )


def _delete_topic_step(topic_logs: Sequence[Log], state: ClusterState, lacking: DiskSpace) -> Step:
    # Without --purge, a deleted topic's logs are kept for an undelete. The broker erases them early
    # if it lacks bytes. If it lacks inodes, it does so only when the disk is nearly out of them.
    options = ["--purge"] if lacking.inodes else []
    return command_step(
        f"give up a whole topic with all its records ({_topic_size_text(topic_logs, state)}) "
        "with {}",
        *("topic", "delete", topic_logs[0].topic, *options),
        loses_records=True,
    )


def _topic_size_text(topic_logs: Sequence[Log], state: ClusterState) -> str:
    """Describe the size of a topic. Only its logs on this disk, `topic_logs`, are known."""
    text = bytes_text(space_freed_by_removing(topic_logs).size_bytes)
    if not topic_logs[0].config.compacts:  # compaction leaves gaps between the offsets
        record_count = sum(_count_below(log, log.log_end_offset) for log in topic_logs)
        text = f"about {record_count:,}, {text}"
    total = len(state.topics[topic_logs[0].topic_id].partitions)
    if len(topic_logs) < total:
        text += f" on this disk, which has only {len(topic_logs)} of its {total} partitions"
    return text
