"""Decisions about mirror links. They raise UNSUPPORTED_VERSION below `metadata.version` 28.

A mirror link's copies are read-only. To *promote* a topic is to stop copying and open it for
writes. To *adopt* an existing topic is to make it a read-only copy. The states of a topic are:

    (none) ──create──▶ mirroring, stopped, promoting ──promote──▶ promoted ──delete link──▶ ordinary
                          ▲       (read-only)                        │                        │
                          └────────────────────adopt─────────────────┴────────────────────────┘

Brokers decide when a state changes (broker/mirror/). Each link and mirrored topic has a *revision*,
the log index of its last change. A change must carry the current revision, or it fails. If the
stored value already equals the requested one, the change succeeds without writing a record, so it
can be retried. Promotion and adoption raise the leader epochs, so that no leader epoch contains
both copied batches and batches that clients produced.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from controller.decisions.archive_commands import LEADER_EPOCH_MAX, unfinished_restore_error
from controller.decisions.bounds import check_config_sizes, check_item_count, check_new_topics
from controller.decisions.decision import CommandPosition, Decision
from controller.decisions.deletion_commands import delete_topics, undelete_topic
from controller.decisions.topic_commands import (
    PARTITIONS_PER_COMMAND_MAX,
    added_partition_records,
    create_topics,
)
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import mirror_link_from_message, mirrored_topic_from_message
from controller.metadata.mirror_state import (
    MirroredTopic,
    MirroredTopicRemoved,
    MirrorLink,
    MirrorLinkRemoved,
    MirrorState,
    is_followed,
)
from controller.metadata.rules import level_too_low_message
from controller.metadata.state import (
    INTERNAL_TOPICS,
    TOPIC,
    ClusterState,
    ConfigsChanged,
    PartitionsChanged,
    Record,
    TopicMetadata,
    partition_records,
)
from ottla.core.configs.config_spec import shown
from ottla.core.configs.topic_configs import DELETION_PROTECTION, topic_change_fault
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid, topic_name_fault
from ottla.core.levels import Level

LINKS_MAX: Final = 32
MIRROR_RECORD_BYTES_MAX: Final = 512 << 10
"""The largest encoded size of a link or a mirrored topic, including its `notes` field."""
COMMAND_BYTES_MAX: Final = 8 << 20
_RETAIN_ALL_CONFIGS: Final = {
    **dict.fromkeys(("retention.ms", "retention.bytes"), "-1"),
    # The cleanup.policy stays, because only a compacted log may have gaps.
    **dict.fromkeys(("min.compaction.lag.ms", "max.compaction.lag.ms"), str(2**63 - 1)),
}
"""The settings that keep retention and compaction from removing records of a renamed topic."""


def check_mirrors_supported(state: ClusterState) -> None:
    """Raise UNSUPPORTED_VERSION if the cluster's `metadata.version` is too low for mirrors."""
    if (fault := level_too_low_message(state, Level.MIRRORS, "a mirror needs")) is not None:
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)


def link_named(state: ClusterState, name: str) -> MirrorLink:
    """Return the mirror link with this name. Raises RESOURCE_NOT_FOUND if there is none."""
    if name not in state.mirror_links:
        raise ProtocolError(
            ErrorCode.RESOURCE_NOT_FOUND,
            f"this cluster has no mirror '{shown(name)}': 'ottla mirror list' shows its mirrors",
        )
    return state.mirror_links[name]


# ---- links and states


def change_mirror(
    state: ClusterState, position: CommandPosition, command: pb.ChangeMirror
) -> Decision:
    """Store a link and the states of topics, either all of them or none.

    Raises INVALID_UPDATE_VERSION if the link or a topic is stored with another revision.
    """
    check_mirrors_supported(state)
    _check_leader_epoch(command.leader_epoch_min)
    records: list[Record] = []
    if command.HasField("link"):
        link = mirror_link_from_message(command.link)
        stored = state.mirror_links.get(link.name)
        if stored is None or stored != replace(link, revision=stored.revision):
            check_link(state, link)
            records.append(replace(link, revision=position.index))
    _check_distinct([message.topic_id for message in command.topics])
    # These topics get an unlimited `retention.ms` together with their change of state.
    retained = set(command.retained_topic_ids)
    for message in command.topics:
        if message.state not in tuple(MirrorState):
            raise _invalid_request(f"a mirrored topic has no state '{shown(message.state)}'")
        if not command.HasField("link") or message.link != command.link.name:
            link_named(state, message.link)
        changes = [
            *_topic_change_records(state, position, command, mirrored_topic_from_message(message))
        ]
        if changes and message.topic_id in retained:
            name = state.topics[message.topic_id].name
            configs = {**state.configs.get((TOPIC, name), {}), "retention.ms": "-1"}
            records.append(ConfigsChanged(TOPIC, name, configs))
        records += changes
    return Decision(pb.Result(), records)


def check_link(state: ClusterState, link: MirrorLink) -> None:
    """Raise the error that storing `link` would cause, if any.

    A broker calls this before it sends the command, because the metadata log also keeps refused
    commands, with their secrets.
    """
    if (fault := topic_name_fault(link.name)) is not None:
        raise _invalid_request(f"'{shown(link.name)}' cannot name a mirror: {fault}")
    if link.source_cluster_id == state.cluster_id:
        raise _invalid_request(
            f"the source has this cluster's own id, {state.cluster_id}: check its address; if it "
            "is another cluster, create this one anew with another cluster.id"
        )
    if link.revision:
        stored = link_named(state, link.name)
        if stored.revision != link.revision:
            raise _concurrent_change_error(f"the mirror '{link.name}'")
        if stored.source_cluster_id != link.source_cluster_id:
            raise _invalid_request(
                f"the mirror '{link.name}' follows cluster {stored.source_cluster_id}, not "
                f"{shown(link.source_cluster_id)}: correct the address, or create another mirror"
            )
    elif link.name in state.mirror_links:
        raise ProtocolError(
            ErrorCode.DUPLICATE_RESOURCE,
            f"the mirror '{link.name}' already exists: change it with 'ottla mirror update', or "
            "choose another name",
        )
    elif len(state.mirror_links) >= LINKS_MAX:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION, f"a cluster has at most {LINKS_MAX} mirrors: delete one"
        )


def _topic_change_records(
    state: ClusterState, position: CommandPosition, command: pb.ChangeMirror, wanted: MirroredTopic
) -> Iterator[Record]:
    """Yield the records that give one topic the state `wanted`, or none if it has that state.

    A promotion or adoption also raises the leader epochs.
    """
    topic = state.topics.get(wanted.topic_id)
    if topic is None:
        raise _concurrent_change_error("the list of topics")
    stored = state.mirrored_topics.get(topic.topic_id)
    if stored is not None:
        wanted = replace(
            wanted, since_timestamp_ms=stored.since_timestamp_ms, is_adopted=stored.is_adopted
        )
        if stored == replace(wanted, revision=stored.revision):
            return
    if wanted.revision != (0 if stored is None else stored.revision):
        raise _concurrent_change_error(f"the state of topic '{topic.name}'")
    was_mirrored = state.is_mirrored(topic.topic_id)
    is_mirrored = wanted.state is not MirrorState.PROMOTED
    if stored is not None and was_mirrored and stored.link != wanted.link:
        raise stored.refusal(topic.name)
    if is_mirrored and not was_mirrored:
        _check_not_internal(topic.name)
        if (restore := state.restores.get(topic.topic_id)) and not restore.is_finished:
            raise unfinished_restore_error(topic.name)
        wanted = replace(wanted, since_timestamp_ms=command.timestamp_ms, is_adopted=True)
    yield replace(wanted, revision=position.index)
    if is_mirrored != was_mirrored:
        raised = (
            replace(
                partition,
                leader_epoch=max(partition.leader_epoch + 1, command.leader_epoch_min),
                partition_epoch=partition.partition_epoch + 1,
            )
            for partition in topic.partitions
        )
        yield from partition_records(topic.topic_id, raised)


def delete_link(state: ClusterState, command: pb.DeleteMirrorLink) -> Decision:
    """Delete a mirror link.

    Raises POLICY_VIOLATION while the link has a read-only topic, because that topic may contain
    open transactions copied from the source, which only a promotion ends.
    """
    check_mirrors_supported(state)
    name = link_named(state, command.name).name
    if count := sum(state.is_mirrored(topic.topic_id) for topic in state.topics_of_link(name)):
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"the mirror '{name}' still has read-only topics, {count} in all: open them for writes "
            f"with 'ottla mirror promote {name}' or 'ottla mirror failover {name}', or pause the "
            "mirror and delete them",
        )
    topic_ids = [topic.topic_id for topic in state.mirrored_topics.values() if topic.link == name]
    return Decision(pb.Result(), [*map(MirroredTopicRemoved, topic_ids), MirrorLinkRemoved(name)])


# ---- topics


def create_mirrored_topics(
    state: ClusterState, position: CommandPosition, command: pb.CreateMirroredTopics
) -> Decision:
    """Create topics that are read-only from the start. Each has a result, as in `create_topics`.

    A command that replaces an existing topic of the same name must create exactly one topic. If the
    creation fails, the existing topic is kept.
    """
    check_mirrors_supported(state)
    if link_named(state, command.link).is_promoted:
        raise _invalid_request(
            f"the mirror '{command.link}' is promoted, and copies no more topics"
        )
    topics = command.creation.topics
    if len(command.sources) != len(topics) or (command.replaced_topic_id and len(topics) != 1):
        raise _invalid_request(
            "each mirrored topic needs one source, and replaces at most one topic"
        )
    _check_distinct([topic.topic_id for topic in topics])
    sources = dict(zip((topic.topic_id for topic in topics), command.sources, strict=True))
    for topic in topics:
        _check_not_internal(topic.name)
        _check_leader_epoch(sources[topic.topic_id].leader_epoch)
    records: list[Record] = []
    if command.replaced_topic_id and topics[0].topic_id not in state.topics:
        state = state.copy()
        for record in _replaced_topic_records(state, command):
            state.replay(record)
            records.append(record)
    creation = create_topics(state, command.creation)
    if not creation.records:
        return creation
    for created in creation.result.topics:
        if not created.error_code and created.topic_id not in state.topics:
            records.append(
                MirroredTopic(
                    created.topic_id,
                    command.link,
                    sources[created.topic_id].topic_id,
                    notes=dict(sources[created.topic_id].notes),
                    revision=position.index,
                    since_timestamp_ms=command.timestamp_ms,
                )
            )
    leader_epochs = {topic_id: source.leader_epoch for topic_id, source in sources.items()}
    return Decision(
        creation.result, [*records, *_with_leader_epochs(leader_epochs, creation.records)]
    )


def _replaced_topic_records(
    state: ClusterState, command: pb.CreateMirroredTopics
) -> Iterator[Record]:
    """Yield the records that free the name of the replaced topic: they delete the topic, or rename
    it to `command.aside_name`. The caller must apply each record to `state` before it requests the
    next.
    """
    name, topic_id = command.creation.topics[0].name, command.replaced_topic_id
    if state.topic_ids.get(name) != topic_id:
        raise _concurrent_change_error(f"topic '{shown(name)}'")
    if state.is_mirrored(topic_id):
        mirrored = state.mirrored_topics[topic_id]
        if (mirrored.link, mirrored.state) != (command.link, MirrorState.STOPPED):
            raise _invalid_request(
                f"topic '{name}' is no stopped topic of the mirror '{command.link}'"
            )
    configs = state.configs.get((TOPIC, name), {})
    deletion = pb.DeleteTopics(
        topics=[pb.TopicName(topic_id=topic_id)],
        timestamp_ms=command.timestamp_ms,
        undelete_ms=1 if command.aside_name else command.deletion.undelete_ms,
    )
    # A rename is a deletion followed by an undeletion, so lift the protection against deletion for
    # this step.
    if command.aside_name:
        yield ConfigsChanged(TOPIC, name, {**configs, DELETION_PROTECTION: "false"})
    deleted = delete_topics(state, deletion)
    if code := deleted.result.topics[0].error_code:
        raise ProtocolError(ErrorCode(code), deleted.result.topics[0].message)
    yield from deleted.records
    if command.aside_name:
        rename = pb.UndeleteTopic(topic_id=topic_id, deleted_name=name, name=command.aside_name)
        yield from undelete_topic(state, rename).records
        yield ConfigsChanged(TOPIC, command.aside_name, {**configs, **_RETAIN_ALL_CONFIGS})


def follow_topics(state: ClusterState, command: pb.FollowTopics) -> Decision:
    """Apply the partition counts and settings of the sources to their topics, with a result for
    each.

    Partitions are added even if the settings are refused.
    """
    check_mirrors_supported(state)
    _check_distinct([wanted.topic_id for wanted in command.topics])
    result = pb.Result()
    records: list[Record] = []
    # How many more partitions this command may create.
    budget = PARTITIONS_PER_COMMAND_MAX
    for seed, wanted in enumerate(command.topics, command.placement_seed):
        response = result.topics.add(topic_id=wanted.topic_id)
        try:
            topic = _mirroring_topic(state, wanted.topic_id)
            if (count := wanted.partition_count - len(topic.partitions)) > 0:
                _check_leader_epoch(wanted.leader_epoch)
                added = added_partition_records(
                    state, topic, count, seed, budget, command.full_broker_ids
                )
                records += _with_leader_epochs({topic.topic_id: wanted.leader_epoch}, added)
                budget -= count
            if wanted.has_configs:
                records += _copied_settings_records(state, topic.name, wanted)
        except ProtocolError as error:
            response.error_code, response.message = error.code, error.message or ""
    return Decision(result, records)


def _mirroring_topic(state: ClusterState, topic_id: Uuid) -> TopicMetadata:
    topic, mirrored = state.topics.get(topic_id), state.mirrored_topics.get(topic_id)
    if topic is None or mirrored is None or mirrored.state is not MirrorState.MIRRORING:
        raise _concurrent_change_error("the topic's state")
    return topic


def _copied_settings_records(
    state: ClusterState, name: str, wanted: pb.FollowedTopic
) -> list[Record]:
    """Return the records that copy the source's settings to a topic.

    No copied setting affects elections, so no partition changes.

    `is_followed` returns whether a setting is one that mirrors copy.
    """
    before = state.configs.get((TOPIC, name), {})
    after = {key: value for key, value in before.items() if not is_followed(key)}
    after.update((key, value) for key, value in sorted(wanted.configs.items()) if is_followed(key))
    if (fault := topic_change_fault(before, after)) is not None:
        raise ProtocolError(ErrorCode.INVALID_CONFIG, fault)
    return [] if after == before else [ConfigsChanged(TOPIC, name, after)]


def _with_leader_epochs(
    leader_epochs: dict[Uuid, int], records: Iterable[Record]
) -> Iterator[Record]:
    """Yield the records, with the leader epoch of each partition set to the one given for its
    topic.
    """
    for record in records:
        if isinstance(record, PartitionsChanged):
            first = leader_epochs[record.topic_id]
            partitions = tuple(
                replace(partition, leader_epoch=first) for partition in record.partitions
            )
            record = PartitionsChanged(record.topic_id, partitions)
        yield record


def _check_not_internal(name: str) -> None:
    if name in INTERNAL_TOPICS:
        raise _invalid_request(
            f"topic '{name}' belongs to this cluster's coordinators, and is no mirror"
        )


def _check_distinct(topic_ids: Sequence[Uuid]) -> None:
    if len(set(topic_ids)) != len(topic_ids):
        raise _invalid_request("the request names a topic twice")


def _check_leader_epoch(leader_epoch: int) -> None:
    if not 0 <= leader_epoch < LEADER_EPOCH_MAX:
        raise _invalid_request(
            f"a leader epoch is from 0 to {LEADER_EPOCH_MAX - 1}, not {leader_epoch}"
        )


def _invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)


def _concurrent_change_error(what: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_UPDATE_VERSION, f"{what} has just changed: try again")


# ---- size limits (bounds.py)


def check_mirror_change_size(command: pb.ChangeMirror) -> None:
    check_item_count(command.topics, "topics")
    _check_sizes([command.link.ByteSize(), *(topic.ByteSize() for topic in command.topics)])


def check_mirror_creation_size(command: pb.CreateMirroredTopics) -> None:
    check_new_topics(command.creation)
    _check_sizes([source.ByteSize() for source in command.sources])


def check_follow_topics(command: pb.FollowTopics) -> None:
    check_item_count(command.topics, "topics")
    for topic in command.topics:
        check_config_sizes(topic.configs)


def _check_sizes(sizes: Sequence[int]) -> None:
    if max(sizes, default=0) > MIRROR_RECORD_BYTES_MAX or sum(sizes) > COMMAND_BYTES_MAX:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"a mirror stores at most {MIRROR_RECORD_BYTES_MAX} bytes for itself and for each "
            f"topic, and {COMMAND_BYTES_MAX} at once: choose fewer topics",
        )
