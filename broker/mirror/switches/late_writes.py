"""Detects that clients still write to the source cluster after its mirror was promoted.

A promotion or failover stores the end offsets of the mirrored topics. Records that the source has
beyond those offsets are *late*: this cluster lacks them.

The check uses only the stored end offsets, so a new runner gets the same result. A source that does
not respond is normal after a switch, and the late records found earlier stay reported.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from broker.mirror.differences import exclusion_step
from broker.mirror.source import Source, SourceError, SourceTopics, read_topics
from broker.mirror.switches.switch_state import promoted_topics, select_topics
from broker.mirror.syncing.hidden import is_ottla
from broker.mirror.syncing.topics import is_selected
from controller.metadata.mirror_state import MirrorLink
from ottla.client.administration import mirror
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import UnsupportedApiError
from ottla.client.inspection.log_ends import bounds_of
from ottla.core.errors import ProtocolError
from ottla.core.health import steps
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.protocol.calls.mirror import Action, Selection
from ottla.protocol.calls.mirror_switch import LinkPromotion, PromotedTopic
from storage.process.slicing import Work
lazy from broker.mirror.context import MirrorContext

logger = logging.getLogger(__name__)

INTERVAL_MS: Final = 3_000


@dataclass(frozen=True, slots=True)
class SourceCheckResult:
    """The result of one check of a link's source after a promotion, failover or reversal."""

    late_records: Mapping[str, int] = field(default_factory=dict)
    """How many offsets the source has beyond the promotion, by topic."""
    is_split_brain: bool = False
    """Whether the source responds after a failover and does not mirror this cluster, so that both
    clusters accept writes.
    """
    is_reversed: bool = False
    is_source_promoted_again: bool = False
    """Whether the source has followed this cluster since the switch, and was promoted again."""
    is_circular: bool = False
    """Whether the source of a reversed link has forgotten its promotion, and follows again."""
    unmirrored_topics: frozenset[str] = frozenset()
    """The topics that match a promoted link's patterns and have records at the source, but were
    never mirrored.
    """


class LateWriteWatcher:
    """Checks the source of each switched link periodically, and reports problems."""

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._findings: dict[str, SourceCheckResult] = {}

    def is_reversed(self, name: str) -> bool:
        return self._findings.get(name, SourceCheckResult()).is_reversed

    def problems(self, name: str) -> Iterator[Problem]:
        """Yield the link's problems after a switch. Only the runner of the link knows them."""
        finding = self._findings.get(name, SourceCheckResult())
        if finding.is_circular:
            yield Problem.with_steps(
                ProblemKind.MIRROR_STOPPED,
                f"the source of the mirror '{name}' was rolled back, and follows this cluster, so "
                "neither accepts writes",
                steps.command_step("run {} here", "mirror", "failover", name),
            )
        if finding.is_source_promoted_again:
            yield Problem.with_steps(
                ProblemKind.MIRROR_SOURCE_WRITTEN,
                f"the source of the mirror '{name}' was promoted after this cluster, so both "
                "clusters accept writes",
                steps.manual_step(steps.Action.CHANGE_CLIENTS, "move this cluster's clients there"),
                steps.command_step("run {} here", "mirror", "reverse", name),
            )
        if finding.unmirrored_topics and (link := self._context.state.mirror_links.get(name)):
            yield Problem.with_steps(
                ProblemKind.MIRROR_SOURCE_WRITTEN,
                f"the source of the mirror '{name}' has records in "
                f"{named('topic', sorted(finding.unmirrored_topics))} without a copy here",
                steps.manual_step(steps.Action.INVESTIGATE, "copy them with another link"),
                exclusion_step(
                    "ignore them with {}", link, sorted(finding.unmirrored_topics)
                ).only_if("if they are not needed"),
            )
        if count := sum(finding.late_records.values()):
            cause = (
                f"has {count:,} record{'' if count == 1 else 's'} beyond the switch in "
                f"{named('topic', sorted(finding.late_records))}, which this cluster lacks"
            )
        elif finding.is_split_brain:
            cause = "runs after the failover, so both clusters accept writes"
        else:
            return
        yield Problem.with_steps(
            ProblemKind.MIRROR_SOURCE_WRITTEN,
            f"the source of the mirror '{name}' {cause}",
            steps.manual_step(
                steps.Action.CHANGE_CLIENTS, "move its clients and any late records here"
            ),
            steps.manual_step(steps.Action.INVESTIGATE, "reverse or delete the link"),
        )

    async def watch(self, name: str) -> None:
        """Watch the link's source until cancelled."""
        context = self._context
        try:
            while (link := context.state.mirror_links.get(name)) is not None:
                with contextlib.closing(Source(link)) as source:
                    while context.state.mirror_links.get(name) == link:
                        await self._check_source(link, source)
                        await asyncio.sleep(INTERVAL_MS / 1000)
        finally:
            self._findings.pop(name, None)

    async def _check_source(self, link: MirrorLink, source: Source) -> None:
        """Check the source once and store the finding. Log the problems if one of them is new."""
        topics = await Work(lambda: promoted_topics(select_topics(self._context.state, link.name)))
        previous, cluster_id = (
            self._findings.get(link.name, SourceCheckResult()),
            self._context.cluster_id,
        )
        try:
            finding = (
                await source.call(_inspect_source, link, topics, cluster_id)
                if topics
                else SourceCheckResult()
            )
            if link.is_promoted and not (finding.is_reversed or finding.is_source_promoted_again):
                finding = replace(
                    finding, unmirrored_topics=await self._uncopied_topics(link, source)
                )
            elif link.generation and not link.is_promoted:
                finding = replace(finding, is_circular=await self._is_circular(link, source))
        except SourceError:
            finding = replace(
                previous, is_split_brain=False, is_circular=False, is_source_promoted_again=False
            )
        self._findings[link.name] = finding
        if (
            finding.late_records.keys() - previous.late_records.keys()
            or finding.is_split_brain > previous.is_split_brain
            or finding.is_source_promoted_again > previous.is_source_promoted_again
            or finding.is_circular > previous.is_circular
            or finding.unmirrored_topics - previous.unmirrored_topics
        ):
            for problem in self.problems(link.name):
                logger.error("%s", problem)

    async def _is_circular(self, link: MirrorLink, source: Source) -> bool:
        try:
            other = await source.call(query_link_promotion, link.name)
        except ProtocolError:  # the source may have deleted its link
            return False
        return _follows_by_outdated_link(other, link, self._context.cluster_id)

    async def _uncopied_topics(self, link: MirrorLink, source: Source) -> frozenset[str]:
        """Return the selected topics that have records at the source, but no copy here."""
        listed, state = await source.topics(), self._context.state
        names = [
            name
            for name, topic in listed.found.items()
            if state.topic_ids.get(name) not in state.mirrored_topics
            and is_selected(self._context, link, topic)
        ]
        logs = (await source.call(read_offset_ranges, names))[1] if names else {}
        return frozenset(name for (name, _), log in logs.items() if log)


def read_offset_ranges(
    cluster: Cluster, names: Collection[str]
) -> tuple[SourceTopics, dict[TopicPartition, range]]:
    """Return the topics, and the offset ranges of the partitions whose leaders respond."""
    topics = read_topics(cluster, names)
    partitions = [
        (t.name, partition.index) for t in topics.found.values() for partition in t.partitions
    ]
    return topics, bounds_of(cluster, partitions)[0]


def query_link_promotion(cluster: Cluster, link_name: str) -> LinkPromotion:
    """Ask the other cluster for the promotion state of its link with this name."""
    return mirror.ask(cluster, Action.PROMOTION, Selection(name=link_name), LinkPromotion)


def late_records(
    topics: Sequence[PromotedTopic], ids: Mapping[str, str], logs: Mapping[TopicPartition, range]
) -> dict[str, int]:
    """Count the source's records beyond the promotion, by topic.

    `ids` are the topic ids at the source. All records of a recreated topic are late.
    """
    common_end_offsets = {
        (topic.name, index): end if source_end is None else min(end, source_end)
        for topic in topics
        if topic.source_topic_id in ("", ids.get(topic.name))
        for index, (end, source_end) in enumerate(
            zip(topic.end_offsets, topic.source_end_offsets, strict=True)
        )
    }
    late: Counter[str] = Counter()
    for key, log in logs.items():
        late[key[0]] += max(log.stop - common_end_offsets.get(key, 0), 0)
    # Unary plus drops the topics with a count of zero.
    return dict(+late)


def _follows_by_outdated_link(other: LinkPromotion, link: MirrorLink, cluster_id: str) -> bool:
    """Return whether the source follows this cluster by a link from before the last reversal."""
    return (
        other.link.source_cluster_id == cluster_id
        and other.generation < link.generation
        and not (other.is_complete or other.topics)
    )


def _inspect_source(
    cluster: Cluster, link: MirrorLink, topics: Sequence[PromotedTopic], cluster_id: str
) -> SourceCheckResult:
    """Look for late records, a reversal or a later promotion.

    This blocks, in the source's thread.
    """
    listed, logs = read_offset_ranges(cluster, [topic.name for topic in topics])
    if not listed.found:
        return SourceCheckResult()
    # Check for a reversal after reading the logs. If the source has begun to mirror this cluster,
    # its logs grow too, and those records are not late. `of_topic` is safe to use on Kafka: it
    # sends no request that only Ottla serves.
    copy = mirror.of_topic(cluster, min(listed.found))
    if link.is_promoted and copy is not None and copy.link == link.name:
        with contextlib.suppress(ProtocolError):  # without the right to ask, the warning stays
            source_promotion = query_link_promotion(cluster, link.name)
            if source_promotion.generation > link.generation or _follows_by_outdated_link(
                source_promotion, link, cluster_id
            ):
                return SourceCheckResult(is_reversed=True)
    elif link.is_promoted and is_ottla(cluster, [*listed.found]):
        # The source may have no such link, or be behind a proxy that does not pass the request.
        with contextlib.suppress(ProtocolError, UnsupportedApiError):
            source_promotion = query_link_promotion(cluster, link.name)
            is_later = (
                source_promotion.is_complete and source_promotion.generation > link.generation
            )
            if is_later and source_promotion.link.source_cluster_id == cluster_id:
                return SourceCheckResult(is_source_promoted_again=True)
    ids = {name: topic.topic_id.hex() for name, topic in listed.found.items()}
    has_failed_over = any(topic.is_failover and topic.name in ids for topic in topics)
    return SourceCheckResult(
        late_records(topics, ids, logs), is_split_brain=link.is_promoted and has_failed_over
    )
