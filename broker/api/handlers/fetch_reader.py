"""`FetchReader`: the rights and limits that apply to all partitions of a consumer's
Fetch request.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from broker.api import resolved
from broker.api.discovery.endpoints import live_endpoint
from broker.api.fetching.message_sets import MESSAGE_SET_BYTES_MAX, MESSAGE_SET_FETCH_VERSION_MAX
from broker.api.fetching.wire import FETCH_FROM_FOLLOWER_VERSION
from broker.api.quotas.table import QuotaClient, QuotaKind
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.replication.leader.replica_selector import ReadableReplica, preferred_replica
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.api.fetching.fetched_partitions import FetchedPartition
lazy from broker.api.fetching.wire import Options
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.handlers.spec import RequestContext
lazy from broker.api.security.session import Session
lazy from broker.replication.partition import Partition
lazy from ottla.protocol.messages.fetch_request import FetchRequest

READ_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.READ, ResourceType.TOPIC, checked_by_handler=True
)
MIRROR_CLIENT_ID_PREFIX: Final = "ottla-mirror-"
"""How the client id of a mirror begins (broker/mirror/source.py)."""


class FetchReader:
    """A consumer's rights and limits, from its request, the broker's settings and its quota.

    A connection reuses its `FetchReader` while the request's options and `resolved.generation` stay
    the same. That counter increases whenever rights or quotas change.
    """

    def __init__(
        self, services: BrokerServices, context: RequestContext, options: FetchRequest | Options
    ) -> None:
        self.services = services
        self.options = options
        self._session = context.session
        self._version = context.api_version
        self._client_id = context.client_id or ""
        self.generation = resolved.generation
        # Whether the client's login can expire, which limits the wait for records.
        self.expires = context.session.expires_ms is not None
        self.key = self.current_cache_key()
        self.committed_only = options.isolation_level == 1
        # Whether a follower may serve this client (KIP-392).
        self.may_follow = context.api_version >= FETCH_FROM_FOLLOWER_VERSION
        settings = services.settings.fetching
        chooses_replicas = self.may_follow and settings.replica_selector_class is not None
        self.rack = options.rack_id if chooses_replicas else ""
        self.bytes_max = min(options.max_bytes, settings.bytes_max)
        if context.api_version <= MESSAGE_SET_FETCH_VERSION_MAX:
            self.bytes_max = min(self.bytes_max, MESSAGE_SET_BYTES_MAX)
        self.quota_client: QuotaClient | None = None
        """The client whose fetch quota applies, or None if there is no such quota."""
        if services.quotas is not None and QuotaKind.FETCH in services.quotas.kinds:
            burst = services.quotas.burst(QuotaKind.FETCH, context.quota_client())
            if burst is not None:
                self.quota_client = context.quota_client()
                self.bytes_max = min(self.bytes_max, max(int(burst), 1))
        self.min_bytes = min(options.min_bytes, self.bytes_max)
        self._may_read = (
            None
            if services.authorizer.allows_all
            else PermissionChecker(services.authorizer, context.session, READ_TOPIC_ACCESS)
        )

    def current_cache_key(self) -> Hashable:
        """Return a value that changes whenever earlier reads for this client become stale."""
        return reader_key(self.services, self._session, self._version, self.options)

    def wait_ms(self, now_ms: int, extra_ms: int = 0) -> int:
        """Return how long the fetch may wait: `max_wait_ms`, but not beyond the login's expiry.

        `extra_ms` is added if the fetch waits at all.
        """
        wait_ms = self.options.max_wait_ms
        return self._session.cap_wait_at_login_expiry(
            wait_ms + extra_ms if wait_ms > 0 else wait_ms, now_ms
        )

    def limits(self) -> tuple[object, ...]:
        """Return the cached values, which a debugging mode compares with a new `FetchReader`."""
        return self.key, self.expires, self.rack, self.bytes_max, self.quota_client

    def may_read(self, topic: str) -> bool:
        return self.services.authorizer.allows(
            self._session, READ_TOPIC_ACCESS.operation, READ_TOPIC_ACCESS.resource, topic
        )

    def authorized_replica(self, requested: FetchedPartition) -> Partition:
        """Return the replica of a requested partition.

        Raises TOPIC_AUTHORIZATION_FAILED before the client learns anything else about the topic.
        """
        topic, replicas = requested.topic, self.services.replicas
        if isinstance(topic, str):
            if self._may_read is not None:
                self._may_read.check(topic)
            return replicas.partition(topic, requested.index)
        if self._may_read is not None:
            topic_metadata = self.services.metadata.state.topics.get(topic)
            if topic_metadata is None:  # the replica of a deleted topic may still be open
                raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID)
            self._may_read.check(topic_metadata.name)
        return replicas.partition_by_id(topic, requested.index)

    def reported_ends(self, partition: Partition, requested: FetchedPartition) -> tuple[int, int]:
        """Return the high watermark and the last stable offset for this client.

        They are `ConsumerView.reported_ends`, except for two clients that need the offsets up to
        which records are readable. A mirror would take missing records below the high watermark for
        a gap that compaction has left. A fetch that asks for no records looks up how far records
        can be deleted (ottla/client/administration/record_deletion.py).
        """
        asks_for_no_records = self.min_bytes <= 0 and requested.bytes_max <= 1
        if asks_for_no_records or self._client_id.startswith(MIRROR_CLIENT_ID_PREFIX):
            return partition.high_watermark, partition.consumer_view.last_stable_offset
        return partition.consumer_view.reported_ends

    def preferred_replica(self, partition: Partition, fetch_offset: int) -> int | None:
        """Return the replica from which the client should fetch instead, or None."""
        if not self.rack or not partition.is_leader:
            return None
        state, node_id = self.services.metadata.state, self.services.node_id
        replicas = [
            ReadableReplica(broker_id, state.brokers[broker_id].rack, start, end)
            for broker_id, start, end in partition.consumer_view.readable_replicas()
            if live_endpoint(state, broker_id, self._session.listener_name) is not None
        ]
        return preferred_replica(self.rack, fetch_offset, node_id, replicas)

    def charge(self, size: int) -> int:
        """Charge a response's bytes to the fetch quota, and return 0.

        If the client is over its quota, charge nothing and return the throttle time in ms.
        """
        quotas = self.services.quotas
        if quotas is None or self.quota_client is None:
            return 0
        return quotas.maybe_charge(QuotaKind.FETCH, self.quota_client, size)


def reader_key(
    services: BrokerServices, client: Session, version: int, options: FetchRequest | Options
) -> Hashable:
    """Return everything that the result of a read depends on, besides the partition."""
    return (
        resolved.generation,  # changes whenever rights change
        client.principal,
        client.groups,
        client.host,
        version,
        options.isolation_level,
        options.rack_id,
        services.replicas,  # fault injection in tests replaces this object
    )
