"""The settings that throttle a reassignment (KIP-73). Pure.

Each topic has two *lists*: the settings that name its throttled leader and follower replicas. The
parameter `lists` maps each topic to the values of these settings.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from ottla.core.configs.broker_configs import (
    FOLLOWER_THROTTLED_RATE,
    HEALING_RATE,
    LEADER_THROTTLED_RATE,
)
from ottla.core.configs.config_spec import split_list
from ottla.core.configs.topic_configs import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS
from ottla.core.health.steps import Step, command_step

RATES: Final = (LEADER_THROTTLED_RATE.name, FOLLOWER_THROTTLED_RATE.name)
"""The settings of brokers that limit the rates."""
LISTS: Final = (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS)
"""The settings of topics that list the throttled replicas."""
_ALL_REPLICAS: Final = "*"


@dataclass(frozen=True, slots=True)
class ListEntries:
    """Entries ``partition:broker`` of one list of one topic."""

    topic: str
    name: str
    entries: tuple[str, ...]


def resume_copying_step(setting: str, broker_id: int) -> Step:
    """Return the operator step that resumes copying after a throttle was set to 0.

    The step sets the throttle to the default of `ottla.healing.bytes.per.second`. It sets the value
    for this one broker, because that overrides a 0 at any other level.
    """
    assignment = f"{setting}={HEALING_RATE.default}"
    return command_step("to continue, run {}", "config", "set", assignment, "--broker", broker_id)


def entries_of(
    partitions: Collection[tuple[str, int]], lists: Mapping[str, Mapping[str, str]]
) -> list[ListEntries]:
    """Return the entries for these partitions in the topics' lists. They show that the reassignment
    of the partitions is throttled. ``*`` does not show this, since it names no partition.
    """
    matching_entries = []
    for topic, by_name in lists.items():
        for name in LISTS:
            entries = tuple(
                entry
                for entry in split_list(by_name.get(name, ""))
                if entry != _ALL_REPLICAS and (topic, int(entry.partition(":")[0])) in partitions
            )
            if entries:
                matching_entries.append(ListEntries(topic, name, entries))
    return matching_entries
