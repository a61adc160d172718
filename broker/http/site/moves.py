"""Lists the running reassignments (*moves*) with their throttles, from this broker's metadata.

No Kafka API returns the throttle of a move. `paced` lets the event loop run during a long loop.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from broker.control.move_rates import has_throttled_move, lowest_rate
from broker.http.site.messages import MoveRow
from broker.replication.throttle import effective_throttled_replicas
from broker.server.settings import NodeSettings
from controller.metadata.state import TOPIC, ClusterState
from ottla.core.configs.broker_configs import (
    FOLLOWER_THROTTLED_RATE,
    HEALING_RATE,
    LEADER_THROTTLED_RATE,
)
from ottla.core.configs.config_spec import LONG_MAX
from storage.process.slicing import paced

_SENDING: Final = LEADER_THROTTLED_RATE.name
_RECEIVING: Final = FOLLOWER_THROTTLED_RATE.name


def move_rows(state: ClusterState, settings: NodeSettings) -> list[MoveRow]:
    """Return the moves of all topics.

    For a rate that is not set at run time, this node's `settings` stand for those of every broker.
    """
    file_rates = {
        _SENDING: settings.replication.throttled_rate_out,
        _RECEIVING: settings.replication.throttled_rate_in,
    }
    moves = [
        (topic.name, partition)
        for topic in paced([*state.topics.values()])
        for partition in paced(topic.partitions)
        if partition.is_reassigning
    ]
    # A broker has one throttle for each direction, and its moves share the lowest of their rates.
    move_rates: dict[tuple[int | None, str], set[int | None]] = defaultdict(set)
    for _, partition in paced(moves):
        if has_throttled_move(partition):
            move_rates[partition.leader_id, _SENDING].add(partition.move_rate)
            for broker_id in partition.copying_replicas:
                move_rates[broker_id, _RECEIVING].add(partition.move_rate)

    def limit_of(broker_id: int, setting: str) -> int:
        configs = state.dynamic_broker_configs(broker_id)
        return lowest_rate(
            move_rates[broker_id, setting],
            int(configs.get(setting, file_rates[setting])),
            int(configs.get(HEALING_RATE.name, settings.controller.healing_rate)),
        )

    rows = []
    for name, partition in paced(moves):
        throttled = effective_throttled_replicas(
            state.configs.get((TOPIC, name), {}), partition, state.min_insync_replicas(name)
        )
        limits = [
            limit_of(broker_id, _RECEIVING)
            for broker_id in partition.copying_replicas
            if throttled.throttles_follower(broker_id)
        ]
        if partition.leader_id is not None and throttled.throttles_leader(partition.leader_id):
            limits.append(limit_of(partition.leader_id, _SENDING))
        limit = min(limits, default=LONG_MAX)
        rows.append(
            MoveRow(
                topic=name,
                index=partition.index,
                original=partition.original_replicas,
                target=partition.target_replicas,
                adding=partition.adding_replicas,
                throttle=None if limit == LONG_MAX else limit,
            )
        )
    return rows
