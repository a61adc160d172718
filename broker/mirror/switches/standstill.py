"""Checks that clients have stopped using a mirrored cluster before a promotion.

A *sample* is a reading of the source's end offsets and group offsets. The source is idle if two
samples are equal and no transaction is open. A producer that pauses for longer than the time
between the samples goes unnoticed. Only an ACL that denies writes at the source can prevent that.
late_writes.py reports such writes afterwards.

A broker that is isolated from the source's other nodes looks idle too. For each sample, most of the
source's brokers must therefore confirm who the leaders are.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from broker.archive.notes import join_names
from broker.mirror.calls import gather_or_cancel
from broker.mirror.source import Source, SourceTopics
from broker.mirror.syncing.source_groups import SourceGroupOffsets, read_groups
from controller.metadata.mirror_state import MirrorLink
from ottla.client.connections.leaders import TopicPartition
from ottla.client.model import IsolationLevel
from ottla.core.health.problems import named
from ottla.core.text.units import time_text
from ottla.protocol.calls.mirror import SourceClient


@dataclass(frozen=True, slots=True)
class SourceSample:
    """The source's topics, end offsets and group offsets at one moment."""

    topics: SourceTopics
    """All topics of the source. The other fields cover only the chosen topics."""
    groups: SourceGroupOffsets
    stable_offsets: Mapping[TopicPartition, int]
    """The last stable offset of each partition."""
    end_offsets: Mapping[TopicPartition, int]


async def sample_source(
    link: MirrorLink, source: Source, group_source: Source, names: Collection[str]
) -> SourceSample:
    """Read the source's logs and groups at the same time. Raises SourceError."""
    logs, groups = await gather_or_cancel(
        _sample_logs(source, names), _sample_groups(link, group_source, names)
    )
    if groups.faults:  # the retries for the logs may have outlasted an election
        groups = await _sample_groups(link, group_source, names)
    sample: SourceSample = replace(logs, groups=groups)
    return sample


async def _sample_logs(source: Source, names: Collection[str]) -> SourceSample:
    topics = await source.confirmed_topics()
    chosen_topics = [topics.found[name] for name in names if name in topics.found]
    partitions = [
        (topic.name, partition.index) for topic in chosen_topics for partition in topic.partitions
    ]
    stable_offsets = await source.offsets(partitions, isolation=IsolationLevel.READ_COMMITTED)
    return SourceSample(
        topics, SourceGroupOffsets(), stable_offsets, await source.offsets(partitions)
    )


async def _sample_groups(
    link: MirrorLink, source: Source, names: Collection[str]
) -> SourceGroupOffsets:
    if not link.syncs_groups:
        return SourceGroupOffsets()
    await source.confirmed_topics()  # a replaced coordinator would report old offsets
    return await source.call(
        read_groups, link.selects_group, names.__contains__, require_stable=True
    )


def grown_partitions(before: SourceSample, after: SourceSample) -> list[TopicPartition]:
    """Return the partitions whose end offsets differ between the two samples."""
    return [key for key, end in after.end_offsets.items() if end != before.end_offsets.get(key, 0)]


def source_activity_obstacles(
    before: SourceSample, after: SourceSample, clients: Sequence[SourceClient] = ()
) -> Iterator[str]:
    """Yield the reasons why the source is not idle. `clients` only adds names to them."""
    if written := {name for name, _ in grown_partitions(before, after)}:
        yield (
            f"the source still receives records in {named('topic', sorted(written))}; stop "
            f"{_producers_text(clients, written)}"
        )
    unstable = {key[0] for key, end in after.end_offsets.items() if after.stable_offsets[key] < end}
    if unstable := unstable - written:
        yield (
            f"a transaction is open at the source in {named('topic', sorted(unstable))}; let "
            f"{_producers_text(clients, unstable)} commit or abort it, or wait until it times out"
        )
    if faults := after.groups.faults or before.groups.faults:
        yield f"the offsets of groups are not final: {faults[0]}; try again when that has changed"
        return
    groups = {client.name: client for client in clients if client.kind == "group"}
    for group_id, commits in sorted(after.groups.offsets.items()):
        if commits != before.groups.offsets.get(group_id):
            yield (
                f"group '{group_id}' still commits offsets at the source; stop "
                f"{consumers_text(groups.get(group_id))}"
            )


def has_group_committed_to_end(group: SourceClient, found: SourceSample) -> bool:
    """Return whether the group has committed the end of each partition that it reads.

    If it has not, its members may have processed records that they have yet to commit.
    """
    commits = found.groups.offsets.get(group.name, {})
    topics = {*group.topics} or {name for name, _ in commits}
    return all(
        commits.get(key, (0, ""))[0] >= end
        for key, end in found.end_offsets.items()
        if key[0] in topics
    )


def consumers_text(group: SourceClient | None) -> str:
    if group and group.members:
        return f"its consumers ({join_names([*group.members])})"
    return "its consumers"


def _producers_text(clients: Sequence[SourceClient], topics: set[str]) -> str:
    names: list[str] = []
    for client in sorted(clients, key=lambda client: client.idle_ms or 0):
        if client.kind != "producer" or topics.isdisjoint(client.topics):
            continue
        if client.name:
            idle = time_text((client.idle_ms or 0) / 1000)
            names.append(f"producer '{client.name}' (last write {idle} ago)")
        else:
            names.append("a producer that the source does not name")
    return join_names(names) or "the producers"
