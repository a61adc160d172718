"""Decides whether this process may publish the events of an outbox.

An *outbox* stores events in a database table, and a *relay* publishes them. Each outbox has a
*lease*, a row that names the one process that may publish. The first relay *binds* the lease to its
cluster by storing a hash of the cluster's id. A relay for another cluster then refuses to publish.

The rest of this module handles upgrades from release 0.3.0. That release binds no lease, uses only
the table's first lease, and publishes the events of all outboxes under it. The events that it
writes contain no outbox name, and belong to that first lease.

An app whose outbox has another name therefore starts as a *guest*: it competes for the first lease,
and publishes only the unnamed events. It does so while unnamed events or a relay of 0.3.0 remain,
and only if its cluster has *receipts* of that lease, which show that the lease's events went to
this cluster (publisher.py). Otherwise the app uses its own lease.
"""

from __future__ import annotations

import logging
import threading
import time
import uuid
from typing import Final

from ottla.app.connection import Connection
from ottla.app.relay.publisher import cluster_id, has_receipts
from ottla.app.relay.tables import LEASE, Lease, Scope, Tables, first_beat
from ottla.core.errors import OttlaError

logger = logging.getLogger("ottla.app")

_RENEWAL_SECONDS: Final = 1.0
_LEASE_OWNER_PREFIX: Final = "-"
"""The prefix of an owner's name, unless the owner is a guest or a relay of 0.3.0."""


class OtherCluster(OttlaError):
    """The outbox belongs to a different cluster than the one that the app uses."""


class Candidate:
    """One process that competes for the lease of the outbox `name`. All methods block.

    With `binds`, the process binds an unbound lease to its cluster. Setting `abandoned` ends each
    wait for the cluster.
    """

    def __init__(
        self,
        name: str,
        tables: Tables,
        connection: Connection,
        abandoned: threading.Event,
        *,
        binds: bool,
    ) -> None:
        self._name = name
        self._tables = tables
        self._connection = connection
        self._abandoned = abandoned
        self._binds_to_cluster = binds
        self._guest_name = uuid.uuid4().hex
        self._owner_name = _LEASE_OWNER_PREFIX + self._guest_name[1:]
        self.cluster_id: str | None = None
        self._may_be_guest: bool | None = None
        self._last_seen_lease = Lease("", "", -1)
        # When the lease was last seen to change, and when the next renewal is due.
        self._changed_at = self._renew_at = 0.0

    @property
    def is_guest(self) -> bool:
        """Whether this process holds the first lease of the table on behalf of another app."""
        return self._last_seen_lease.owner == self._guest_name

    @property
    def lease_name(self) -> str:
        """The name of the lease that this process competes for, whoever owns it."""
        return self._last_seen_lease.name

    @property
    def scope(self) -> Scope:
        """The events that the owner of the lease sends."""
        return Scope(
            None if self.is_guest else self._name,
            includes_unnamed_events=self._last_seen_lease.is_first,
        )

    def claim(self, lease_seconds: float) -> str | None:
        """Renew or acquire the lease, and return its name.

        Returns None if another process has it.
        """
        if (now := time.monotonic()) >= self._renew_at:
            self._renew(lease_seconds)
            self._renew_at = now + _RENEWAL_SECONDS
        return self._last_seen_lease.name if self._is_owner() else None

    def force_renewal(self) -> None:
        """Make the next claim read the lease table."""
        self._renew_at = 0.0

    def force_cluster_check(self) -> None:
        """Make the next claim also check the cluster's id.

        Another cluster may have taken over the address.
        """
        self.cluster_id = self._may_be_guest = None
        self.force_renewal()

    def release(self) -> None:
        if self._is_owner():
            self._tables.release(self._last_seen_lease.owner)
            self._last_seen_lease = Lease("", "", -1)
        self.force_renewal()

    def _is_owner(self) -> bool:
        return self._last_seen_lease.owner in (self._owner_name, self._guest_name)

    def _renew(self, lease_seconds: float) -> None:
        """Read the lease, and claim it if it is free, expired or ours. Raises OtherCluster."""
        lease, owner = self._choose_lease()
        if lease.id != self._last_seen_lease.id:
            self.release()
        if lease != self._last_seen_lease:
            self._last_seen_lease, self._changed_at = lease, time.monotonic()
        is_free = not lease.owner or time.monotonic() - self._changed_at > lease_seconds
        if self.cluster_id is None or is_free:
            self.cluster_id = cluster_id(self._connection, self._abandoned)
        # A lease's `beat` is a renewal counter whose high bits, the *binding*, hash the cluster's
        # id.
        binding = first_beat(self.cluster_id)
        if lease.cluster_id_hash not in (0, binding):
            self.release()
            raise OtherCluster(
                f"the outbox {self._name!r} belongs to another cluster than {self.cluster_id} at "
                f"{self._connection.bootstrap}, so its events wait; check the addresses of the "
                "cluster and the database, or move the outbox and its events to this cluster with: "
                f"UPDATE {LEASE} SET beat = {binding} WHERE id = {lease.id}"
            )
        if is_free or lease.owner == owner:
            binds = (
                self._binds_to_cluster and owner == self._owner_name and not lease.cluster_id_hash
            )
            self._last_seen_lease = self._tables.claim(
                lease, owner, binding if binds else lease.beat + 1
            )
            self._changed_at = time.monotonic()
            if self._last_seen_lease.owner == owner != lease.owner:
                logger.info("this process relays the outbox, as %s", lease.name)

    def _choose_lease(self) -> tuple[Lease, str]:
        """Return the lease to compete for, and the name to use as its owner."""
        while True:
            leases = self._tables.leases()
            if leases and self._must_join_as_guest(leases[0]):
                return leases[0], self._guest_name
            for lease in leases:
                if lease.belongs_to(self._name):
                    return lease, self._owner_name
            self._tables.add_lease(self._name, leases)

    def _must_join_as_guest(self, lease: Lease) -> bool:
        if not lease.is_first or lease.cluster_id_hash or lease.belongs_to(self._name):
            return False
        if self._may_be_guest is None:
            self._may_be_guest = has_receipts(self._connection, lease.name, self._abandoned)
        return self._may_be_guest and (
            # The owner is a guest or a relay of 0.3.0, or unnamed events remain.
            lease.owner[:1] not in ("", _LEASE_OWNER_PREFIX)
            or self._tables.first(Scope(None, includes_unnamed_events=True)) is not None
        )
