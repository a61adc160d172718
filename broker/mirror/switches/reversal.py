"""Reverses a link: this cluster, the former source, starts to mirror the cluster that was promoted.

A link's *generation* counts the reversals. To *adopt* a topic is to turn an existing local topic
into a mirrored one. A topic has *diverged* if its log cannot be continued with the other cluster's
records. It is then set aside.

1. Read the other cluster's promotion, and compare this cluster's logs with the end offsets stored
   there.
2. Store the link, and adopt the topics as stopped, in one command. The topics reject writes from
   here on.
3. Compare again. A topic without extra records starts to mirror. A diverged topic is set aside and
   created anew, in one command.
4. Wait until the copier has compared the last batches. If it stops a topic, repeat step 3.

The other cluster is only read. The new link's generation is one above that of the promoted link. A
cluster reverses only if the other cluster's link has a higher generation than its own link, so the
two clusters never mirror each other.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Final

from broker.archive.notes import join_names
from broker.mirror.definition import changed_link, new_link
from broker.mirror.source import Source, SourceError, missing_permission_text
from broker.mirror.switches.failover import LEADER_WAIT_MS_MAX, open_transaction_fault
from broker.mirror.switches.late_writes import query_link_promotion
from broker.mirror.switches.reversal_preview import (
    acls_exposing_renamed_diverged_topics,
    preview_changes,
)
from broker.mirror.switches.switch_state import (
    SwitchRefused,
    refuse_if_obstacles,
    select_topics,
    stop_cause,
    store_switch_state,
    topics_in_state,
)
from broker.mirror.switches.tails import (
    LogEndState,
    LogEndStateReader,
    fault_sentences,
    uncommitted_fault,
)
from broker.mirror.syncing.link_notes import with_reversal_notes
from broker.mirror.syncing.rights import copy_denials_to_aside_name
from broker.mirror.syncing.rights_plan import WOULD_EXPOSE_TOPICS_TEXT
from broker.mirror.syncing.scope import LEFT_BEHIND_NOTE_KEY, SET_ASIDE_NOTE_KEY
from broker.mirror.syncing.topics import is_selected, plan_mirrored_topics, read_settings
from controller.decisions.mirror_commands import check_link
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState
from controller.metadata.state import INTERNAL_TOPICS, ClusterState
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import sentence
from ottla.client.model import IsolationLevel, OffsetSpec, TopicDescription
from ottla.core.errors import ErrorCode
from ottla.core.health.problems import named
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.text.typed_json import as_json, from_json
from ottla.protocol.calls.mirror import Difference, LinkRequest
from ottla.protocol.calls.mirror_switch import (
    DivergedTopic,
    LinkPromotion,
    PromotedTopic,
    ReverseReport,
    ReverseRequest,
)
from storage.config import LogConfig
lazy from broker.mirror.context import MirrorContext

UNFINISHED_REVERSAL_REASON: Final = "its reversal has not ended; repeat 'ottla mirror reverse'"
DIVERGED_TOPIC_PREFIX: Final = "diverged-"
"""Marks a topic that is set aside. It is a prefix so that a consumer of a pattern such as
`orders.*` does not read the records again.
"""
_NAME_LENGTH_MAX: Final = 249
_INHERITED_LINK_FIELDS: Final = (
    *("topics", "excluded_topics", "groups", "excluded_groups", "bytes_per_second"),
    *("syncs_groups", "syncs_rights", "syncs_schemas"),
)


def link_to_promoted_cluster(state: ClusterState, request: ReverseRequest) -> MirrorLink:
    """Return a link that reaches the promoted cluster. Raises SwitchRefused or INVALID_REQUEST."""
    wanted = LinkRequest(name=request.name, bootstrap=request.bootstrap, security=request.security)
    if (stored := state.mirror_links.get(request.name)) is not None:
        return changed_link(stored, wanted)
    if not request.bootstrap:
        raise SwitchRefused("name the brokers of the promoted cluster with --from")
    return new_link(wanted)


def reversed_link(link: MirrorLink, other: LinkPromotion, cluster_id: str) -> MirrorLink:
    """Return the link to store in the cluster `cluster_id`. Raises SwitchRefused."""
    if other.link.source_cluster_id != cluster_id:
        raise SwitchRefused(
            f"the other cluster's mirror '{link.name}' followed cluster "
            f"{other.link.source_cluster_id}, and this is {cluster_id}; a new cluster follows with "
            "'ottla mirror create'"
        )
    # This reversal is already stored, so the command is a repetition.
    is_repeated = link.generation > other.generation and not link.is_promoted
    if link.revision and link.generation >= other.generation and not is_repeated:
        raise _wrong_cluster_error(link)
    if not other.is_complete:
        raise SwitchRefused(
            "the other cluster still follows this one; promote or fail over its whole mirror first"
        )
    if other.has_hidden_topics:
        raise SwitchRefused(missing_permission_text("Describe", "some promoted topics"))
    if is_repeated:
        return replace(link, is_paused=False)
    inherited = {name: getattr(other.link, name) for name in _INHERITED_LINK_FIELDS}
    link = with_reversal_notes(link, other)
    return replace(
        link, **inherited, generation=other.generation + 1, is_promoted=False, is_paused=False
    )


def divergence_reason(copy: PromotedTopic | None, topic_id: str, end_offsets: Sequence[int]) -> str:
    """Return why a local topic cannot continue with the other cluster's records, or ""."""
    if copy is None or copy.source_topic_id != topic_id:
        return "the other cluster's topic is not a copy of this one"
    if len(end_offsets) > len(copy.end_offsets):
        return "it has partitions that were never copied"
    extra = [
        f"{copied} to {end - 1} of partition {index}"
        for index, (end, copied) in enumerate(zip(end_offsets, copy.end_offsets, strict=False))
        if end > copied
    ]
    if copy.stop_reason:
        return f"its copy had stopped before the failover ({copy.stop_reason})"
    return f"only this cluster has the offsets {join_names(extra)}" if extra else ""


class Reversal:
    """One attempt at a reversal, which continues any interrupted attempt.

    `run` raises SwitchRefused or ProtocolError.

    `source` is the client of the other cluster. `tails` asks the local leaders how their logs end.
    An *obstacle* is a sentence that explains why the reversal is refused.
    """

    def __init__(
        self,
        context: MirrorContext,
        tails: LogEndStateReader,
        source: Source,
        link: MirrorLink,
        excluded: Sequence[str],
    ) -> None:
        self._context = context
        self._tails = tails
        self._source = source
        self._link = link
        self._excluded = excluded
        self._changes: list[Difference] = []
        self._copies: dict[str, PromotedTopic] = {}
        self._source_topics: dict[str, TopicDescription] = {}
        """The topics to follow, as the other cluster has them."""
        self._source_start_offsets: dict[TopicPartition, int] = {}
        """The log start offsets in the other cluster."""
        self._trimmed_counts: dict[str, int] = {}
        """How many local offsets of each topic lie below the other cluster's start offsets."""

    async def run(self, *, sets_aside: bool, is_trial: bool) -> ReverseReport:
        """Run the four steps. Without `sets_aside`, a diverged topic is an obstacle."""
        await self._read_other_cluster()
        self._changes = await preview_changes(
            self._context, self._link, self._source, self._source_topics
        )
        adopted = self._topics_to_adopt()
        waiting = adopted | self._topics(MirrorState.STOPPED)
        diverged = await self._find_diverged_topics(waiting, is_final=False)
        if is_trial or (diverged and not sets_aside) or self._uncopied_acl_obstacles():
            return self._report(waiting, diverged, sets_aside)
        leader_epochs = [p.leader_epoch for t in self._source_topics.values() for p in t.partitions]
        await store_switch_state(
            self._context,
            [*adopted.values(), *self._promoted_topics_missing_at_source()],
            link=self._link,
            leader_epoch_min=max(leader_epochs, default=0) + 1,
        )
        # The second pass handles the topics that the copier has stopped during the first (step 4).
        for _ in range(2):
            stopped = self._topics(MirrorState.STOPPED)
            diverged = await self._find_diverged_topics(stopped, is_final=True)
            if diverged and not sets_aside:
                return self._report(stopped, diverged, sets_aside)
            await self._set_aside(diverged, stopped)
            await self._resume_topics(
                {n: topic for n, topic in stopped.items() if n not in diverged}
            )
        refuse_if_obstacles(
            f"topic '{name}' has just stopped; try again"
            for name in self._topics(MirrorState.STOPPED)
        )
        return self._report((), {}, sets_aside)

    async def _read_other_cluster(self) -> None:
        """Read the other cluster's promotion, topics and start offsets, and build the link to
        store.
        """
        context, link = self._context, self._link
        listing = await self._source.confirmed_topics()
        link = replace(link, source_cluster_id=listing.cluster_id)
        if listing.cluster_id == context.cluster_id:
            raise SwitchRefused("--from names this cluster; it must name the promoted one")
        try:
            other = await self._source.call(query_link_promotion, link.name)
        except SourceError as error:
            if error.code is ErrorCode.UNSUPPORTED_VERSION:
                raise SwitchRefused(
                    "only a link between two Ottla clusters can be reversed"
                ) from error
            if error.code is not ErrorCode.RESOURCE_NOT_FOUND:
                raise
            if link.revision and not link.generation:
                raise _wrong_cluster_error(link) from error
            raise SwitchRefused(
                f"the other cluster has no mirror '{link.name}' to reverse"
            ) from error
        link = reversed_link(link, other, context.cluster_id)
        excluded = tuple(dict.fromkeys((*link.excluded_topics, *self._excluded)))
        self._link = link = changed_link(link, LinkRequest(excluded_topics=excluded))
        if not link.revision:
            check_link(context.state, link)
        # The other cluster's link may have copied a topic and excluded it only later. Such a topic
        # is still mirrored back.
        newly_excluded = {*excluded}.difference(other.link.excluded_topics).union(self._excluded)
        self._copies = {
            promoted.name: promoted
            for promoted in other.topics
            if context.state.is_mirrored(context.state.topic_ids.get(promoted.name, b""))
            or not any(fnmatchcase(promoted.name, pattern) for pattern in newly_excluded)
        }
        self._source_topics = {
            name: topic
            for name, topic in listing.found.items()
            if name in self._copies or is_selected(context, link, topic)
        }
        partitions = [
            (n, partition.index)
            for n, t in self._source_topics.items()
            for partition in t.partitions
        ]
        self._source_start_offsets = await self._source.offsets(partitions, OffsetSpec.EARLIEST)

    def _uncopied_acl_obstacles(self) -> list[str]:
        """Return an obstacle for each local ACL that was never copied and would grant access to new
        topics.
        """
        return [
            f"this right was never copied, and would open more here than in the other cluster: "
            f"{right}; leave those topics out with --exclude-topic, or remove the right here"
            for change in self._changes
            if change.text.startswith(WOULD_EXPOSE_TOPICS_TEXT)
            for right in change.names
        ]

    def _topics(self, *states: MirrorState) -> dict[str, MirroredTopic]:
        topics = topics_in_state(select_topics(self._context.state, self._link.name), *states)
        return {name: topic for name, topic in topics.items() if name in self._source_topics}

    def _topics_to_adopt(self) -> dict[str, MirroredTopic]:
        """Return the first state to store for each topic that both clusters have."""
        state, link, adopted = self._context.state, self._link, {}
        earlier = state.mirror_links.get(link.name)
        is_repeated = earlier is not None and earlier.generation == link.generation
        for name in sorted(self._source_topics.keys() & state.topic_ids.keys()):
            topic_id = state.topic_ids[name]
            stored = state.mirrored_topics.get(topic_id)
            if stored is not None and stored.link == link.name and is_repeated:
                continue
            if stored is not None and state.is_mirrored(topic_id):
                raise SwitchRefused(
                    f"topic '{name}' follows the mirror '{stored.link}'; promote it first"
                )
            adopted[name] = MirroredTopic(
                topic_id,
                link.name,
                self._source_topics[name].topic_id,
                MirrorState.STOPPED,
                UNFINISHED_REVERSAL_REASON,
                revision=0 if stored is None else stored.revision,
            )
        return adopted

    def _promoted_topics_missing_at_source(self) -> list[MirroredTopic]:
        """Return the topics that were promoted here earlier and that the other cluster has since
        deleted. Each gets the note that marks it as left behind.
        """
        opened = topics_in_state(
            select_topics(self._context.state, self._link.name), MirrorState.PROMOTED
        )
        lacking = (topic for name, topic in opened.items() if name not in self._source_topics)
        return [
            replace(topic, notes={**topic.notes, LEFT_BEHIND_NOTE_KEY: ""}) for topic in lacking
        ]

    async def _find_diverged_topics(
        self, topics: Mapping[str, MirroredTopic], *, is_final: bool
    ) -> dict[str, DivergedTopic]:
        """Return the diverged topics, each with its reason and an unused new name.

        With `is_final`, the local logs must be committed to their ends.
        """
        fault_of = uncommitted_fault if is_final else lambda tail: ""
        tails, faults = await self._tails.wait(
            self._link.name, topics, fault_of, LEADER_WAIT_MS_MAX
        )
        refuse_if_obstacles(fault_sentences(faults))
        ends: dict[str, list[int]] = {name: [] for name in topics}
        self._trimmed_counts.update(dict.fromkeys(topics, 0))
        for key, tail in sorted(tails.items()):
            start_offset = min(self._source_start_offsets.get(key, 0), tail.end_offset)
            self._trimmed_counts[tail.topic] += max(start_offset - tail.start_offset, 0)
            ends[tail.topic].append(tail.end_offset)
        higher_local_starts = {
            key: tail.start_offset
            for key, tail in tails.items()
            if tail.start_offset > self._source_start_offsets.get(key, tail.start_offset)
        }
        timestamp_ms = self._context.clock.timestamp_ms()
        incomplete = (
            await self._source.call(_topics_with_records_below, higher_local_starts, timestamp_ms)
            if higher_local_starts
            else set()
        )
        diverged, used_names = {}, {*self._context.state.topic_ids, *self._source_topics}
        for name, topic in topics.items():
            reason = stop_cause(topic)
            if reason == UNFINISHED_REVERSAL_REASON:
                reason = divergence_reason(self._copies.get(name), topic.topic_id.hex(), ends[name])
            starts = (
                self._source_start_offsets.get((name, index), 0) for index in itertools.count()
            )
            # The copier would find this too, but only after it has trimmed the other partitions.
            if any(0 < end < start for end, start in zip(ends[name], starts, strict=False)):
                reason = reason or "the other cluster has deleted records that this one lacks"
            # The other cluster has old records that this one lacks. After a second reversal, it
            # would follow this cluster's start offsets and delete them too.
            if name in incomplete:
                reason = reason or "this cluster has deleted records that the other one keeps"
            if reason:
                names = (
                    f"{DIVERGED_TOPIC_PREFIX}{n}.{name}"[:_NAME_LENGTH_MAX]
                    for n in itertools.count(1)
                )
                aside_name = next(free for free in names if free not in used_names)
                used_names.add(aside_name)
                diverged[name] = DivergedTopic(name=name, aside_name=aside_name, reason=reason)
        return diverged

    async def _set_aside(
        self, diverged: Mapping[str, DivergedTopic], stopped: Mapping[str, MirroredTopic]
    ) -> None:
        """Rename the diverged topics, and create empty copies under their former names."""
        if not diverged:
            return
        context, link = self._context, self._link
        planned = await plan_mirrored_topics(context, link, self._source, [*diverged])
        # No coordinator knows the new name, so an open transaction would block readers for ever.
        aborting = [stopped[name] for name in diverged]
        _, faults = await self._tails.wait(
            link.name, diverged, open_transaction_fault, LEADER_WAIT_MS_MAX, aborting=aborting
        )
        refuse_if_obstacles(fault_sentences(faults))
        replacements = [
            replace(
                mirror,
                replaces=stopped[mirror.name].topic_id,
                aside_name=diverged[mirror.name].aside_name,
                notes={SET_ASIDE_NOTE_KEY: json.dumps(as_json(diverged[mirror.name]))},
            )
            for mirror in planned
        ]
        for topic in diverged.values():
            await copy_denials_to_aside_name(context, topic.name, topic.aside_name)
        errors = await context.admin.create_topics(link.name, replacements)
        refuse_if_obstacles(
            f"topic '{name}' cannot be set aside: {sentence(e)}" for name, e in errors.items()
        )

    async def _resume_topics(self, topics: Mapping[str, MirroredTopic]) -> None:
        """Let the topics mirror, and wait until each adopted log is compared with the other
        cluster's.
        """
        context = self._context

        def verification_fault(tail: LogEndState) -> str:
            stored = context.state.mirrored_topics.get(adopted[tail.topic].topic_id)
            if tail.is_verified or stored is None or stored.state is MirrorState.STOPPED:
                return ""
            return (
                tail.problem
                or f"the logs are still compared; see 'ottla mirror status {self._link.name}'"
            )

        resumed = (
            replace(topic, state=MirrorState.MIRRORING, reason="") for topic in topics.values()
        )
        await store_switch_state(context, resumed)
        adopted = {
            n: topic for n, topic in self._topics(MirrorState.MIRRORING).items() if topic.is_adopted
        }
        _, faults = await self._tails.wait(
            self._link.name, adopted, verification_fault, 2 * LEADER_WAIT_MS_MAX, while_copying=True
        )
        refuse_if_obstacles(fault_sentences(faults))

    def _report(
        self, waiting: Collection[str], diverged: Mapping[str, DivergedTopic], sets_aside: bool
    ) -> ReverseReport:
        """Build the report. `waiting` are the topics that do not mirror yet."""
        context, following = self._context, self._topics(MirrorState.MIRRORING)
        continued = {*waiting, *(name for name, topic in following.items() if topic.is_adopted)}
        earlier = [
            json.loads(topic.notes[SET_ASIDE_NOTE_KEY])
            for topic in following.values()
            if SET_ASIDE_NOTE_KEY in topic.notes
        ]
        obstacles = [
            f"topic '{topic.name}' has diverged: {topic.reason}; --set-aside keeps it as "
            f"'{topic.aside_name}', and copies it anew"
            for topic in diverged.values()
            if not sets_aside
        ]
        others = context.state.topic_ids.keys() - {*self._source_topics, *INTERNAL_TOPICS}
        local_only = [
            name
            for name in sorted(others - {AUDIT_TOPIC, context.audit_topic})
            if self._link.selects_topic(name) and not name.startswith(DIVERGED_TOPIC_PREFIX)
        ]
        note = (
            f"The other cluster lacks {named('topic', local_only)}. They do not become read-only."
        )
        notes = [note] if local_only else []
        names = sorted(continued - diverged.keys())
        trimmed = {name: count for name in names if (count := self._trimmed_counts.get(name))}
        if trimmed:
            notes.append(
                f"The other cluster has deleted the oldest records of {named('topic', [*trimmed])}"
                f". The reversal deletes them here too: up to {sum(trimmed.values()):,}."
            )
        aside = (*(from_json(DivergedTopic, parsed) for parsed in earlier), *diverged.values())
        decided = (
            change
            for change in self._changes
            if not change.text.startswith(WOULD_EXPOSE_TOPICS_TEXT)
        )
        changes = (*decided, *acls_exposing_renamed_diverged_topics(context, aside))
        return ReverseReport(
            continued=tuple(names),
            diverged=aside,
            obstacles=(*obstacles, *self._uncopied_acl_obstacles()),
            notes=(*notes, *map(str, changes)),
            differences=changes,
        )


def _topics_with_records_below(
    cluster: Cluster, starts: Mapping[TopicPartition, int], timestamp_ms: int
) -> set[str]:
    """Return the topics that have unexpired records below `starts`.

    Expired records are no difference, since each cluster deletes whole segments at its own time.
    """
    since_ms = {}
    for name, settings in read_settings(cluster, sorted({name for name, _ in starts})).items():
        if not isinstance(settings, str):
            config = LogConfig.from_topic_configs(settings.values)
            if config.deletes and config.retention_ms is not None:
                since_ms[name] = max(timestamp_ms - config.retention_ms, 0)
    timestamps = {key: since_ms.get(key[0], OffsetSpec.EARLIEST) for key in starts}
    listed_offsets = list_offsets(cluster, timestamps, IsolationLevel.READ_UNCOMMITTED)
    return {
        key[0]
        for key, listed_offset in listed_offsets.items()
        if listed_offset.offset is not None and listed_offset.offset < starts[key]
    }


def _wrong_cluster_error(link: MirrorLink) -> SwitchRefused:
    first = "" if link.is_promoted else "promote it here, and then "
    return SwitchRefused(
        f"this cluster is the target of the mirror '{link.name}'; {first}send this command to the "
        f"former source at {link.bootstrap[0]}, with this cluster's address in --from"
    )
