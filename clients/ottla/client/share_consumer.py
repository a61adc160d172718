"""Reads topics as a work queue, as a member of a share group (KIP-932)::

    with ShareConsumer("127.0.0.1:9092", group="workers") as consumer:
        consumer.subscribe(["jobs"])
        for record in consumer.records():
            work(record.value)
            consumer.accept(record)

There is no background thread: `poll` and `renew` also send the heartbeats.
"""

from __future__ import annotations

import contextlib
import math
import ssl
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from ottla.client.connections.cluster import ClientContext, Cluster
from ottla.client.errors import ClientError
from ottla.client.options import DEFAULT_BOOTSTRAP, ClientOptions, ignore
from ottla.client.security import Security
from ottla.client.shares.share_delivery import Delivery, not_delivered
from ottla.client.shares.share_fetcher import ShareFetcher
from ottla.client.shares.share_membership import ShareMembership
from ottla.client.shares.share_records import AcknowledgeType, ShareRecord
from ottla.core.errors import OttlaError

__all__ = ["ShareConsumer", "ShareRecord"]

MAX_RECORDS: Final = 100


class ShareConsumer(ClientContext):
    """A member of a share group, and a context manager. Only one thread may use it.

    Each record that `poll` returns is locked for this member. Call `accept`, `release` or `reject`
    for it before the next `poll`. If the lock expires or the consumer closes first, the record is
    delivered again. The group's settings decide where it starts and how long a lock lasts.
    """

    def __init__(
        self,
        bootstrap: str = DEFAULT_BOOTSTRAP,
        *,
        group: str,
        timeout_seconds: float = 30.0,
        ssl_context: ssl.SSLContext | None = None,
        security: Security | None = None,
        on_retry: Callable[[str], None] = ignore,
        options: ClientOptions | None = None,
    ) -> None:
        options = options or ClientOptions.make(timeout_seconds, ssl_context, on_retry, security)
        self._cluster = Cluster(bootstrap, options)
        self._group = group
        self._membership: ShareMembership | None = None
        self._fetcher: ShareFetcher | None = None
        # The records of the last `poll`, with their acknowledgements.
        self._delivery: Delivery | None = None

    def _finish(self, *, has_failed: bool) -> None:
        # An error while closing must not hide the one that ends the block.
        with contextlib.suppress(OttlaError) if has_failed else contextlib.nullcontext():
            self.close()

    def subscribe(self, topics: Iterable[str]) -> None:
        """Join the group, and wait until it assigns partitions of these topics.

        Raises ProtocolError if a topic does not exist, or if a group of another type has the id.
        """
        names = [] if isinstance(topics, str) else sorted(set(topics))
        if not names:
            raise ClientError("subscribe() needs a list of one or more topics")
        for topic in names:
            self._cluster.topic(topic, wait_ms=0)
        self._leave()
        self._membership = ShareMembership(self._cluster, self._group, names)
        self._fetcher = ShareFetcher(self._cluster, self._group, self._membership)
        self._membership.join()

    def poll(
        self, timeout_seconds: float = 1.0, max_records: int = MAX_RECORDS
    ) -> list[ShareRecord]:
        """Send the pending acknowledgements, then acquire at most `max_records` records. Returns an
        empty list after the time-out.

        If a broker does not respond, the call may take longer. Raises ClientError if a record of
        the last call is not acknowledged.
        """
        if self._membership is None or self._fetcher is None:
            raise ClientError("poll() needs topics; subscribe() first")
        if max_records < 1:
            raise ClientError(f"max_records must be at least 1, not {max_records}")
        if self._delivery is not None and self._delivery.unacknowledged:
            raise ClientError(
                f"{len(self._delivery.unacknowledged)} records of the last poll() are not "
                "acknowledged; call accept(), release() or reject() for each"
            )
        self.commit()
        deadline_ms = self._cluster.now_ms() + round(timeout_seconds * 1000)
        while True:
            self._membership.heartbeat()
            left_ms = max(0, deadline_ms - self._cluster.now_ms())
            self._delivery = self._fetcher.acquire(max_records, left_ms)
            if self._delivery is not None:
                return [*self._delivery.unacknowledged.values()]
            if self._cluster.now_ms() >= deadline_ms:
                return []

    def records(
        self, *, idle_seconds: float | None = None, max_records: int | None = None
    ) -> Iterator[ShareRecord]:
        """Acquire one record at a time, so that no record waits behind a slow one. End after
        `max_records`, or if none has arrived for `idle_seconds`."""
        remaining = math.inf if max_records is None else max_records
        while remaining > 0:
            polled = self.poll(1.0 if idle_seconds is None else idle_seconds, 1)
            if not polled and idle_seconds is not None:
                return
            remaining -= len(polled)
            yield from polled

    def accept(self, record: ShareRecord) -> None:
        """Acknowledge the record as processed."""
        self._acknowledge(record, AcknowledgeType.ACCEPT)

    def release(self, record: ShareRecord) -> None:
        """Deliver the record again, to any member, unless it has reached the delivery limit."""
        self._acknowledge(record, AcknowledgeType.RELEASE)

    def reject(self, record: ShareRecord) -> None:
        """Reject a record that cannot be processed. It is not delivered again."""
        self._acknowledge(record, AcknowledgeType.REJECT)

    def commit(self) -> list[ShareRecord]:
        """Send the acknowledgements at once, instead of with the next `poll` or `close`.

        Return the records whose acknowledgement the leader has not confirmed, for example because
        a lock expired or the leader changed. They may be delivered again. `on_retry` receives the
        reason.
        """
        return [] if self._delivery is None else self._delivery.commit()

    def renew(self) -> bool:
        """Commit, and restart the locks of the records that are not acknowledged yet (KIP-1222).

        Return False if a lock was not renewed. Another member may then receive its record.
        """
        self.commit()
        is_renewed = self._delivery is None or self._delivery.renew()
        if self._membership is not None:
            self._membership.heartbeat()
        return is_renewed

    def close(self) -> None:
        """Commit, release the records that are not acknowledged, and leave the group."""
        try:
            self._leave()
        finally:
            self._cluster.close()

    def _acknowledge(self, record: ShareRecord, kind: AcknowledgeType) -> None:
        if self._delivery is None:
            raise not_delivered(record)
        self._delivery.decide(record, kind)

    def _leave(self) -> None:
        """Send the pending acknowledgements, close the share sessions, and leave the group."""
        try:
            self.commit()
        finally:
            if self._fetcher is not None:
                self._fetcher.close()
            if self._membership is not None:
                self._membership.leave()
            self._membership = self._fetcher = self._delivery = None
