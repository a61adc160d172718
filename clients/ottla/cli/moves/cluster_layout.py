"""Collects the state of a cluster that is needed to plan a reassignment of its partitions.

The planner itself is `ottla.core.reassignment.planner`. It places no new replicas on a *drained*
broker (see `ottla broker drain`), nor on a broker whose log directories are all *cordoned*, which
means closed to new replicas.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import typer

from ottla.cli.terminal.output import note
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
lazy from ottla.client.admin import Admin
lazy from ottla.client.inspection.demotion import brokers_with_flag
lazy from ottla.client.model import BrokerDescription, TopicDescription
lazy from ottla.client.reassignments import LogDirectoryDescription, OngoingReassignment
lazy from ottla.core.configs.broker_configs import DRAINED
lazy from ottla.core.reassignment.planner import Broker, Change, PartitionPlace, Wishes, plan
lazy from ottla.core.reassignment.progress import bytes_of

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from ottla.core.reassignment.progress import Sizes


ANSWER_MS_MAX: Final = 2_000
"""The time-out of a request to one broker, for commands that poll the brokers or ask each in turn.
"""
FREE_SHARE_MAX: Final = 0.9
"""The fraction of a broker's free space that a plan may fill. The rest is left for producers."""


@dataclass(frozen=True, slots=True)
class ClusterLayout:
    """The current state of a cluster: live brokers, topics, sizes of logs."""

    brokers: tuple[BrokerDescription, ...]
    topics: tuple[TopicDescription, ...]
    sizes: Sizes
    """The size of each log in bytes, by broker and then by (topic, partition index)."""
    free_bytes: Mapping[int, int] = field(default_factory=dict)
    """The free space of each broker for which it is known."""
    drained: frozenset[int] = frozenset()
    ongoing: Mapping[tuple[str, int], OngoingReassignment] = field(default_factory=dict)
    """The running reassignments, by topic and partition index."""
    cordoned: frozenset[int] = frozenset()
    """The brokers whose online log directories are all cordoned."""

    def partitions(self, topics: Collection[str] = ()) -> list[PartitionPlace]:
        """Return the partitions of these topics, or of all topics, internal ones included.

        A partition that is being reassigned is returned with its target replicas, not its current
        ones.
        """
        unknown_topics = set(topics).difference(topic.name for topic in self.topics)
        if unknown_topics:
            raise ConfigError(f"there is no topic '{min(unknown_topics)}'")
        return [
            PartitionPlace(
                topic.name,
                partition.index,
                reassignment.target
                if (reassignment := self.ongoing.get((topic.name, partition.index)))
                else partition.replicas,
                bytes_of(self.sizes, topic.name, partition.index, partition.replicas),
                out_of_sync=tuple(b for b in partition.replicas if b not in partition.isr),
            )
            for topic in self.topics
            if not topics or topic.name in topics
            for partition in topic.partitions
        ]

    def planner_brokers(self, ids: Collection[int]) -> list[Broker]:
        """Return the brokers with these ids. Raises ConfigError if one of them is not live."""
        live_brokers = {broker.broker_id: broker for broker in self.brokers}
        missing_ids = [broker_id for broker_id in ids if broker_id not in live_brokers]
        if missing_ids:
            raise ConfigError(
                f"broker {missing_ids[0]} is not live: start it first, or leave it out"
            )
        closed_ids = self.drained | self.cordoned
        return [
            Broker(b, live_brokers[b].rack, self._usable_bytes(b), b in closed_ids)
            for b in sorted(ids)
        ]

    def _usable_bytes(self, broker_id: int) -> int | None:
        """Return how many bytes a plan may add to a broker, or None if its free space is unknown.

        The bytes that running reassignments still have to copy to the broker are subtracted.
        """
        if broker_id not in self.free_bytes:
            return None
        incoming_bytes = sum(
            bytes_of(self.sizes, *key, reassignment.replicas)
            - bytes_of(self.sizes, *key, (broker_id,))
            for key, reassignment in self.ongoing.items()
            if broker_id in reassignment.adding
        )
        return int(FREE_SHARE_MAX * self.free_bytes[broker_id]) - incoming_bytes

    @property
    def undescribable_topics(self) -> set[str]:
        """The topics that have logs on live brokers, and that the user may not describe."""
        with_logs = {topic for sizes in self.sizes.values() for topic, _ in sizes}
        return with_logs.difference(topic.name for topic in self.topics)

    @property
    def live_ids(self) -> tuple[int, ...]:
        return tuple(broker.broker_id for broker in self.brokers)


def layout_of(admin: Admin) -> ClusterLayout:
    """Request the current state from the cluster."""
    cluster_description = admin.describe_cluster()
    live_brokers = tuple(broker for broker in cluster_description.brokers if not broker.fenced)
    live_ids = [broker.broker_id for broker in live_brokers]
    try:
        ongoing = admin.list_reassignments()
    except ProtocolError as error:
        if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
        raise ProtocolError(
            error.code, "you lack the right Describe on the cluster, which this command needs"
        ) from error
    topics = tuple(admin.list_topics(internal=True))
    # A reassignment may have begun or ended while the topics were listed.
    ongoing += admin.list_reassignments()
    directories = admin.describe_log_directories(live_ids)
    free_bytes = {
        broker_id: sum(
            directory.usable_bytes
            for directory in broker_directories
            if not (directory.error or directory.is_cordoned)
        )
        for broker_id, broker_directories in directories.items()
        if all(directory.error or directory.usable_bytes >= 0 for directory in broker_directories)
    }
    return ClusterLayout(
        live_brokers,
        topics,
        _log_sizes(directories),
        free_bytes,
        frozenset(brokers_with_flag(admin, live_ids, DRAINED)),
        {(reassignment.topic, reassignment.index): reassignment for reassignment in ongoing},
        frozenset(
            broker_id
            for broker_id, broker_directories in directories.items()
            if {directory.is_cordoned for directory in broker_directories if not directory.error}
            == {True}
        ),
    )


def check_all_topics_visible(
    admin: Admin, layout: ClusterLayout, broker_ids: Collection[int]
) -> None:
    """Raise ConfigError if these brokers may have replicas that the layout lacks.

    The layout lacks the topics that the user may not describe, and those created after it was read.
    """
    visible_topics = {topic.name for topic in layout.topics}
    for broker_id in broker_ids:
        if broker_id in layout.sizes:
            topics = {topic for topic, _ in layout.sizes[broker_id]}
        else:
            partitions = admin.broker_holdings(broker_id).partitions
            topics = layout.undescribable_topics | {name.rpartition("-")[0] for name in partitions}
        if not topics <= visible_topics:
            raise ConfigError(
                f"broker {broker_id} may have replicas of topics that you may not describe, or "
                "that have just been created: try again as a user who may describe all topics"
            )


def sizes_of(admin: Admin, broker_ids: Sequence[int]) -> dict[int, dict[tuple[str, int], int]]:
    """Return the size of each log, by broker."""
    return _log_sizes(admin.describe_log_directories(broker_ids))


def _log_sizes(
    directories_by_broker: Mapping[int, Sequence[LogDirectoryDescription]],
) -> dict[int, dict[tuple[str, int], int]]:
    return {
        broker_id: {key: size for directory in directories for key, size in directory.sizes.items()}
        for broker_id, directories in directories_by_broker.items()
    }


def latest_sizes(
    admin: Admin, broker_ids: Sequence[int], sizes: dict[int, dict[tuple[str, int], int]]
) -> set[int]:
    """Update `sizes`, and return the brokers that responded.

    A broker that does not respond in time keeps its previous sizes, since it most likely still has
    its logs.
    """
    responded = set()
    for broker_id in broker_ids:
        with contextlib.suppress(OttlaError):
            (directories,) = admin.describe_log_directories(
                [broker_id], timeout_ms=ANSWER_MS_MAX
            ).values()
            sizes[broker_id] = {
                key: size for directory in directories for key, size in directory.sizes.items()
            }
            responded.add(broker_id)
    return responded


def plan_for(
    places: ClusterLayout, topics: Collection[str], ids: Collection[int], wishes: Wishes
) -> list[Change]:
    """Plan how to place the partitions of `topics` on the brokers `ids`.

    An empty `topics` selects all topics. `wishes` contains the planner's options.
    """
    for broker_id in sorted(places.drained.intersection(ids)):
        note(f"Broker {broker_id} receives nothing until 'ottla broker fill {broker_id}'.")
    for broker_id in sorted(places.cordoned.intersection(ids)):
        note(f"Broker {broker_id} receives nothing, because all its log directories are cordoned.")
    return plan(places.partitions(topics), places.planner_brokers(ids), wishes)


def parse_ids(text: str, option: str) -> frozenset[int]:
    """Parse broker ids, as in '2,3,4'."""
    words = [word.strip() for word in text.split(",") if word.strip()]
    if not words or not all(word.isascii() and word.isdecimal() for word in words):
        raise typer.BadParameter(
            f"expected broker ids, as in 2,3,4, not '{text}'", param_hint=option
        )
    return frozenset(int(word) for word in words)
