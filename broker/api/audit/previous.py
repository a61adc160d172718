"""Reads the offsets and settings that a request is about to replace, so that it can be undone.

The values are read before the handler runs, and are added to the `change` of the entries:

    previous_offsets   topic → partition → offset, or null if the group had none
    request            `id` and `partition_count`, which join the entries of a large request
    previous_configs   setting → value
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from broker.api.audit.entry import change_may_have_applied, truncate_text
from broker.api.configs.entries import SOURCE_TOPIC, BrokerConfigView
from broker.api.configs.resources import BROKER_TYPE, KINDS_BY_TYPE, TOPIC_TYPE
from controller.metadata.state import MIN_INSYNC_REPLICAS
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from storage.process.slicing import paced
lazy from broker.api.audit.changes import ChangedResource
lazy from broker.api.handlers.services import BrokerServices

type OffsetsByPartition = Mapping[tuple[str | None, int | None], int]
type ConfigsByResource = Mapping[tuple[str, str], Mapping[str, str]]


def read_offsets(services: BrokerServices, request: Any) -> OffsetsByPartition | None:
    """Return the group's offsets in the partitions of an OffsetCommit or an OffsetDelete.

    The request's topics must have names. Returns None if this broker does not serve the group.
    """
    partitions = [
        (topic.name, partition.partition_index)
        for topic in request.topics
        for partition in paced(topic.partitions)
    ]
    stored = services.groups.peek_offsets(request.group_id, partitions)
    if stored is None:
        return None
    return {key: committed.offset for key, committed in paced(stored.items())}


def with_previous_offsets(
    offsets: OffsetsByPartition, request_id: str, changes: Iterable[ChangedResource]
) -> Iterator[ChangedResource]:
    """Yield the changes of one request, each with the offsets that it has replaced."""
    changes = [*changes]
    applied = (changed for changed in changes if change_may_have_applied(changed.error))
    places = {place for changed in paced(applied) for place in changed.places}
    request = {"id": request_id, "partition_count": len(places)}
    for changed in changes:
        previous: dict[str | None, dict[str, int | None]] = {}
        for topic, index in changed.places:
            previous.setdefault(topic, {})[str(index)] = offsets.get((topic, index))
        additions = {"previous_offsets": previous, "request": request} if previous else {}
        yield replace(changed, change=changed.change | additions)


def read_configs(
    services: BrokerServices, request: Any, *, replaces_all: bool
) -> ConfigsByResource:
    """Return the values of the settings that a request changes, by resource type and name.

    Only Ottla's settings of topics and its run-time settings of brokers are read, and none of those
    is a secret. A topic's value may be a default. A broker has a value only if it was set at run
    time, since this broker does not know the files of the others.
    """
    settings, state = services.settings, services.metadata.state
    factor = settings.default_replication_factor(state)
    view = BrokerConfigView(services.node_id, settings, state, factor)
    configs = {}
    for resource in paced(request.resources):
        if resource.resource_type not in (TOPIC_TYPE, BROKER_TYPE):
            continue
        kind, name = KINDS_BY_TYPE[resource.resource_type], resource.resource_name
        own = state.configs.get((kind, name), {})
        keys = {config.name for config in paced(resource.configs)}
        if replaces_all:
            keys.update(own)
        values: dict[str, str | None]
        if resource.resource_type == BROKER_TYPE:
            values = {key: own.get(key) for key in keys & RUN_TIME_BROKER_CONFIGS.keys()}
        else:
            if state.min_insync_replicas(name) is None:
                keys.discard(MIN_INSYNC_REPLICAS)  # it follows the number of replicas
            values = {
                key: view.resource_entry(TOPIC_CONFIGS[key], own, SOURCE_TOPIC).value
                for key in keys & TOPIC_CONFIGS.keys()
            }
        configs[kind.upper(), name] = {
            key: truncate_text(value) for key, value in sorted(values.items()) if value is not None
        }
    return configs


def with_previous_configs(
    configs: ConfigsByResource, changes: Iterable[ChangedResource]
) -> Iterator[ChangedResource]:
    """Yield the changes of one request, each with the values that its settings had before."""
    for changed in changes:
        previous = configs.get((changed.resource_type, changed.name))
        additions = {"previous_configs": previous} if previous else {}
        yield replace(changed, change=changed.change | additions)
