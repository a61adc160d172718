"""Finds the replication throttle of 0 bytes per second that pauses a reassignment (a *move*). Pure.

The controller knows only the rates that are set at run time. If the rate comes from a broker's
settings file, that broker reports the pause itself (broker/replication/throttle.py).
"""

from __future__ import annotations

from controller.metadata.state import TOPIC, ClusterState, PartitionMetadata
from ottla.core.configs.broker_configs import FOLLOWER_THROTTLED_RATE, LEADER_THROTTLED_RATE
from ottla.core.configs.config_spec import split_list
from ottla.core.configs.topic_configs import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS


def describe_zero_throttle(state: ClusterState, partition: PartitionMetadata) -> str | None:
    """Describe the throttle of 0 that keeps a partition's new replicas from copying.

    Returns None if there is none.
    """
    if partition.leader_id is None or not partition.copying_replicas:
        return None
    lists = state.configs.get((TOPIC, state.topics[partition.topic_id].name), {})
    # A throttle usually applies only to the replicas that the topic's settings list. A move with
    # its own rate, or a move of automatic healing, is throttled without being listed.
    needs_no_list = partition.move_rate is not None or partition.move_reason.is_from_healing
    for rate, list_name, broker_ids in (
        (LEADER_THROTTLED_RATE, LEADER_THROTTLED_REPLICAS, [partition.leader_id]),
        (FOLLOWER_THROTTLED_RATE, FOLLOWER_THROTTLED_REPLICAS, partition.copying_replicas),
    ):
        for broker_id in broker_ids:
            value = state.dynamic_broker_configs(broker_id).get(rate.name, rate.default)
            if rate.canonical(value) != "0":
                continue
            entries = split_list(lists.get(list_name, ""))
            if needs_no_list or "*" in entries or f"{partition.index}:{broker_id}" in entries:
                return f"{rate.name} is 0 on broker {broker_id}"
    return None
