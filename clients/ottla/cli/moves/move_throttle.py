"""Sets and removes the throttle of a reassignment, and leaves other throttles as they are.

Kafka's throttle consists of two kinds of settings. The *lists* are topic settings that select the
throttled replicas (`leader.replication.throttled.replicas` and its `follower` twin). The *rates*
are broker settings in bytes per second.

The lists are set before the rates, and removed after them. So if a command is interrupted, its
rates never remain without its lists, and the next command can tell that the rates belong to a
reassignment. If a broker has a rate and there are no lists, somebody else has set that rate, and it
is not changed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from ottla.cli.terminal.output import say
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.reassignment.throttles import (
    LISTS,
    RATES,
    ListEntries,
    entries_of,
    missing_entries,
    wanted_entries,
)

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.client.configs import ConfigResource
    from ottla.core.reassignment.progress import Copying


class MoveThrottle:
    """The replication throttle for the reassignment of `partitions`.

    If an interrupted command has left throttle settings for these partitions, this object adopts
    them, and `end` removes them too.
    """

    def __init__(self, admin: Admin, partitions: Collection[tuple[str, int]]) -> None:
        self._admin = admin
        self._partitions = {*partitions}
        # The items in the topics' lists that throttle these partitions.
        self._entries = entries_of(
            self._partitions, self._read_throttled_replicas({t for t, _ in partitions})
        )
        self._rates: set[tuple[int, str]] = set()
        """The rates to remove at the end, as pairs of broker id and setting name."""
        if self._entries:
            self._rates = {
                (b, name)
                for b in self._live_broker_ids()
                for name in self._dynamic_throttle_rates(b)
            }

    def begin(self, copying: Iterable[Copying], rate: int) -> None:
        """Limit the copying to `rate` bytes per second for each broker in each direction."""
        from ottla.client.configs import ConfigChange, ConfigOperation

        copying = [move for move in copying if move.adding]
        # If a reassignment is throttled already, the brokers' rates belong to reassignments and may
        # be replaced.
        is_shared = bool(self._entries) or bool(self._entries_of_other_reassignments())
        needed_entries = wanted_entries(copying)
        entries_to_add = missing_entries(
            needed_entries,
            self._read_throttled_replicas({throttled.topic for throttled in needed_entries}),
        )
        self._change_throttled_replicas(entries_to_add, ConfigOperation.APPEND)
        self._entries += entries_to_add
        live_ids = self._live_broker_ids()
        for broker_id in sorted({b for move in copying for b in (*move.adding, *move.others)}):
            existing_rates = (
                self._dynamic_throttle_rates(broker_id)
                if broker_id in live_ids and not is_shared
                else {}
            )
            for name, value in existing_rates.items():
                if value != str(rate):
                    say(f"Broker {broker_id} already has {name}={value}, which is kept.")
            names = [name for name in RATES if name not in existing_rates]
            self._rates |= {(broker_id, name) for name in names}
            if names:
                self._admin.alter_configs(
                    _broker_resource(broker_id),
                    [ConfigChange(name, ConfigOperation.SET, str(rate)) for name in names],
                )

    def end(self) -> None:
        """Remove the throttle, including the settings that an earlier command has left.

        If another running reassignment is throttled too, the brokers' rates are kept. They are
        removed when the other reassignment ends.
        """
        from ottla.client.configs import ConfigChange, ConfigOperation

        if self._rates and not self._entries_of_other_reassignments():
            for broker_id in sorted({broker_id for broker_id, _ in self._rates}):
                names = sorted(name for b, name in self._rates if b == broker_id)
                changes = [ConfigChange(name, ConfigOperation.DELETE) for name in names]
                try:
                    self._admin.alter_configs(_broker_resource(broker_id), changes)
                except ProtocolError as error:
                    if error.code is not ErrorCode.BROKER_ID_NOT_REGISTERED:
                        raise
        self._rates.clear()
        self._change_throttled_replicas(self._entries, ConfigOperation.SUBTRACT)
        for topic in sorted({throttled.topic for throttled in self._entries}):
            empty_lists = [
                name
                for name, value in self._read_throttled_replicas({topic})[topic].items()
                if not value
            ]
            if empty_lists:
                self._admin.alter_configs(
                    _topic_resource(topic),
                    [ConfigChange(name, ConfigOperation.DELETE) for name in empty_lists],
                )
        self._entries = []

    def _entries_of_other_reassignments(self) -> list[ListEntries]:
        """Return the list entries of other reassignments in progress."""
        ongoing = {
            (reassignment.topic, reassignment.index)
            for reassignment in self._admin.list_reassignments()
        }
        other_partitions = ongoing - self._partitions
        return entries_of(
            other_partitions,
            self._read_throttled_replicas({topic for topic, _ in other_partitions}),
        )

    def _change_throttled_replicas(self, changes: Iterable[ListEntries], operation: int) -> None:
        from ottla.client.configs import ConfigChange, ConfigOperation

        for throttled in changes:
            change = ConfigChange(
                throttled.name, ConfigOperation(operation), ",".join(throttled.entries)
            )
            self._admin.alter_configs(_topic_resource(throttled.topic), [change])

    def _read_throttled_replicas(self, topics: Iterable[str]) -> dict[str, dict[str, str]]:
        """Return the lists of throttled replicas that are set on each topic, ignoring defaults."""
        return {
            topic: {
                entry.name: entry.value or ""
                for entry in self._admin.describe_configs(_topic_resource(topic))
                if entry.name in LISTS and entry.source == "topic"
            }
            for topic in sorted(topics)
        }

    def _dynamic_throttle_rates(self, broker_id: int) -> dict[str, str]:
        """Return the throttle rates that are set dynamically on this broker, ignoring defaults."""
        return {
            entry.name: entry.value or ""
            for entry in self._admin.describe_configs(_broker_resource(broker_id))
            if entry.name in RATES and entry.source == "broker (dynamic)"
        }

    def _live_broker_ids(self) -> set[int]:
        brokers = self._admin.describe_cluster().brokers
        return {broker.broker_id for broker in brokers if not broker.fenced}


def _broker_resource(broker_id: int) -> ConfigResource:
    from ottla.client.configs import ConfigResource, ResourceKind

    return ConfigResource(ResourceKind.BROKER, str(broker_id))


def _topic_resource(name: str) -> ConfigResource:
    from ottla.client.configs import ConfigResource, ResourceKind

    return ConfigResource(ResourceKind.TOPIC, name)
