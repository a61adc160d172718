"""Makes the coordinators' logs as durable as the most durable topic (SAFETY.md, rule 64).

A topic is *durable* if it has `flush.messages=1`. After a power cut, such a topic has every record
of a transaction, so the coordinators must still know that transaction and its offsets.

    __transaction_state   every batch is synced
    __consumer_offsets    the offsets and markers of transactions are synced

A plain commit causes no sync. If it outlived the unsynced records that its group has read, the
group would skip the records that get those offsets next.

Each broker derives this from the metadata, and no topic setting changes.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from broker.control.metadata_cache import MetadataDelta
from controller.metadata.state import (
    BROKER,
    OFFSETS_TOPIC,
    TOPIC,
    TRANSACTIONS_TOPIC,
    ClusterState,
)
from storage.config import LogConfig

_FLUSH_SETTING_BY_RESOURCE_TYPE: Final = {
    TOPIC: "flush.messages",
    BROKER: "log.flush.interval.messages",
}
COORDINATOR_CONFIG_KEYS: Final = frozenset({(TOPIC, TRANSACTIONS_TOPIC), (TOPIC, OFFSETS_TOPIC)})


class DurableTopics:
    """Tracks whether any topic is durable, by its own setting or by a broker's run-time default."""

    def __init__(self) -> None:
        self._config_keys: set[tuple[str, str]] = set()

    def on_delta(self, state: ClusterState, delta: MetadataDelta) -> bool:
        """Apply a change of the metadata. Returns whether the results of `adjust` have changed."""
        had_any = bool(self._config_keys)
        if delta.snapshot:
            self._config_keys.clear()
            changed_keys = [*state.configs]
        else:
            changed_keys = [*delta.configs, *((TOPIC, name) for name in delta.deleted.values())]
        for key in changed_keys:
            setting = _FLUSH_SETTING_BY_RESOURCE_TYPE.get(key[0])
            if setting is not None and int(state.configs.get(key, {}).get(setting, 0)) == 1:
                self._config_keys.add(key)
            else:
                self._config_keys.discard(key)
        return had_any != bool(self._config_keys)

    def adjust(self, topic_name: str, config: LogConfig) -> LogConfig:
        """Return a topic's log settings with the syncs that durable topics need."""
        if self._config_keys and topic_name == TRANSACTIONS_TOPIC:
            return replace(config, flush_messages=1)
        if self._config_keys and topic_name == OFFSETS_TOPIC:
            return replace(config, syncs_transactions=True)
        return config
