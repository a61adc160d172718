"""The read-only client for a cluster that is mirrored.

It runs the blocking `ottla.client` in a thread.

A source may be far away. A function therefore asks all brokers at once (`Cluster.for_brokers`), and
sends many requests before it waits (`Connection.request_all`).
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import tempfile
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Concatenate, Final, cast

from broker.mirror.source_network import InterruptibleSockets, ReadOnlyNetwork
from broker.mirror.source_network import SourceError as SourceError
from ottla.client.connections.cluster import Cluster, describe_topic
from ottla.client.connections.connection import Connection
from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import (
    AuthenticationError,
    ClientError,
    NoClusterError,
    UnsupportedApiError,
    protocol_error,
    sentence,
)
from ottla.client.model import IsolationLevel, OffsetSpec, TopicDescription
from ottla.client.network import CLOSED
from ottla.client.options import ClientOptions
from ottla.client.security import Mechanism, Security, client_context
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError, DecodeError, ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse
lazy from controller.metadata.mirror_state import MirrorLink, MirrorSourceCredentials

RETRIES_MS_MAX: Final = 5_000
_FETCH_VERSION_MIN: Final = 10
"""The Fetch version of Kafka 2.1, which has leader epochs (KIP-320) and zstd."""
_BROKERS_AT_ONCE_MAX: Final = 64


def missing_permission_text(operation: str, resource: str) -> str:
    return f"the link's user lacks the right {operation} on {resource} at the source; grant it"


@dataclass(frozen=True, slots=True)
class SourceTopics:
    """The topics of the source, and the error codes of those that it did not describe."""

    cluster_id: str
    found: dict[str, TopicDescription] = field(default_factory=dict)
    """The topics, by name. Before Kafka 2.8, their ids are nil."""
    errors: dict[str, ErrorCode] = field(default_factory=dict)


class Source:
    """A client of the source, with one thread and its own connections.

    Calls run in order, and raise SourceError. `timeout_ms` limits the retries of one function of
    the client. If the link has a cluster id, every new connection must lead to that cluster.
    """

    def __init__(self, link: MirrorLink, timeout_ms: int = RETRIES_MS_MAX) -> None:
        self._link = link
        self._timeout_ms = timeout_ms
        self._thread = ThreadPoolExecutor(1, "mirror-source")
        self._sockets = InterruptibleSockets(link.name)
        self._cluster: _SourceCluster | None = None

    @property
    def response_bytes(self) -> int:
        """How many bytes a fetch may request without delaying the link's other requests."""
        return self._sockets.response_bytes

    def fits(self, link: MirrorLink) -> bool:
        """Return whether `link` still has this source's address and credentials."""
        current = self._link
        return (current.bootstrap, current.security, current.source_cluster_id) == (
            link.bootstrap,
            link.security,
            link.source_cluster_id,
        )

    def close(self) -> None:
        """Interrupt the running call, and end the thread without waiting for it."""
        if not self._sockets.is_closed:
            self._sockets.close()
            self._thread.submit(self._disconnect)
            self._thread.shutdown(wait=False)

    async def call[**P, T](
        self, function: Callable[Concatenate[Cluster, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run `function(cluster, ...)` in the thread."""
        self._sockets.check_open()
        return await asyncio.get_running_loop().run_in_executor(
            self._thread, self._run, lambda cluster: function(cluster, *args, **kwargs)
        )

    async def request[Response: Message](
        self,
        broker_id: int | None,
        key: ApiKey,
        message: Message,
        response_type: type[Response],
        timeout_ms: int | None = None,
    ) -> Response:
        """Send a request once, to any broker if `broker_id` is None."""

        def send(cluster: Cluster) -> Response:
            connection = cluster.control() if broker_id is None else cluster.connection(broker_id)
            return connection.request(key, message, response_type, timeout_ms)

        return await self.call(send)

    async def confirmed_topics(
        self, names: Iterable[str] | None = None, *, retries: bool = True
    ) -> SourceTopics:
        """Describe topics like `topics`, but ask all brokers. Most of them must respond.

        A broker that is isolated from its cluster reports outdated end offsets and group offsets
        without an error. Call this before reading anything on which a promotion or a verification
        depends. Later calls use the broker whose metadata was returned.
        """
        wanted = None if names is None else [*names]

        def read(cluster: Cluster) -> SourceTopics:
            attempt = partial(cluster.confirm_once, wanted)
            view = cluster.retry("confirming the leaders", attempt) if retries else attempt()
            return _to_source_topics(cluster, view, is_complete=wanted is None)

        return await self.call(read)

    async def topics(self, names: Iterable[str] | None = None) -> SourceTopics:
        """Describe these topics, or all that the link's user may describe if `names` is None."""
        return await self.call(read_topics, None if names is None else [*names])

    async def offsets(
        self,
        partitions: Collection[TopicPartition],
        spec: OffsetSpec = OffsetSpec.LATEST,
        isolation: IsolationLevel = IsolationLevel.READ_UNCOMMITTED,
    ) -> dict[TopicPartition, int]:
        """Return the start or end offsets of all `partitions`."""
        spec_by_partition = dict.fromkeys(partitions, spec)

        def read(cluster: Cluster) -> dict[TopicPartition, int]:
            read_topics(cluster, {name for name, _ in spec_by_partition})
            cluster.stale = False  # saves a second request for the same leaders
            offset_by_partition = {}
            for key, listed in list_offsets(cluster, spec_by_partition, isolation).items():
                if listed.offset is None:
                    raise protocol_error(ErrorCode.OFFSET_NOT_AVAILABLE, f"topic '{key[0]}'")
                offset_by_partition[key] = listed.offset
            return offset_by_partition

        return await self.call(read)

    def _run[T](self, function: Callable[[Cluster], T]) -> T:
        """Run `function` in the thread, and convert the client's errors to SourceError."""
        try:
            if self._cluster is None:
                self._cluster = _SourceCluster(self._link, self._options())
            self._cluster.close_ended_connections()
            return function(self._cluster)
        except SourceError:
            raise
        except ProtocolError as error:
            raise SourceError(error.code, f"at the source, {sentence(error)}") from error
        except (ClientError, ConfigError, DecodeError) as error:
            raise SourceError(
                _error_code_of(error), f"the source cannot be read: {error}"
            ) from error

    def _options(self) -> ClientOptions:
        security = self._link.security
        return ClientOptions(
            # An Ottla source recognizes mirrors by this prefix (api/handlers/fetch_reader.py).
            client_id=f"ottla-mirror-{self._link.name}",
            timeout_ms=self._timeout_ms,
            network=ReadOnlyNetwork(_tls_context(security), self._sockets),
            security=Security(
                user=security.user or None,
                password=security.password or None,
                token=security.token or None,
                mechanism=cast(Mechanism, security.mechanism) if security.mechanism else None,
            ),
        )

    def _disconnect(self) -> None:
        if self._cluster is not None:
            self._cluster.close()


def read_topics(cluster: Cluster, names: Collection[str] | None) -> SourceTopics:
    """Describe the topics with the newest metadata that a few brokers return, and update
    `cluster`'s leaders.
    """
    response = cluster.retry("listing the topics", lambda: cluster.metadata(names, compare=True))
    return _to_source_topics(cluster, response, is_complete=names is None)


def _to_source_topics(
    cluster: Cluster, response: MetadataResponse, *, is_complete: bool
) -> SourceTopics:
    topics = SourceTopics(response.cluster_id or "")
    if is_complete:
        cluster.topics.clear()
    for topic in response.topics:
        name = topic.name or ""
        if topic.error_code:
            topics.errors[name] = protocol_error(topic.error_code, name).code
            cluster.topics.pop(name, None)
        else:
            topics.found[name] = cluster.topics[name] = describe_topic(topic)
    return topics


def _error_code_of(error: Exception) -> ErrorCode:
    match error:
        case AuthenticationError() | ConfigError():
            return ErrorCode.INVALID_CONFIG
        case UnsupportedApiError():
            return ErrorCode.UNSUPPORTED_VERSION
    return ErrorCode.NETWORK_EXCEPTION


def _tls_context(security: MirrorSourceCredentials) -> ssl.SSLContext | None:
    if not security.is_tls:
        return None
    try:
        context = client_context(cadata=security.ca_pem.encode("ascii", "ignore").decode() or None)
    except ssl.SSLError:
        raise ConfigError("the link's authority is not a certificate in PEM") from None
    context.check_hostname = security.checks_hostname
    if security.certificate_pem:
        try:
            with tempfile.TemporaryDirectory() as folder:  # only its owner can open it
                path = Path(folder, "client.pem")  # Python's ssl loads a key only from a file
                path.write_text(f"{security.certificate_pem}\n{security.key_pem}", "utf-8")
                context.load_cert_chain(path, password=lambda: b"")
        except OSError as error:
            raise ConfigError(
                f"the link's client certificate cannot be loaded ({error.strerror}); it needs its "
                "own key, in PEM and not encrypted"
            ) from None
    return context


class _SourceCluster(Cluster):
    """A client that checks the cluster id on each new connection.

    An address may pass to another cluster whose topics have the same names.
    """

    def __init__(self, link: MirrorLink, options: ClientOptions) -> None:
        super().__init__(",".join(link.bootstrap), options)
        self._cluster_id = link.source_cluster_id
        self._is_tls = link.security.is_tls
        self._has_threads = False
        """Whether `_each` is running threads. Meanwhile, nothing may use the shared connection for
        metadata requests (`Cluster.control`).
        """

    def connection(self, node_id: int, timeout_ms: int | None = None) -> Connection:
        if not self._has_threads:
            self._refresh_broker_addresses([node_id])
        return super().connection(node_id, timeout_ms)

    def close_ended_connections(self) -> None:
        """Close the connections that the source has closed since the last call, as in a restart.

        The next call would otherwise fail, and report a difference although the source is back. No
        request is in flight between calls, so a readable connection has ended.
        """
        connections = [self._control, *self._connections.values()]
        idle = [
            connection
            for connection in connections
            if connection is not None and not connection.closed
        ]
        if not idle:
            return
        # If no descriptor is free for the check, keep the connections.
        with contextlib.suppress(OSError):
            for connection in self.wait_responses(idle, 0):
                connection.close()

    def for_brokers[T](self, node_ids: Iterable[int], function: Callable[[int], T]) -> list[T]:
        node_ids = [*node_ids]
        if len(node_ids) > 1:
            with contextlib.suppress(ClientError):  # `function` reports each unreachable broker
                self._refresh_broker_addresses(node_ids)
        return super().for_brokers(node_ids, function)

    def _each[Item, T](self, items: Sequence[Item], function: Callable[[Item], T]) -> list[T]:
        """Call `function` in a thread for each item, so neither round trips nor time-outs
        add up.
        """
        if len(items) < 2:
            return super()._each(items, function)
        self._has_threads = True
        try:
            with ThreadPoolExecutor(_BROKERS_AT_ONCE_MAX, "mirror-source") as threads:
                futures = [threads.submit(function, item) for item in items]
        finally:
            self._has_threads = False
        return [future.result() for future in futures]

    def _refresh_broker_addresses(self, node_ids: Iterable[int]) -> None:
        """Refresh the metadata if a broker has no connection: its address may have changed."""
        if any(
            connection is None or connection.closed
            for connection in map(self._connections.get, node_ids)
        ):
            self.metadata([])

    def _connect(self, address: Address, step_ms: int) -> Connection:
        """Connect to a broker. Refuse it if it is too old or belongs to another cluster."""
        connection = super()._connect(address, step_ms)
        try:
            if connection.version_of(ApiKey.FETCH) < _FETCH_VERSION_MIN:
                raise UnsupportedApiError(f"the broker at {address} is older than Kafka 2.1")
            request = MetadataRequest([], allow_auto_topic_creation=False)
            actual_id = connection.request(ApiKey.METADATA, request, MetadataResponse).cluster_id
            if self._cluster_id and actual_id != self._cluster_id:
                self.brokers = {}
                self._witnesses.note_failure(address)
                raise SourceError(
                    ErrorCode.INCONSISTENT_CLUSTER_ID,
                    f"the broker at {address} belongs to cluster {actual_id}, but the link follows "
                    f"cluster {self._cluster_id}; correct the address with 'ottla mirror update'",
                )
        except BaseException:
            connection.close()
            raise
        return connection

    def _no_cluster_error(self, addresses: str, reasons: Collection[str]) -> NoClusterError:
        text = "; ".join(reasons)
        remedy = "check that it runs, and that this cluster's brokers can reach it"
        if "not trusted" in text:
            remedy = "name its authority with --from-tls-ca"
        elif CLOSED in text or "TLS" in text:
            remedy += "; " + (
                "check whether the port uses TLS, and whether it needs a client certificate"
                if self._is_tls
                else "if the port uses TLS, add --from-tls-ca"
            )
        return NoClusterError(f"it is unreachable at {addresses} ({text}); {remedy}")
