"""The interface through which storage learns in which log directory the controller wants a log."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from ottla.core.identifiers import Uuid


@dataclass(frozen=True, slots=True)
class NewReplicaPlacement:
    """Describes a log that, if it has to be created, will copy its records from another broker."""

    directory_id: Uuid | None
    """The directory in which the controller has found space for the log."""
    is_first: bool
    """Whether a move has just added the replica, so that no offline directory can have its log."""


class Placement(Protocol):
    """Connects storage with the cluster's view of where logs are. The event loop calls the methods.

    A broker implements this only if it has several directories.
    """

    def placement_for_new_log(self, topic_id: Uuid, partition: int) -> NewReplicaPlacement | None:
        """Return a `NewReplicaPlacement` if a new log of this partition would copy another broker's
        records.

        Returns None for the log of a new partition, and while the cluster knows no directories.
        """
        ...

    def may_swap_in_moved_log(self, topic_id: Uuid, partition: int) -> bool:
        """Whether a log may be replaced by its copy in another directory."""
        ...

    def on_change(self) -> None:
        """Called when logs were opened, or when a move between directories has begun or ended."""
        ...
