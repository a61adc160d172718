"""Asks the nodes of a test cluster whether their coordinators are ready for a command."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import OttlaError
from ottla.local.control import Control

_POLL_SECONDS: Final = 0.01


@dataclass(frozen=True, slots=True)
class Status:
    """The view of one node. The defaults are those of a node that does not serve clients."""

    timestamp_ms: int
    """The real time."""
    metadata_offset: int = 0
    active: Sequence[int] = ()
    """The brokers that are neither fenced nor stopping."""
    coordinators: Sequence[int] = ()
    """The brokers that lead a partition of an internal topic."""
    election_count: int = 0
    """The sum of the leader epochs of these partitions."""
    is_loaded: bool = False
    """Whether this node has loaded all such partitions that it leads."""
    is_in_sync: bool = False
    """Whether all replicas of the internal topics are in sync."""


def read_statuses(control: Control) -> dict[int, Status]:
    """The status of each node that is awake."""
    return {node_id: Status(**found) for node_id, found in control.call_all("status").items()}


def newest(statuses: Mapping[int, Status]) -> Status:
    return max(statuses.values(), key=lambda one: one.metadata_offset, default=Status(0))


def ready_brokers(statuses: Mapping[int, Status]) -> list[int]:
    """The active brokers that have the newest metadata, and have loaded their coordinators."""
    view = newest(statuses)
    return [
        node_id
        for node_id, own in statuses.items()
        if node_id in view.active and own.is_loaded and own.metadata_offset == view.metadata_offset
    ]


def wait_statuses(
    control: Control, find_fault: Callable[[Mapping[int, Status]], str | None], seconds_max: float
) -> dict[int, Status]:
    """Return the first statuses without a fault. OttlaError with the fault after `seconds_max`."""
    deadline = time.monotonic() + seconds_max
    while (fault := find_fault(statuses := read_statuses(control))) is not None:
        if time.monotonic() > deadline:
            raise OttlaError(fault)
        time.sleep(_POLL_SECONDS)
    return statuses
