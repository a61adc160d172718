"""Creates the broker's share group components (KIP-932) on first use.

Their modules are imported only then, so that a node starts sooner.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from broker.coordinators.groups.all_kinds import register_kind
lazy from broker.coordinators.groups.group_coordinator import GroupCoordinator
lazy from broker.shares.delivery.loaded import LoadedSharePartitions
lazy from broker.shares.groups.kind import ShareGroupKind
lazy from broker.shares.groups.share_groups import ShareGroups

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from broker.control.metadata_cache import MetadataCache
    from broker.replication.manager import ReplicaManager
    from broker.shares.delivery.leader import ShareLeader
    from broker.shares.delivery.settings import ShareSettings
    from broker.shares.state.interfaces import DeadLetters, ShareStates
    from ottla.core.clock import Clock


@dataclass(slots=True)
class LazyShareLeader:
    """Creates the `ShareLeader` on first use, from these parts of the broker."""

    replicas: ReplicaManager
    metadata: MetadataCache
    states: ShareStates
    dead_letters: DeadLetters
    settings: ShareSettings
    clock: Clock
    opened: ShareLeader | None = None

    def open(self) -> ShareLeader:
        if self.opened is None:
            from broker.shares.delivery.leader import ShareLeader  # noqa: PLC0415

            partitions = LoadedSharePartitions(
                self.replicas,
                self.metadata,
                self.states,
                self.dead_letters,
                self.settings,
                self.clock,
            )
            self.opened = ShareLeader(partitions, self.settings.sessions_max)
        return self.opened

    async def run(self) -> None:
        """Wait until cancelled, and then end the tasks and timers of all share partitions."""
        try:
            await asyncio.Event().wait()
        finally:
            if self.opened is not None:
                self.opened.partitions.close()


def load_share_kind() -> type[ShareGroupKind]:
    return ShareGroupKind


class LazyShareGroups:
    """Adds share groups to a group coordinator, and creates `ShareGroups` on first use."""

    def __init__(
        self, groups: GroupCoordinator, metadata: MetadataCache, states: ShareStates
    ) -> None:
        self._groups = groups
        self._metadata = metadata
        self._states = states
        self._opened: ShareGroups | None = None
        register_kind(load_share_kind)
        groups.share_state_manager = self

    def open(self) -> ShareGroups:
        """Return the `ShareGroups`, which are created at the first call."""
        if self._opened is None:
            self._opened = ShareGroups(self._groups, self._states)
        return self._opened

    def delete(
        self, group_id: str, delete_records: Callable[[], Awaitable[object]]
    ) -> Awaitable[None]:
        return self.open().delete(group_id, delete_records)

    def cancel_jobs(self, is_affected: Callable[[str], bool]) -> None:
        if self._opened is not None:
            self._opened.jobs.cancel(is_affected)
