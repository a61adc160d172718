"""Turns the plan of `ottla recover` (plan.py) into sentences for the operator. It does no I/O.

An *adopted* topic is one that no metadata contains, and that is rebuilt from the brokers' folders.
A *stray* log is one whose folder a broker has renamed out of use.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from broker.node.recovery.plan import RecoveryPlan
from broker.node.recovery.topics import RecoveredTopic
from controller.metadata.rules import METADATA_VERSION_FEATURE, finalized_level
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.identifiers import uuid_text

PARTITIONS_SHOWN_MAX: Final = 10
"""The most partitions of one topic that are listed by name."""


def describe_actions(plan: RecoveryPlan, voter_ids: Sequence[int]) -> Iterator[str]:
    """Yield sentences that describe what the recovery does."""
    state, source = plan.state, plan.source
    if len(voter_ids) == 1:
        yield f"Controller {voter_ids[0]} becomes a quorum of one, in term {plan.term}."
    else:
        yield f"Controllers {_format_ids(voter_ids)} become a new quorum, in term {plan.term}."
    yield "The earlier voters can never return with their old folders."
    if source is not None:
        written = (
            "" if source.timestamp_ms is None else f", written {_format_time(source.timestamp_ms)}"
        )
        yield f"The metadata comes from {source.name} (offset {source.offset}{written})."
    partitions = sum(len(topic.partitions) for topic in plan.topics)
    users = {user for user, _ in state.scram_credentials}
    yield (
        f"The cluster gets topics: {len(plan.topics)}, partitions: {partitions}, users: "
        f"{len(users)}, access control entries: {len(state.acls)}, quotas: {len(state.quotas)}, "
        f"{METADATA_VERSION_FEATURE}: {finalized_level(state)}."
    )
    if plan.brokers.read:
        yield f"The logs of these brokers were read: {_format_ids(plan.brokers.read)}."
    yield "Each partition elects its longest log, once its replicas have started."
    for topic in plan.topics:
        yield from _topic_actions(topic)


def _topic_actions(topic: RecoveredTopic) -> Iterator[str]:
    name, count = topic.name, len(topic.partitions)
    if topic.original_name is not None:
        yield (
            f"{name}: has this name, and unlimited retention, because another topic is named "
            f"{topic.original_name}. To give the name to this one: --prefer="
            f"{uuid_text(topic.topic_id)}"
        )
    elif topic.is_adopted:
        settings = "the settings of an internal topic" if topic.internal else "unlimited retention"
        yield f"{name}: adopted from its folders, with {settings} (partitions: {count})."
    elif not topic.is_in_newest_metadata:
        yield f"{name}: returns because brokers have its logs. It may have been deleted."
    if topic.known and count > len(topic.known):
        yield f"{name}: grows from {len(topic.known)} to {count} partitions, as its folders show."
    grown = [
        after.index
        for before, after in zip(topic.known, topic.partitions, strict=False)
        if before.replicas != after.replicas
    ]
    if grown:
        yield f"{_format_partitions(name, grown)}: further brokers have logs, and become replicas."
    if strays := topic.brokers(stray=True):
        yield f"{name}: has folders that were set aside, on these brokers: {_format_ids(strays)}."


def describe_risks(plan: RecoveryPlan) -> Iterator[str]:
    """Yield sentences that describe what may be lost, and what the operator can do about it."""
    if plan.source is None:
        yield (
            "No broker has a copy of the metadata. Settings, users, rights and quotas are lost, "
            "and so are replicas on brokers whose logs were not read. --add-user creates a user."
        )
    else:
        yield "Changes of topics, settings, users and rights after that metadata are undone."
    if any(topic.is_adopted and not topic.internal for topic in plan.topics):
        yield (
            "The settings of adopted topics are unknown. Set their retention afterwards, and "
            "cleanup.policy=compact for those that were compacted: 'ottla config set --topic'."
        )
    for name, link in plan.state.mirror_links.items():
        secret = f" Its password or key is lost: 'ottla mirror update {name}' sets it."
        yield (
            f"The mirror {name} is paused.{secret if link.security.lacks_secret else ''} Resume "
            f"it. If it was promoted after that metadata, run 'ottla mirror failover {name}' "
            "instead."
        )
    for broker_id in sorted(plan.brokers.unread):
        yield (
            f"Logs of broker {broker_id} were not read, so topics and replicas that only it knows "
            "are missing. Mount its disks, or add its inventory ('ottla recover export'). If a "
            "disk is lost, add "
            f"--without-broker {broker_id}. Partitions that wait for it: "
            f"{_format_replicas_on(plan, broker_id)}."
        )
    for broker_id in sorted(plan.brokers.lost):
        yield (
            f"Records that were only on the lost disks of broker {broker_id} are lost, in: "
            f"{_format_replicas_on(plan, broker_id)}."
        )
    for topic in plan.topics:
        yield from _topic_risks(plan, topic)
    for inventory in plan.inventories:
        yield from (f"Broker {inventory.node_id}: {fault}." for fault in inventory.faults)


def _topic_risks(plan: RecoveryPlan, topic: RecoveredTopic) -> Iterator[str]:
    if topic.original_name in INTERNAL_TOPICS:
        yield (
            f"{topic.name}: the group offsets or transactions in it are not used. To use them "
            f"instead of those in {topic.original_name}: --prefer={uuid_text(topic.topic_id)}"
        )
    indexes_with_logs = {log.partition for _, log in topic.logs}
    missing = [
        partition
        for partition in topic.partitions
        if partition.index not in indexes_with_logs
        and plan.brokers.unread.isdisjoint(partition.replicas)
    ]
    waiting = [
        partition.index
        for partition in missing
        if plan.brokers.lost.intersection(partition.replicas)
    ]
    if waiting:
        yield f"{_format_partitions(topic.name, waiting)}: no log is left, so there is no leader."
    if empty := [partition.index for partition in missing if partition.index not in waiting]:
        yield (
            f"{_format_partitions(topic.name, empty)}: "
            "no broker has a log, so there are no records."
        )
    if plan.state.unclean_election_allowed(topic.name):
        yield (
            f"{topic.name}: allows unclean elections, so the first replica that starts leads. "
            "Longer logs are set aside."
        )


def _format_replicas_on(plan: RecoveryPlan, broker_id: int) -> str:
    """Return a text that lists the partitions with a replica on this broker."""
    names: list[str] = []
    for topic in plan.topics:
        indexes = [
            partition.index for partition in topic.partitions if broker_id in partition.replicas
        ]
        if indexes:
            names.append(_format_partitions(topic.name, indexes))
    return ", ".join(names) or "none"


def _format_partitions(topic: str, indexes: Sequence[int]) -> str:
    if len(indexes) > PARTITIONS_SHOWN_MAX:
        return f"{topic} ({len(indexes)} partitions)"
    return ", ".join(f"{topic}-{index}" for index in indexes)


def _format_ids(node_ids: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(node_ids)))


def _format_time(timestamp_ms: int) -> str:
    return datetime.fromtimestamp(timestamp_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
