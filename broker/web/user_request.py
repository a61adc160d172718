"""Gives a request handler Kafka clients and reports that act with the rights of its user.

Handlers of the console and the HTTP API run in the web process, a child of the node. They reach the
cluster only through calls to the node (broker/http/site/messages.py). A *right* is a permission
that ACLs grant.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from broker.http.site import messages
from broker.http.site.messages import LogOffsetsAndSizes, TopicRow
from broker.web.clients import (
    OPERATION_MS_MAX,
    REQUEST_MS_MAX,
    LocalBrokerFirstCluster,
    NetworkViaNode,
    NodeAdmin,
)
from broker.web.exchange import Exchange
from ottla.client.connections.leaders import TopicPartition
from ottla.client.model import TopicDescription
from ottla.client.options import ClientOptions
from ottla.client.producing.tombstones import TombstoneCheck
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import CLUSTER_NAME, Operation, ResourceType

IDLE_CLIENTS_MAX: Final = 256
"""The limit on idle clients that are kept for later requests."""
REUSABLE_CLIENT_CACHE_MAX: Final = 2_000
"""The most partitions and rights that a client may have cached and still be reused."""


class UserRequest:
    """The Kafka clients and reports that a handler uses on behalf of one user.

    The node authorizes every call itself. `may` and `require` therefore do not enforce security.
    They only determine what a page offers, and make errors clear.
    """

    def __init__(self, exchange: Exchange, client_id: str) -> None:
        self._network = NetworkViaNode(exchange)
        self.principal = exchange.request.principal or ""
        self.groups = exchange.request.groups
        """The groups that the user's token names.

        Caches must be keyed by principal and groups, because two tokens of one principal can have
        different rights.
        """
        self.options = ClientOptions(
            client_id=client_id,
            timeout_ms=OPERATION_MS_MAX,
            request_timeout_ms=REQUEST_MS_MAX,
            network=self._network,
        )
        self.cluster = LocalBrokerFirstCluster(self.options)
        self.admin = NodeAdmin(self.cluster)
        self.tombstones = TombstoneCheck(
            partial(LocalBrokerFirstCluster, self.options), self.options.clock
        )
        self._rights: dict[tuple[Operation, ResourceType, str | None], bool] = {}
        self._metadata_offset = exchange.metadata_offset

    @property
    def node(self) -> Exchange:
        """The request's `Exchange`, which makes the calls in broker/http/site/messages.py."""
        return self._network.exchange

    def reuse_for(self, exchange: Exchange) -> None:
        """Serve a later request of the same user, groups and address."""
        self._network.exchange = exchange

    @property
    def is_reusable(self) -> bool:
        partitions = sum(len(topic.partitions) for topic in self.cluster.topics.values())
        return self.node.is_idle and partitions + len(self._rights) <= REUSABLE_CLIENT_CACHE_MAX

    def new_cluster(self) -> LocalBrokerFirstCluster:
        return LocalBrokerFirstCluster(self.options)

    def pause(self, seconds: float) -> None:
        """Sleep for `seconds`. Raises `RequestCancelled` if the request is cancelled meanwhile."""
        self.node.wait((), seconds)

    def may(
        self, operation: Operation, resource: ResourceType, name: str | None = CLUSTER_NAME
    ) -> bool:
        """Return whether the user has a right. If `name` is None, a right on any name is enough."""
        self._clear_cache_if_stale()
        key = (operation, resource, name)
        if key not in self._rights:
            (self._rights[key],) = self.node.call(messages.CheckRights(operation, resource, [name]))
        return self._rights[key]

    def prefetch_rights(
        self, operation: Operation, resource: ResourceType, names: Sequence[str]
    ) -> None:
        """Ask for the right on all names in one call, so that `may` needs no call for each."""
        self._clear_cache_if_stale()
        permitted = {*self.permitted(operation, resource, names)}
        self._rights |= {(operation, resource, name): name in permitted for name in names}

    def may_describe(self, resource: ResourceType, name: str = CLUSTER_NAME) -> bool:
        return self.may(Operation.DESCRIBE, resource, name)

    def permitted(
        self, operation: Operation, resource: ResourceType, names: Sequence[str]
    ) -> list[str]:
        """Return the names on which the user has the right."""
        decisions = self.node.call(messages.CheckRights(operation, resource, [*names]))
        return [name for name, is_allowed in zip(names, decisions, strict=True) if is_allowed]

    def require(
        self, operation: Operation, resource: ResourceType, name: str = CLUSTER_NAME
    ) -> None:
        """Raise Problem 403 unless the user has the right."""
        if not self.may(operation, resource, name):
            self.node.call(messages.RequireRight(operation, resource, name))

    def topic(self, name: str, *, create: bool = False) -> TopicDescription:
        """Describe a topic. Raises an error if it does not exist, or if the user may not describe
        it.

        With `create`, the cluster creates a missing topic if its settings allow that.
        """
        self.require(Operation.DESCRIBE, ResourceType.TOPIC, name)
        deadline = time.monotonic() + REQUEST_MS_MAX / 1000
        while name not in self.cluster.topics:
            error = self.cluster.retry(
                f"looking up topic '{name}'", lambda: self.cluster.refresh([name], create=create)
            ).get(name)
            if error is None:
                continue
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise ProtocolError(error.code, f"topic '{name}' does not exist")
            if not error.retriable or time.monotonic() > deadline:
                raise error
            self.pause(0.01)
        return self.cluster.topics[name]

    def find_topic(self, name: str) -> TopicDescription | None:
        """Describe a topic.

        Returns None if it does not exist, or if the user may not describe it.
        """
        try:
            return self.topic(name) if self.may_describe(ResourceType.TOPIC, name) else None
        except ProtocolError as error:
            if error.code in (
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                ErrorCode.INVALID_TOPIC_EXCEPTION,
            ):
                return None
            raise

    def check_partition(self, name: str, index: int) -> None:
        """Raise an error at once if the partition does not exist.

        The Kafka client would instead wait for the partition to appear.
        """
        count = len(self.topic(name).partitions)
        if not 0 <= index < count:
            raise ProtocolError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                f"topic '{name}' has partitions 0 to {count - 1}, not {index}",
            )

    def topics(self) -> list[TopicRow]:
        """Return the topics that the user may describe, in the order of their creation."""
        return self.node.call(messages.ListTopics())

    def logs(self, wanted: Mapping[str, range], *, details: bool = True) -> LogOffsetsAndSizes:
        """Return the offsets and sizes of the `wanted` partition indexes of each topic."""
        ranges = {name: (indexes.start, indexes.stop) for name, indexes in wanted.items()}
        return self.node.call(messages.DescribeLogs(ranges, details))

    def log_offsets_and_sizes_of(self, partitions: Iterable[TopicPartition]) -> LogOffsetsAndSizes:
        """Return the offsets and sizes of these partitions, and of those between them."""
        index_ranges: dict[str, range] = {}
        for name, index in partitions:
            range_so_far = index_ranges.get(name, range(index, index + 1))
            index_ranges[name] = range(
                min(range_so_far.start, index), max(range_so_far.stop, index + 1)
            )
        return self.logs(index_ranges)

    def _clear_cache_if_stale(self) -> None:
        if self._metadata_offset != self.node.metadata_offset:
            self._metadata_offset = self.node.metadata_offset
            self._rights.clear()
            self.cluster.topics.clear()


class UserRequestPool:
    """Keeps clients for later requests of their user, until the metadata changes.

    A reused client has cached its metadata and rights, so a produce request needs one call to the
    node instead of five.
    """

    def __init__(self, client_id: str) -> None:
        self._client_id = client_id
        self._lock = threading.Lock()
        self._metadata_offset = 0
        self._idle: dict[tuple[str | None, frozenset[str], str], list[UserRequest]] = {}
        self._idle_count = 0

    @contextlib.contextmanager
    def borrow(self, exchange: Exchange) -> Iterator[UserRequest]:
        """Yield an idle client of the request's user, or a new one, and keep it afterwards."""
        request = exchange.request
        key = (request.principal, request.groups, request.host)
        with self._lock:
            if (
                request.metadata_offset != self._metadata_offset
                or self._idle_count > IDLE_CLIENTS_MAX
            ):
                self._metadata_offset, self._idle, self._idle_count = request.metadata_offset, {}, 0
            idle_user = self._idle[key].pop() if self._idle.get(key) else None
            self._idle_count -= idle_user is not None
        user = idle_user or UserRequest(exchange, self._client_id)
        user.reuse_for(exchange)
        yield user
        with self._lock:
            is_current = (
                request.metadata_offset == exchange.metadata_offset == self._metadata_offset
            )
            if is_current and user.is_reusable:
                self._idle.setdefault(key, []).append(user)
                self._idle_count += 1
