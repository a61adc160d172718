"""Planted faults that each remove one part of rule 64."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from broker.coordinators.transactions.transaction_coordinator import ProducerIdBlock
from broker.replication.assigned_partitions import AssignedPartitions
from controller.metadata import state
from controller.metadata.state import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from storage.config import NEVER
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch
from tests.simulation.power.settings import POWER_FROM, draw_power

_log_config = AssignedPartitions.log_config
_replay = state.ClusterState.replay


def _planted(
    name: str, rule: str, patch: Callable[[], Patch], known_seed: int = 0, **settings: Any
) -> Planted:
    return Planted(
        f"power: {name}",
        f"64: {rule}",
        lambda: [patch()],
        seeds=24,
        settings=lambda seed: draw_power(POWER_FROM + seed, **settings),
        known_seed=known_seed,
    )


def _leave_unsynced(topic: str) -> Patch:
    def log_config(partitions, metadata):
        config = _log_config(partitions, metadata)
        return replace(config, flush_messages=NEVER) if metadata.name == topic else config

    return (AssignedPartitions, "log_config", log_config)


def _replay_without_stale_ids(cluster, record):
    if isinstance(record, state.ProducerIdsAllocated):
        record = replace(record, stale_producer_id_end=0)
    return _replay(cluster, record)


POWER_PLANTED = (
    _planted(
        "the coordinator's log is not synced",
        "__transaction_state is synced",
        lambda: _leave_unsynced(TRANSACTIONS_TOPIC),
        known_seed=5,
        write_caching=False,
    ),
    _planted(
        "transactional offsets are not synced",
        "transactional offsets are synced",
        lambda: _leave_unsynced(OFFSETS_TOPIC),
        write_caching=False,
    ),
    _planted(
        "a stale producer id is kept",
        "a producer gets a new id if a log may have lost its end",
        lambda: (state, "_may_have_lost_records", lambda *_: False),
        known_seed=1,
        write_caching=True,
    ),
    _planted(
        "a restart forgets the stale ids",
        "an id stays stale through failovers and restarts",
        lambda: (state.ClusterState, "replay", _replay_without_stale_ids),
        known_seed=2,
        write_caching=True,
    ),
    _planted(
        "every election makes ids stale",
        "ordinary restarts and failovers keep the producer id",
        lambda: (state, "_may_have_lost_records", lambda old, new: old.leader_id != new.leader_id),
    ),
    _planted(
        "a broker hands out stale ids",
        "a new producer id is not stale",
        lambda: (ProducerIdBlock, "_is_outdated", lambda block: block._needs_new_range()),
    ),
)
