"""Lowers the default sizes of a broker's buffers so that they fit into its memory limit.

A value that the operator has set is never lowered; if it is too large, it causes a warning. This
module does no I/O.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from broker.server.settings import NodeSettings
from broker.settings.declared import values
from broker.settings.loading import LoadedSettings, override_with_values
from storage.process.memory import MIB, UNLIMITED, BufferKind, MemoryBudget

LIMIT_SETTING: Final = "ottla.memory.limit.bytes"
BROKER_MEMORY_BYTES_MIN: Final = 256 * MIB


class _BufferSetting(NamedTuple):
    """The buffer that a setting bounds."""

    use: BufferKind
    unit_bytes: int = 1
    """Bytes for each unit of the setting's value."""


_BUFFER_SETTINGS: Final = {
    "queued.max.request.bytes": _BufferSetting(BufferKind.REQUESTS),
    "socket.request.max.bytes": _BufferSetting(BufferKind.REQUESTS),
    "log.cleaner.dedupe.buffer.size": _BufferSetting(BufferKind.KEY_MAP),
    "ottla.archive.cache.bytes": _BufferSetting(BufferKind.ARCHIVE_CACHE),
    "ottla.producer.state.max.entries": _BufferSetting(BufferKind.PRODUCER_STATE, unit_bytes=600),
}


def fit_buffer_defaults_to_memory(
    loaded: LoadedSettings[NodeSettings], container_bytes: int | None, nodes: int
) -> LoadedSettings[NodeSettings]:
    """Return the settings with buffer defaults that fit this node's memory.

    `container_bytes` is the container's memory limit, or None if there is none. `nodes` is the
    number of nodes that share it. Warnings are added to the settings' `remarks`.
    """
    memory = replace(loaded.settings.memory, nodes=nodes)
    settings = replace(loaded.settings, memory=memory)
    limit_bytes = memory.per_node_limit_bytes(container_bytes)
    if limit_bytes == UNLIMITED or not settings.identity.is_broker:
        return replace(loaded, settings=settings)
    budget, current_values = MemoryBudget(limit_bytes), values(settings)
    limits = {
        name: budget.item_limit_for(buffer.use, buffer.unit_bytes)
        for name, buffer in _BUFFER_SETTINGS.items()
    }
    too_large = [name for name in limits if current_values[name] > limits[name]]
    lowered = {name: limits[name] for name in too_large if name not in loaded.sources}
    explicit_names = [name for name in too_large if name in loaded.sources]
    warnings = []
    needed_bytes = sum(
        current_values[name] * _BUFFER_SETTINGS[name].unit_bytes for name in explicit_names
    )
    if needed_bytes > limit_bytes // 2:
        advice = ", ".join(f"{name} to {limits[name]}" for name in explicit_names)
        warnings.append(
            f"the settings allow buffers of {needed_bytes // MIB} MiB, too much for this node's "
            f"{limit_bytes // MIB} MiB of memory; raise the memory limit, or lower {advice}"
        )
    if container_bytes is not None and memory.limit_bytes * nodes > container_bytes:
        warnings.append(
            f"{LIMIT_SETTING} is {limit_bytes // MIB} MiB, but the container has only "
            f"{container_bytes // nodes // MIB} MiB for this node; lower or remove the setting"
        )
    if limit_bytes < BROKER_MEMORY_BYTES_MIN:
        warnings.append(
            f"this broker has {limit_bytes // MIB} MiB of memory, which suffices only for light "
            f"loads; allow it at least {BROKER_MEMORY_BYTES_MIN // MIB} MiB"
        )
    settings = override_with_values(settings, lowered)
    replication = settings.replication
    credit_bytes = budget.byte_limit_for(BufferKind.REPLICATION_CREDIT, replication.credit_bytes)
    replication = replace(
        replication,
        batch_cache_bytes=budget.byte_limit_for(
            BufferKind.REPLICATION_TAILS, replication.batch_cache_bytes
        ),
        # Credit limits the replication bytes in flight. The total is at least twice the limit of
        # one partition, so that one partition cannot use all of it.
        credit_bytes=max(credit_bytes, 2 * replication.partition_credit_bytes),
    )
    return replace(
        loaded,
        settings=replace(settings, replication=replication, remarks=(*settings.remarks, *warnings)),
        sources={**loaded.sources, **dict.fromkeys(lowered, "the memory limit")},
    )
