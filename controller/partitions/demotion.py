"""Demoted brokers, which lead a partition only if no other in-sync replica can.

A broker is demoted while its own run-time setting `ottla.broker.demoted` is true. The setting needs
`metadata.version` 27 (metadata/rules.py), so elections below that version are not affected.

In the same way, `ottla.broker.drained` marks a broker that receives no new replicas (from version
28 on).
"""

from __future__ import annotations

from collections.abc import Mapping

from controller.metadata.state import BROKER, ClusterState, ConfigsChanged, PartitionMetadata
from ottla.core.configs.broker_configs import DEMOTED, DRAINED


def is_demoted(values: Mapping[str, str]) -> bool:
    """Return whether a broker with these run-time settings is demoted."""
    return values.get(DEMOTED.name, "").strip().lower() == "true"


def demoted_brokers(state: ClusterState) -> frozenset[int]:
    configs = state.configs
    return frozenset(b for b in state.brokers if is_demoted(configs.get((BROKER, str(b)), {})))


def drained_brokers(state: ClusterState) -> frozenset[int]:
    def is_drained(broker_id: int) -> bool:
        settings = state.configs.get((BROKER, str(broker_id)), {})
        return settings.get(DRAINED.name, "").strip().lower() == "true"

    return frozenset(filter(is_drained, state.brokers))


def drained_setting_record(
    state: ClusterState, broker_id: int, *, is_drained: bool
) -> ConfigsChanged:
    """Return the record that sets or removes the setting of a drained broker."""
    values = dict(state.configs.get((BROKER, str(broker_id)), {}))
    if is_drained:
        values[DRAINED.name] = "true"
    else:
        values.pop(DRAINED.name, None)
    return ConfigsChanged(BROKER, str(broker_id), values)


def preferred_leader(partition: PartitionMetadata, demoted: frozenset[int]) -> int:
    """Return the first replica that is not demoted, or the first replica if all are."""
    return next((r for r in partition.replicas if r not in demoted), partition.replicas[0])


def possible_leaders(in_sync: tuple[int, ...], demoted: frozenset[int]) -> tuple[int, ...]:
    """Return the members of an ISR that may lead: those that are not demoted, or all if none is
    left.
    """
    return tuple(r for r in in_sync if r not in demoted) or in_sync


def preferred_leader_could_lead(partition: PartitionMetadata, demoted: frozenset[int]) -> bool:
    """Return whether the preferred leader is in sync but does not lead."""
    preferred = preferred_leader(partition, demoted)
    return partition.leader_id != preferred and preferred in partition.isr
