"""Prints the text output of `ottla backup` and `ottla restore`.

The *archive* is the folder or bucket with a cluster's backups. A *restore point*, or *point*, is a
consistent state in it, and its *generation* is its number. A point is *partial* if it lacks some
records, and its `lacks` then gives the reason.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from itertools import groupby
from typing import Final

from ottla.cli.terminal.output import print_table, say, suggest
from ottla.core.text.units import bytes_text, duration_text
lazy from ottla.protocol.calls.backup import (
    BackupStatus,
    Expired,
    RestorePlan,
    RestorePoint,
    TopicProgress,
)

NEWEST_SHOWN: Final = 10
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


def moment(timestamp_ms: int) -> str:
    """Format a timestamp as ISO 8601 in UTC.

    The text includes milliseconds, so that passing it to `--time` selects exactly the same restore
    point.
    """
    time = _EPOCH + timedelta(milliseconds=timestamp_ms)
    return time.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def counted(count: int, noun: str) -> str:
    """Return a number with its noun, such as "1 topic" or "1,000 topics"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def print_status(status: BackupStatus, restores: Sequence[TopicProgress]) -> None:
    latest = "none yet"
    if (point := status.latest_point) is not None:
        age_ms = max(status.timestamp_ms - point.timestamp_ms, 0)
        latest = f"{moment(point.timestamp_ms)}, {duration_text(age_ms)} ago"
    points_text = f"{status.point_count:,}"
    if status.oldest_point is not None:
        points_text += f", since {moment(status.oldest_point.timestamp_ms)}"
    if status.retention_ms >= 0:
        points_text += f"; those without a name expire after {duration_text(status.retention_ms)}"
    say(f"archive         {status.url}")
    say(f"cluster         {status.cluster_id}")
    say(f"latest point    {latest} (ottla.archive.lag.max.ms: {duration_text(status.lag_ms_max)})")
    say(f"restore points  {points_text}")
    if status.expired_points:
        say(f"expired points  {len(status.expired_points):,} can still be undeleted")
    say(f"topics          {status.topic_count:,} backed up, {status.tiered_topic_count:,} tiered")
    say(f"records         {bytes_text(status.records_bytes)}")
    if status.lag_offsets:
        say(f"not uploaded    {counted(status.lag_offsets, 'offset')}")
    if status.obstacle is not None and not status.problems:
        say(f"waiting         {status.obstacle}")
    for sentence in status.notes:
        say(sentence)
    if restores:
        print_table(
            ("restored topic", "state"),
            [(restore.name, _restore_state_text(restore)) for restore in restores],
        )
        suggest("Their retention is suspended until you run 'ottla backup release'.")
    for problem in status.problems:
        say(f"problem: {problem}")


def _restore_state_text(topic: TopicProgress) -> str:
    if topic.is_finished:
        return "serves"
    progress = f"{bytes_text(topic.downloaded_bytes)} of {bytes_text(topic.total_bytes)} downloaded"
    return progress if topic.error is None else f"{progress}; {topic.error}"


def expiry_text(expired: Expired | None) -> str:
    """Describe what retention would delete from a restored topic once retention applies to it
    again.
    """
    if expired is None:
        return "the brokers do not report what retention deletes"
    text = "retention deletes nothing, since no record has expired"
    if expired.expired_offsets:
        offsets = f"{expired.expired_offsets:,} of {counted(expired.total_offsets, 'offset')}"
        text = f"retention deletes {offsets}, {bytes_text(expired.expired_bytes)}"
    if (unknown := expired.partition_count - expired.examined_count) > 0:
        text += f", but no leader reports on {counted(unknown, 'partition')}"
    return f"{text} ({', '.join(expired.settings) or 'no limit'})"


def print_points(points: Sequence[RestorePoint], *, shows_all: bool) -> None:
    """Print restore points.

    Without `shows_all`, only these points of each cluster are printed: the oldest, those with a
    name, the latest complete one, and the newest `NEWEST_SHOWN`.
    """
    if not points:
        say("The archive has no restore point yet.")
        return
    shown_points: list[RestorePoint] = []
    for _, group in groupby(points, lambda point: point.cluster_id):
        cluster_points = list(group)
        latest_complete = [point for point in cluster_points if not point.lacks][-1:]
        shown_points += [
            point
            for number, point in enumerate(cluster_points)
            if shows_all
            or point.name
            or point in latest_complete
            or not 0 < number < len(cluster_points) - NEWEST_SHOWN
        ]
    columns = 5 if any(point.lacks for point in shown_points) else 4
    print_table(
        ("cluster", "time", "name", "#generation", "partial, because")[:columns],
        [
            (p.cluster_id, moment(p.timestamp_ms), p.name, str(p.generation), p.lacks)[:columns]
            for p in shown_points
        ],
    )
    if len(shown_points) < len(points):
        say(f"--all also shows the {counted(len(points) - len(shown_points), 'point')} in between.")


def print_plan(plan: RestorePlan) -> None:
    name = f"'{plan.point_name}' " if plan.point_name else ""
    say(f"Restore point {name}of {moment(plan.timestamp_ms)}, from cluster {plan.cluster_id}:")
    print_table(
        ("topic", "#partitions", "#replicas", "#size", "records"),
        [
            (
                topic.name
                if topic.name == topic.source_name
                else f"{topic.source_name} as {topic.name}",
                str(topic.partition_count),
                str(topic.replication_factor),
                bytes_text(topic.records_bytes),
                "downloaded" if topic.is_download else "read from the archive",
            )
            for topic in plan.topics
        ],
    )
    for sentence in plan.notes:
        say(sentence)
