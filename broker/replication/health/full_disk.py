"""The advice for a full disk.

Advice that loses nothing comes first. Advice to delete removes the records on all replicas, so it
names only topics whose logs on this disk are large enough to end the shortage. It never counts a
copy that a move is adding, because cancelling the move frees that space without a loss.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from ottla.core.health.problems import Problem, ProblemKind

if TYPE_CHECKING:
    from controller.metadata.state import ClusterState
    from storage.directories.directory import LogDirectory
    from storage.log.log import Log
    from storage.manager.manager import LogManager

TOPICS_SHOWN_MAX: Final = 3


def disk_full(
    logs: LogManager, directory: LogDirectory, state: ClusterState, broker_id: int
) -> Problem:
    replicas: list[Log] = []
    copies: list[Log] = []
    live = {one.broker_id for one in state.brokers.values() if one.active}
    has_receiver = False
    for log in logs.logs():
        partition = state.partition(log.topic_id, log.partition)
        if log.directory is not directory or partition is None:
            continue
        if broker_id in partition.adding_replicas:
            copies.append(log)
        elif broker_id in partition.replicas:
            replicas.append(log)
            has_receiver = has_receiver or not live.issubset(partition.replicas)
    cause = f"the disk of log directory {directory.path} is full"
    if largest := _largest(replicas):
        shown = (f"{topic} ({_megabytes(size)})" for topic, size in largest[:TOPICS_SHOWN_MAX])
        cause += f", and its largest topics are {', '.join(shown)}"
    if any(logs.hold(log).end_offset < logs.high_watermark(log) for log in replicas):
        cause += "; retention keeps what is not archived yet ('ottla backup status')"
    remedies = ["enlarge the disk or remove other files from it"]
    if copied := sum(log.size_bytes for log in copies):
        remedies.append(
            f"free {_megabytes(copied)} of unfinished moves with 'ottla reassign cancel'"
        )
    if has_receiver:
        remedies.append(f"move replicas to other brokers with 'ottla broker drain {broker_id}'")
    remedies += _removals(replicas, directory.free_space.lacking_bytes)
    remedy = f"{', or '.join(remedies)}; writes then resume without a restart"
    return Problem(ProblemKind.DISK_FULL, cause, remedy)


def _removals(replicas: Sequence[Log], lacking_bytes: int) -> Iterator[str]:
    """Yield advice on how to remove records from the disk. Internal topics are left alone."""
    own = [log for log in replicas if not log.topic.startswith("__")]
    if tiered := _largest([log for log in own if log.config.is_tiered]):
        yield (
            "leave more to the archive with 'ottla config set local.retention.ms=1h --topic "
            f"{tiered[0][0]}' (shorter if that frees nothing)"
        )
    local = [log for log in own if not log.config.is_tiered]
    if topics := _sufficient([log for log in local if log.config.deletes], lacking_bytes):
        yield (
            f"give up records on all replicas: the old ones with 'ottla config set retention.ms=1h "
            f"--topic {topics[0]}' (shorter if that frees nothing), or all with 'ottla topic "
            f"delete-records {topics[0]} --before end'{_likewise(topics)}"
        )
    elif topics := _sufficient(local, lacking_bytes):
        yield f"give up a whole topic with 'ottla topic delete {topics[0]}'{_likewise(topics)}"


def _largest(logs: Sequence[Log]) -> list[tuple[str, int]]:
    """Return (topic, bytes) for each topic that uses space, the largest first."""
    sizes: Counter[str] = Counter()
    for log in logs:
        sizes[log.topic] += log.size_bytes
    return (+sizes).most_common()


def _sufficient(logs: Sequence[Log], lacking_bytes: int) -> list[str]:
    """Return the fewest topics that use `lacking_bytes` together, or [] if all of them use less."""
    topics = []
    for topic, size in _largest(logs):
        topics.append(topic)
        if (lacking_bytes := lacking_bytes - size) <= 0:
            return topics
    return []


def _likewise(topics: Sequence[str]) -> str:
    if len(topics) == 1:
        return ""
    more = ", …" if len(topics) > TOPICS_SHOWN_MAX else ""
    others = ", ".join(topics[1:TOPICS_SHOWN_MAX])
    return f" (that helps only for {len(topics)} topics together: also {others}{more})"


def _megabytes(size_bytes: int) -> str:
    return f"{size_bytes / 1e6:,.1f} MB"
