"""`ottla restore --from-kafka`: converts Kafka's log directories into a restore point.

storage/archive/kafka/ converts the topics. This module adds the settings, users, ACLs and quotas.
The `notes` list what is not converted.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from broker.archive.points import cluster_settings
from controller.metadata import state
from ottla.core.configs.broker_configs import broker_configs_fault
from ottla.core.configs.client_metrics_configs import client_metrics_configs_fault
from ottla.core.configs.group_configs import group_configs_fault
from ottla.core.security.quota_types import QUOTA_TYPES
from storage.archive.kafka import metadata as kafka
from storage.archive.kafka.converting import ConversionResult, write_restore_point
from storage.archive.store import Store

__all__ = ["ConversionResult", "write_point_from_kafka"]


class _ResourceKind(NamedTuple):
    """Ottla's name for a kind of Kafka resource, and the check of its settings."""

    name: str
    find_fault: Callable[[dict[str, str]], str | None]


_RESOURCE_KINDS: Final[dict[int, _ResourceKind]] = {
    kafka.BROKER: _ResourceKind(
        state.BROKER, lambda values: broker_configs_fault(values, of_one_broker=False)
    ),
    kafka.GROUP: _ResourceKind(state.GROUP, group_configs_fault),
    kafka.CLIENT_METRICS: _ResourceKind(state.CLIENT_METRICS, client_metrics_configs_fault),
}


async def write_point_from_kafka(
    directories: Sequence[Path],
    store: Store,
    *,
    on_progress: Callable[[int, int], None] | None = None,
) -> ConversionResult:
    """Write a restore point under Kafka's cluster id. It blocks, and raises ArchiveError."""
    return await write_restore_point(
        directories,
        store,
        timestamp_ms=time.time_ns() // 1_000_000,
        encode_settings=lambda metadata, notes: cluster_settings.encode(
            _settings_records(metadata, notes)
        ),
        on_progress=on_progress,
    )


def _settings_records(metadata: kafka.Metadata, notes: list[str]) -> Iterator[state.Record]:
    for (number, name), values in metadata.configs.items():
        if number not in _RESOURCE_KINDS:
            continue
        kind, fault = _RESOURCE_KINDS[number]
        is_of_one_broker = number == kafka.BROKER and name != state.ALL_BROKERS
        kept = {} if is_of_one_broker else values
        if fault(kept):
            kept = {key: value for key, value in kept.items() if not fault({key: value})}
        if kept:
            yield state.ConfigsChanged(kind, name, kept)
        if dropped := sorted(values.keys() - kept.keys()):  # names only: a value may be secret
            owner = f"{kind} {name}" if name else "all brokers"
            notes.append(f"Settings of {owner}: {', '.join(dropped)}.")
    for parts, limits in metadata.quotas.items():
        entity = tuple(
            (entity_type, entity_name)
            for quota_type in QUOTA_TYPES
            for entity_type, entity_name in parts
            if entity_type == quota_type
        )
        if limits:
            yield state.QuotasChanged(entity, limits)
    for (user, mechanism), credential in metadata.credentials.items():
        yield state.ScramCredentialChanged(user, mechanism, credential)
    yield from map(state.AclAdded, set(metadata.acls.values()))
    if metadata.token_ids:
        notes.append(f"Delegation tokens: {len(metadata.token_ids)}.")
