"""The timers that the mover keeps between planning rounds, such as a broker's absence. Pure.

Nothing here is stored. A new active controller restarts all timers, so a failover can delay
healing, but never makes it start earlier.
"""

from __future__ import annotations

import copy
from collections.abc import Hashable, Mapping, Set
from typing import Final

from controller.metadata.state import ClusterState
from ottla.core.identifiers import Uuid

OUTAGE_ABSENT_BROKER_FRACTION: Final = 0.4
RETRY_MS: Final = 300_000
"""How long a broker receives nothing after it could not store a new replica. The disk reports are
not enough to avoid such a broker: it may have free space and still fail, for example if it lacks
file descriptors. Retrying at once would be costly, because each cancelled move raises the leader
epoch.
"""


class MoverHistory:
    """The mover's observations from earlier rounds. All times are on the scale of `now_ms`."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.absent_since_ms: dict[int, int] = {}
        """When each broker that has replicas and is not live was first seen absent."""
        self.fenced_since_ms: dict[tuple[int, int], int] = {}
        """When each fenced broker was first seen fenced, by broker id and broker epoch."""
        self.last_broker_start_ms = 0
        """When a broker last became live."""
        self.last_outage_ms: int | None = None
        """When too many brokers were last absent."""
        self.reports_requested_since_ms: int | None = None
        """When the controller began to ask the brokers for reports, or None while it does not ask.
        """
        self.progress_ms = 0
        """When a move last began, ended or came closer to its end."""
        self.proof_progress_ms: dict[int, int] = {}
        """When each verifier last made progress, by broker id."""
        self.retry_at_ms: dict[int, int] = {}
        """When each broker that could not store a new replica may receive replicas again
        (`RETRY_MS`).
        """
        self.barred_until_ms: dict[tuple[int, Uuid], int] = {}
        """When each directory that could not store a new replica may receive replicas again. It
        applies to brokers with several directories.
        """
        self._live: set[tuple[int, int]] = set()
        self._least_bytes_left: dict[Hashable, int] = {}
        self._proofs: Mapping[int, Set[Hashable]] = {}

    def copy(self) -> MoverHistory:
        """Return a copy that a dry run can change. A shallow copy suffices, because no method
        changes a collection in place.
        """
        return copy.copy(self)

    def on_brokers(self, state: ClusterState, with_replicas: Set[int], now_ms: int) -> None:
        """Advance the time, and record which brokers are absent, fenced or newly live.

        `with_replicas` contains the ids of all brokers that have a replica.
        """
        self.now_ms = now_ms
        live = {(b.broker_id, b.broker_epoch) for b in state.brokers.values() if b.active}
        if live - self._live:
            self.last_broker_start_ms = now_ms
        self._live = live
        self.absent_since_ms = {
            broker_id: self.absent_since_ms.get(broker_id, now_ms)
            for broker_id in sorted(with_replicas)
            if not state.is_active(broker_id)
        }
        fenced = [(b.broker_id, b.broker_epoch) for b in state.brokers.values() if b.fenced]
        self.fenced_since_ms = {
            incarnation: self.fenced_since_ms.get(incarnation, now_ms) for incarnation in fenced
        }
        if _is_outage(state, self.absent_since_ms.keys()):
            self.last_outage_ms = now_ms

    def on_full_disks(self, broker_ids: Set[int], directories: Set[tuple[int, Uuid]]) -> None:
        """Record that these brokers and directories cannot store a replica that the mover has
        added.
        """
        barred = {key: ms for key, ms in self.barred_until_ms.items() if ms > self.now_ms}
        self.barred_until_ms = barred | dict.fromkeys(directories, self.now_ms + RETRY_MS)
        self.retry_at_ms = {b: ms for b, ms in self.retry_at_ms.items() if ms > self.now_ms}
        self.retry_at_ms |= dict.fromkeys(broker_ids, self.now_ms + RETRY_MS)

    def on_copy_progress(self, bytes_left: Mapping[Hashable, int]) -> None:
        """Record the progress of the moves that are copying. `bytes_left` has an entry for each of
        them.
        """
        least = {
            key: min(left, self._least_bytes_left.get(key) or left)
            for key, left in bytes_left.items()
        }
        if not least or least != self._least_bytes_left:
            self.progress_ms = self.now_ms
        self._least_bytes_left = least

    def on_proof_progress(self, proofs: Mapping[int, Set[Hashable]]) -> None:
        """Record the state of each verifier's proofs. A verifier alternates between its proofs, so
        progress in any of them counts for all.
        """
        self.proof_progress_ms = {
            b: self.proof_progress_ms[b] if states == self._proofs.get(b) else self.now_ms
            for b, states in proofs.items()
        }
        self._proofs = proofs

    def on_reports_needed(self, *, is_asking: bool) -> None:
        """Record whether the controller is asking the brokers for disk reports."""
        if not is_asking:
            self.reports_requested_since_ms = None
        elif self.reports_requested_since_ms is None:
            self.reports_requested_since_ms = self.now_ms


def _is_outage(state: ClusterState, absent_ids: Set[int]) -> bool:
    """Return whether the absence of these brokers looks like a failure of the network or the power,
    rather than of individual machines.

    That is assumed if more than one broker and more than OUTAGE_ABSENT_BROKER_FRACTION of all
    brokers are absent, or if a whole rack with several brokers is absent. An unregistered broker
    does not count, because an operator has confirmed that it will not return.
    """
    absent = [state.brokers[b] for b in absent_ids if b in state.brokers]
    live = [broker for broker in state.brokers.values() if broker.active]
    racks = {broker.rack for broker in live}
    in_lost_racks = [b.rack for b in absent if b.rack is not None and b.rack not in racks]
    is_many = len(absent) > max(1, OUTAGE_ABSENT_BROKER_FRACTION * (len(absent) + len(live)))
    return is_many or len(in_lost_racks) > len(set(in_lost_racks))
